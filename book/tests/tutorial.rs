//! Checks the format of the tutorial: both editions have the same snippets and figures, snippets fit the page width,
//! and chapters end with exercises.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use menagerie_book::Result;

use crate::blocks::{MarkdownCodeBlock, fenced, prose};
use crate::sources::{chapters, chinese, files, has_extension, normalize, root, source, translation, tutorial};

/// The number of code characters that fit the book's width on a desktop.
const MAX_COLUMNS: usize = 84;

/// Every Chinese page must have an English original, and every tutorial page a translation. Only the English snippets
/// are run.
#[test]
fn the_chinese_edition_has_exactly_the_pages_of_the_tutorial() -> Result {
    let mut expected: BTreeSet<_> = tutorial()?.iter().map(|page| translation(page)).collect::<Result<_>>()?;
    expected.insert(chinese().join("SUMMARY.md"));
    let found: BTreeSet<_> = files(&chinese())?.into_iter().filter(|file| !has_extension(file, "svg")).collect();
    let unmatched: Vec<_> = expected.symmetric_difference(&found).collect();
    assert!(unmatched.is_empty(), "in one edition only: {unmatched:#?}");
    Ok(())
}

#[test]
fn both_editions_have_the_same_blocks() -> Result {
    let mut pairs = vec![(root().join("README.zh.md"), root().join("README.md"))];
    for page in tutorial()? {
        pairs.push((translation(&page)?, page));
    }
    let mut failures = Vec::new();
    for (page, original) in pairs {
        let fault = match fs::read_to_string(&page) {
            Ok(text) => first_difference(&fs::read_to_string(original)?, &text),
            Err(error) => Some(error.to_string()),
        };
        failures.extend(fault.map(|fault| format!("{}: {fault}", page.display())));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
fn chinese_figures_differ_from_the_originals_only_in_their_labels() -> Result {
    for page in tutorial()? {
        let translated = translation(&page)?;
        let (originals, copies) = (figures(&page)?, figures(&translated)?);
        let expected: Vec<_> = originals.iter().map(|figure| translation(figure)).collect::<Result<_>>()?;
        assert_eq!(copies, expected, "{}", translated.display());
        for (original, copy) in originals.iter().zip(&copies) {
            let (english, text) = (fs::read_to_string(original)?, fs::read_to_string(copy)?);
            let text = text.replace(" xml:lang=\"zh-CN\"", "");
            assert!(text != english, "{} is not translated", copy.display());
            assert_eq!(without_labels(&text), without_labels(&english), "{}", copy.display());
        }
    }
    Ok(())
}

#[test]
fn every_chapter_ends_with_exercises_with_tested_answers() -> Result {
    let mut failures = Vec::new();
    for chapter in chapters()? {
        for (page, heading) in [(translation(&chapter)?, "## 练习"), (chapter, "## Exercises")] {
            let checked =
                fs::read_to_string(&page).map_err(Into::into).and_then(|text| check_exercises(&text, heading));
            failures.extend(checked.err().map(|fault| format!("{}: {fault}", page.display())));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
fn visible_rust_lines_fit_the_page_width() -> Result {
    let mut wide = Vec::new();
    for page in tutorial()? {
        let text = fs::read_to_string(&page)?;
        let blocks = fenced(&text);
        for (number, line) in
            blocks.iter().filter(|block| block.language.starts_with("rust")).flat_map(MarkdownCodeBlock::numbered)
        {
            if !line.trim_start().starts_with("# ") && line.chars().count() > MAX_COLUMNS {
                wide.push(format!("{}:{number}", page.strip_prefix(source())?.display()));
            }
        }
    }
    assert!(wide.is_empty(), "wider than {MAX_COLUMNS} columns: {}", wide.join(", "));
    Ok(())
}

#[test]
fn changed_or_missing_block_is_detected() {
    let original = "One\n```rust\na\n```\n";
    assert_eq!(first_difference(original, "一\n\n```rust\na\n```\n"), None);
    for other in ["```rust\nb\n```\n", "```text\na\n```\n", "", &original.repeat(2)] {
        assert!(first_difference(original, other).is_some(), "{other}");
    }
}

#[test]
fn missing_exercises_and_untested_answers_are_detected() {
    let exercise = |number| format!("\n**{number}.** Why?\n<details>\n```rust\n```\n</details>");
    let page = |count| format!("## Exercises{}", (1..=count).map(exercise).collect::<String>());
    assert!(check_exercises(&page(2), "## Exercises").is_ok());
    let (unrun, unanswered) = (page(2).replacen("rust", "rust,no_run", 1), page(2) + "\n**3.** Why?");
    for bad in [page(1), page(4), page(2) + "\n## More", unrun, unanswered] {
        assert!(check_exercises(&bad, "## Exercises").is_err(), "{bad}");
    }
}

/// Returns the SVG files that a page shows.
fn figures(page: &Path) -> Result<Vec<PathBuf>> {
    let text = fs::read_to_string(page)?;
    let targets = prose(&text).filter_map(|line| line.strip_prefix("![")?.rsplit_once("](")?.1.strip_suffix(')'));
    let paths = targets.map(|target| normalize(&page.with_file_name(target)));
    Ok(paths.filter(|path| has_extension(path, "svg")).collect())
}

/// Splits an SVG file into its tags, and removes the contents of `text` and `title` elements.
fn without_labels(svg: &str) -> Vec<&str> {
    let is_label = |part: &str| part.starts_with("text") || part.starts_with("title");
    svg.split('<').map(|part| if is_label(part) { part.split('>').next().unwrap_or(part) } else { part }).collect()
}

fn first_difference(original: &str, translated: &str) -> Option<String> {
    let (original, translated) = (fenced(original), fenced(translated));
    for (wanted, found) in original.iter().zip(&translated) {
        if (wanted.language, &wanted.lines) != (found.language, &found.lines) {
            return Some(format!(
                "the block at line {} differs from the original's at line {}",
                found.line, wanted.line
            ));
        }
    }
    (original.len() != translated.len()).then(|| format!("{} blocks instead of {}", translated.len(), original.len()))
}

fn check_exercises(page: &str, heading: &str) -> Result {
    if prose(page).filter(|line| line.starts_with("## ")).last() != Some(heading) {
        return Err(format!("the last section is not `{heading}`").into());
    }
    let section = page.rsplit(heading).next().unwrap_or_default();
    let questions = (1..10).take_while(|number| section.contains(&format!("\n**{number}.**"))).count();
    let answers: Vec<_> = section.split("<details>").skip(1).filter_map(|rest| rest.split_once("</details>")).collect();
    if !(2..=3).contains(&questions) || answers.len() != questions {
        return Err(format!("{questions} exercises and {} answers; two or three are needed", answers.len()).into());
    }
    for (number, (answer, _)) in (1..).zip(answers) {
        // The system tests run the `bash` blocks.
        if !fenced(answer).iter().any(|block| ["rust", "console", "bash"].contains(&block.language)) {
            return Err(format!("answer {number} has no block that the tests run").into());
        }
    }
    Ok(())
}
