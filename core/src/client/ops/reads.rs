//! Read operations, with and without watches.
//!
//! The connected server answers reads locally and may lag behind the leader. Call [`Client::sync`] first to make it
//! catch up.

use bytes::Bytes;

use crate::client::call::{Call, ReplyDecoder, missing_is_none};
use crate::client::error::ClientErrorCause;
use crate::client::handle::UnencodedClientRequest;
use crate::client::session::request::{ClientControlRequestKind, EmptyRecord, WatchKind};
use crate::client::{Client, Error, OneshotWatch};
use crate::wire::jute::Encode;
use crate::wire::proto::{
    ClientInfo, GetAclResponse, GetAllChildrenNumberResponse, GetChildren2Response, GetChildrenResponse,
    GetDataResponse, GetEphemeralsRequest, GetEphemeralsResponse, PathOnlyMessage, StatResponse, WatchableReadRequest,
    WhoAmIResponse,
};
use crate::wire::{Acl, OpCode, Stat};

/// Data up to this many bytes is copied out of the read buffer, so that a small, long-lived value does not pin a large
/// allocation.
const MAX_COPIED_BYTES: usize = 16 * 1024;

/// The decoder for an `exists` that sets no watch.
const DECODE_EXISTS: ReplyDecoder<Option<Stat>> = |meta, result| match missing_is_none(result) {
    Ok(None) => Ok(None),
    Ok(Some(record)) => meta.decode::<StatResponse>(Ok(record)).map(|response| Some(response.stat)),
    Err(cause) => Err(meta.error(cause)),
};

/// Read operations. In addition to the errors listed for each, a read of a znode fails with NOAUTH if the znode's ACL
/// does not permit it.
impl Client {
    /// Returns the znode's `Stat`, or `None` if it does not exist.
    pub fn exists(&self, path: &str) -> Call<Option<Stat>> {
        self.path_read(OpCode::Exists, path, DECODE_EXISTS)
    }

    /// Like `exists("/")`, but marks the request as the client's own, so that it does not count as a queued call when
    /// the client is dropped.
    pub(in crate::client) fn check_chroot(&self) -> Call<Option<Stat>> {
        let (op, special) = (OpCode::Exists, Some(ClientControlRequestKind::ChrootCheck));
        let record = WatchableReadRequest { path: self.complete_path("/"), watch: false };
        self.submit(UnencodedClientRequest { op, write: false, special, path: "/", record, watch: None }, DECODE_EXISTS)
    }

    /// Returns the znode's data and `Stat`. Null data is returned as empty. Fails with NONODE.
    pub fn get_data(&self, path: &str) -> Call<(Bytes, Stat)> {
        self.path_read(OpCode::GetData, path, |meta, result| {
            meta.decode::<GetDataResponse>(result).map(|response| (into_owned_data(response.data), response.stat))
        })
    }

    /// Like [`Client::get_data`], but returns `None` for null data, which Java clients distinguish from empty data.
    #[doc(hidden)]
    pub fn get_nullable_data(&self, path: &str) -> Call<(Option<Bytes>, Stat)> {
        self.path_read(OpCode::GetData, path, |meta, result| {
            let GetDataResponse { data, stat } = meta.decode(result)?;
            Ok((data.is_some().then(|| into_owned_data(data)), stat))
        })
    }

    /// Returns the names of the znode's children, in no particular order. Fails with NONODE.
    pub fn get_children(&self, path: &str) -> Call<Vec<String>> {
        self.path_read(OpCode::GetChildren, path, |meta, result| {
            meta.decode::<GetChildrenResponse>(result).map(|response| response.children)
        })
    }

    /// Returns the names of the znode's children, in no particular order, and its `Stat`. Fails with NONODE.
    pub fn get_children_with_stat(&self, path: &str) -> Call<(Vec<String>, Stat)> {
        self.path_read(OpCode::GetChildren2, path, |meta, result| {
            meta.decode::<GetChildren2Response>(result).map(|response| (response.children, response.stat))
        })
    }

    /// Returns the znode's ACL and `Stat`. Fails with NONODE. Digests are masked unless the client has admin
    /// permission.
    pub fn get_acl(&self, path: &str) -> Call<(Vec<Acl>, Stat)> {
        self.path_only(OpCode::GetAcl, path, |meta, result| {
            meta.decode::<GetAclResponse>(result).map(|response| (response.acl, response.stat))
        })
    }

    /// Returns the number of descendants of `path`. Fails with NONODE. Requires ZooKeeper 3.6 or later.
    pub fn get_all_children_number(&self, path: &str) -> Call<i32> {
        self.path_only(OpCode::GetAllChildrenNumber, path, |meta, result| {
            meta.decode::<GetAllChildrenNumberResponse>(result).map(|response| response.total)
        })
    }

    /// Returns the paths of this session's ephemeral znodes that start with the string `prefix`.
    ///
    /// `prefix` must begin with `/`, and `/` alone matches all. End it with `/` to match only the descendants of a
    /// path. Znodes outside this client's chroot are omitted. Requires ZooKeeper 3.6 or later.
    pub fn get_ephemerals(&self, prefix: &str) -> Call<Vec<String>> {
        if !prefix.starts_with('/') {
            let error = ClientErrorCause::Invalid("the prefix must begin with /".into());
            return Call::failed(Error::for_call(error, OpCode::GetEphemerals, prefix));
        }
        let record = GetEphemeralsRequest { prefix: Some(self.chroot.to_server_path(prefix).into_owned()) };
        self.read(OpCode::GetEphemerals, prefix, record, |meta, result| {
            let response = meta.decode::<GetEphemeralsResponse>(result)?;
            Ok(response
                .ephemerals
                .iter()
                .filter_map(|path| meta.chroot.strip_prefix(path))
                .map(str::to_owned)
                .collect())
        })
    }

    /// Returns the identities that the connection is authenticated as. Requires ZooKeeper 3.7 or later.
    pub fn who_am_i(&self) -> Call<Vec<ClientInfo>> {
        self.read(OpCode::WhoAmI, "", EmptyRecord, |meta, result| {
            meta.decode::<WhoAmIResponse>(result).map(|response| response.client_info)
        })
    }

    /// Waits until the server has caught up with the leader.
    ///
    /// If this call succeeds, reads issued after it see every write that was acknowledged to any client before it.
    /// `path` must be valid, but has no other effect.
    ///
    /// Requests execute in call order, so a read can be issued before the sync is awaited. Check the sync's result
    /// before using the read's: after a connection loss, the read may succeed on another server that lags.
    pub fn sync(&self, path: &str) -> Call<()> {
        self.path_only(OpCode::Sync, path, |meta, result| meta.decode::<PathOnlyMessage>(result).map(|_| ()))
    }
}

/// Reads that set a one-shot watch.
impl Client {
    /// Returns the znode's `Stat`, or `None`, and a watch for its next creation, data change or deletion.
    pub fn exists_and_watch(&self, path: &str) -> Call<(Option<Stat>, OneshotWatch)> {
        self.read_with_watch(OpCode::Exists, WatchKind::Exist, path, |meta, result| {
            let stat = DECODE_EXISTS(meta, result)?;
            Ok((stat, OneshotWatch::new(meta.take_registration()?)))
        })
    }

    /// Returns the znode's data and `Stat`, and a watch for its next data change or deletion. Fails with NONODE, in
    /// which case no watch is set.
    pub fn get_data_and_watch(&self, path: &str) -> Call<(Bytes, Stat, OneshotWatch)> {
        self.read_with_watch(OpCode::GetData, WatchKind::Data, path, |meta, result| {
            let response = meta.decode::<GetDataResponse>(result)?;
            Ok((into_owned_data(response.data), response.stat, OneshotWatch::new(meta.take_registration()?)))
        })
    }

    /// Returns the names of the znode's children, its `Stat`, and a watch that fires when a child is created or deleted
    /// or the znode itself is deleted. Fails with NONODE, in which case no watch is set.
    pub fn get_children_and_watch(&self, path: &str) -> Call<(Vec<String>, Stat, OneshotWatch)> {
        self.read_with_watch(OpCode::GetChildren2, WatchKind::Child, path, |meta, result| {
            let response = meta.decode::<GetChildren2Response>(result)?;
            Ok((response.children, response.stat, OneshotWatch::new(meta.take_registration()?)))
        })
    }
}

impl Client {
    fn path_read<T>(&self, op: OpCode, path: &str, decode_reply: ReplyDecoder<T>) -> Call<T> {
        self.with_server_path(op, path, |server_path| {
            self.read(op, path, WatchableReadRequest { path: server_path, watch: false }, decode_reply)
        })
    }

    fn path_only<T>(&self, op: OpCode, path: &str, decode_reply: ReplyDecoder<T>) -> Call<T> {
        self.with_server_path(op, path, |server_path| {
            self.read(op, path, PathOnlyMessage { path: server_path }, decode_reply)
        })
    }

    fn read_with_watch<T>(&self, op: OpCode, kind: WatchKind, path: &str, decode_reply: ReplyDecoder<T>) -> Call<T> {
        self.with_server_path(op, path, |server_path| {
            let record = WatchableReadRequest { path: server_path, watch: true };
            self.submit_with_watch(op, kind, path, record, decode_reply)
        })
    }

    /// Queues a request that sets a watch if it succeeds. An `exists` also sets its watch on NONODE.
    pub(super) fn submit_with_watch<T>(
        &self,
        op: OpCode,
        kind: WatchKind,
        path: &str,
        record: impl Encode,
        decode_reply: ReplyDecoder<T>,
    ) -> Call<T> {
        self.submit(
            UnencodedClientRequest { op, write: false, special: None, path, record, watch: Some(kind) },
            decode_reply,
        )
    }
}

/// Converts reply data for the application: null becomes empty, and small values are copied out of the read buffer.
pub(crate) fn into_owned_data(data: Option<Bytes>) -> Bytes {
    match data {
        None => Bytes::new(),
        Some(data) if data.len() <= MAX_COPIED_BYTES => Bytes::copy_from_slice(&data),
        Some(data) => data,
    }
}
