//! Splits a page into fenced blocks and prose.

use menagerie_book::Result;

use crate::sources::read;

/// Reads a page from the "Operating" part of the book.
pub(crate) fn page(name: &str) -> Result<String> {
    read(&format!("book/src/operating/{name}"))
}

/// Returns the contents of the fenced blocks tagged with `language`.
pub(crate) fn blocks(page: &str, language: &str) -> Vec<String> {
    let marked = fenced(page).into_iter().filter(|block| block.language == language);
    marked.map(|block| block.lines.join("\n") + "\n").collect()
}

/// A fenced code block.
pub(crate) struct MarkdownCodeBlock<'a> {
    /// The 1-based line number of the opening fence.
    pub(crate) line: usize,
    pub(crate) language: &'a str,
    pub(crate) lines: Vec<&'a str>,
}

impl<'a> MarkdownCodeBlock<'a> {
    /// Returns each line of the block with its line number on the page.
    pub(crate) fn numbered(&self) -> impl Iterator<Item = (usize, &'a str)> {
        (self.line + 1..).zip(self.lines.iter().copied())
    }
}

/// Returns all fenced blocks, including blocks inside lists and block quotes.
pub(crate) fn fenced(page: &str) -> Vec<MarkdownCodeBlock<'_>> {
    let mut found = Vec::new();
    let mut rest = (1..).zip(page.lines());
    while let Some((line, text)) = rest.next() {
        let opening = text.trim_start_matches([' ', '>']);
        if opening.starts_with("```") || opening.starts_with("~~~") {
            let language = opening.trim_start_matches(['`', '~']);
            let (fence, _) = opening.split_at(opening.len() - language.len());
            let inside = rest.by_ref().map(|(_, inner)| inner.get(text.len() - opening.len()..).unwrap_or_default());
            let lines = inside.take_while(|inner| !inner.starts_with(fence)).collect();
            found.push(MarkdownCodeBlock { line, language: language.trim(), lines });
        }
    }
    found
}

/// Returns the lines outside fenced blocks.
pub(crate) fn prose(page: &str) -> impl Iterator<Item = &str> {
    let code: Vec<_> = fenced(page).iter().map(|block| block.line..=block.line + block.lines.len() + 1).collect();
    (1..)
        .zip(page.lines())
        .filter(move |(number, _)| !code.iter().any(|block| block.contains(number)))
        .map(|(_, line)| line)
}

#[test]
fn blocks_are_found_in_lists_and_quotations_but_not_in_other_blocks() {
    let page = "- item\n  ```console\n  a\n  ```\n> ~~~ console\n> b\n> ~~~\n````text\n```console\nc\n```\n````\nend";
    assert_eq!(blocks(page, "console"), ["a\n", "b\n"]);
    assert!(prose(page).eq(["- item", "end"]));
}
