//! A server's output as lines of named fields, which can be compared, printed and stored in transcripts.

use std::fmt::{self, Display, Formatter};

use super::text;
use super::text::DifferentialScriptToken::{Bracket, Quoted, Word};

/// One reply, event or connection change that a client observed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DifferentialTranscriptLine {
    /// The name of the client.
    pub client: String,
    /// The kind of line, such as `reply`, `event`, `connected` or `closed`.
    pub kind: String,
    /// The fields, in the order of the wire record.
    pub fields: Vec<(String, TranscriptFieldValue)>,
}

/// The value of one `name=value` field of a [`DifferentialTranscriptLine`], as text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TranscriptFieldValue {
    /// A single value.
    Single(String),
    /// A list of values.
    List(Vec<String>),
}

impl DifferentialTranscriptLine {
    /// Creates a line without fields.
    pub fn new(client: &str, kind: &str) -> Self {
        DifferentialTranscriptLine { client: client.to_owned(), kind: kind.to_owned(), fields: Vec::new() }
    }

    /// Appends a field with a single value.
    #[must_use]
    pub fn with(mut self, name: impl Into<String>, value: impl Display) -> Self {
        self.fields.push((name.into(), TranscriptFieldValue::Single(value.to_string())));
        self
    }

    /// Returns the value of the named field, or `None` if the field is missing or a list.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(field, _)| field == name).and_then(|(_, value)| match value {
            TranscriptFieldValue::Single(value) => Some(value.as_str()),
            TranscriptFieldValue::List(_) => None,
        })
    }

    /// Parses a line from its `Display` form.
    ///
    /// # Errors
    /// Returns a description of the syntax error.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut tokens = text::tokens(text)?.into_iter().peekable();
        let (Some(Word(client)), Some(Word(kind))) = (tokens.next(), tokens.next()) else {
            return Err(format!("expected a client name and a line kind: {text}"));
        };
        let mut line = DifferentialTranscriptLine::new(&client, &kind);
        while let Some(token) = tokens.next() {
            let Word(word) = token else {
                return Err(format!("expected name=value, found {token:?}: {text}"));
            };
            let (name, value) =
                word.split_once('=').ok_or_else(|| format!("expected name=value, found {word}: {text}"))?;
            let value = if !value.is_empty() {
                TranscriptFieldValue::Single(value.to_owned())
            } else if tokens.next_if_eq(&Bracket('[')).is_some() {
                let mut list = Vec::new();
                loop {
                    match tokens.next() {
                        Some(Word(element) | Quoted(element)) => list.push(element),
                        Some(Bracket(']')) => break,
                        other => return Err(format!("unexpected {other:?} in a list: {text}")),
                    }
                }
                TranscriptFieldValue::List(list)
            } else {
                let Some(Quoted(value)) = tokens.next() else {
                    return Err(format!("{name} has no value: {text}"));
                };
                TranscriptFieldValue::Single(value)
            };
            line.fields.push((name.to_owned(), value));
        }
        Ok(line)
    }
}

impl Display for DifferentialTranscriptLine {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.client, self.kind)?;
        for (name, value) in &self.fields {
            match value {
                TranscriptFieldValue::Single(value) => write!(f, " {name}={}", text::string(Some(value)))?,
                TranscriptFieldValue::List(list) => {
                    let list: Vec<String> = list.iter().map(|element| text::string(Some(element))).collect();
                    write!(f, " {name}=[{}]", list.join(" "))?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn line_round_trips_through_text() {
        let mut line = DifferentialTranscriptLine::new("a", "reply")
            .with("err", "OK")
            .with("data", "\"a b\"")
            .with("none", "null");
        let children = ["x", "y z", ""].map(str::to_owned).into();
        line.fields.push(("children".to_owned(), TranscriptFieldValue::List(children)));
        line.fields.push(("empty".to_owned(), TranscriptFieldValue::List(Vec::new())));
        let text = line.to_string();
        assert_eq!(DifferentialTranscriptLine::parse(&text).unwrap(), line, "{text}");
        assert!(DifferentialTranscriptLine::parse("a").is_err());
        assert!(DifferentialTranscriptLine::parse("a reply x").is_err());
    }
}
