//! The text format of strings, bytes and ACLs in scripts and transcripts, and the tokenizer for their lines.

use menagerie_core::wire::{Acl, Id, Perms};

/// A token of a script or transcript line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DifferentialScriptToken {
    /// An unquoted word.
    Word(String),
    /// The contents of a quoted string.
    Quoted(String),
    /// `(`, `)`, `[` or `]`.
    Bracket(char),
}

/// Formats a string, with quotes unless it is an unambiguous word.
pub fn string(string: Option<&str>) -> String {
    match string {
        None => "null".to_owned(),
        Some(string) if is_word(string) => string.to_owned(),
        Some(string) => quoted(string),
    }
}

/// Formats bytes: as `N*c` for a long run of one character, in quotes if printable, and otherwise in hexadecimal.
pub fn data(data: Option<&[u8]>) -> String {
    let Some(data) = data else { return "null".to_owned() };
    match data {
        [first, rest @ ..] if data.len() > 32 && first.is_ascii_alphanumeric() && rest.iter().all(|b| b == first) => {
            format!("{}*{}", data.len(), char::from(*first))
        }
        _ if data.iter().all(|byte| (b' '..=b'~').contains(byte)) => quoted(&String::from_utf8_lossy(data)),
        _ => format!("0x{}", hex::encode(data)),
    }
}

/// Formats an ACL. The ACL that grants all permissions to all clients becomes `open`.
pub fn acl(list: Option<&[Acl]>) -> String {
    let Some(list) = list else { return "null".to_owned() };
    if list == Acl::open() {
        return "open".to_owned();
    }
    let entries: Vec<String> = list.iter().map(|entry| string(Some(&acl_entry(entry)))).collect();
    format!("[{}]", entries.join(" "))
}

/// Formats an ACL entry as `scheme:id:perms`. The permissions are letters if possible, and otherwise a number.
pub fn acl_entry(entry: &Acl) -> String {
    let Id { scheme, id } = &entry.id;
    let perms = entry.perms;
    let perms = if (1..=31).contains(&perms.0) { perms.to_string() } else { perms.0.to_string() };
    format!("{scheme}:{id}:{perms}")
}

/// Parses the output of [`acl_entry`].
pub fn parse_acl_entry(entry: &str) -> Option<Acl> {
    let (scheme, rest) = entry.split_once(':')?;
    let (id, perms) = rest.rsplit_once(':')?;
    let perms = perms.parse().ok().map(Perms).or_else(|| Perms::parse(perms))?;
    Some(Acl::new(perms, scheme, id))
}

/// Parses the unquoted forms that [`data`] produces.
pub fn parse_data(word: &str) -> Option<Vec<u8>> {
    if let Some(digits) = word.strip_prefix("0x") {
        return hex::decode(digits).ok();
    }
    let (count, character) = word.split_once('*')?;
    Some(vec![*character.as_bytes().first()?; count.parse().ok()?])
}

/// Returns whether unquoted text cannot be mistaken for encoded bytes or for null.
pub fn is_unambiguous_text(text: &str) -> bool {
    text != "null" && !text.starts_with("0x") && !text.contains('*') && !text.starts_with('"')
}

/// Splits a line into tokens.
///
/// # Errors
/// A quoted string is unterminated or has an invalid escape.
pub fn tokens(line: &str) -> Result<Vec<DifferentialScriptToken>, String> {
    let mut tokens = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        if let '(' | ')' | '[' | ']' = first {
            tokens.push(DifferentialScriptToken::Bracket(first));
            rest = &rest[1..];
        } else if first == '"' {
            let (string, after) = parse_quoted(&rest[1..])?;
            tokens.push(DifferentialScriptToken::Quoted(string));
            rest = after;
        } else {
            let end = rest.find(|c: char| c.is_whitespace() || "()[]\"".contains(c)).unwrap_or(rest.len());
            tokens.push(DifferentialScriptToken::Word(rest[..end].to_owned()));
            rest = &rest[end..];
        }
        rest = rest.trim_start();
    }
    Ok(tokens)
}

fn is_word(string: &str) -> bool {
    let special = ["null", "&", "watch", "-"];
    !string.is_empty()
        && !special.contains(&string)
        && string.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+:,=@".contains(c))
}

fn quoted(string: &str) -> String {
    let mut text = String::from("\"");
    for character in string.chars() {
        match character {
            '"' => text.push_str("\\\""),
            '\\' => text.push_str("\\\\"),
            ' '..='~' => text.push(character),
            other => text.extend(other.escape_unicode()),
        }
    }
    text + "\""
}

/// Unescapes a string up to its closing quote, and returns it with the rest of the line.
fn parse_quoted(text: &str) -> Result<(String, &str), String> {
    let mut string = String::new();
    let mut rest = text;
    loop {
        let Some(character) = rest.chars().next() else { return Err("a quote is not closed".to_owned()) };
        rest = &rest[character.len_utf8()..];
        match character {
            '"' => return Ok((string, rest)),
            '\\' if rest.starts_with("u{") => {
                let (code, after) = rest[2..].split_once('}').ok_or("\\u{ is not closed")?;
                let code = u32::from_str_radix(code, 16).map_err(|error| error.to_string())?;
                string.push(char::from_u32(code).ok_or_else(|| format!("invalid code point U+{code:04X}"))?);
                rest = after;
            }
            '\\' => {
                let escaped = rest.chars().next().filter(|c| "\"\\".contains(*c));
                string.push(escaped.ok_or("expected \", \\ or u{…} after a backslash")?);
                rest = &rest[1..];
            }
            other => string.push(other),
        }
    }
}
