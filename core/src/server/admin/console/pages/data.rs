//! A znode's data as text, JSON, hex or Base64, unpacked if it is gzip.

use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::read::MultiGzDecoder;
use maud::{Markup, html};
use serde::de::IgnoredAny;

use super::super::params::link;
use super::super::visit::Visit;
use super::parts::{badge, choice, shorten, size};
use crate::inspect::text::hex_dump;
use crate::wire::path;

/// Bytes that are shown, and unpacked.
const SHOWN: usize = 128 << 10;
/// Levels of JSON that are indented.
const DEEPEST: usize = 16;

pub(super) fn card(visit: &Visit, path: &str, stored: &[u8]) -> Markup {
    let unpacked = gunzip(stored);
    let whole = unpacked.as_deref().unwrap_or(stored);
    let data = &whole[..whole.len().min(SHOWN)];
    let is_json = matches!(data.trim_ascii_start().first(), Some(b'{' | b'['))
        && serde_json::from_slice::<IgnoredAny>(data).is_ok();
    let view = match visit.params.text("view") {
        view @ ("text" | "hex" | "base64") => view,
        _ if is_json => "json",
        _ if is_text(data) => "text",
        _ => "hex",
    };
    let shown = match view {
        "json" => indent(&String::from_utf8_lossy(data)),
        "hex" => hex_dump(data),
        "base64" => STANDARD.encode(data),
        _ => String::from_utf8_lossy(data).into_owned(),
    };
    html! {
        section.card id="data" {
            header {
                h2 { "Data " small { (size(stored.len() as u64)) } @if unpacked.is_some() { " " (badge("info", "gzip, unpacked")) } }
                nav.choices aria-label="Format" {
                    @for (value, label) in [("text", "Text"), ("json", "JSON"), ("hex", "Hex"), ("base64", "Base64")] {
                        @if value != "json" || is_json { (choice(visit, "view", value, view, label)) }
                    }
                    a href=(link("download", &[("path", path)])) download=(path::name(path)) { "Download" }
                }
            }
            pre class=(view) tabindex="0" { code { (shown) } }
            @if whole.len() > SHOWN { p.note { "These are the first " (size(SHOWN as u64)) ". The download has everything." } }
        }
    }
}

/// The beginning of the data, for a row of a table.
pub(super) fn preview(data: &[u8]) -> Markup {
    let start = &data[..data.len().min(512)];
    html! {
        @if !is_text(start) { small { "binary" } }
        @else if !start.is_empty() { span.preview { (shorten(&String::from_utf8_lossy(start), 80)) } }
    }
}

/// The last character may be cut.
fn is_text(data: &[u8]) -> bool {
    std::str::from_utf8(data).err().is_none_or(|error| error.error_len().is_none())
        && data.iter().all(|byte| !byte.is_ascii_control() || byte.is_ascii_whitespace())
}

/// One byte more than is shown, at most.
fn gunzip(data: &[u8]) -> Option<Vec<u8>> {
    let mut unpacked = Vec::new();
    MultiGzDecoder::new(data).take(SHOWN as u64 + 1).read_to_end(&mut unpacked).ok().map(|_| unpacked)
}

/// Lays out valid JSON. Parsing and printing it would sort the keys and round long numbers.
fn indent(json: &str) -> String {
    let (mut out, mut depth) = (String::new(), 0_usize);
    let (mut in_string, mut is_escaped, mut last) = (false, false, ' ');
    for c in json.chars() {
        if in_string {
            in_string = is_escaped || c != '"';
            is_escaped = !is_escaped && c == '\\';
        } else if c.is_whitespace() {
            continue;
        } else {
            let (has_opened, closes) = (matches!(last, '{' | '['), matches!(c, '}' | ']'));
            depth = (depth + usize::from(has_opened)).saturating_sub(usize::from(closes));
            if last == ',' || has_opened != closes {
                out.push('\n');
                out.push_str(&"  ".repeat(depth.min(DEEPEST)));
            } else if last == ':' {
                out.push(' ');
            }
            (in_string, last) = (c == '"', c);
        }
        out.push(c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_its_order_its_numbers_and_its_strings() {
        let expected = "{\n  \"z\": [\n    1.50,\n    {}\n  ],\n  \"a\": \"\\\", {\\\\\"\n}";
        assert_eq!(indent(r#"{"z":[1.50, { }],"a":"\", {\\"}"#), expected);
    }

    #[test]
    fn no_more_is_unpacked_than_is_shown() -> std::io::Result<()> {
        let mut packed = Vec::new();
        flate2::read::GzEncoder::new(&vec![0; 2 * SHOWN][..], flate2::Compression::fast()).read_to_end(&mut packed)?;
        assert_eq!(gunzip(&packed).map(|unpacked| unpacked.len()), Some(SHOWN + 1));
        assert_eq!(gunzip(b"plain text, long enough for a header"), None);
        Ok(())
    }
}
