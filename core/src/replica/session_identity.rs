//! Records of the identity that opened each session, for servers that require authentication.
//!
//! A client gets its session password before it authenticates, so the password cannot carry the identity. The identity
//! is stored in an ephemeral znode of the session instead, `/zookeeper/sessions/<id in hex>`. That znode reaches every
//! member, survives restarts and ends with the session. To a ZooKeeper member it is an ordinary znode.
//!
//! A local session cannot own a znode, and can resume only on its own member. That member keeps the identity in memory,
//! and creates the znode when it upgrades the session.

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::{MonotonicAndWallTime, Replica, ReplicaClientRequest, SharedReplicaState, TxnOrigin};
use crate::state::session::SessionTouchError;
use crate::wire::jute::Encode;
use crate::wire::proto::CreateRequest;
use crate::wire::{Acl, CreateMode, Id, OpCode, Perms};

/// The parent of all session identity records. Its ACL grants nothing, so only a super user can list, add or delete
/// records. Only a super user can create or delete the parent itself, although `/zookeeper` is open to everyone.
pub const RECORDS_PATH: &str = "/zookeeper/sessions";
/// The cxid of the transactions that create session identity records. No client waits for them.
const RECORD_CXID: i32 = i32::MIN + 1;

/// The identity of a session in its stored form: the scheme, a colon, and the SHA-256 hash of the id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HashedSessionIdentity(Bytes);

impl HashedSessionIdentity {
    /// Returns the stored form of `id`.
    pub fn of(id: &Id) -> Self {
        let mut bytes = format!("{}:", id.scheme).into_bytes();
        bytes.extend_from_slice(&Sha256::digest(id.id.as_bytes()));
        HashedSessionIdentity(bytes.into())
    }

    /// Returns the identity that is recorded for `session`, if any. Takes the tree's read lock.
    pub fn recorded(shared: &SharedReplicaState, session: i64) -> Option<Self> {
        let in_memory = shared.local_identities().get(&session).cloned().flatten();
        if let Some(identity) = in_memory {
            return Some(HashedSessionIdentity(identity));
        }
        let tree = shared.tree();
        let node = tree.node(&record_path(session)).filter(|node| node.persisted().ephemeral_owner == session)?;
        Some(HashedSessionIdentity(Bytes::copy_from_slice(node.data()?)))
    }

    /// Returns whether one of `ids` is this identity.
    pub fn is_among(&self, ids: &[Id]) -> bool {
        ids.iter().any(|id| Self::of(id) == *self)
    }

    /// Returns whether this identity belongs to `scheme`.
    pub fn has_scheme(&self, scheme: &str) -> bool {
        self.0.strip_prefix(scheme.as_bytes()).is_some_and(|rest| rest.starts_with(b":"))
    }

    /// Returns the body of the `Auth` request that makes a replica record this identity.
    pub fn into_body(self) -> Bytes {
        self.0
    }
}

/// Returns whether `path` is the record of a session's identity.
pub fn is_identity_record(path: &str) -> bool {
    path.strip_prefix(RECORDS_PATH).is_some_and(|rest| rest.starts_with('/'))
}

/// Returns the name of the child that a listing of `path` omits, if any. [`RECORDS_PATH`] is hidden because it is not
/// readable, so tools that walk the whole tree would fail there.
pub(super) fn hidden_child(path: &str) -> Option<&'static str> {
    (path == "/zookeeper").then_some("sessions")
}

/// Returns whether `request` is a member's own write that creates an identity record or [`RECORDS_PATH`]. Any client
/// can choose the xid, so the super user's identity is required too.
pub(super) fn creates_identity_record(request: &ReplicaClientRequest) -> bool {
    request.xid == RECORD_CXID && request.ids.iter().any(|id| id.scheme == "super")
}

fn record_path(session: i64) -> String {
    format!("{RECORDS_PATH}/{session:x}")
}

impl Replica {
    /// Records the identity of the session of `request`, whose body is a [`HashedSessionIdentity`]. The first identity
    /// of a session is never replaced.
    pub(super) fn record_identity(&mut self, now: MonotonicAndWallTime, request: &ReplicaClientRequest) {
        let session = request.session;
        // A session in read-only mode is unknown to the ensemble.
        if self.role == crate::zab::ZabRole::Looking || self.local_owner(session) != Some(request.conn) {
            return;
        }
        let mut identity = request.body.clone();
        if let Some(first) = self.shared.local_identities().get_mut(&session) {
            identity = first.get_or_insert(identity).clone();
        }
        let is_global = matches!(self.clients.local.check(session), Err(SessionTouchError::Unknown));
        if is_global && self.may_propose() {
            self.create_identity_record(now, session, identity);
        }
    }

    /// Creates the znode with the stored form of a global session's identity, unless it exists.
    pub(super) fn create_identity_record(&mut self, now: MonotonicAndWallTime, session: i64, identity: Bytes) {
        let path = record_path(session);
        let [has_parent, has_record] =
            [RECORDS_PATH, path.as_str()].map(|path| self.shared.tree().node(path).is_some());
        if has_record {
            return;
        }
        if !has_parent {
            self.create_as_super(now, session, RECORDS_PATH.to_owned(), Bytes::new(), CreateMode::Persistent);
        }
        self.create_as_super(now, session, path, identity, CreateMode::Ephemeral);
    }

    fn create_as_super(
        &mut self,
        now: MonotonicAndWallTime,
        session: i64,
        path: String,
        data: Bytes,
        mode: CreateMode,
    ) {
        let acl = vec![Acl::world(Perms::default())];
        let body = CreateRequest { path, data: Some(data), acl, flags: mode.flags() }.to_bytes();
        let (op, ids) = (OpCode::Create, vec![Id::new("super", "")]);
        if self.is_leader() {
            let request = ReplicaClientRequest { conn: 0, session, ids: ids.into(), xid: RECORD_CXID, op, body };
            let txn = self.prepare(now, &request);
            self.propose(now, session, RECORD_CXID, txn, TxnOrigin::Internal);
        } else {
            self.send_to_leader(session, RECORD_CXID, op, body, Some(ids));
        }
    }
}
