//! Escapes the fields of the text log, so that text from a peer cannot start a line or control a terminal.

use std::fmt::{self, Write};

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Formats the message and fields of events and spans, with control characters and line separators escaped.
pub(super) struct EscapingFieldFormatter;

impl<'writer> FormatFields<'writer> for EscapingFieldFormatter {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut escaping = EscapingWriter(writer);
        DefaultFields::new().format_fields(Writer::new(&mut escaping), fields)
    }
}

struct EscapingWriter<'a>(Writer<'a>);

impl Write for EscapingWriter<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|c| {
            if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') {
                write!(self.0, "{}", c.escape_default())
            } else {
                self.0.write_char(c)
            }
        })
    }
}
