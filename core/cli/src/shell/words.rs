//! Splits a line into words at ASCII whitespace. As in `zkCli.sh`, a no-break space is part of an argument.
//!
//! POSIX shell quoting applies to a word that starts with a quote, and to an option such as `--name='a b'`. Any other
//! word is literal, as in `zkCli.sh`, so that JSON without spaces needs no quotes.
//!
//! Variables, globs and pipes are not supported.

/// Error for a line that ends inside a quoted string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the quote {quote} that opens at column {column} is not closed")]
pub(super) struct UnclosedQuoteError {
    /// The opening quote: `'` or `"`.
    pub(super) quote: char,
    /// Column of the opening quote, in characters, starting at 1.
    pub(super) column: usize,
}

/// Splits a line into words.
///
/// # Errors
/// Fails if a quote is not closed.
pub(super) fn split(line: &str) -> Result<Vec<String>, UnclosedQuoteError> {
    let scan = scan(line);
    match scan.open {
        Some((quote, column)) => Err(UnclosedQuoteError { quote, column }),
        None => Ok(scan.words.into_iter().map(|word| word.text).collect()),
    }
}

/// Splits an incomplete line for tab completion. Like [`split`], but an unclosed quote extends to the end of the line.
///
/// The last word is the one under the cursor. It is empty if the line is empty or ends in unquoted whitespace.
pub(super) fn split_partial(line: &str) -> Vec<ShellWord> {
    let scan = scan(line);
    let mut words = scan.words;
    if !scan.inside {
        words.push(ShellWord { start: line.len(), text: String::new() });
    }
    words
}

/// Quotes a word, if necessary, so that [`split`] returns it unchanged.
pub(super) fn quote(word: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || "/._-+=:,@%^~{}[]!*?".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// A word with its quotes and escapes removed, and its starting byte offset in the line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ShellWord {
    pub(super) start: usize,
    pub(super) text: String,
}

struct TokenizedShellLine {
    words: Vec<ShellWord>,
    /// The quote that is still open at the end of the line, and its column.
    open: Option<(char, usize)>,
    /// Whether the line ends inside a word.
    inside: bool,
}

fn scan(line: &str) -> TokenizedShellLine {
    let mut words: Vec<ShellWord> = Vec::new();
    let (mut open, mut inside, mut escaped) = (None, false, false);
    for (column, (at, c)) in line.char_indices().enumerate() {
        let quote = open.map(|(quote, _)| quote);
        // Text pasted from a web page can have no-break spaces before and after the command's name.
        let is_in_command = words.len() == usize::from(inside);
        let is_separator = c.is_ascii_whitespace() || (is_in_command && c.is_whitespace());
        if !inside && !is_separator {
            words.push(ShellWord { start: at, text: String::new() });
            inside = true;
        }
        let Some(word) = words.last_mut().filter(|_| inside) else { continue };
        if escaped {
            // Inside double quotes, a backslash escapes only `"` and another backslash.
            if quote == Some('"') && c != '"' && c != '\\' {
                word.text.push('\\');
            }
            word.text.push(c);
            escaped = false;
            continue;
        }
        let is_literal = !["'", "\"", "--"].iter().any(|start| line[word.start..].starts_with(start));
        match (c, quote) {
            ('\\' | '\'' | '"', None) if is_literal => word.text.push(c),
            ('\\', None | Some('"')) => escaped = true,
            ('\'' | '"', None) => open = Some((c, column + 1)),
            (_, Some(quote)) if c == quote => open = None,
            (_, None) if is_separator => inside = false,
            _ => word.text.push(c),
        }
    }
    if let Some(word) = words.last_mut().filter(|_| escaped) {
        word.text.push('\\');
    }
    TokenizedShellLine { words, open, inside }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn splits_as_a_shell_does() {
        let table: &[(&str, &[&str])] = &[
            ("", &[]),
            ("  ls   -s /a\t", &["ls", "-s", "/a"]),
            ("create /a 'two words'", &["create", "/a", "two words"]),
            ("create /a \"two \\\"words\\\" \\n\"", &["create", "/a", "two \"words\" \\n"]),
            ("--name=a\\ b", &["--name=a b"]),
            ("--name='b c'd", &["--name=b cd"]),
            ("set /a ''", &["set", "/a", ""]),
            ("'it'\\''s'", &["it's"]),
            ("'a\\b'", &["a\\b"]),
            ("end\\", &["end\\"]),
            ("set /é 'ü x'", &["set", "/é", "ü x"]),
        ];
        for (line, words) in table {
            assert_eq!(&split(line).unwrap(), words, "{line}");
        }
    }

    #[test]
    fn unclosed_quote_is_reported_with_its_column() {
        assert_eq!(split("set /a 'x").unwrap_err(), UnclosedQuoteError { quote: '\'', column: 8 });
        assert!(split("\"a\\\"").is_err());
    }

    #[test]
    fn partial_line_ends_with_the_word_under_the_cursor() {
        let last = |line: &str| split_partial(line).pop().map(|word| (word.start, word.text)).unwrap();
        assert_eq!(last("ls /a/b"), (3, "/a/b".to_owned()));
        assert_eq!(last("ls "), (3, String::new()));
        assert_eq!(last(""), (0, String::new()));
        assert_eq!(last("ls '/a b"), (3, "/a b".to_owned()));
    }

    proptest! {
        #[test]
        fn quote_and_split_round_trip(words in prop::collection::vec(".{0,12}", 0..6)) {
            let line: Vec<_> = words.iter().map(|word| quote(word)).collect();
            prop_assert_eq!(split(&line.join(" ")).unwrap(), words);
        }

        #[test]
        fn never_panics(line in ".{0,40}") {
            let _ = split(&line);
            let _ = split_partial(&line);
        }
    }

    /// Regression test: unquoted JSON, which `zkCli.sh` accepts, was stored without its quotes and backslashes.
    #[test]
    fn unquoted_word_keeps_its_quotes_and_backslashes() {
        for data in [r#"{"version":1,"dir":"C:\\x"}"#, r"C:\dir", "it's"] {
            assert_eq!(split(&format!("set /a {data}")).unwrap(), ["set", "/a", data]);
        }
    }

    /// Regression test: `deleteall` of a name that ends in a no-break space deleted the znode without that space.
    #[test]
    fn only_ascii_whitespace_separates_arguments() {
        for name in ["/a\u{a0}", "/a\u{3000}b", "\u{2003}"] {
            assert_eq!(split(&format!("deleteall {name}\r\n")).unwrap(), ["deleteall", name]);
        }
        assert_eq!(split("\u{a0} cd\u{a0}/a").unwrap(), ["cd", "/a"], "no command has a space in its name");
    }
}
