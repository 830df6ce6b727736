//! Validation of each kind of write, including multis and quota checks, and its conversion to a transaction.
//!
//! The checks run in the same order as in ZooKeeper, because the first one to fail determines the error code.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;

use super::rate_limits::LIMITS_PATH;
use super::request::create_mode;
use super::session_identity::RECORDS_PATH;
use super::{MonotonicAndWallTime, ReplicaConfig};
use crate::state::auth::{self, AclVerdictCache};
use crate::state::tree::{DataTree, PendingTreeOverlay, PendingZnodeState, QuotaLimitsAndUsage};
use crate::wire::proto::{CreateRequest, MultiOp, MultiRequest, PathVersionRequest, SetAclRequest, SetDataRequest};
use crate::wire::txn::{CreateTxn, Txn, TxnHeader};
use crate::wire::{Acl, CreateMode, EphemeralOwnerCodec, ErrorCode, Id, OpCode, Perms, Zxid, path, quota};

/// The parents of the znodes that the servers write for their own use.
const RESERVED_PATHS: [&str; 2] = [RECORDS_PATH, LIMITS_PATH];

/// The context for validating one write request.
pub(super) struct WriteValidator<'a> {
    pub(super) config: &'a ReplicaConfig,
    pub(super) tree: &'a DataTree,
    pub(super) pending: &'a mut PendingTreeOverlay,
    pub(super) quota_warnings: &'a mut QuotaWarningLimiter,
    pub(super) session: i64,
    /// The error that an ephemeral create gets, or `None` if the session is global and may own ephemeral znodes.
    pub(super) ephemeral_error: Option<ErrorCode>,
    pub(super) ids: &'a [Id],
    pub(super) verdicts: RefCell<AclVerdictCache>,
    /// Remaining size budget for the ACLs in this transaction, in bytes. A short `auth` entry can expand to many
    /// identities.
    pub(super) acl_bytes_left: usize,
    /// Remaining budget for the subtrees that this transaction deletes, in bytes. It limits the transaction's size and
    /// the time to collect the znodes.
    pub(super) walk_budget: usize,
    pub(super) zxid: Zxid,
    pub(super) now: MonotonicAndWallTime,
}

impl WriteValidator<'_> {
    pub(super) fn create(
        &mut self,
        op: OpCode,
        mode: CreateMode,
        request: CreateRequest,
        ttl_ms: Option<i64>,
    ) -> Result<Txn, ErrorCode> {
        if let Some(code) = self.ephemeral_error.filter(|_| mode.is_ephemeral()) {
            return Err(code);
        }
        precheck_path(&request.path)?;
        let acl = self.normalise_acl(request.acl)?;
        let parent_path = path::parent(&request.path);
        let parent = self.node(parent_path).ok_or(ErrorCode::NoNode)?;
        self.check_permission(&parent.acl, Perms::CREATE)?;
        let full_path =
            if mode.is_sequential() { sequential_path(&request.path, parent.stat.cversion) } else { request.path };
        path::validate(&full_path).map_err(|_| ErrorCode::BadArguments)?;
        self.check_not_reserved(&full_path)?;
        if self.node(&full_path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if is_ephemeral(parent.stat.ephemeral_owner) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        Self::check_quota_text(&full_path, request.data.as_ref())?;
        self.check_quota(&full_path, 1, data_len(request.data.as_ref()))?;
        let parent_cversion = parent.stat.cversion.wrapping_add(1);
        let container = op == OpCode::CreateContainer;
        let ephemeral = mode.is_ephemeral() && !container;
        let create = CreateTxn { path: full_path, data: request.data, acl, ephemeral, parent_cversion };
        Ok(self.stage(match ttl_ms {
            Some(ttl_ms) => Txn::CreateTtl(create, ttl_ms),
            None if container => Txn::CreateContainer(create),
            None => Txn::Create(op == OpCode::Create2, create),
        }))
    }

    pub(super) fn delete(&mut self, request: &PathVersionRequest) -> Result<Txn, ErrorCode> {
        let path = &request.path;
        precheck_path(path)?;
        if path::UNDELETABLE.contains(&path.as_str()) {
            return Err(ErrorCode::BadArguments);
        }
        let parent = self.node(path::parent(path)).ok_or(ErrorCode::NoNode)?;
        self.check_permission(&parent.acl, Perms::DELETE)?;
        self.check_not_reserved(path)?;
        let node = self.node(path).ok_or(ErrorCode::NoNode)?;
        expect_version(request.version, node.stat.version)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        Ok(self.stage(Txn::Delete { path: path.clone() }))
    }

    /// Validates the server's own deletion of a container or TTL znode. No ACL is checked.
    pub(super) fn reap(&mut self, path: &str) -> Result<Txn, ErrorCode> {
        let node = self.node(path).ok_or(ErrorCode::NoNode)?;
        let owner = node.stat.ephemeral_owner;
        if owner != EphemeralOwnerCodec::CONTAINER_OWNER && EphemeralOwnerCodec::decode_ttl(owner).is_none() {
            return Err(ErrorCode::BadArguments);
        }
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        Ok(self.stage(Txn::DeleteContainer { path: path.to_owned() }))
    }

    pub(super) fn set_data(&mut self, request: SetDataRequest) -> Result<Txn, ErrorCode> {
        let SetDataRequest { path, data, version } = request;
        let node = self.checked_node(&path, Perms::WRITE)?;
        Self::check_quota_text(&path, data.as_ref())?;
        self.check_quota(&path, 0, data_len(data.as_ref()) - node.data_length as i64)?;
        expect_version(version, node.stat.version)?;
        let version = next_version(node.stat.version);
        Ok(self.stage(Txn::SetData { path, data, version }))
    }

    pub(super) fn set_acl(&mut self, request: SetAclRequest) -> Result<Txn, ErrorCode> {
        path::validate(&request.path).map_err(|_| ErrorCode::BadArguments)?;
        let acl = self.normalise_acl(request.acl)?;
        let node = self.checked_node(&request.path, Perms::ADMIN)?;
        expect_version(request.version, node.stat.aversion)?;
        let version = next_version(node.stat.aversion);
        Ok(self.stage(Txn::SetAcl { path: request.path, acl, version }))
    }

    pub(super) fn check(&mut self, request: PathVersionRequest) -> Result<Txn, ErrorCode> {
        let node = self.checked_node(&request.path, Perms::READ)?;
        expect_version(request.version, node.stat.version)?;
        Ok(Txn::Check { path: request.path, version: next_version(node.stat.version) })
    }

    /// Adds `txn` to the pending tree, so that later validation sees its effect, and returns it.
    pub(super) fn stage(&mut self, txn: Txn) -> Txn {
        let header = TxnHeader {
            client_id: self.session,
            cxid: 0,
            zxid: self.zxid,
            time_ms: self.now.wall_ms,
            kind: txn.kind().code(),
        };
        self.pending.stage(self.tree, &header, &txn);
        txn
    }

    /// Returns the znode at `path` after checking that the caller has the `needed` permission on it.
    pub(super) fn checked_node(&self, path: &str, needed: Perms) -> Result<PendingZnodeState, ErrorCode> {
        path::validate(path).map_err(|_| ErrorCode::BadArguments)?;
        let node = self.node(path).ok_or(ErrorCode::NoNode)?;
        self.check_permission(&node.acl, needed)?;
        Ok(node)
    }

    fn normalise_acl(&mut self, acl: Vec<Acl>) -> Result<Vec<Acl>, ErrorCode> {
        let normalised = match &acl[..] {
            // Fast path: the most common ACL, a single `world:anyone` entry, needs no normalisation.
            [only] if auth::is_anyone(&only.id) && auth::encoded_len(only) <= self.acl_bytes_left => Ok(acl),
            _ => auth::normalise(&self.config.auth, &acl, self.ids, self.acl_bytes_left),
        };
        let normalised = normalised.map_err(|_| ErrorCode::InvalidAcl)?;
        self.acl_bytes_left -= normalised.iter().map(auth::encoded_len).sum::<usize>();
        Ok(normalised)
    }

    fn check_permission(&self, acl: &Arc<[Acl]>, needed: Perms) -> Result<(), ErrorCode> {
        let is_permitted = self.verdicts.borrow_mut().permits(&self.config.auth, acl, None, self.ids, needed);
        if is_permitted { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }

    /// Fails with `NOAUTH` if an ordinary client creates or deletes `/zookeeper/sessions` or `/zookeeper/limits`. The
    /// creator of one of these znodes chooses its ACL, and so controls its children.
    fn check_not_reserved(&self, path: &str) -> Result<(), ErrorCode> {
        let is_allowed = !RESERVED_PATHS.contains(&path) || self.ids.iter().any(|id| id.scheme == "super");
        if is_allowed { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }

    fn node(&self, path: &str) -> Option<PendingZnodeState> {
        self.pending.node(self.tree, path)
    }
}

/// Returns the length of `data` in bytes, or 0 if it is null.
fn data_len(data: Option<&Bytes>) -> i64 {
    data.map_or(0, Bytes::len) as i64
}

/// Performs the minimal path check that create and delete do before they look up the parent.
fn precheck_path(path: &str) -> Result<(), ErrorCode> {
    if path.contains('/') && !path.contains('\0') { Ok(()) } else { Err(ErrorCode::BadArguments) }
}

/// Appends the ten-digit sequence number to `path`. As in ZooKeeper, the parent's counter stops at 2^31 − 1. From then
/// on, every sequential create uses that number, and fails with `NODEEXISTS` if the name is taken.
fn sequential_path(path: &str, counter: i32) -> String {
    format!("{path}{counter:010}")
}

fn expect_version(expected: i32, actual: i32) -> Result<(), ErrorCode> {
    if expected == -1 || expected == actual { Ok(()) } else { Err(ErrorCode::BadVersion) }
}

/// Returns the next data or ACL version. Skips -1, which means "any version" in a request (ZOOKEEPER-4743).
///
/// The transaction carries the result, so members that would not skip -1 apply the same version.
fn next_version(version: i32) -> i32 {
    if version == -2 { 0 } else { version.wrapping_add(1) }
}

fn is_ephemeral(owner: i64) -> bool {
    owner != 0 && owner != EphemeralOwnerCodec::CONTAINER_OWNER && EphemeralOwnerCodec::decode_ttl(owner).is_none()
}

impl WriteValidator<'_> {
    /// Validates a multi. Each operation sees the effects of the earlier ones. If one fails, all are rolled back and
    /// the transaction holds an error code for each operation.
    ///
    /// If the data size is limited, appends the data size in bytes after each operation to `op_sizes`.
    ///
    /// # Errors
    /// `MARSHALLINGERROR` if the multi contains a read, or if validation reaches a TTL create that has no TTL field.
    pub(super) fn multi(&mut self, request: MultiRequest, op_sizes: &mut Vec<u64>) -> Result<Txn, ErrorCode> {
        if request.ops.iter().any(MultiOp::is_read) {
            return Err(ErrorCode::MarshallingError);
        }
        self.pending.begin();
        let count = request.ops.len();
        let mut txns = Vec::with_capacity(count);
        for (index, op) in request.ops.into_iter().enumerate() {
            // Checked inside the loop, so that the failure of an earlier operation takes precedence.
            if is_missing_ttl(&op) {
                self.pending.roll_back();
                return Err(ErrorCode::MarshallingError);
            }
            match self.multi_op(op, &mut txns).and_then(|txn| self.check_recounts().map(|()| txn)) {
                Ok(txn) => txns.push(txn),
                Err(code) => {
                    self.pending.roll_back();
                    return Ok(failed_multi(count, index, code));
                }
            }
            if self.config.max_data_bytes.is_some() {
                op_sizes.push(self.pending.data_size(self.tree));
            }
        }
        Ok(Txn::Multi(txns))
    }

    /// Validates one operation of a multi and returns its last transaction. Only a `removeRecursive` has earlier ones,
    /// which it appends to `txns`.
    fn multi_op(&mut self, op: MultiOp, txns: &mut Vec<Txn>) -> Result<Txn, ErrorCode> {
        match op {
            MultiOp::Create(OpCode::CreateIfNotExists, request) => {
                let mode = create_mode(self.config, request.flags, None)?;
                self.create_if_not_exists(mode, request)
            }
            MultiOp::Create(code, request) => {
                let mode = create_mode(self.config, request.flags, None)?;
                self.create(effective_create_op(code, request.flags), mode, request, None)
            }
            MultiOp::CreateTtl(request) => {
                let (create, ttl_ms) = request.split();
                let code = effective_create_op(OpCode::CreateTtl, create.flags);
                // The TTL is ignored unless the flags select a TTL mode.
                let ttl_ms = (code == OpCode::CreateTtl).then_some(ttl_ms);
                let mode = create_mode(self.config, create.flags, ttl_ms)?;
                self.create(code, mode, create, ttl_ms)
            }
            MultiOp::Delete(request) => self.delete(&request),
            MultiOp::SetData(request) => self.set_data(request),
            MultiOp::Check(request) => self.check(request),
            MultiOp::CheckNotExists(request) => self.check_not_exists(request),
            MultiOp::RemoveRecursive(request) => self.remove_recursive(request, txns),
            MultiOp::GetData(_) | MultiOp::GetChildren(_) => Err(ErrorCode::MarshallingError),
        }
    }
}

/// Returns the effective opcode of a create inside a multi. As in ZooKeeper, the flags decide the znode type.
fn effective_create_op(code: OpCode, flags: i32) -> OpCode {
    match (code, CreateMode::from_flags(flags)) {
        (_, Some(CreateMode::Container)) => OpCode::CreateContainer,
        (OpCode::CreateTtl, Some(mode)) if mode.is_ttl() => OpCode::CreateTtl,
        (OpCode::CreateContainer | OpCode::CreateTtl, _) => OpCode::Create,
        (code, _) => code,
    }
}

/// Returns whether `op` has TTL flags but no TTL field. Outside a multi, this case gets a different error code.
fn is_missing_ttl(op: &MultiOp) -> bool {
    matches!(op, MultiOp::Create(_, request) if CreateMode::from_flags(request.flags).is_some_and(CreateMode::is_ttl))
}

/// Builds the transaction of a multi that failed at `failed_index`: `OK` for earlier operations, `code` for the failed
/// one, and `RUNTIMEINCONSISTENCY` for later ones.
pub(super) fn failed_multi(count: usize, failed_index: usize, code: ErrorCode) -> Txn {
    let err = |index: usize| match index.cmp(&failed_index) {
        std::cmp::Ordering::Less => ErrorCode::Ok,
        std::cmp::Ordering::Equal => code,
        std::cmp::Ordering::Greater => ErrorCode::RuntimeInconsistency,
    };
    Txn::Multi((0..count).map(|index| Txn::Error { err: err(index).code() }).collect())
}

/// Maximum data size of a quota's limits or stats znode, in bytes.
const MAX_QUOTA_TEXT_BYTES: usize = 1024;

/// The maximum number of znodes that one multi visits to count the usage of quotas, as a multiple of the tree's size.
/// Quotas on disjoint subtrees need at most one pass.
const MAX_RECOUNT_PASSES: u64 = 4;

impl WriteValidator<'_> {
    /// Fails with `BADARGUMENTS` once a multi exceeds `MAX_RECOUNT_PASSES`, because counting blocks the replica.
    fn check_recounts(&self) -> Result<(), ErrorCode> {
        let max_tree_size = (self.tree.len() + self.pending.changed_znodes()) as u64;
        let is_allowed = self.pending.recounted_znodes() <= MAX_RECOUNT_PASSES * max_tree_size;
        if is_allowed { Ok(()) } else { Err(ErrorCode::BadArguments) }
    }

    /// Limits the data size if `path` is a quota's limits or stats znode, because every write under the quota parses
    /// that data.
    ///
    /// # Errors
    /// `BADARGUMENTS` if the data exceeds `MAX_QUOTA_TEXT_BYTES`. ZooKeeper has no such limit.
    pub(super) fn check_quota_text(path: &str, data: Option<&Bytes>) -> Result<(), ErrorCode> {
        let is_too_long = data.is_some_and(|data| data.len() > MAX_QUOTA_TEXT_BYTES) && quota::subject(path).is_some();
        if is_too_long { Err(ErrorCode::BadArguments) } else { Ok(()) }
    }

    /// Checks a write to `path` that changes its quota's usage by `znodes` and `bytes`. Unlike in ZooKeeper, usage
    /// includes pending proposals and the earlier operations of a multi. Exceeding a soft limit is only logged.
    ///
    /// # Errors
    /// Only if `enforceQuota` is set: `QUOTAEXCEEDED` if the write would exceed a hard limit, and `MARSHALLINGERROR` if
    /// the limits cannot be parsed, as in ZooKeeper.
    pub(super) fn check_quota(&mut self, path: &str, znodes: i64, bytes: i64) -> Result<(), ErrorCode> {
        let quota = match self.pending.quota(self.tree, path) {
            Ok(None) => return Ok(()),
            // Any client may be able to set a quota, which must not disable identity records or rate limits.
            _ if [path, path::parent(path)].iter().any(|path| RESERVED_PATHS.contains(path)) => return Ok(()),
            Ok(Some(quota)) => quota,
            Err(error) if self.config.enforce_quota => {
                tracing::warn!(
                    write_path = path,
                    %error,
                    "invalid zookeeper_limits znode; rejecting writes under this quota. Set the quota again, or delete it"
                );
                return Err(ErrorCode::MarshallingError);
            }
            Err(_) => return Ok(()),
        };
        let Some(used) = &quota.used else { return Ok(()) };
        let limits = &quota.limits;
        let checks = [
            ("znodes", znodes, used.count(), limits.count(), limits.count_hard_limit()),
            ("bytes", bytes, used.bytes(), limits.bytes(), limits.bytes_hard_limit()),
        ];
        // Skip a resource that the write does not change. A write that reduces usage but stays over the limit still
        // exceeds the quota.
        for (resource, change, used, soft, hard) in checks.into_iter().filter(|(_, change, ..)| *change != 0) {
            let new = used.saturating_add(change);
            let (limit, kind) = if hard > -1 { (hard, "hard") } else { (soft, "soft") };
            if limit > -1 && new > limit {
                self.quota_warnings.exceeded(self.now, &quota, resource, new, limit, kind);
                if hard > -1 && self.config.enforce_quota {
                    return Err(ErrorCode::QuotaExceeded);
                }
            }
        }
        Ok(())
    }
}

/// Minimum interval between warnings about exceeded quotas, in milliseconds.
const QUOTA_WARNING_INTERVAL_MS: u64 = 1_000;

/// A rate limiter for "quota exceeded" warnings, which counts the warnings that it suppresses.
#[derive(Debug, Default)]
pub(super) struct QuotaWarningLimiter {
    next_ms: u64,
    suppressed: u64,
}

impl QuotaWarningLimiter {
    pub(super) fn exceeded(
        &mut self,
        now: MonotonicAndWallTime,
        quota: &QuotaLimitsAndUsage,
        resource: &str,
        usage: i64,
        limit: i64,
        kind: &str,
    ) {
        if now.monotonic_ms < self.next_ms {
            self.suppressed += 1;
            return;
        }
        self.next_ms = now.monotonic_ms + QUOTA_WARNING_INTERVAL_MS;
        let suppressed = std::mem::take(&mut self.suppressed);
        tracing::warn!(
            path = quota.path,
            resource,
            usage,
            limit,
            kind,
            suppressed,
            "quota exceeded; the write is rejected only if the limit is hard and enforceQuota is set"
        );
    }
}
