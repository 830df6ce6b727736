//! The error type for Jute decoding.

/// An error from decoding a Jute value. Offsets are in bytes from the start of the frame, record or buffer being read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The input ends in the middle of a value.
    #[error("unexpected end of input: need {needed} bytes at offset {offset}, but only {available} remain")]
    Truncated {
        /// Offset at which the value starts.
        offset: usize,
        /// Number of bytes that the value needs.
        needed: usize,
        /// Number of bytes that remain in the input.
        available: usize,
    },
    /// A length prefix is less than -1. (A length of -1 means null.)
    #[error("invalid length {length} at offset {offset}")]
    NegativeLength {
        /// Offset of the length prefix.
        offset: usize,
        /// The invalid length.
        length: i32,
    },
    /// A required field is null.
    #[error("required value at offset {offset} is null")]
    UnexpectedNull {
        /// Offset of the null value.
        offset: usize,
    },
    /// A field has a value that the protocol does not allow.
    #[error("invalid {field}: {value}")]
    BadValue {
        /// Description of the field, for the error message.
        field: &'static str,
        /// The invalid value.
        value: i64,
    },
}
