//! Checks the import rules of `ARCHITECTURE.md` against the sources of the four main crates.

use std::path::Path;

use menagerie_integration::tidy::cycles;
use menagerie_integration::tidy::layers::{ModuleImportRules, RustSourceFile};
use menagerie_integration::{TestResult, workspace};

/// For each crate: its name, its source directory, and the first header cell of its table in `ARCHITECTURE.md`.
const CRATES: [(&str, &str, &str); 4] = [
    ("menagerie_core", "core/src", "core module"),
    ("menagerie", "core/cli/src", "program module"),
    ("menagerie_recipes", "recipes/src", "recipes module"),
    ("menagerie_integration", "integration/src", "integration module"),
];

fn sources(source_dir: &str) -> TestResult<Vec<RustSourceFile>> {
    let mut sources = Vec::new();
    for file in workspace::files(source_dir, "rs")? {
        let path = file.strip_prefix(Path::new(source_dir))?.to_string_lossy().into_owned();
        sources.push(RustSourceFile { path, text: workspace::read(&file)? });
    }
    Ok(sources)
}

#[test]
fn imports_follow_the_layer_rules() -> TestResult {
    let document = workspace::read("ARCHITECTURE.md")?;
    for (name, source_dir, header) in CRATES {
        let rules = ModuleImportRules::parse(&document, header).map_err(|errors| errors.join("\n"))?;
        let violations = rules.violations(name, &sources(source_dir)?);
        assert!(violations.is_empty(), "{}", violations.join("\n"));
    }
    Ok(())
}

#[test]
fn files_and_folders_have_no_import_cycles() -> TestResult {
    let mut import_cycles = Vec::new();
    for (name, source_dir, _) in CRATES {
        let groups = cycles::find(name, &sources(source_dir)?);
        import_cycles.extend(groups.iter().map(|group| format!("{source_dir}: {}", group.join(", "))));
    }
    assert!(import_cycles.is_empty(), "these modules import each other:\n{}", import_cycles.join("\n"));
    Ok(())
}
