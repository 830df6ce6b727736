//! Finds import cycles between files and between folders.
//!
//! A file imports another if it names an item that the other defines; re-exports are followed to the definition. A
//! folder imports whichever modules its files import. A `mod.rs` and the files below it may import each other, but the
//! imports among siblings, whether files or folders, must not form a cycle.

use std::collections::{BTreeMap, BTreeSet};

use super::layers::{RustSourceFile, identifier, without_comments};

/// The segments of a module or item path, starting at the crate root. The root's path is empty.
type RustItemPath = Vec<String>;

/// The maximum number of paths to resolve for one name: the path itself, and each import or re-export that is followed.
const MAX_REEXPORT_DEPTH: usize = 12;

/// Returns the groups of sibling modules that import each other, directly or indirectly, as paths like `client::call`.
pub fn find(crate_name: &str, sources: &[RustSourceFile]) -> Vec<Vec<String>> {
    let modules =
        sources.iter().map(|source| (module_of(&source.path), SourceFileSymbols::read(&source.text))).collect();
    let graph = ModuleGraph { crate_name, modules };
    let mut imports = BTreeMap::<RustItemPath, BTreeSet<RustItemPath>>::new();
    for from in graph.modules.keys() {
        for to in graph.imports(from) {
            // Record the import between the two ancestors that are siblings.
            let depth = from.iter().zip(&to).take_while(|(one, other)| one == other).count() + 1;
            imports.entry(from[..depth].to_vec()).or_default().insert(to[..depth].to_vec());
        }
    }
    let reached: BTreeMap<&RustItemPath, BTreeSet<&RustItemPath>> =
        imports.keys().map(|from| (from, reachable_from(from, &imports))).collect();
    let mut groups = BTreeSet::new();
    for (from, others) in &reached {
        let back =
            others.iter().filter(|other| reached.get(**other).is_some_and(|reachable| reachable.contains(*from)));
        let group: Vec<String> = back.map(|module| module.join("::")).collect();
        if !group.is_empty() {
            groups.insert(group);
        }
    }
    groups.into_iter().collect()
}

/// Returns all modules that `from` imports, directly or transitively. This includes `from` only if it is in a cycle.
fn reachable_from<'a>(
    from: &'a RustItemPath,
    imports: &'a BTreeMap<RustItemPath, BTreeSet<RustItemPath>>,
) -> BTreeSet<&'a RustItemPath> {
    let mut reached = BTreeSet::new();
    let mut left = vec![from];
    while let Some(module) = left.pop() {
        left.extend(imports.get(module).into_iter().flatten().filter(|import| reached.insert(*import)));
    }
    reached
}

struct ModuleGraph<'a> {
    crate_name: &'a str,
    modules: BTreeMap<RustItemPath, SourceFileSymbols>,
}

impl ModuleGraph<'_> {
    fn imports(&self, from: &RustItemPath) -> BTreeSet<RustItemPath> {
        let Some(module) = self.modules.get(from) else { return BTreeSet::new() };
        let named = module.uses.iter().map(|(path, _)| path).chain(&module.paths);
        let found = named.filter_map(|path| self.defining_module(from, path, MAX_REEXPORT_DEPTH));
        found.filter(|definer| !definer.starts_with(from) && !from.starts_with(definer)).collect()
    }

    /// Returns the module that defines the item that `path` names in `from`. Returns `None` for an item of another
    /// crate. Follows at most `steps - 1` imports and re-exports.
    fn defining_module(&self, from: &RustItemPath, path: &[String], steps: usize) -> Option<RustItemPath> {
        let steps = steps.checked_sub(1)?;
        let first = path.first()?;
        let super_count = path.iter().take_while(|name| *name == "super").count();
        let (mut module, mut rest) = if first == "crate" || first == self.crate_name {
            (RustItemPath::new(), path.get(1..)?)
        } else if first == "self" {
            (from.clone(), path.get(1..)?)
        } else if super_count > 0 {
            (from.get(..from.len().checked_sub(super_count)?)?.to_vec(), path.get(super_count..)?)
        } else if self.modules.contains_key(&child(from, first)) || self.modules.get(from)?.defined.contains(first) {
            (from.clone(), path)
        } else {
            // The first segment is an imported name, for example a module.
            let (imported, _) = self.modules.get(from)?.uses.iter().find(|(it, name)| name == first && it != path)?;
            return self.defining_module(from, &[imported, path.get(1..)?].concat(), steps);
        };
        while let Some((name, after)) = rest.split_first()
            && self.modules.contains_key(&child(&module, name))
        {
            (module, rest) = (child(&module, name), after);
        }
        let Some((name, after)) = rest.split_first() else { return Some(module) };
        let found = self.modules.get(&module)?;
        if !found.defined.contains(name)
            && let Some((export, _)) = found.uses.iter().find(|(_, exported)| exported == name)
        {
            return self.defining_module(&module, &[export, after].concat(), steps).or(Some(module));
        }
        Some(module)
    }
}

fn child(module: &RustItemPath, name: &str) -> RustItemPath {
    module.iter().cloned().chain([name.to_owned()]).collect()
}

fn module_of(path: &str) -> RustItemPath {
    let names = path.trim_suffix(".rs").split('/').map(str::to_owned);
    names.filter(|name| name != "mod" && name != "lib").collect()
}

/// The items that one Rust source file defines, and the paths that it imports or refers to.
#[derive(Debug, Default)]
struct SourceFileSymbols {
    defined: BTreeSet<String>,
    /// The imported or re-exported paths, each with its local name.
    uses: Vec<(RustItemPath, String)>,
    /// The paths that appear in the code outside `use` declarations.
    paths: Vec<RustItemPath>,
}

impl SourceFileSymbols {
    fn read(text: &str) -> Self {
        let code = without_comments(text);
        let mut module = SourceFileSymbols::default();
        let mut body = String::new();
        let mut import = String::new();
        let mut lines = code.lines().map(str::trim).peekable();
        while let Some(line) = lines.next() {
            // Stop at the test module, which ends the file and may import anything.
            if line == "#[cfg(test)]"
                && lines.peek().is_some_and(|next| next.starts_with("mod ") && next.ends_with('{'))
            {
                break;
            }
            if import.is_empty() && !is_use(line) {
                body.push_str(line);
                body.push('\n');
                continue;
            }
            import.push_str(line);
            if let Some(whole) = import.strip_suffix(';') {
                let tree = whole.split_once("use ").map_or("", |(_, tree)| tree);
                read_use(&RustItemPath::new(), tree, &mut module.uses);
                import.clear();
            }
        }
        let words: Vec<&str> = body.split_whitespace().collect();
        let defines = ["struct", "enum", "trait", "fn", "type", "const", "static", "macro_rules!"];
        let defined = words.windows(2).filter(|pair| defines.contains(&pair[0])).map(|pair| identifier(pair[1]));
        module.defined = defined.collect();
        let is_of_path = |letter: char| letter.is_alphanumeric() || letter == '_' || letter == ':';
        let chunks = body.split(|letter| !is_of_path(letter)).filter(|chunk| chunk.contains("::"));
        module.paths = chunks.map(names).collect();
        module
    }
}

fn is_use(line: &str) -> bool {
    line.starts_with("use ") || line.starts_with("pub") && line.split_whitespace().nth(1) == Some("use")
}

/// Parses a use tree such as `a::{b, c::d as e}`.
fn read_use(before: &RustItemPath, tree: &str, uses: &mut Vec<(RustItemPath, String)>) {
    if let Some((stem, branches)) = tree.split_once('{') {
        let stem = [before.clone(), names(stem)].concat();
        let branches = branches.trim_end().strip_suffix('}').unwrap_or(branches);
        let mut level = 0_usize;
        let branch_ends = |letter: char| {
            match letter {
                '{' => level += 1,
                '}' => level = level.saturating_sub(1),
                _ => {}
            }
            letter == ',' && level == 0
        };
        for branch in branches.split(branch_ends).map(str::trim).filter(|branch| !branch.is_empty()) {
            read_use(&stem, branch, uses);
        }
        return;
    }
    let (path, alias) = tree.split_once(" as ").map_or((tree, None), |(path, alias)| (path, Some(alias)));
    let mut path = [before.clone(), names(path)].concat();
    if path.len() > 1 && path.last().is_some_and(|last| last == "self") {
        path.pop();
    }
    let name = alias.map(str::trim).or(path.last().map(String::as_str)).unwrap_or_default().to_owned();
    uses.push((path, name));
}

fn names(path: &str) -> RustItemPath {
    path.split("::").map(str::trim).map(identifier).filter(|name| !name.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cycles(files: &[(&str, &str)]) -> Vec<Vec<String>> {
        let source =
            |(path, text): &(&str, &str)| RustSourceFile { path: (*path).to_owned(), text: (*text).to_owned() };
        find("menagerie_core", &files.iter().map(source).collect::<Vec<_>>())
    }

    #[test]
    fn ordered_files_form_no_cycle() {
        let upper = "use super::lower::{self, Low};\nuse bytes::Bytes;\nfn f() { lower::g() }";
        let lower =
            "//! See [`super::upper`].\npub struct Low;\n#[cfg(test)]\nmod tests {\n use super::super::upper::f;\n}";
        assert_eq!(cycles(&[("a/mod.rs", ""), ("a/upper.rs", upper), ("a/lower.rs", lower)]), [[""; 0]; 0]);
    }

    #[test]
    fn cycle_is_found_for_every_import_style() {
        let one = "pub struct One;\nuse super::two::Two;";
        for two in [
            "pub struct Two;\nuse crate::a::one::One;",
            "pub struct Two;\nuse super::{\n    one::{One as First},\n};",
            "pub struct Two(super::one::One);",
            // The item is re-exported by the folder's `mod.rs`.
            "pub struct Two;\nuse super::One;",
            "pub struct Two;\nuse menagerie_core::a;\nfn f(one: a::One) {}",
        ] {
            let files =
                [("lib.rs", "pub mod a;"), ("a/mod.rs", "pub use one::One;"), ("a/one.rs", one), ("a/two.rs", two)];
            assert_eq!(cycles(&files), [["a::one", "a::two"]], "{two}");
        }
    }

    #[test]
    fn cycle_can_span_folders() {
        let files = [
            ("a.rs", "mod b;"),
            ("a/b.rs", "pub struct B;\nuse crate::c::D;"),
            ("c/mod.rs", "pub use d::D;"),
            ("c/d.rs", "pub struct D(crate::e::E);"),
            ("e.rs", "pub struct E(crate::a::b::B);"),
        ];
        assert_eq!(cycles(&files), [["a", "c", "e"]]);
    }

    #[test]
    fn folders_can_form_a_cycle_although_their_files_do_not() {
        let files = [
            ("a/mod.rs", ""),
            ("a/high.rs", "use crate::b::low::Low;"),
            ("a/low.rs", "pub struct Low;"),
            ("b/mod.rs", ""),
            ("b/high.rs", "use crate::a::low::Low;"),
            ("b/low.rs", "pub struct Low;"),
        ];
        assert_eq!(cycles(&files), [["a", "b"]]);
    }

    #[test]
    fn module_file_and_its_children_may_import_each_other() {
        let files = [("a/mod.rs", "use b::B;\npub struct A(B);"), ("a/b.rs", "pub struct B;\nuse super::A;")];
        assert_eq!(cycles(&files), [[""; 0]; 0]);
    }
}
