//! Recognizes the znode names of lock, lease and election contenders across client libraries.

use uuid::Uuid;

/// The infixes that the libraries put between the GUID and the sequence number.
const MARKERS: [&str; 8] =
    ["-lock-", "-lease-", "-latch-", "-__READ__", "-__WRIT__", "__lock__", "__rlock__", "__semaphore__"];

/// Returns `true` if `name` is named like a contender of Curator, Kazoo or this crate: an optional `_c_`, a GUID, one
/// of `MARKERS` and a 32-bit sequence number.
pub(super) fn is_contender(name: &str) -> bool {
    MARKERS.iter().any(|marker| {
        name.trim_prefix("_c_").split_once(marker).is_some_and(|(guid, sequence)| {
            Uuid::try_parse(guid).is_ok() && sequence.parse::<i32>().is_ok() && sequence.len() >= 10
        })
    })
}

#[cfg(test)]
mod tests {
    use super::is_contender;

    #[test]
    fn contenders_have_a_guid_and_a_sequence_number() {
        for name in [
            "_c_01234567-89ab-cdef-0123-456789abcdef-lock-0000000001",
            "_c_01234567-89ab-cdef-0123-456789abcdef-lease-0000000001",
            "_c_01234567-89ab-cdef-0123-456789abcdef-__WRIT__0000000001",
            "01234567-89ab-cdef-0123-456789abcdef-lock--2147483648",
            "0123456789abcdef0123456789abcdef__lock__0000000001",
        ] {
            assert!(is_contender(name), "{name}");
        }
        for name in [
            "task-0000000001",
            "queue-0000000001",
            "01234567-89ab-cdef-0123-456789abcdef",
            "config",
            "x-lock-0000000001",
        ] {
            assert!(!is_contender(name), "{name}");
        }
    }
}
