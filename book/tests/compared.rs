//! Checks the book's tables that cite tests. Every cited test must exist. In the recipe comparison, every feature that
//! Menagerie claims must cite a test, and every other feature must have a note.

use std::collections::BTreeSet;

use menagerie_book::Result;

use crate::sources::read;

const PAGE: &str = "book/src/recipes/compared.md";
const FEATURES: usize = 79;
const COLUMNS: usize = 7;

/// A row of the comparison table.
struct FeatureComparisonRow {
    number: usize,
    /// The answers for Curator, Kazoo, etcd and kezhuw: `Y`, `P`, `N` or `–`, or `None` if a cell has no answer.
    peers: Vec<Option<char>>,
    menagerie: Option<char>,
    /// The tests cited in Menagerie's cell, as (file, function) pairs.
    tests: Vec<(String, String)>,
}

#[test]
fn table_has_a_valid_answer_for_every_feature() -> Result {
    let rows = rows(&read(PAGE)?)?;
    assert!(rows.iter().map(|row| row.number).eq(1..=FEATURES));
    for row in &rows {
        assert!(row.menagerie.is_some_and(|answer| "YPN–".contains(answer)), "{}: {:?}", row.number, row.menagerie);
        assert!(row.peers.iter().all(Option::is_some), "{}: another library's cell has no answer", row.number);
    }
    Ok(())
}

#[test]
fn every_claimed_feature_cites_existing_tests() -> Result {
    let mut failures = Vec::new();
    for row in rows(&read(PAGE)?)? {
        if row.menagerie == Some('Y') && row.tests.is_empty() {
            failures.push(format!("{}: claimed feature cites no test", row.number));
        }
        for (file, name) in row.tests {
            if !tests(&read(&file)?).contains(&name) {
                failures.push(format!("{}: {file} has no test {name}", row.number));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Every feature that Menagerie does not fully support has a note, and no other feature has one.
#[test]
fn notes_cover_exactly_the_features_not_fully_supported() -> Result {
    let page = read(PAGE)?;
    let not_yes: BTreeSet<_> =
        rows(&page)?.into_iter().filter(|row| row.menagerie != Some('Y')).map(|row| row.number).collect();
    let (_, notes) = page.split_once("\n## ").ok_or("no notes")?;
    let explained: BTreeSet<usize> = notes
        .lines()
        .filter_map(|line| line.strip_prefix("- **")?.split_once(','))
        .filter_map(|(number, _)| number.parse().ok())
        .collect();
    assert_eq!(explained, not_yes);
    Ok(())
}

#[test]
fn each_of_the_ten_guarantees_has_a_test() -> Result {
    let page = read("book/src/internals/testing.md")?;
    let named: Vec<_> = page.lines().filter(|line| line.contains("::promise_")).flat_map(cited_tests).collect();
    assert_eq!(named.len(), 10);
    for (number, (file, name)) in (1..).zip(named) {
        assert!(name.starts_with(&format!("promise_{number:02}_")), "{number}: {name}");
        assert!(tests(&read(&file)?).contains(&name), "{file} has no test {name}");
    }
    Ok(())
}

#[test]
fn only_functions_with_a_test_attribute_count_as_tests() {
    let text = "\
#[test]
fn plain() {}
/// Why.
#[tokio::test(flavor = \"multi_thread\", worker_threads = 2)]
#[ignore = \"slow\"]
async fn of_tokio() -> Result {}
    #[test]
    fn indented_and(text: &str) {}
fn helper() {}
// #[test]
fn commented() {}
#[test]
const NOTHING: u8 = 0;
fn after_something_else() {}
";
    assert_eq!(tests(text), BTreeSet::from(["plain", "of_tokio", "indented_and"].map(str::to_owned)));
}

fn rows(page: &str) -> Result<Vec<FeatureComparisonRow>> {
    let mut rows = Vec::new();
    for line in page.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |")) {
        let cells: Vec<_> = line.split(" | ").collect();
        let Ok(number) = cells[0].parse() else { continue };
        if cells.len() != COLUMNS {
            return Err(format!("{number}: {} cells", cells.len()).into());
        }
        let peers = cells[2..COLUMNS - 1].iter().map(|cell| answer(cell)).collect();
        let menagerie = cells[COLUMNS - 1];
        rows.push(FeatureComparisonRow { number, peers, menagerie: answer(menagerie), tests: cited_tests(menagerie) });
    }
    Ok(rows)
}

/// Returns the tests cited in `text`, as (file, function) pairs.
fn cited_tests(text: &str) -> Vec<(String, String)> {
    let names = text.split('`').skip(1).step_by(2).filter_map(|span| span.split_once("::"));
    names.map(|(file, name)| (file.to_owned(), name.to_owned())).collect()
}

/// Returns the answer (`Y`, `P`, `N` or `–`) at the start of a cell, if there is one.
fn answer(cell: &str) -> Option<char> {
    let mut characters = cell.chars();
    let first = characters.next().filter(|first| "YPN–".contains(*first))?;
    characters.next().is_none_or(|next| !next.is_alphanumeric()).then_some(first)
}

/// Returns the names of the test functions in a source file.
fn tests(text: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut is_test = false;
    for line in text.lines().map(str::trim) {
        if line.starts_with("#[test]") || line.starts_with("#[tokio::test") {
            is_test = true;
        } else if !line.starts_with("#[") && !line.starts_with("//") {
            let function = line.trim_prefix("async ").strip_prefix("fn ");
            if is_test && let Some((name, _)) = function.and_then(|function| function.split_once('(')) {
                found.insert(name.to_owned());
            }
            is_test = false;
        }
    }
    found
}
