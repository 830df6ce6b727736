//! The FNV-1a hash, which is stable across processes and releases. It is not cryptographically secure.

/// An incremental 64-bit FNV-1a hasher. The field is the hash of the bytes added so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FnvHasher(pub(crate) u64);

impl FnvHasher {
    /// Creates a hasher in its initial state (the FNV offset basis).
    pub(crate) fn new() -> Self {
        FnvHasher(0xcbf2_9ce4_8422_2325)
    }

    /// Returns the hash of `bytes`.
    pub(crate) fn hash(bytes: &[u8]) -> u64 {
        let mut hasher = FnvHasher::new();
        hasher.add(bytes);
        hasher.0
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_published_test_vectors() {
        for (text, expected) in
            [("", 0xcbf2_9ce4_8422_2325), ("a", 0xaf63_dc4c_8601_ec8c), ("foobar", 0x8594_4171_f739_67e8)]
        {
            assert_eq!(FnvHasher::hash(text.as_bytes()), expected, "{text}");
        }
    }
}
