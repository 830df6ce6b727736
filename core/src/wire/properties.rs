//! Parser for Java properties files, the format of `zoo.cfg` and of Java client configuration.
//!
//! Handles comments, escapes, continuation lines and the three key separators (`=`, `:` and whitespace). It does not
//! interpret the keys.

use std::fmt::Write;
use std::iter::Peekable;
use std::str::Chars;

/// One `key=value` entry of a properties file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyEntry {
    /// The key, unescaped and trimmed.
    pub key: String,
    /// The value, unescaped and trimmed.
    pub value: String,
    /// The one-based number of the line on which the key begins.
    pub line: usize,
    /// The part of the value before the first `#` that starts the value or follows whitespace, if there is one.
    ///
    /// The author probably meant a trailing comment, but Java supports only whole-line comments and treats it as part
    /// of the value.
    pub before_hash: Option<String>,
}

/// A syntax error in a properties file. The cause is an invalid `\u` escape, or UTF-16 text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct PropertiesSyntaxError {
    /// The one-based number of the line on which the property begins.
    pub line: usize,
    /// Description of the error.
    pub message: String,
}

/// Parses ISO-8859-1 properties text into entries in file order. Duplicate keys are kept for the caller to resolve.
///
/// A UTF-8 byte order mark is skipped. Java would make it part of the first key.
///
/// # Errors
/// Fails if a `\u` is not followed by four hexadecimal digits or encodes an unpaired surrogate, or if the text starts
/// with a UTF-16 byte order mark.
pub fn parse(bytes: &[u8]) -> Result<Vec<PropertyEntry>, PropertiesSyntaxError> {
    if matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
        return Err(PropertiesSyntaxError { line: 1, message: "the file is UTF-16; save it as ASCII".to_owned() });
    }
    let bytes = bytes.trim_prefix("\u{feff}".as_bytes());
    // ISO-8859-1 is the first 256 code points, so each byte is its own character.
    let text: String = bytes.iter().map(|&byte| char::from(byte)).collect();
    let mut properties = Vec::new();
    let mut lines = natural_lines(&text).into_iter().enumerate();
    while let Some((index, first)) = lines.next() {
        let first = first.trim_start_matches(is_blank);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let line = index + 1;
        let logical = join_continuations(first, &mut lines);
        if logical.is_empty() {
            continue;
        }
        let (key, value) = split(&logical);
        let before_hash = before_hash(value).map(|text| unescape(text, line)).transpose()?;
        let (key, value) = (unescape(key, line)?, unescape(value, line)?);
        let (key, value) = (java_trim(&key).to_owned(), java_trim(&value).to_owned());
        properties.push(PropertyEntry { key, value, line, before_hash });
    }
    Ok(properties)
}

/// Escapes `value` for a properties file. The result is printable ASCII, and has no trailing comment.
pub fn escape_value(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for unit in value.encode_utf16() {
        match char::from_u32(unit.into()) {
            Some(special @ ('\\' | '#')) => escaped.extend(['\\', special]),
            Some(plain @ ' '..='~') => escaped.push(plain),
            _ => {
                // Writing to a `String` cannot fail.
                let _ = write!(escaped, "\\u{unit:04x}");
            }
        }
    }
    escaped
}

/// Splits at `\n`, `\r` and `\r\n`.
fn natural_lines(text: &str) -> Vec<&str> {
    let mut lines = Vec::new();
    let mut rest = text;
    while let Some(end) = rest.find(['\n', '\r']) {
        lines.push(&rest[..end]);
        let width = if rest[end..].starts_with("\r\n") { 2 } else { 1 };
        rest = &rest[end + width..];
    }
    lines.push(rest);
    lines
}

/// Joins continuation lines. A line that ends in an odd number of backslashes continues on the next line, whose leading
/// whitespace is skipped.
fn join_continuations<'a>(first: &str, rest: &mut impl Iterator<Item = (usize, &'a str)>) -> String {
    let mut logical = first.to_owned();
    while ends_in_odd_backslashes(&logical) {
        logical.pop();
        let Some((_, next)) = rest.next() else { break };
        logical.push_str(next.trim_start_matches(is_blank));
    }
    logical
}

fn ends_in_odd_backslashes(line: &str) -> bool {
    line.bytes().rev().take_while(|&byte| byte == b'\\').count() % 2 == 1
}

/// Splits a line into key and value at the first unescaped `=`, `:` or whitespace.
fn split(logical: &str) -> (&str, &str) {
    let mut escaped = false;
    for (at, c) in logical.char_indices() {
        if !escaped && (is_blank(c) || matches!(c, '=' | ':')) {
            let rest = logical[at..].trim_start_matches(is_blank);
            let value = rest.trim_prefix(['=', ':']);
            return (&logical[..at], value.trim_start_matches(is_blank));
        }
        escaped = c == '\\' && !escaped;
    }
    (logical, "")
}

/// Returns the part of a value before the first `#` that starts the value or follows whitespace.
fn before_hash(value: &str) -> Option<&str> {
    let at = value.match_indices('#').map(|(at, _)| at).find(|at| *at == 0 || value[..*at].ends_with(is_blank))?;
    Some(value[..at].trim_end_matches(is_blank))
}

fn unescape(raw: &str, line: usize) -> Result<String, PropertiesSyntaxError> {
    let mut out = String::with_capacity(raw.len());
    let mut chars = raw.chars().peekable();
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match chars.next() {
            Some('t') => out.push('\t'),
            Some('r') => out.push('\r'),
            Some('n') => out.push('\n'),
            Some('f') => out.push('\u{c}'),
            Some('u') => {
                out.push(unicode_escape(&mut chars).map_err(|message| PropertiesSyntaxError { line, message })?);
            }
            Some(other) => out.push(other),
            None => {}
        }
    }
    Ok(out)
}

/// Decodes the escape after `\u`. Java writes characters outside the Basic Multilingual Plane as a surrogate pair of
/// two escapes.
fn unicode_escape(chars: &mut Peekable<Chars<'_>>) -> Result<char, String> {
    let first = hex_unit(chars)?;
    if let Some(c) = char::from_u32(first) {
        return Ok(c);
    }
    let unpaired = || format!("\\u{first:04x} is half of a surrogate pair; both halves must be given");
    if chars.next() != Some('\\') || chars.next() != Some('u') {
        return Err(unpaired());
    }
    let units = [first as u16, hex_unit(chars)? as u16];
    match char::decode_utf16(units).next() {
        Some(Ok(c)) => Ok(c),
        _ => Err(unpaired()),
    }
}

fn hex_unit(chars: &mut Peekable<Chars<'_>>) -> Result<u32, String> {
    let mut unit = 0;
    for _ in 0..4 {
        let digit = chars.next().and_then(|c| c.to_digit(16));
        unit = unit * 16 + digit.ok_or("\\u must be followed by four hexadecimal digits")?;
    }
    Ok(unit)
}

/// Trims like Java's `String.trim`, which treats exactly the characters up to U+0020 as whitespace.
fn java_trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use proptest::prelude::*;

    fn pairs(text: &[u8]) -> Vec<(String, String, usize)> {
        parse(text).unwrap().into_iter().map(|p| (p.key, p.value, p.line)).collect()
    }

    #[test]
    fn trailing_comment_is_detected() {
        let table = [
            ("a=/data  # mine", Some("/data")),
            ("a=#mine", Some("")),
            ("a=1\t#", Some("1")),
            ("a=/data#1", None),
            ("a=/my \\#1", None),
            ("a=/data", None),
        ];
        for (text, expected) in table {
            assert_eq!(parse(text.as_bytes()).unwrap()[0].before_hash.as_deref(), expected, "{text}");
        }
    }

    /// Each row holds an input and the entries that `java.util.Properties` parses from it.
    #[test]
    fn parses_like_java_properties() {
        type ParseCase = (&'static str, &'static [(&'static str, &'static str, usize)]);
        let table: &[ParseCase] = &[
            ("a=1", &[("a", "1", 1)]),
            ("a: 1\n b \t= 2", &[("a", "1", 1), ("b", "2", 2)]),
            ("a 1 2", &[("a", "1 2", 1)]),
            ("a = = b", &[("a", "= b", 1)]),
            ("a==b", &[("a", "=b", 1)]),
            ("flag", &[("flag", "", 1)]),
            ("=v", &[("", "v", 1)]),
            ("# c\n! d\n\n  # e\na=1", &[("a", "1", 5)]),
            ("a=1 # not a comment", &[("a", "1 # not a comment", 1)]),
            ("a=1,\\\n   2,\\\n\t3\nb=2", &[("a", "1,2,3", 1), ("b", "2", 4)]),
            ("a=x\\\n# y\nb=2", &[("a", "x# y", 1), ("b", "2", 3)]),
            ("a=x\\\\\nb=2", &[("a", "x\\", 1), ("b", "2", 2)]),
            ("a=x\\\n\nb=2", &[("a", "x", 1), ("b", "2", 3)]),
            ("\\\n\nb=2", &[("b", "2", 3)]),
            ("# c\\\nb=2", &[("b", "2", 2)]),
            ("a\\=b\\:c\\ d=e", &[("a=b:c d", "e", 1)]),
            ("a=C:\\\\data\\tx", &[("a", "C:\\data\tx", 1)]),
            ("a=\\q\\z", &[("a", "qz", 1)]),
            ("a=\\u00e9\\uD83D\\uDE00", &[("a", "é😀", 1)]),
            ("a=1\r\nb=2\rc=3", &[("a", "1", 1), ("b", "2", 2), ("c", "3", 3)]),
            ("a=1\\", &[("a", "1", 1)]),
            ("a=1\na=2", &[("a", "1", 1), ("a", "2", 2)]),
            ("\u{c}a\u{c}1", &[("a", "1", 1)]),
        ];
        for (text, expected) in table {
            let expected: Vec<_> = expected.iter().map(|&(k, v, l)| (k.to_owned(), v.to_owned(), l)).collect();
            assert_eq!(pairs(text.as_bytes()), expected, "{text:?}");
        }
    }

    #[test]
    fn bytes_are_latin_1() {
        assert_eq!(pairs(b"dataDir=/srv/donn\xe9es"), [("dataDir".to_owned(), "/srv/données".to_owned(), 1)]);
    }

    #[test]
    fn a_bad_unicode_escape_names_its_line() {
        for bad in ["\\u12", "\\u12g4", "\\ud83d", "\\ud83d\\n", "\\ud83d\\u0041"] {
            let error = parse(format!("a=1\nb={bad}").as_bytes()).unwrap_err();
            assert_eq!(error.line, 2, "{bad}");
        }
    }

    /// Escapes all special characters, as `java.util.Properties.store` does.
    fn escape(text: &str) -> String {
        let mut out = String::new();
        for c in text.chars() {
            match c {
                '=' | ':' | '#' | '!' | ' ' | '\\' => out.extend(['\\', c]),
                ' '..='~' => out.push(c),
                _ => c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| write!(out, "\\u{unit:04x}").unwrap()),
            }
        }
        out
    }

    proptest! {
        #[test]
        fn never_panics(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = parse(&bytes);
        }

        #[test]
        fn never_panics_on_properties_like_input(text in "([ab=: \\\\u0#!\t\r\n]|\\\\u[0-9a-f]{4}){0,60}") {
            let _ = parse(text.as_bytes());
        }

        #[test]
        fn escaped_properties_round_trip(pairs in prop::collection::vec((".{1,12}", ".{0,20}"), 0..8)) {
            let lines: Vec<_> = pairs.iter().map(|(k, v)| [escape(k), escape(v)].join("=")).collect();
            let text = lines.join("\n");
            let read: Vec<_> = parse(text.as_bytes()).unwrap().into_iter().map(|p| (p.key, p.value)).collect();
            let expected: Vec<_> = pairs.iter().map(|(k, v)| (java_trim(k).to_owned(), java_trim(v).to_owned())).collect();
            prop_assert_eq!(read, expected);
        }
    }
}
