//! The Adler-32 checksum of transaction logs and snapshots. Files store it zero-extended to 64 bits.

use simd_adler32::Adler32;

/// Returns the checksum of `bytes`.
pub(super) fn compute(bytes: &[u8]) -> i64 {
    let mut adler = Adler32::new();
    adler.write(bytes);
    value(&adler)
}

/// Returns the current value of a running checksum, zero-extended to 64 bits.
pub(super) fn value(adler: &Adler32) -> i64 {
    i64::from(adler.finish())
}
