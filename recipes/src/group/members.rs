//! Watching the member list of a group.

use std::fmt;
use std::ops::Index;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::Stream;
use menagerie_core::client::Client;
use menagerie_core::wire::Stat;
use rpds::RedBlackTreeMapSync;
use tokio::sync::watch;

use crate::common::codec::{CodecError, DynCodec};
use crate::common::error::Error;
use crate::common::paths::is_receipt;
use crate::common::server_clock::created_at;
use crate::guard::fence::FencingToken;
use crate::watch::children::WatchedChildrenCache;
use crate::watch::state_watcher::{WatchedStateSource, ZnodeDerivedValueWatcher};

/// An entry in a group's member list.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Group;
/// let group = Group::at("/workers").on(&client);
/// let member = group.join("host-7").payload("idle").await?;
/// let peers = group.members().await?.now();
/// assert_eq!((peers[0].session, &peers[0].payload[..]), (client.session_id(), &b"idle"[..]));
/// # drop(member);
/// # Ok(()) });
/// ```
#[non_exhaustive]
pub struct GroupMemberInfo<T = Bytes> {
    /// The member's id.
    pub id: String,
    /// The member's encoded payload.
    pub payload: Bytes,
    /// The id of the session that owns the member's znode.
    pub session: i64,
    /// A number that increases with every join. A member that rejoins with the same id has a new token.
    pub token: FencingToken,
    /// The time at which the member joined, by the server's clock.
    pub since: SystemTime,
    codec: DynCodec<T>,
}

impl<T> GroupMemberInfo<T> {
    /// Decodes the member's payload with the group's codec.
    ///
    /// # Errors
    /// Fails if the codec cannot decode the payload. The member still belongs to the group.
    pub fn value(&self) -> Result<T, CodecError> {
        self.codec.decode(&self.payload)
    }

    /// Returns all fields except the codec, for `PartialEq` and `Debug`.
    fn fields(&self) -> (&str, &Bytes, i64, FencingToken, SystemTime) {
        (&self.id, &self.payload, self.session, self.token, self.since)
    }
}

impl<T> Clone for GroupMemberInfo<T> {
    fn clone(&self) -> Self {
        let GroupMemberInfo { id, payload, session, token, since, codec } = self;
        let (id, payload, codec) = (id.clone(), payload.clone(), Arc::clone(codec));
        GroupMemberInfo { id, payload, session: *session, token: *token, since: *since, codec }
    }
}

impl<T> PartialEq for GroupMemberInfo<T> {
    fn eq(&self, other: &Self) -> bool {
        self.fields() == other.fields()
    }
}

impl<T> Eq for GroupMemberInfo<T> {}

impl<T> fmt::Debug for GroupMemberInfo<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GroupMemberInfo").field(&self.fields()).finish()
    }
}

/// An immutable list of a group's members, sorted by id. Clones and successive lists share their unchanged members.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Group;
/// let group = Group::at("/workers").on(&client);
/// let member = group.join("host-7").payload("idle").await?;
/// let list = group.members().await?.now();
/// assert_eq!((list.len(), &list.get("host-7").ok_or("not a member")?.payload[..]), (1, &b"idle"[..]));
/// # drop(member);
/// # Ok(()) });
/// ```
pub struct GroupMemberList<T = Bytes>(RedBlackTreeMapSync<String, GroupMemberInfo<T>>);

impl<T> GroupMemberList<T> {
    /// Returns the member with the given id.
    pub fn get(&self, id: &str) -> Option<&GroupMemberInfo<T>> {
        self.0.get(id)
    }

    /// Returns the member with the lowest id.
    pub fn first(&self) -> Option<&GroupMemberInfo<T>> {
        self.iter().next()
    }

    /// Iterates over the members in the order of their ids.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &GroupMemberInfo<T>> {
        self.0.values()
    }

    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.0.size()
    }

    /// Returns `true` if the group has no members.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<T> Index<usize> for GroupMemberList<T> {
    type Output = GroupMemberInfo<T>;

    /// Returns the member at `index`, in time proportional to `index`.
    ///
    /// # Panics
    /// Panics if `index` is out of bounds, as a slice does.
    fn index(&self, index: usize) -> &GroupMemberInfo<T> {
        let Some(member) = self.iter().nth(index) else { panic!("index {index} in a list of {} members", self.len()) };
        member
    }
}

impl<T> Clone for GroupMemberList<T> {
    fn clone(&self) -> Self {
        GroupMemberList(self.0.clone())
    }
}

impl<T> PartialEq for GroupMemberList<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T> Eq for GroupMemberList<T> {}

impl<T> fmt::Debug for GroupMemberList<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// Tracks the member list of a group.
///
/// As a stream, it yields the current list first and then each new list. A slow reader may miss intermediate lists, but
/// always sees the latest one.
///
/// While disconnected, it keeps the last list. After session expiry, it continues in a new session. The stream ends
/// when the client is closed or the server rejects a read. A rejected read is logged as a warning. Servers send no
/// events for an unreadable znode, so the list can be wrong about such a member until the next reconnect. At the
/// server's limit on watches, the watcher logs a warning, keeps its last list and retries.
///
/// The watches are removed once this value and all its receivers are dropped.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use futures_util::StreamExt;
/// use menagerie_recipes::Group;
/// let group = Group::at("/workers").on(&client);
/// let mut members = group.members().await?;
/// assert!(members.next().await.ok_or("stream ended")?.is_empty());
/// let member = group.join("host-7").await?;
/// assert_eq!(members.next().await.ok_or("stream ended")?[0].id, "host-7");
/// # drop(member);
/// # Ok(()) });
/// ```
pub struct GroupWatcher<T = Bytes>(ZnodeDerivedValueWatcher<GroupMemberList<T>>);

impl<T: 'static> GroupWatcher<T> {
    pub(super) async fn open(client: Client, path: String, codec: DynCodec<T>) -> Result<Self, Error> {
        let (children, list) =
            (WatchedChildrenCache::incremental(client, path.clone()), GroupMemberList(RedBlackTreeMapSync::new_sync()));
        ZnodeDerivedValueWatcher::open(path, GroupMemberListAssembler { children, list, codec }).await.map(GroupWatcher)
    }

    /// Returns the most recently observed member list.
    pub fn now(&self) -> GroupMemberList<T> {
        self.0.now()
    }

    /// Returns a watch channel receiver, for reading the current list or waiting for a change.
    pub fn watch(&self) -> watch::Receiver<GroupMemberList<T>> {
        self.0.watch()
    }
}

impl<T: 'static> Stream for GroupWatcher<T> {
    type Item = GroupMemberList<T>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<GroupMemberList<T>>> {
        self.0.poll_next(context)
    }
}

impl<T: 'static> fmt::Debug for GroupWatcher<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupWatcher").field("now", &self.now()).finish_non_exhaustive()
    }
}

/// Builds the member list from the group's cached children.
struct GroupMemberListAssembler<T> {
    children: WatchedChildrenCache,
    list: GroupMemberList<T>,
    codec: DynCodec<T>,
}

impl<T: 'static> WatchedStateSource for GroupMemberListAssembler<T> {
    type State = GroupMemberList<T>;

    fn client(&self) -> &Client {
        self.children.client()
    }

    async fn read(&mut self) -> Result<GroupMemberList<T>, Error> {
        let GroupMemberListAssembler { children, list: GroupMemberList(members), codec } = self;
        let update =
            |id: &str, child: Option<(&Bytes, &Stat)>| match child.and_then(|child| member_info(id, child, codec)) {
                // Leave the map untouched if nothing changed, because `is_same` compares it by identity.
                member if member.as_ref() == members.get(id) => {}
                Some(member) => members.insert_mut(id.to_owned(), member),
                None => drop(members.remove_mut(id)),
            };
        children.refresh_with(update).await?;
        Ok(self.list.clone())
    }

    fn is_same(old: &GroupMemberList<T>, new: &GroupMemberList<T>) -> bool {
        old.0.ptr_eq(&new.0)
    }

    async fn changed(&mut self) {
        self.children.changed().await;
    }
}

/// Returns the member that a child znode represents, or `None` if the znode is not ephemeral or is a receipt.
fn member_info<T>(id: &str, (payload, stat): (&Bytes, &Stat), codec: &DynCodec<T>) -> Option<GroupMemberInfo<T>> {
    (stat.ephemeral_owner != 0 && !is_receipt(id)).then(|| GroupMemberInfo {
        id: id.to_owned(),
        payload: payload.clone(),
        session: stat.ephemeral_owner,
        token: stat.czxid.into(),
        since: created_at(stat),
        codec: Arc::clone(codec),
    })
}
