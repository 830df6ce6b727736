//! Renders a znode's data as text, JSON, hex or Base64. Gzip data is decompressed first.

use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::read::MultiGzDecoder;
use maud::{Html, html};
use serde::de::IgnoredAny;

use super::super::params::link;
use super::components::{badge, choice, shorten, size};
use crate::inspect::text::hex_dump;
use crate::server::admin::console::context::ConsoleRequest;
use crate::wire::path;

/// Maximum number of bytes displayed or decompressed.
const MAX_SHOWN_BYTES: usize = 128 << 10;
/// Maximum indentation depth for JSON.
const MAX_INDENT_DEPTH: usize = 16;

pub(super) fn card(request: &ConsoleRequest, path: &str, stored: &[u8]) -> Html {
    let unpacked = gunzip(stored);
    let whole = unpacked.as_deref().unwrap_or(stored);
    let data = &whole[..whole.len().min(MAX_SHOWN_BYTES)];
    let is_json = matches!(data.trim_ascii_start().first(), Some(b'{' | b'['))
        && serde_json::from_slice::<IgnoredAny>(data).is_ok();
    let view = match request.params.text("view") {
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
                h2 {
                    "Data " small { (size(stored.len() as u64)) }
                    @if unpacked.is_some() { " " (badge("info", "gzip, unpacked")) }
                }
                nav.choices aria-label="Format" {
                    @for (value, label) in [("text", "Text"), ("json", "JSON"), ("hex", "Hex"), ("base64", "Base64")] {
                        @if value != "json" || is_json { (choice(request, "view", value, view, label)) }
                    }
                    a href=(link("download", &[("path", path)])) download=(path::name(path)) { "Download" }
                }
            }
            pre class=(view) tabindex="0" { code { (shown) } }
            @if whole.len() > MAX_SHOWN_BYTES {
                p.note { "Showing the first " (size(MAX_SHOWN_BYTES as u64)) ". Download the data to see all of it." }
            }
        }
    }
}

/// Renders the start of the data for a table row.
pub(super) fn preview(data: &[u8]) -> Html {
    let start = &data[..data.len().min(512)];
    html! {
        @if !is_text(start) { small { "binary" } }
        @else if !start.is_empty() { span.preview { (shorten(&String::from_utf8_lossy(start), 80)) } }
    }
}

/// Returns true if `data` is printable UTF-8. An incomplete last character is accepted, because `data` may be a prefix.
fn is_text(data: &[u8]) -> bool {
    std::str::from_utf8(data).err().is_none_or(|error| error.error_len().is_none())
        && data.iter().all(|byte| !byte.is_ascii_control() || byte.is_ascii_whitespace())
}

/// Decompresses `data` to at most `MAX_SHOWN_BYTES + 1` bytes; the extra byte lets the caller detect truncation.
/// Returns `None` if `data` is not valid gzip.
fn gunzip(data: &[u8]) -> Option<Vec<u8>> {
    let mut unpacked = Vec::new();
    MultiGzDecoder::new(data).take(MAX_SHOWN_BYTES as u64 + 1).read_to_end(&mut unpacked).ok().map(|_| unpacked)
}

/// Pretty-prints valid JSON. Parsing and re-serializing would sort the keys and round long numbers.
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
                out.push_str(&"  ".repeat(depth.min(MAX_INDENT_DEPTH)));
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
    fn indent_preserves_key_order_numbers_and_strings() {
        let expected = "{\n  \"z\": [\n    1.50,\n    {}\n  ],\n  \"a\": \"\\\", {\\\\\"\n}";
        assert_eq!(indent(r#"{"z":[1.50, { }],"a":"\", {\\"}"#), expected);
    }

    #[test]
    fn gunzip_stops_at_the_display_limit() -> std::io::Result<()> {
        let mut packed = Vec::new();
        flate2::read::GzEncoder::new(&vec![0; 2 * MAX_SHOWN_BYTES][..], flate2::Compression::fast())
            .read_to_end(&mut packed)?;
        assert_eq!(gunzip(&packed).map(|unpacked| unpacked.len()), Some(MAX_SHOWN_BYTES + 1));
        assert_eq!(gunzip(b"plain text, long enough for a header"), None);
        Ok(())
    }
}
