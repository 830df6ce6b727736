//! The transaction id: an epoch in the high 32 bits, a counter in the low 32.

use bytes::BytesMut;

use super::jute::{Decode, DecodeError, Encode, JuteBufMutExt, JuteReader};

/// A transaction id, with the epoch in the high 32 bits and a counter in the low 32 bits.
///
/// Zxids totally order all changes in an ensemble. As in ZooKeeper, they compare as signed integers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Zxid(pub i64);

impl Zxid {
    /// The zxid that precedes all transactions.
    pub const ZERO: Zxid = Zxid(0);

    /// Creates the zxid `epoch << 32 | counter`.
    pub const fn new(epoch: u32, counter: u32) -> Self {
        Zxid(((epoch as i64) << 32) | counter as i64)
    }

    /// Returns the epoch of the leader that proposed the transaction.
    pub const fn epoch(self) -> u32 {
        (self.0 >> 32) as u32
    }

    /// Returns the transaction's sequence number within its epoch.
    pub const fn counter(self) -> u32 {
        self.0 as u32
    }

    /// Returns the next zxid. A counter overflow carries into the epoch, but leaders step down before that can happen.
    #[must_use]
    pub const fn next(self) -> Self {
        Zxid(self.0.wrapping_add(1))
    }
}

/// Formats the zxid as `0x` followed by lowercase hexadecimal digits, as in log messages and four-letter words.
impl std::fmt::Display for Zxid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}

impl std::fmt::Debug for Zxid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Zxid({self})")
    }
}

impl Encode for Zxid {
    fn encode(&self, out: &mut BytesMut) {
        out.put_long(self.0);
    }
}

impl Decode for Zxid {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        reader.long().map(Zxid)
    }
}

#[cfg(test)]
mod tests {
    use super::Zxid;

    #[test]
    fn zxid_combines_epoch_and_counter() {
        let zxid = Zxid::new(3, 7);
        assert_eq!((zxid.epoch(), zxid.counter(), zxid.to_string().as_str()), (3, 7, "0x300000007"));
        assert_eq!(Zxid::new(1, u32::MAX).next(), Zxid::new(2, 0));
    }
}
