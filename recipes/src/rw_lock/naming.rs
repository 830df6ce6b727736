//! Access modes, the znode names of readers and writers, and the rule for which contenders block which.

use uuid::Uuid;

use crate::common::number::SequenceNumber;
use crate::reliable_write::parents::Parents;
use crate::reliable_write::protected::{NameKind, NamingScheme, kind_of, sequence};
use crate::wait_queue::contenders::Contender;

/// The mode in which a contender holds or requests an [`RwLock`](super::RwLock).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{Mode, RwLock};
/// let table = RwLock::at("/table").on(&client);
/// let reader = table.read().await?;
/// let ticket = table.write().enqueue().await?;
/// let modes: Vec<_> = table.contenders().await?.iter().map(|entry| entry.mode).collect();
/// assert_eq!(modes, [Mode::Read, Mode::Write]); // a holding reader and a waiting writer
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Shared access, together with other readers.
    Read,
    /// Exclusive access.
    Write,
}

/// The marker type for read access.
///
/// A [`ReadGuard`](super::ReadGuard) is an `RwGuard<Read>`.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # use bytes::Bytes;
/// # use menagerie_recipes::Error;
/// # client.create("/rows", "three", CreateMode::Persistent).await?;
/// use menagerie_recipes::rw_lock::{Read, RwGuard, RwLock};
/// /// Callable only with a read guard.
/// async fn rows(table: &RwGuard<Read>) -> Result<Bytes, Error> {
///     Ok(table.client().get_data("/rows").await?.0)
/// }
/// let table = RwLock::read("/table").on(&client).await?;
/// assert_eq!(rows(&table).await?, "three");
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy)]
pub enum Read {}

/// The marker type for write access.
///
/// A [`WriteGuard`](super::WriteGuard) is an `RwGuard<Write>`.
///
/// ```
/// # use menagerie_core::{client::Version, wire::CreateMode};
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # use menagerie_recipes::Error;
/// # client.create("/rows", "three", CreateMode::Persistent).await?;
/// use menagerie_recipes::rw_lock::{RwGuard, RwLock, Write};
/// /// Callable only with a write guard.
/// async fn clear(table: &RwGuard<Write>) -> Result<(), Error> {
///     table.fenced().set_data("/rows", "", Version::Any).commit().await?;
///     Ok(())
/// }
/// clear(&RwLock::write("/table").on(&client).await?).await?;
/// assert!(client.get_data("/rows").await?.0.is_empty());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy)]
pub enum Write {}

/// A sealed trait for the access marker types [`Read`] and [`Write`].
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{Access, RwGuard, RwLock};
/// fn describe<A: Access>(guard: &RwGuard<A>) -> String {
///     format!("{:?} with token {}", A::MODE, guard.token())
/// }
/// let guard = RwLock::read("/ledger").on(&client).await?;
/// assert!(describe(&guard).starts_with("Read"));
/// # Ok(()) });
/// ```
pub trait Access: sealed::Sealed + Send + Sync + 'static {
    /// The `Mode` that this marker type stands for.
    const MODE: Mode;
}

impl Access for Read {
    const MODE: Mode = Mode::Read;
}

impl Access for Write {
    const MODE: Mode = Mode::Write;
}

mod sealed {
    pub trait Sealed {}

    impl Sealed for super::Read {}

    impl Sealed for super::Write {}
}

/// The naming scheme for the znodes of an [`RwLock`](super::RwLock).
///
/// All users of a lock must use the same scheme. Acquiring fails with `Error::ForeignNames` if the lock has contenders
/// that use another one.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{RwLock, RwNaming};
/// let guard = RwLock::read("/ledger").on(&client).naming(RwNaming::Kazoo).await?;
/// assert!(guard.path().ends_with("__rlock__0000000000"));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum RwNaming {
    /// Compatible with Apache Curator's `InterProcessReadWriteLock`: `_c_<uuid>-__READ__<sequence>` and
    /// `_c_<uuid>-__WRIT__<sequence>`.
    #[default]
    Curator,
    /// Compatible with Kazoo's `ReadLock` and `WriteLock`: `<uuid>__rlock__<sequence>` and `<uuid>__lock__<sequence>`.
    /// As in Kazoo, the parent znode is persistent.
    Kazoo,
}

impl RwNaming {
    /// Returns a contender's znode name without the sequence number.
    pub(super) fn prefix(self, mode: Mode, guid: Uuid) -> String {
        let (before, marker) = self.parts(mode);
        match self {
            RwNaming::Curator => format!("{before}{guid}{marker}"),
            RwNaming::Kazoo => format!("{before}{}{marker}", guid.simple()),
        }
    }

    /// Parses a contender's znode name into its mode and sequence number.
    pub(super) fn parse(self, name: &str) -> Option<(Mode, SequenceNumber)> {
        [Mode::Read, Mode::Write].into_iter().find_map(|mode| {
            let (before, marker) = self.parts(mode);
            Some((mode, sequence(name, before, marker)?))
        })
    }

    /// Returns the sequence suffix of a contender's znode name, as text.
    pub(super) fn digits(self, mode: Mode, name: &str) -> Option<&str> {
        name.rsplit_once(self.parts(mode).1).map(|(_, digits)| digits)
    }

    fn parts(self, mode: Mode) -> (&'static str, &'static str) {
        match (self, mode) {
            (RwNaming::Curator, Mode::Read) => ("_c_", "-__READ__"),
            (RwNaming::Curator, Mode::Write) => ("_c_", "-__WRIT__"),
            (RwNaming::Kazoo, Mode::Read) => ("", "__rlock__"),
            (RwNaming::Kazoo, Mode::Write) => ("", "__lock__"),
        }
    }
}

/// The `NamingScheme` of one reader or writer.
#[derive(Debug, Clone, Copy)]
pub(super) struct RwScheme {
    pub(super) naming: RwNaming,
    pub(super) mode: Mode,
}

impl NamingScheme for RwScheme {
    fn prefix(&self, guid: Uuid) -> String {
        self.naming.prefix(self.mode, guid)
    }

    fn classify(&self, name: &str) -> NameKind {
        kind_of(name, self.naming.parse(name).map(|(_, sequence)| sequence))
    }

    fn waits_for(&self, ahead: &str) -> bool {
        // Readers do not block other readers.
        self.mode == Mode::Write || self.naming.parse(ahead).is_none_or(|(mode, _)| mode == Mode::Write)
    }

    fn parents(&self) -> Parents {
        if self.naming == RwNaming::Kazoo { Parents::Persistent } else { Parents::default() }
    }
}

/// A holder or waiter of an [`RwLock`](super::RwLock).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{Mode, RwLock};
/// let ledger = RwLock::at("/ledger").on(&client);
/// let guard = ledger.write().payload("host-7").await?;
/// let queue = ledger.contenders().await?;
/// assert_eq!((queue[0].mode, &queue[0].contender.payload[..]), (Mode::Write, &b"host-7"[..]));
/// # drop(guard);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RwContender {
    /// The mode in which the contender holds or requests the lock.
    pub mode: Mode,
    /// The contender's znode, session and payload.
    pub contender: Contender,
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUID: Uuid = Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef);

    #[test]
    fn names_match_curator_and_kazoo() {
        assert_eq!(RwNaming::Curator.prefix(Mode::Read, GUID), "_c_01234567-89ab-cdef-0123-456789abcdef-__READ__");
        assert_eq!(RwNaming::Curator.prefix(Mode::Write, GUID), "_c_01234567-89ab-cdef-0123-456789abcdef-__WRIT__");
        assert_eq!(RwNaming::Kazoo.prefix(Mode::Read, GUID), "0123456789abcdef0123456789abcdef__rlock__");
        assert_eq!(RwNaming::Kazoo.prefix(Mode::Write, GUID), "0123456789abcdef0123456789abcdef__lock__");
    }

    #[test]
    fn each_scheme_parses_its_own_names_and_treats_others_as_foreign() {
        for writer in [RwNaming::Curator, RwNaming::Kazoo] {
            for mode in [Mode::Read, Mode::Write] {
                for (digits, number) in [("0000000042", 42), ("-2147483648", 1 << 31)] {
                    let name = writer.prefix(mode, GUID) + digits;
                    assert_eq!(writer.parse(&name), Some((mode, number)));
                    assert_eq!(writer.digits(mode, &name), Some(digits));
                    for reader in [RwNaming::Curator, RwNaming::Kazoo] {
                        let expected = if reader == writer { NameKind::Contender(number) } else { NameKind::Foreign };
                        assert_eq!(
                            RwScheme { naming: reader, mode }.classify(&name),
                            expected,
                            "{reader:?} reads {name}"
                        );
                    }
                }
            }
        }
        let lock = "_c_01234567-89ab-cdef-0123-456789abcdef-lock-0000000001";
        assert_eq!(RwScheme { naming: RwNaming::Curator, mode: Mode::Read }.classify(lock), NameKind::Foreign);
    }

    #[test]
    fn readers_wait_for_writers_and_writers_for_all() {
        let naming = RwNaming::Curator;
        let name = |mode| naming.prefix(mode, GUID) + "0000000000";
        for (mode, ahead, waits) in [
            (Mode::Read, Mode::Read, false),
            (Mode::Read, Mode::Write, true),
            (Mode::Write, Mode::Read, true),
            (Mode::Write, Mode::Write, true),
        ] {
            assert_eq!(RwScheme { naming, mode }.waits_for(&name(ahead)), waits, "{mode:?} behind {ahead:?}");
        }
    }
}
