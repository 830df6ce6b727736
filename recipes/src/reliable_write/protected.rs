//! Naming schemes for protected znodes. Each name contains a GUID that is unique to one attempt, so the znode can be
//! found again if the reply to its create is lost.

use std::sync::Arc;

use menagerie_core::client::{self, Call, Client, WeakClient};
use menagerie_core::wire::{Stat, path};
use uuid::Uuid;

use super::parents::MissingParentPolicy;
use crate::common::error::Error;
use crate::common::number::{self, SequenceNumber};
use crate::common::paths::is_receipt;
use crate::common::retry::{children_or_empty, until_answered};
use crate::session::combiner::{self, CallCombinerReceiver};

/// The naming scheme for a lock's znodes.
///
/// All users of a lock must use the same scheme. Contenders with different schemes would not exclude each other, so
/// acquiring fails with `Error::ForeignNames` if the lock has any.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Error, Lock, LockNaming};
/// let lock = Lock::at("/lock").on(&client);
/// let guard = lock.acquire().naming(LockNaming::Kazoo).await?;
/// assert!(guard.path().ends_with("__lock__0000000000"));
/// // A contender with a different naming scheme is rejected.
/// assert!(matches!(lock.acquire().await, Err(Error::ForeignNames { .. })));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum LockNaming {
    /// Compatible with Apache Curator's `InterProcessMutex`: `_c_<uuid>-lock-<sequence>`.
    #[default]
    Curator,
    /// Compatible with Kazoo's `Lock`: `<uuid>__lock__<sequence>`.
    ///
    /// The parent znode is persistent, because Kazoo creates it only once and then assumes that it exists.
    Kazoo,
    /// The form described in ZooKeeper's recipes documentation: `<uuid>-lock-<sequence>`.
    ///
    /// It is not compatible with ZooKeeper's Java class `WriteLock`, which uses `x-<session>-<sequence>`.
    ZooKeeper,
    /// A custom scheme: `<before><uuid><marker><sequence>`.
    ///
    /// Acquiring fails with `Error::Invalid` if this is not a valid znode name, for example because it has a slash.
    Custom {
        /// The text before the UUID.
        before: String,
        /// The text between the UUID and the sequence number. It must not be empty, and must not be a string that can
        /// occur in a UUID.
        marker: String,
    },
}

/// The classification of a child name in a wait queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitQueueChildKind {
    /// A contender of this naming scheme, with its sequence number.
    Contender(SequenceNumber),
    /// A sequential znode from another recipe or naming scheme.
    Foreign,
    /// An unrelated znode, which is ignored.
    Other,
}

/// Defines how the contenders in a wait queue are named, and which contenders block which.
pub(crate) trait ContenderNamingScheme: Send + Sync + 'static {
    /// Returns the name for a new contender, without the sequence number.
    fn prefix(&self, guid: Uuid) -> String;

    fn classify(&self, name: &str) -> WaitQueueChildKind;

    /// Returns `true` if this contender is blocked by the earlier contender named `ahead`.
    fn waits_for(&self, ahead: &str) -> bool;

    /// Returns the default way to create missing parent znodes.
    fn parents(&self) -> MissingParentPolicy {
        MissingParentPolicy::default()
    }
}

/// Parses the sequence number from a name of the form `<before><uuid><marker><sequence>`.
pub(crate) fn sequence(name: &str, before: &str, marker: &str) -> Option<SequenceNumber> {
    let (guid, sequence) = name.strip_prefix(before)?.rsplit_once(marker)?;
    Uuid::try_parse(guid).ok()?;
    number::parse(sequence)
}

/// Classifies `name`, given the sequence number that the expected scheme parsed from it, if any.
pub(crate) fn kind_of(name: &str, sequence: Option<SequenceNumber>) -> WaitQueueChildKind {
    match sequence {
        Some(sequence) => WaitQueueChildKind::Contender(sequence),
        // Ignore receipts, the marker znodes of `ExactlyOnceWrite`. Their names end in a GUID, and about one GUID in a
        // hundred ends in ten digits, like a sequence number.
        None if looks_sequential(name) && !is_receipt(name) => WaitQueueChildKind::Foreign,
        None => WaitQueueChildKind::Other,
    }
}

impl ContenderNamingScheme for LockNaming {
    fn prefix(&self, guid: Uuid) -> String {
        let (before, marker) = self.parts();
        match self {
            LockNaming::Kazoo => format!("{before}{}{marker}", guid.simple()),
            _ => format!("{before}{guid}{marker}"),
        }
    }

    fn classify(&self, name: &str) -> WaitQueueChildKind {
        let (before, marker) = self.parts();
        kind_of(name, sequence(name, before, marker))
    }

    fn waits_for(&self, _ahead: &str) -> bool {
        true
    }

    fn parents(&self) -> MissingParentPolicy {
        if *self == LockNaming::Kazoo { MissingParentPolicy::Persistent } else { MissingParentPolicy::default() }
    }
}

impl LockNaming {
    /// Returns the sequence suffix of a contender's znode name, as text.
    pub(crate) fn digits<'a>(&self, name: &'a str) -> Option<&'a str> {
        name.rsplit_once(self.parts().1).map(|(_, digits)| digits)
    }

    fn parts(&self) -> (&str, &str) {
        match self {
            LockNaming::Curator => ("_c_", "-lock-"),
            LockNaming::Kazoo => ("", "__lock__"),
            LockNaming::ZooKeeper => ("", "-lock-"),
            LockNaming::Custom { before, marker } => (before, marker),
        }
    }
}

/// Sends a request through a weak client, without keeping the session open while waiting for the reply. Returns `None`
/// if the client has been dropped.
pub(crate) async fn call_weak<T>(
    client: &WeakClient,
    call: impl FnOnce(&Client) -> Call<T>,
) -> Option<Result<T, client::Error>> {
    let call = call(&client.upgrade()?);
    Some(call.await)
}

/// Finds the znode that a create with `prefix` may have left in `directory`. The znode must be non-ephemeral or owned
/// by this session, to which `client` must be bound.
///
/// Concurrent calls for one directory share their listings.
pub(crate) async fn find(client: &Client, directory: &str, prefix: &str) -> Result<Option<(String, Stat)>, Error> {
    let start = |callers| serve_listings(client.clone(), directory.to_owned(), callers);
    let names = match combiner::call(client, directory, String::new(), (), start).await {
        // The client ended during the listing, which writes nothing.
        Err(Error::Indeterminate { source, .. }) => return Err(source.into()),
        names => names?,
    };
    let first = names.partition_point(|name| name.as_str() < prefix);
    for name in names[first..].iter().take_while(|name| name.starts_with(prefix)) {
        let found = path::join(directory, name);
        let stat = until_answered(|| client.exists(&found)).await?;
        if let Some(stat) = stat.filter(|stat| stat.ephemeral_owner == 0 || is_owner(&client.downgrade(), stat)) {
            return Ok(Some((found, stat)));
        }
    }
    Ok(None)
}

/// Replies to each caller with the sorted names in `directory`, as of some time after its call.
async fn serve_listings(client: Client, directory: String, callers: CallCombinerReceiver<(), Arc<[String]>>) -> ! {
    loop {
        callers.oldest().await;
        // A lagging server is only known to be current as of the `sync`, so later callers need another listing.
        let batch = callers.oldest_ids(usize::MAX);
        let list = async {
            until_answered(|| client.sync(&directory)).await?;
            let mut names = children_or_empty(&client, &directory).await?;
            names.sort_unstable();
            Ok(Arc::from(names))
        };
        let names = list.await;
        for id in batch {
            callers.reply(id, names.clone());
        }
    }
}

/// Returns `true` if the znode is an ephemeral znode of this client's session.
pub(crate) fn is_owner(client: &WeakClient, stat: &Stat) -> bool {
    client.upgrade().is_some_and(|client| client.session_id() == stat.ephemeral_owner)
}

/// Returns `true` if `name` ends with ten digits, like the name of a sequential znode.
fn looks_sequential(name: &str) -> bool {
    name.len() >= 10 && name.bytes().rev().take(10).all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUID: Uuid = Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef);

    #[test]
    fn each_scheme_parses_its_own_names_and_treats_others_as_foreign() {
        let schemes = [
            LockNaming::Curator,
            LockNaming::Kazoo,
            LockNaming::ZooKeeper,
            LockNaming::Custom { before: "x-".into(), marker: "#".into() },
        ];
        for writer in &schemes {
            let name = format!("{}0000000042", writer.prefix(GUID));
            for reader in &schemes {
                let expected =
                    if reader == writer { WaitQueueChildKind::Contender(42) } else { WaitQueueChildKind::Foreign };
                assert_eq!(reader.classify(&name), expected, "{reader:?} reads {name}");
            }
        }
        assert_eq!(LockNaming::Curator.prefix(GUID), "_c_01234567-89ab-cdef-0123-456789abcdef-lock-");
        assert_eq!(LockNaming::Kazoo.prefix(GUID), "0123456789abcdef0123456789abcdef__lock__");
    }

    #[test]
    fn other_recipes_are_foreign_and_other_znodes_are_ignored() {
        let write = "_c_01234567-89ab-cdef-0123-456789abcdef-__WRIT__0000000001";
        assert_eq!(LockNaming::Curator.classify(write), WaitQueueChildKind::Foreign);
        assert_eq!(LockNaming::Curator.classify("config"), WaitQueueChildKind::Other);
    }
}
