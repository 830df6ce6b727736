//! Checks imports against the layering tables in ARCHITECTURE.md, which is the only definition of the rules.
//!
//! A crate's table is identified by its first header cell. The first column of each row lists one or more modules in
//! backticks. The third column lists the modules that they may import, or says `all above`, optionally followed by
//! `but` and exceptions. A row may only name modules from earlier rows, so a valid table cannot permit a cycle.

use std::collections::{BTreeMap, BTreeSet};

/// The modules that each top-level module may import.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ModuleImportRules {
    may_import: BTreeMap<String, BTreeSet<String>>,
}

/// The path and the text of a source file.
#[derive(Debug)]
pub struct RustSourceFile {
    /// The path relative to the crate's `src`, with `/` as the separator.
    pub path: String,
    /// The contents of the file.
    pub text: String,
}

impl ModuleImportRules {
    /// Parses the table whose first header cell is `header`. The error has one line per mistake in the table.
    pub fn parse(document: &str, header: &str) -> Result<Self, Vec<String>> {
        let mut rules = Self::default();
        let mut mistakes = Vec::new();
        for row in rows(document, header) {
            let [modules, _, imports, ..] = row.as_slice() else {
                mistakes.push(format!("a row with fewer than three cells: {row:?}"));
                continue;
            };
            let above: BTreeSet<String> = rules.may_import.keys().cloned().collect();
            let named: BTreeSet<String> = backticked(imports).collect();
            for name in named.difference(&above) {
                mistakes.push(format!("{modules} names `{name}`, which is not in an earlier row"));
            }
            let allowed: BTreeSet<String> =
                if imports.contains("all above") { above.difference(&named).cloned().collect() } else { named };
            for module in backticked(modules) {
                if rules.may_import.insert(module.clone(), allowed.clone()).is_some() {
                    mistakes.push(format!("`{module}` has two rows"));
                }
            }
        }
        if rules.may_import.is_empty() {
            mistakes.push(format!("there is no table whose first header cell is `{header}`"));
        }
        if mistakes.is_empty() { Ok(rules) } else { Err(mistakes) }
    }

    /// Returns one line for each forbidden import, each module without a row, and each row without a module.
    pub fn violations(&self, crate_name: &str, sources: &[RustSourceFile]) -> Vec<String> {
        let mut found = Vec::new();
        let mut seen = BTreeSet::new();
        let mut reexports = root_reexports(sources);
        // A re-exported function or macro can have the name of a module.
        reexports.retain(|name, _| !self.may_import.contains_key(name));
        for source in sources {
            let Some(module) = top_module(&source.path) else { continue };
            seen.insert(module.to_owned());
            let Some(allowed) = self.may_import.get(module) else {
                found.push(format!("{}: module `{module}` has no row", source.path));
                continue;
            };
            for (line, name) in imports(crate_name, source) {
                let import = reexports.get(&name).cloned().unwrap_or(name);
                if import != module && self.may_import.contains_key(&import) && !allowed.contains(&import) {
                    found.push(format!("{}:{line}: `{module}` may not import `{import}`", source.path));
                }
            }
        }
        let absent = self.may_import.keys().filter(|module| !seen.contains(*module));
        found.extend(absent.map(|module| format!("the row of `{module}` has no module in {crate_name}")));
        found
    }
}

/// Maps each name that `lib.rs` re-exports to the first segment of its path: `Lock` to `lock` for `pub use lock::Lock`.
fn root_reexports(sources: &[RustSourceFile]) -> BTreeMap<String, String> {
    let mut reexports = BTreeMap::new();
    let Some(root) = sources.iter().find(|source| source.path == "lib.rs") else { return reexports };
    let code = without_comments(&root.text);
    for (tree, _) in code.split("pub use ").skip(1).filter_map(|rest| rest.split_once(';')) {
        for branch in tree.split(',') {
            if let Some(name) = branch.rsplit([':', '{', ' ']).map(identifier).find(|name| !name.is_empty()) {
                reexports.insert(name, identifier(tree));
            }
        }
    }
    reexports
}

/// Returns the top-level module of a file, or `None` for the crate root, which may import anything.
fn top_module(path: &str) -> Option<&str> {
    let first = path.split('/').next()?;
    let module = first.trim_suffix(".rs");
    (module != "lib").then_some(module)
}

/// Returns the cells of each body row of the table.
fn rows<'a>(document: &'a str, header: &str) -> Vec<Vec<&'a str>> {
    let mut table = document.lines().map(str::trim).skip_while(|line| cells(line).first() != Some(&header));
    table.next();
    table.skip(1).take_while(|line| line.starts_with('|')).map(cells).collect()
}

fn cells(line: &str) -> Vec<&str> {
    let Some(inner) = line.strip_prefix('|') else { return Vec::new() };
    inner.trim_suffix('|').split('|').map(str::trim).collect()
}

fn backticked(cell: &str) -> impl Iterator<Item = String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned)
}

/// Returns the top-level modules that a file names through `crate::`, `super::` or the crate's own name (as binaries
/// do), with line numbers.
fn imports(crate_name: &str, source: &RustSourceFile) -> Vec<(usize, String)> {
    let code = without_comments(&source.text);
    let mut found = Vec::new();
    // In a file that is `depth` modules deep, `depth` repetitions of `super` reach the crate root.
    for root in ["crate::", &format!("{crate_name}::"), &"super::".repeat(depth(&source.path))] {
        for (at, _) in code.match_indices(root) {
            let (before, after) = (&code[..at], &code[at + root.len()..]);
            // Accept `$crate::` in macros, but skip `my_crate::`, which is another crate, and longer `super` chains.
            if before.ends_with(|last: char| last.is_alphanumeric() || last == '_') || before.ends_with("super::") {
                continue;
            }
            let line = before.matches('\n').count() + 1;
            found.extend(first_segments(after).into_iter().map(|name| (line, name)));
        }
    }
    found.sort();
    found
}

fn depth(path: &str) -> usize {
    let folders = path.split('/').count() - 1;
    if path.ends_with("/mod.rs") { folders } else { folders + 1 }
}

/// Returns the first segment of a path, or of each path in a `{…}` group.
fn first_segments(path: &str) -> Vec<String> {
    let Some(group) = path.strip_prefix('{') else { return vec![identifier(path)] };
    let mut first_segments = Vec::new();
    let mut level = 0_usize;
    let mut start = true;
    for (at, character) in group.char_indices() {
        match character {
            '{' => level += 1,
            '}' if level == 0 => break,
            '}' => level -= 1,
            ',' if level == 0 => start = true,
            _ if start && !character.is_whitespace() => {
                first_segments.push(identifier(group.get(at..).unwrap_or_default()));
                start = false;
            }
            _ => {}
        }
    }
    first_segments
}

/// Returns the identifier at the start of `text`.
pub(crate) fn identifier(text: &str) -> String {
    text.chars().take_while(|character| character.is_alphanumeric() || *character == '_').collect()
}

/// Strips line comments, which may mention any module, and preserves line numbers.
pub(crate) fn without_comments(text: &str) -> String {
    text.lines().flat_map(|line| [line.split_once("//").map_or(line, |(code, _)| code), "\n"]).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::{ModuleImportRules, RustSourceFile};

    const TABLE: &str = "# A\n\n| module | what it is | may import | notes |\n| --- | --- | --- | --- |\n\
        | `jute` | primitives | – | znodes |\n| `wire` | records | `jute` | sockets |\n\
        | `tree`, `watch` | data | `wire` (paths) | clocks |\n| `client` | async | `jute`, `wire` | tree |\n\
        | `server` | shell | all above but `client` | – |\n\nprose | with bars |\n";

    fn violations(files: &[(&str, &str)]) -> Vec<String> {
        let whole = [("jute.rs", ""), ("wire/mod.rs", ""), ("tree/mod.rs", ""), ("watch/mod.rs", "")];
        let whole = whole.iter().chain(&[("client/mod.rs", ""), ("server/mod.rs", "")]).chain(files);
        let sources: Vec<RustSourceFile> =
            whole.map(|(path, text)| RustSourceFile { path: (*path).to_owned(), text: (*text).to_owned() }).collect();
        ModuleImportRules::parse(TABLE, "module").unwrap().violations("menagerie_core", &sources)
    }

    #[test]
    fn downward_imports_are_permitted() {
        let tree = "use crate::wire::{Zxid, path};\nuse super::node; // crate::server\n/// [`crate::server`]\n";
        assert_eq!(violations(&[("tree/apply.rs", tree), ("server/a.rs", "use crate::{tree, wire::Zxid};")]), [""; 0]);
    }

    #[test]
    fn upward_import_is_reported_with_its_line() {
        let planted = "//! A file.\n\nuse crate::wire::Zxid;\nuse crate::server::Listener;\n";
        assert_eq!(violations(&[("tree/node.rs", planted)]), ["tree/node.rs:4: `tree` may not import `server`"]);
    }

    #[test]
    fn each_crate_has_its_own_table() {
        let table = TABLE.replace("| module |", "| layer |");
        let document = format!("{TABLE}\n{}", table.replace("`jute`", "`base`").replace("`wire`", "`session`"));
        let rules = ModuleImportRules::parse(&document, "layer").unwrap();
        // A module with the same name in another crate is not subject to this table.
        let planted = "use menagerie_core::state::session::Config;\nuse crate::session::ambient;\n";
        let source = RustSourceFile { path: "base/error.rs".to_owned(), text: planted.to_owned() };
        let found = rules.violations("menagerie_recipes", &[source]);
        assert_eq!(found.first().unwrap(), "base/error.rs:2: `base` may not import `session`");
        assert_eq!(found.iter().filter(|line| line.contains("may not import")).count(), 1);
    }

    #[test]
    fn upward_imports_are_found_in_groups_paths_and_supers() {
        for planted in [
            "use crate::{\n    wire::{Zxid, path},\n    server::x,\n};",
            "fn f() { crate::server::run() }",
            "use super::super::server;",
            "macro_rules! m { () => { $crate::server::run() } }",
        ] {
            assert_eq!(violations(&[("tree/deep.rs", planted)]).len(), 1, "{planted}");
        }
        assert_eq!(violations(&[("tree/a/b.rs", "use super::super::server;")]), [""; 0], "this is tree::server");
        assert_eq!(violations(&[("client/a.rs", "use crate::tree::DataTree;")]).len(), 1);
        assert_eq!(violations(&[("server/a.rs", "use crate::client::Client;")]).len(), 1);
    }

    #[test]
    fn upward_import_through_the_crate_root_is_found() {
        let root = ("lib.rs", "pub use server::start::{\n    Server,\n    run as serve,\n};\npub use wire::Zxid;\n");
        for planted in ["use crate::Server;", "fn f() { crate::serve() }"] {
            assert_eq!(violations(&[root, ("tree/a.rs", planted)]), ["tree/a.rs:1: `tree` may not import `server`"]);
        }
        assert_eq!(violations(&[root, ("tree/a.rs", "use crate::Zxid;")]), [""; 0]);
    }

    #[test]
    fn modules_and_rows_must_match() {
        assert_eq!(violations(&[("extra.rs", "")]), ["extra.rs: module `extra` has no row"]);
        let rules = ModuleImportRules::parse(TABLE, "module").unwrap();
        assert_eq!(rules.violations("menagerie_core", &[]).len(), 6, "every row lacks its module");
    }

    #[test]
    fn row_that_names_a_later_module_is_rejected() {
        let upward = TABLE.replace("| `jute` | primitives | –", "| `jute` | primitives | `wire`");
        assert_eq!(
            ModuleImportRules::parse(&upward, "module").unwrap_err(),
            ["`jute` names `wire`, which is not in an earlier row"]
        );
        assert!(ModuleImportRules::parse("no table", "module").is_err());
    }
}
