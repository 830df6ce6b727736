//! A shared value paired with its revision.

use bytes::Bytes;
use menagerie_core::wire::{Stat, Zxid};

use crate::common::codec::{DynCodec, decode_catching_panic};
use crate::common::error::Error;
use crate::common::fnv::FnvHasher;

/// An identifier for one write of a shared value, used for compare-and-set.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::SharedValue;
/// let stock = SharedValue::open("/stock", 5).on(&client).await?;
/// let mut revision = stock.get().await?.revision;
/// for remaining in [4, 3] {
///     revision = stock.set_if(revision, &remaining).await?.ok_or("concurrent update")?;
/// }
/// stock.set(&10).await?;
/// assert!(stock.set_if(revision, &2).await?.is_none());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ValueRevision {
    created: Zxid,
    pub(super) version: i32,
    /// Distinguishes values with the same version, which a restore from a backup can cause. The mzxid would too, but a
    /// writer does not know it after a lost reply.
    data_hash: u64,
}

impl ValueRevision {
    pub(super) fn of(data: &[u8], stat: &Stat) -> Self {
        ValueRevision { created: stat.czxid, version: stat.version, data_hash: FnvHasher::hash(data) }
    }

    /// Returns the revision that results from writing `data` at this one.
    pub(super) fn next(self, data: &[u8]) -> Self {
        ValueRevision { version: self.version.wrapping_add(1), data_hash: FnvHasher::hash(data), ..self }
    }
}

/// A shared value and the revision at which it was read.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::shared::{SharedValue, VersionedValue};
/// let stock = SharedValue::open("/stock", 5).on(&client).await?;
/// let VersionedValue { value, revision } = stock.get().await?;
/// stock.set_if(revision, &(value - 1)).await?.ok_or("concurrent update")?;
/// assert_eq!(stock.get().await?.value, 4);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionedValue<T> {
    /// The decoded value.
    pub value: T,
    /// The revision to pass to [`SharedValue::set_if`](super::SharedValue::set_if).
    pub revision: ValueRevision,
}

/// Decodes the data and revision of the znode at `path`.
pub(super) fn decode<T>(
    codec: &DynCodec<T>,
    path: &str,
    data: &Bytes,
    stat: &Stat,
) -> Result<VersionedValue<T>, Error> {
    let value = decode_catching_panic(codec, data).map_err(|source| Error::payload(path, source))?;
    Ok(VersionedValue { value, revision: ValueRevision::of(data, stat) })
}
