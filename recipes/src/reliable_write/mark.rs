//! A *mark* is a GUID on the last line of a znode's data. It identifies the attempt that created a znode whose name
//! cannot contain a GUID.

use bytes::Bytes;
use uuid::Uuid;

use crate::common::random;

/// The length of a mark in bytes: a newline and a hyphenated UUID.
const LENGTH: usize = 37;

/// Returns a new unique mark.
pub(crate) fn new() -> String {
    format!("\n{}", random::guid())
}

/// Returns `data` with `mark` appended.
pub(crate) fn append(data: &[u8], mark: &str) -> Bytes {
    [data, mark.as_bytes()].concat().into()
}

/// Returns `true` if `data` ends with `mark`.
pub(crate) fn has_mark(data: &Bytes, mark: &str) -> bool {
    data.ends_with(mark.as_bytes())
}

/// Returns `data` without its trailing mark. Data with no mark, such as that of a znode created by hand, is returned
/// unchanged.
pub(crate) fn strip(data: &Bytes) -> Bytes {
    let Some(start) = data.len().checked_sub(LENGTH) else { return data.clone() };
    let (line_end, guid) = (data[start], &data[start + 1..]);
    let is_mark = line_end == b'\n' && Uuid::try_parse_ascii(guid).is_ok();
    if is_mark { data.slice(..start) } else { data.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strip_removes_only_a_trailing_mark() {
        let mark = new();
        for data in ["", "x", "two\nlines"] {
            let marked = append(data.as_bytes(), &mark);
            assert!(has_mark(&marked, &mark) && !has_mark(&marked, &new()));
            assert_eq!(strip(&marked), data);
            assert_eq!(strip(&Bytes::from(data)), data);
        }
    }
}
