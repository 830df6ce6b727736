//! Repository conventions that the compiler does not check: file headers, file and folder sizes, vocabulary, leftover
//! markers, and agreement between documentation and code.

use std::collections::{BTreeSet, HashSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use menagerie_integration::{TestResult, workspace};
use regex_lite::Regex;

use crate::release::cargo;

/// Maximum number of lines in a source file.
const MAX_FILE_LINES: usize = 1000;
/// Maximum width of a comment line in characters. rustfmt applies the same limit to code, but not to comments.
const MAX_COMMENT_WIDTH: usize = 120;
/// Maximum number of entries in `core/src`, `core/src/server` and `integration/src`, whose listings give an overview of
/// the design.
const MAX_FOLDER_ENTRIES: usize = 14;
/// Maximum number of packages that an application compiles if it only uses locks.
const MAX_RECIPES_PACKAGES: usize = 45;
/// Number of failure scenarios known from other recipe libraries. Each has a test named `scenario_NN_description`.
const SCENARIOS: u32 = 24;

/// Terms that are banned from comments and messages. Each entry has a substring that all matches contain, the regular
/// expression, and the suggested replacement.
const BANNED_TERMS: [(&str, &str, &str); 13] = [
    ("reference", r"\bthe reference\b", "ZooKeeper"),
    ("reign", r"\breign(?:s|ing)?\b", "epoch"),
    ("knows", r"\bnever knows\b", "does not depend on"),
    ("mend", r"\bmend(?:s|ed|ing)?\b", "fix, repair"),
    ("heed", r"\bheed(?:s|ed)?\b", "handle, apply"),
    ("anew", r"\banew\b", "again"),
    ("patience", r"\bpatience\b", "timeout"),
    ("letter", r"\bletter ?box(?:es)?\b", "assignment znode"),
    ("access list", r"\baccess lists?\b", "ACL"),
    ("told", r"\b(?:is|are|was|were|be|been) told\b", "is notified, receives, is configured with"),
    ("so many", r"\bso many\b", "this many"),
    ("dice", r"\bthe dice\b", "the RNG"),
    ("§", r"\b(?:protocol|recipes|operations|design) §", "a link to the book"),
];
/// A regular expression for text that is exempt from `BANNED_TERMS`: inline code, and ordinary phrases that start with
/// a banned term.
const EXEMPT_PROSE: &str = r"(?i)`[^`]*`|\bthe reference (?:to|count|is dropped|chapter|page)";
/// Regular expressions for identifiers that are banned from code.
const BANNED_NAMES: [&str; 4] = [
    r"(?:[A-Z]+_)*(?:MOST|LEAST|PATIENCE)(?:_[A-Z]+)*",
    r"Reign(?:ing)?|MortalPlace|Foreseen|Errand|Leash|Desk|Dealer|Seated|Burial|Office|Oversight|Teller|Asker",
    r"Obstacle|Joints|Passage|Door|Came|Lack|Whose|Stands|HasLeft|TellWhenSent",
    r"set_deaf|take_in|go_on|foresee|heed\w*|bury|tend|mend\w*",
];

#[test]
fn every_source_file_has_a_module_doc() -> TestResult {
    let mut undocumented = Vec::new();
    for file in sources()? {
        if !workspace::read(&file)?.starts_with("//! ") {
            undocumented.push(file.display().to_string());
        }
    }
    assert!(undocumented.is_empty(), "these files do not start with `//!`:\n{}", undocumented.join("\n"));
    Ok(())
}

#[test]
fn source_files_are_within_the_line_limit() -> TestResult {
    let mut long = String::new();
    for file in sources()? {
        let lines = workspace::read(&file)?.lines().count();
        if lines > MAX_FILE_LINES {
            writeln!(long, "{} has {lines} lines; split it by concept", file.display())?;
        }
    }
    assert!(long.is_empty(), "{long}");
    Ok(())
}

#[test]
fn main_folders_have_few_entries() -> TestResult {
    for folder in ["core/src", "core/src/server", "integration/src"] {
        let names = std::fs::read_dir(workspace::root().join(folder))?.flatten().map(|entry| entry.file_name());
        let entries = names.filter(|name| !name.to_string_lossy().starts_with('.')).count();
        assert!(entries <= MAX_FOLDER_ENTRIES, "{folder} has {entries} entries; group related modules");
    }
    Ok(())
}

/// Test files are modules of a few test binaries, so cargo silently ignores a file that no module declares.
#[test]
fn every_test_file_is_declared_as_a_module() -> TestResult {
    let sources = sources()?;
    let mut undeclared = String::new();
    for root in sources.iter().filter(|file| file.ends_with("tests/it.rs")) {
        let tests = root.parent().unwrap_or(root);
        for file in sources.iter().filter(|file| file.starts_with(tests)) {
            if file != root && !file.ends_with("main.rs") && !is_declared(file, &sources)? {
                writeln!(undeclared, "no `mod` item declares {}", file.display())?;
            }
        }
    }
    assert!(undeclared.is_empty(), "{undeclared}");
    Ok(())
}

/// Returns whether the parent module of `file` declares it, or a `#[path]` attribute in the folder above includes it.
fn is_declared(file: &Path, sources: &[PathBuf]) -> TestResult<bool> {
    let module = if file.ends_with("mod.rs") { file.with_file_name("") } else { file.with_extension("") };
    let name = module.file_name().unwrap_or_default().to_string_lossy();
    let folder = module.parent().unwrap_or(&module);
    let declaration = format!("mod {name};");
    let parents = [folder.join("mod.rs"), folder.join("main.rs"), folder.join("it.rs"), folder.with_extension("rs")];
    for parent in parents.iter().filter(|parent| sources.contains(parent)) {
        if workspace::read(parent)?.lines().any(|line| line.ends_with(&declaration) && !line.contains("//")) {
            return Ok(true);
        }
    }
    let above = folder.parent().unwrap_or(folder);
    let attribute = format!("#[path = \"{}\"]", file.strip_prefix(above)?.display());
    for source in sources.iter().filter(|source| source.parent() == Some(above)) {
        if workspace::read(source)?.contains(&attribute) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[test]
fn sources_use_no_banned_terms_or_names() -> TestResult {
    let literal = Regex::new(r#""(?:[^"\\]|\\.)*""#)?;
    let exempt = Regex::new(EXEMPT_PROSE)?;
    let names = Regex::new(&format!("^(?:{})$", BANNED_NAMES.join("|")))?;
    let mut terms = Vec::new();
    for (_, pattern, replacement) in BANNED_TERMS {
        terms.push((Regex::new(&format!("(?i){pattern}"))?, replacement));
    }
    let mut allowed_words = HashSet::new();
    let mut banned = String::new();
    for file in sources()? {
        let text = workspace::read(&file)?;
        for (number, line, kind) in classify_lines(&text) {
            // `regex-lite` is slow in a debug build, so skip lines that cannot match, and match each word only once.
            let mut may_have_name = false;
            for word in words(line) {
                if allowed_words.contains(word) {
                    continue;
                }
                if names.is_match(word) {
                    may_have_name = true;
                } else {
                    allowed_words.insert(word.to_owned());
                }
            }
            let lowercase = line.to_ascii_lowercase();
            let may_have_term = BANNED_TERMS.iter().any(|(substring, _, _)| lowercase.contains(substring));
            if !may_have_term && !may_have_name {
                continue;
            }
            let without_literals = literal.replace_all(line, "\"\"");
            let (code, prose) = match kind {
                SourceLineKind::Example => continue,
                SourceLineKind::Comment => ("", line.to_owned()),
                SourceLineKind::Code => {
                    let (code, comment) = without_literals.split_once(" // ").unwrap_or((&without_literals, ""));
                    // Only string literals of four words or more count as prose, which also exempts the patterns in
                    // `BANNED_TERMS`.
                    let literals = literal.find_iter(line).map(|found| found.as_str());
                    let sentences: Vec<&str> = literals.filter(|text| text.matches(' ').count() >= 3).collect();
                    (code, format!("{} {comment}", sentences.join(" ")))
                }
            };
            for name in words(code).filter(|word| names.is_match(word)) {
                writeln!(banned, "{}:{number}: rename `{name}`", file.display())?;
            }
            let prose = exempt.replace_all(&prose, "X");
            for (pattern, replacement) in &terms {
                if let Some(term) = pattern.find(&prose) {
                    writeln!(banned, "{}:{number}: replace `{}` with: {replacement}", file.display(), term.as_str())?;
                }
            }
        }
    }
    assert!(banned.is_empty(), "{banned}");
    Ok(())
}

#[test]
fn comments_are_within_the_width_limit() -> TestResult {
    let mut wide = String::new();
    for file in sources()? {
        let text = workspace::read(&file)?;
        for (number, line, kind) in classify_lines(&text) {
            let comment = comment_text(line).unwrap_or_default();
            // Table rows and link definitions cannot be wrapped.
            let is_exempt = comment.starts_with('|') || (comment.starts_with('[') && comment.contains("]: "));
            let width = line.chars().count();
            if kind == SourceLineKind::Comment && !is_exempt && width > MAX_COMMENT_WIDTH {
                writeln!(wide, "{}:{number}: the comment is {width} columns wide", file.display())?;
            }
        }
    }
    assert!(wide.is_empty(), "{wide}");
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SourceLineKind {
    Code,
    Comment,
    /// A line of a fenced code block inside a comment.
    Example,
}

/// Returns each line of a Rust file with its one-based number and its kind.
fn classify_lines(text: &str) -> impl Iterator<Item = (usize, &str, SourceLineKind)> {
    let mut in_example = false;
    text.lines().enumerate().map(move |(index, line)| {
        let comment = comment_text(line);
        in_example = comment.is_some_and(|comment| in_example != comment.starts_with("```"));
        let kind = match comment {
            None => SourceLineKind::Code,
            Some(_) if in_example => SourceLineKind::Example,
            Some(_) => SourceLineKind::Comment,
        };
        (index + 1, line, kind)
    })
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// Returns the text of a line that consists only of a comment.
fn comment_text(line: &str) -> Option<&str> {
    Some(line.trim_start().strip_prefix("//")?.trim_start_matches(['/', '!']).trim())
}

#[test]
fn sources_have_no_unfinished_work_markers() -> TestResult {
    // The markers are assembled at run time so that this file does not match them.
    let markers =
        [["todo", "!("], ["unimplemented", "!("], ["FIX", "ME"], ["HA", "CK"], ["XX", "X"]].map(|parts| parts.concat());
    let mut leftovers = String::new();
    for file in sources()? {
        for (number, line) in workspace::read(&file)?.lines().enumerate() {
            for marker in markers.iter().filter(|marker| line.contains(marker.as_str())) {
                writeln!(leftovers, "{}:{}: {marker}", file.display(), number + 1)?;
            }
        }
    }
    assert!(leftovers.is_empty(), "{leftovers}");
    Ok(())
}

#[test]
fn every_page_has_one_title() -> TestResult {
    let mut wrong = String::new();
    for page in workspace::files("", "md")? {
        let text = workspace::read(&page)?;
        let titles = prose(&text).filter(|line| line.starts_with("# ")).count();
        // mdBook's `SUMMARY.md` uses further level-one headings for the parts of the book.
        if titles != 1 && !page.ends_with("SUMMARY.md") {
            writeln!(wrong, "{} has {titles} titles (`# …`)", page.display())?;
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
    Ok(())
}

#[test]
fn every_page_of_the_book_is_in_its_table_of_contents() -> TestResult {
    let (english, chinese) = (Path::new("book/src"), Path::new("book/src/zh"));
    let mut unlisted = Vec::new();
    for page in workspace::files(english, "md")? {
        let book = if page.starts_with(chinese) { chinese } else { english };
        let contents = workspace::read(book.join("SUMMARY.md"))?;
        let name = page.strip_prefix(book)?.display().to_string();
        if name != "SUMMARY.md"
            && !contents.contains(&format!("({name})"))
            && !contents.contains(&format!("(./{name})"))
        {
            unlisted.push(page);
        }
    }
    assert!(unlisted.is_empty(), "SUMMARY.md does not list {unlisted:?}");
    Ok(())
}

#[test]
fn book_mentions_every_example() -> TestResult {
    let mut book = String::new();
    for page in workspace::files("book/src", "md")? {
        book += &workspace::read(page)?;
    }
    let examples: BTreeSet<String> = example_programs()?;
    assert!(!examples.is_empty());
    let unnamed: Vec<&String> = examples.iter().filter(|name| !book.contains(name.as_str())).collect();
    assert!(unnamed.is_empty(), "no page of the book mentions {unnamed:?}");
    Ok(())
}

#[test]
fn replica_does_not_depend_on_an_async_runtime() -> TestResult {
    let packages = dependencies(&["-p", "menagerie-core", "--no-default-features", "--features", "replica"])?;
    assert!(packages.contains("menagerie-core"), "{packages:?}");
    for denied in ["tokio", "mio", "socket2"] {
        assert!(!packages.contains(denied), "the I/O-free replica depends on {denied}: {packages:?}");
    }
    Ok(())
}

#[test]
fn recipes_crate_has_few_dependencies() -> TestResult {
    let packages = dependencies(&["-p", "menagerie-recipes"])?;
    assert!(packages.contains("menagerie-recipes"), "{packages:?}");
    assert!(packages.len() <= MAX_RECIPES_PACKAGES, "{} packages: {packages:?}", packages.len());
    for denied in ["axum", "clap", "rustyline", "tower", "tracing-subscriber"] {
        assert!(!packages.contains(denied), "an application that only uses locks depends on {denied}");
    }
    Ok(())
}

/// The first command in `README.md` builds `menagerie-examples`, so that package must stay quick to compile.
#[test]
fn basic_examples_build_without_web_frameworks() -> TestResult {
    let packages = dependencies(&["-p", "menagerie-examples"])?;
    assert!(packages.contains("menagerie-recipes"), "{packages:?}");
    for denied in ["axum", "tonic", "tower"] {
        assert!(!packages.contains(denied), "the basic examples depend on {denied}");
    }
    Ok(())
}

#[test]
fn every_public_recipe_type_has_a_doc_example() -> TestResult {
    let mut without_example = String::new();
    for file in workspace::files("recipes/src", "rs")? {
        let text = workspace::read(&file)?;
        let lines: Vec<&str> = text.lines().collect();
        for (number, line) in lines.iter().enumerate() {
            let Some((kind, rest)) = line.strip_prefix("pub ").and_then(|rest| rest.split_once(' ')) else { continue };
            let name = rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default();
            let is_type = ["struct", "enum", "trait", "type"].contains(&kind);
            if is_type && !docs(&lines, number).contains("```") {
                writeln!(without_example, "{}: {name}", file.display())?;
            }
        }
    }
    assert!(without_example.is_empty(), "these types have no doc example:\n{without_example}");
    Ok(())
}

/// Returns the doc comments and attributes above the item at index `number` of `lines`.
fn docs(lines: &[&str], number: usize) -> String {
    let is_above = |line: &&&str| line.starts_with("///") || !(line.is_empty() || line.starts_with(['}', '/']));
    let above = lines[..number].iter().rev().take_while(is_above);
    above.copied().collect::<Vec<_>>().join("\n")
}

#[test]
fn every_recipe_scenario_has_a_test() -> TestResult {
    let mut covered = BTreeSet::new();
    for file in workspace::files("recipes/tests", "rs")? {
        let text = workspace::read(&file)?;
        let lines: Vec<&str> = text.lines().collect();
        for test in lines.windows(2).filter(|pair| pair[0].trim_start().starts_with("#[") && pair[0].contains("test")) {
            let name = test[1].split_once("fn ").and_then(|(_, name)| name.split_once("scenario_"));
            let Some((_, name)) = name else { continue };
            // A name such as `scenario_15_and_21_description` covers both scenarios.
            covered.extend(name.split('_').filter(|word| *word != "and").map_while(|word| word.parse::<u32>().ok()));
        }
    }
    let missing: Vec<u32> = (1..=SCENARIOS).filter(|number| !covered.contains(number)).collect();
    assert!(missing.is_empty(), "no test covers the scenarios {missing:?}");
    assert!(covered.range(SCENARIOS + 1..).next().is_none(), "there is no scenario beyond {SCENARIOS}: {covered:?}");
    Ok(())
}

fn sources() -> TestResult<Vec<PathBuf>> {
    Ok(workspace::files("", "rs")?)
}

/// Returns the lines of a Markdown page that are outside code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut code = false;
    text.lines().filter(move |line| {
        let fence = line.trim_start().starts_with("```");
        code ^= fence;
        !code && !fence
    })
}

/// Returns the names of the example binaries. Each is a single file.
fn example_programs() -> TestResult<BTreeSet<String>> {
    let mut programs = BTreeSet::new();
    for file in workspace::files("examples", "rs")? {
        if workspace::read(&file)?.contains("\nasync fn main(") || workspace::read(&file)?.contains("\nfn main(") {
            programs.extend(file.file_stem().map(|stem| stem.to_string_lossy().into_owned()));
        }
    }
    Ok(programs)
}

/// Returns the names of the packages that `cargo tree` lists for `arguments`, excluding dev- and build-dependencies.
fn dependencies(arguments: &[&str]) -> TestResult<BTreeSet<String>> {
    let tree = ["tree", "--locked", "--prefix", "none", "--edges", "normal", "--format", "{p}"];
    let lines = cargo(&[&tree, arguments].concat())?;
    Ok(lines.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect())
}
