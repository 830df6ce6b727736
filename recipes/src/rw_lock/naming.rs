//! Access modes, the znode names of readers and writers, and the rule for which contenders block which.

use uuid::Uuid;

use crate::common::number::SequenceNumber;
use crate::reliable_write::parents::MissingParentPolicy;
use crate::reliable_write::protected::{ContenderNamingScheme, WaitQueueChildKind, kind_of, sequence};
use crate::wait_queue::contenders::ContenderInfo;

/// The mode in which a contender holds or requests an [`RwLock`](super::RwLock).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{RwLockMode, RwLock};
/// let table = RwLock::at("/table").on(&client);
/// let reader = table.read().await?;
/// let ticket = table.write().enqueue().await?;
/// let modes: Vec<_> = table.contenders().await?.iter().map(|entry| entry.mode).collect();
/// assert_eq!(modes, [RwLockMode::Read, RwLockMode::Write]); // a holding reader and a waiting writer
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RwLockMode {
    /// Shared access, together with other readers.
    Read,
    /// Exclusive access.
    Write,
}

/// The marker type for read access.
///
/// A [`ReadGuard`](super::ReadGuard) is an `RwLockGuard<RwLockReadMarker>`.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # use bytes::Bytes;
/// # use menagerie_recipes::Error;
/// # client.create("/rows", "three", CreateMode::Persistent).await?;
/// use menagerie_recipes::rw_lock::{RwLockReadMarker, RwLockGuard, RwLock};
/// /// Callable only with a read guard.
/// async fn rows(table: &RwLockGuard<RwLockReadMarker>) -> Result<Bytes, Error> {
///     Ok(table.client().get_data("/rows").await?.0)
/// }
/// let table = RwLock::read("/table").on(&client).await?;
/// assert_eq!(rows(&table).await?, "three");
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy)]
pub enum RwLockReadMarker {}

/// The marker type for write access.
///
/// A [`WriteGuard`](super::WriteGuard) is an `RwLockGuard<RwLockWriteMarker>`.
///
/// ```
/// # use menagerie_core::{client::Version, wire::CreateMode};
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # use menagerie_recipes::Error;
/// # client.create("/rows", "three", CreateMode::Persistent).await?;
/// use menagerie_recipes::rw_lock::{RwLockGuard, RwLock, RwLockWriteMarker};
/// /// Callable only with a write guard.
/// async fn clear(table: &RwLockGuard<RwLockWriteMarker>) -> Result<(), Error> {
///     table.fenced().set_data("/rows", "", Version::Any).commit().await?;
///     Ok(())
/// }
/// clear(&RwLock::write("/table").on(&client).await?).await?;
/// assert!(client.get_data("/rows").await?.0.is_empty());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy)]
pub enum RwLockWriteMarker {}

/// A sealed trait for the access marker types [`RwLockReadMarker`] and [`RwLockWriteMarker`].
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{RwLockModeMarker, RwLockGuard, RwLock};
/// fn describe<A: RwLockModeMarker>(guard: &RwLockGuard<A>) -> String {
///     format!("{:?} with token {}", A::MODE, guard.token())
/// }
/// let guard = RwLock::read("/ledger").on(&client).await?;
/// assert!(describe(&guard).starts_with("Read"));
/// # Ok(()) });
/// ```
pub trait RwLockModeMarker: sealed::Sealed + Send + Sync + 'static {
    /// The `RwLockMode` that this marker type stands for.
    const MODE: RwLockMode;
}

impl RwLockModeMarker for RwLockReadMarker {
    const MODE: RwLockMode = RwLockMode::Read;
}

impl RwLockModeMarker for RwLockWriteMarker {
    const MODE: RwLockMode = RwLockMode::Write;
}

mod sealed {
    pub trait Sealed {}

    impl Sealed for super::RwLockReadMarker {}

    impl Sealed for super::RwLockWriteMarker {}
}

/// The naming scheme for the znodes of an [`RwLock`](super::RwLock).
///
/// All users of a lock must use the same scheme. Acquiring fails with `Error::ForeignNames` if the lock has contenders
/// that use another one.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{RwLock, RwLockNaming};
/// let guard = RwLock::read("/ledger").on(&client).naming(RwLockNaming::Kazoo).await?;
/// assert!(guard.path().ends_with("__rlock__0000000000"));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum RwLockNaming {
    /// Compatible with Apache Curator's `InterProcessReadWriteLock`: `_c_<uuid>-__READ__<sequence>` and
    /// `_c_<uuid>-__WRIT__<sequence>`.
    #[default]
    Curator,
    /// Compatible with Kazoo's `ReadLock` and `WriteLock`: `<uuid>__rlock__<sequence>` and `<uuid>__lock__<sequence>`.
    /// As in Kazoo, the parent znode is persistent.
    Kazoo,
}

impl RwLockNaming {
    /// Returns a contender's znode name without the sequence number.
    pub(super) fn prefix(self, mode: RwLockMode, guid: Uuid) -> String {
        let (before, marker) = self.parts(mode);
        match self {
            RwLockNaming::Curator => format!("{before}{guid}{marker}"),
            RwLockNaming::Kazoo => format!("{before}{}{marker}", guid.simple()),
        }
    }

    /// Parses a contender's znode name into its mode and sequence number.
    pub(super) fn parse(self, name: &str) -> Option<(RwLockMode, SequenceNumber)> {
        [RwLockMode::Read, RwLockMode::Write].into_iter().find_map(|mode| {
            let (before, marker) = self.parts(mode);
            Some((mode, sequence(name, before, marker)?))
        })
    }

    /// Returns the sequence suffix of a contender's znode name, as text.
    pub(super) fn digits(self, mode: RwLockMode, name: &str) -> Option<&str> {
        name.rsplit_once(self.parts(mode).1).map(|(_, digits)| digits)
    }

    fn parts(self, mode: RwLockMode) -> (&'static str, &'static str) {
        match (self, mode) {
            (RwLockNaming::Curator, RwLockMode::Read) => ("_c_", "-__READ__"),
            (RwLockNaming::Curator, RwLockMode::Write) => ("_c_", "-__WRIT__"),
            (RwLockNaming::Kazoo, RwLockMode::Read) => ("", "__rlock__"),
            (RwLockNaming::Kazoo, RwLockMode::Write) => ("", "__lock__"),
        }
    }
}

/// The `ContenderNamingScheme` of one reader or writer.
#[derive(Debug, Clone, Copy)]
pub(super) struct RwLockContenderNamingScheme {
    pub(super) naming: RwLockNaming,
    pub(super) mode: RwLockMode,
}

impl ContenderNamingScheme for RwLockContenderNamingScheme {
    fn prefix(&self, guid: Uuid) -> String {
        self.naming.prefix(self.mode, guid)
    }

    fn classify(&self, name: &str) -> WaitQueueChildKind {
        kind_of(name, self.naming.parse(name).map(|(_, sequence)| sequence))
    }

    fn waits_for(&self, ahead: &str) -> bool {
        // Readers do not block other readers.
        self.mode == RwLockMode::Write || self.naming.parse(ahead).is_none_or(|(mode, _)| mode == RwLockMode::Write)
    }

    fn parents(&self) -> MissingParentPolicy {
        if self.naming == RwLockNaming::Kazoo {
            MissingParentPolicy::Persistent
        } else {
            MissingParentPolicy::default()
        }
    }
}

/// A holder or waiter of an [`RwLock`](super::RwLock).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{RwLockMode, RwLock};
/// let ledger = RwLock::at("/ledger").on(&client);
/// let guard = ledger.write().payload("host-7").await?;
/// let queue = ledger.contenders().await?;
/// assert_eq!((queue[0].mode, &queue[0].contender.payload[..]), (RwLockMode::Write, &b"host-7"[..]));
/// # drop(guard);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RwLockContender {
    /// The mode in which the contender holds or requests the lock.
    pub mode: RwLockMode,
    /// The contender's znode, session and payload.
    pub contender: ContenderInfo,
}

#[cfg(test)]
mod tests {
    use super::RwLockMode::{Read, Write};
    use super::RwLockNaming::{Curator, Kazoo};
    use super::WaitQueueChildKind::{Contender, Foreign};
    use super::*;

    const GUID: Uuid = Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef);

    #[test]
    fn names_match_curator_and_kazoo() {
        assert_eq!(Curator.prefix(Read, GUID), "_c_01234567-89ab-cdef-0123-456789abcdef-__READ__");
        assert_eq!(Curator.prefix(Write, GUID), "_c_01234567-89ab-cdef-0123-456789abcdef-__WRIT__");
        assert_eq!(Kazoo.prefix(Read, GUID), "0123456789abcdef0123456789abcdef__rlock__");
        assert_eq!(Kazoo.prefix(Write, GUID), "0123456789abcdef0123456789abcdef__lock__");
    }

    #[test]
    fn each_scheme_parses_its_own_names_and_treats_others_as_foreign() {
        for writer in [Curator, Kazoo] {
            for mode in [Read, Write] {
                for (digits, number) in [("0000000042", 42), ("-2147483648", 1 << 31)] {
                    let name = writer.prefix(mode, GUID) + digits;
                    assert_eq!(writer.parse(&name), Some((mode, number)));
                    assert_eq!(writer.digits(mode, &name), Some(digits));
                    for reader in [Curator, Kazoo] {
                        let expected = if reader == writer { Contender(number) } else { Foreign };
                        let scheme = RwLockContenderNamingScheme { naming: reader, mode };
                        assert_eq!(scheme.classify(&name), expected, "{reader:?} reads {name}");
                    }
                }
            }
        }
        let lock = "_c_01234567-89ab-cdef-0123-456789abcdef-lock-0000000001";
        let scheme = RwLockContenderNamingScheme { naming: Curator, mode: Read };
        assert_eq!(scheme.classify(lock), Foreign);
    }

    #[test]
    fn readers_wait_for_writers_and_writers_for_all() {
        let naming = Curator;
        let name = |mode| naming.prefix(mode, GUID) + "0000000000";
        for (mode, ahead, waits) in
            [(Read, Read, false), (Read, Write, true), (Write, Read, true), (Write, Write, true)]
        {
            let scheme = RwLockContenderNamingScheme { naming, mode };
            assert_eq!(scheme.waits_for(&name(ahead)), waits, "{mode:?} behind {ahead:?}");
        }
    }
}
