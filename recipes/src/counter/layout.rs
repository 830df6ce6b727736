//! The binary encoding of a counter's value.

use bytes::Bytes;

use crate::common::error::Error;

/// The encoding of a counter's value. Both encodings are compatible with Apache Curator.
///
/// All users of a counter must use the same layout.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::counter::{Counter, CounterByteLayout};
/// Counter::at("/count").on(&client).layout(CounterByteLayout::Int).set(258).await?;
/// assert_eq!(client.get_data("/count").await?.0, &[0, 0, 1, 2][..]);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum CounterByteLayout {
    /// 8 bytes, big-endian. Used by Curator's `DistributedAtomicLong`. An empty znode is rejected: it may be another
    /// recipe's container parent, which the server would delete together with the count.
    #[default]
    Long,
    /// 4 bytes, big-endian. Used by Curator's `SharedCount` and `DistributedAtomicInteger`, and by Kazoo's `Counter`
    /// with `support_curator`. An empty znode counts as 0, because Kazoo creates the znode without data.
    Int,
}

impl CounterByteLayout {
    /// Encodes `number`, or returns [`Error::Invalid`] if it does not fit this layout.
    pub(super) fn encode(self, path: &str, number: i64) -> Result<Bytes, Error> {
        match self {
            CounterByteLayout::Long => Ok(Bytes::copy_from_slice(&number.to_be_bytes())),
            CounterByteLayout::Int => match i32::try_from(number) {
                Ok(number) => Ok(Bytes::copy_from_slice(&number.to_be_bytes())),
                Err(_) => Err(overflow_error(path)),
            },
        }
    }

    pub(super) fn decode(self, path: &str, data: &[u8]) -> Result<i64, Error> {
        let number = match self {
            CounterByteLayout::Long => data.try_into().ok().map(i64::from_be_bytes),
            CounterByteLayout::Int if data.is_empty() => Some(0),
            CounterByteLayout::Int => data.try_into().ok().map(|bytes| i64::from(i32::from_be_bytes(bytes))),
        };
        let detail = match self {
            CounterByteLayout::Long => "expected 8 bytes",
            CounterByteLayout::Int => "expected 4 bytes",
        };
        number.ok_or_else(|| Error::malformed(path, detail))
    }
}

pub(super) fn overflow_error(path: &str) -> Error {
    Error::Invalid(format!("{path}: the counter would overflow"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;

    use super::*;

    #[test]
    fn values_round_trip_and_invalid_data_is_rejected() {
        for number in [0, 1, -1, i64::from(i32::MAX), i64::from(i32::MIN)] {
            for layout in [CounterByteLayout::Long, CounterByteLayout::Int] {
                let bytes = layout.encode("/c", number).unwrap();
                assert_eq!(layout.decode("/c", &bytes).unwrap(), number);
            }
        }
        assert_eq!(CounterByteLayout::Long.decode("/c", &i64::MIN.to_be_bytes()).unwrap(), i64::MIN);
        assert_matches!(CounterByteLayout::Int.encode("/c", i64::from(i32::MAX) + 1), Err(Error::Invalid(_)));
        for data in [&b""[..], b"1", &[0; 4], &[0; 9]] {
            assert_matches!(CounterByteLayout::Long.decode("/c", data), Err(Error::Malformed { .. }), "{data:?}");
        }
    }
}
