//! Formats times, paths, data and ACLs for display. Control characters are escaped, so the output is safe for a
//! terminal.

use std::borrow::Cow;
use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use menagerie_core::wire::Acl;

pub(super) use crate::text::{count, java_time};

/// Number of bytes of a znode's data that text output shows. `log dump --full` shows all of them.
pub(super) const DATA_SHOWN: usize = 64;

/// Formats milliseconds since the Unix epoch as a UTC timestamp.
pub(super) fn time(ms: i64) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(timestamp) => timestamp.strftime("%Y-%m-%dT%H:%M:%S.%3fZ").to_string(),
        Err(_) => format!("{ms}ms"),
    }
}

/// Returns `path` unchanged, or quoted and escaped if it is empty or contains whitespace or control characters.
pub(super) fn path(path: &str) -> Cow<'_, str> {
    if path.is_empty() || path.chars().any(|c| c.is_control() || c.is_whitespace()) {
        format!("{path:?}").into()
    } else {
        path.into()
    }
}

/// Formats at most `limit` bytes of data, as a quoted string if it is UTF-8 and in hexadecimal otherwise.
pub(super) fn data(data: Option<&[u8]>, limit: usize) -> String {
    let Some(data) = data else { return "null".to_owned() };
    let shown = &data[..data.len().min(limit)];
    // The limit may split a multi-byte character. Such data still counts as text.
    let text = match std::str::from_utf8(shown) {
        Ok(text) => Some(text),
        Err(error) if error.error_len().is_none() && shown.len() < data.len() => {
            std::str::from_utf8(&shown[..error.valid_up_to()]).ok()
        }
        Err(_) => None,
    };
    let mut out = text.map_or_else(|| format!("0x{}", hex::encode(shown)), |text| format!("{text:?}"));
    if shown.len() < data.len() {
        let _ = write!(out, "…({} bytes)", data.len());
    }
    out
}

/// Encodes data as base64 for JSON output. Null data stays `None`.
pub(super) fn base64(data: Option<&[u8]>) -> Option<String> {
    data.map(|data| STANDARD.encode(data))
}

/// Formats an ACL as comma-separated `scheme:id:perms` entries, as the shell does.
pub(super) fn acl(acl: &[Acl]) -> String {
    acl.iter().map(|entry| path(&entry.to_string()).into_owned()).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_shown_as_text_or_hex_and_truncated() {
        assert_eq!(data(None, 9), "null");
        assert_eq!(data(Some(b""), 9), "\"\"");
        assert_eq!(data(Some(b"a\x1b[2J\n"), 9), "\"a\\u{1b}[2J\\n\"");
        assert_eq!(data(Some(&[0, 0xff]), 9), "0x00ff");
        assert_eq!(data(Some("ab€".as_bytes()), 4), "\"ab\"…(5 bytes)");
        assert_eq!(data(Some(&[0xff; 9]), 2), "0xffff…(9 bytes)");
        assert_eq!(base64(Some(b"hello")).as_deref(), Some("aGVsbG8="));
    }

    #[test]
    fn times_paths_and_acls_format_on_one_line() {
        assert_eq!(time(1_795_516_496_007), "2026-11-24T10:34:56.007Z");
        assert_eq!(time(i64::MAX), "9223372036854775807ms");
        assert_eq!(path("/bär"), "/bär");
        assert_eq!(path("/a b\n"), "\"/a b\\n\"");
        assert_eq!(acl(&Acl::open()), "world:anyone:cdrwa");
    }
}
