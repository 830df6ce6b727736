//! The checks of each write, in the order that decides its error, and what it will do (protocol §2.7).

use bytes::Bytes;

use super::quota_log::QuotaLog;
use super::{Config, Time};
use crate::auth;
use crate::tree::{DataTree, Foreseen, Outstanding};
use crate::wire::proto::{CreateRequest, PathVersion, SetAclRequest, SetDataRequest};
use crate::wire::txn::{CreateTxn, Txn, TxnHeader};
use crate::wire::{Acl, CreateMode, ErrorCode, Id, OpCode, Perms, Ttl, Zxid, path};

/// One write in the making.
pub(super) struct Scope<'a> {
    pub(super) config: &'a Config,
    pub(super) tree: &'a DataTree,
    pub(super) pending: &'a mut Outstanding,
    pub(super) quota_log: &'a mut QuotaLog,
    pub(super) session: i64,
    pub(super) ids: &'a [Id],
    /// How long the access lists of one transaction may still grow, in bytes: a few words of a request may stand for many identities.
    pub(super) acl_bytes_left: usize,
    pub(super) zxid: Zxid,
    pub(super) now: Time,
}

impl Scope<'_> {
    pub(super) fn create(
        &mut self,
        op: OpCode,
        mode: CreateMode,
        request: CreateRequest,
        ttl_ms: Option<i64>,
    ) -> Result<Txn, ErrorCode> {
        light_check(&request.path)?;
        let acl = self.normal_acl(request.acl)?;
        let parent_path = path::parent(&request.path);
        let parent = self.node(parent_path).ok_or(ErrorCode::NoNode)?;
        self.permitted(&parent.acl, Perms::CREATE)?;
        let full_path =
            if mode.is_sequential() { sequential(&request.path, parent.stat.cversion) } else { request.path };
        path::validate(&full_path).map_err(|_| ErrorCode::BadArguments)?;
        if self.node(&full_path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if is_ephemeral(parent.stat.ephemeral_owner) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        Self::check_quota_text(&full_path, request.data.as_ref())?;
        self.check_quota(&full_path, 1, length(request.data.as_ref()))?;
        let parent_cversion = parent.stat.cversion.wrapping_add(1);
        let container = op == OpCode::CreateContainer;
        let ephemeral = mode.is_ephemeral() && !container;
        let create = CreateTxn { path: full_path, data: request.data, acl, ephemeral, parent_cversion };
        Ok(self.foreseen(match ttl_ms {
            Some(ttl_ms) => Txn::CreateTtl(create, ttl_ms),
            None if container => Txn::CreateContainer(create),
            None => Txn::Create(op == OpCode::Create2, create),
        }))
    }

    pub(super) fn delete(&mut self, request: &PathVersion) -> Result<Txn, ErrorCode> {
        let path = &request.path;
        light_check(path)?;
        if path::PERMANENT.contains(&path.as_str()) {
            return Err(ErrorCode::BadArguments);
        }
        let parent = self.node(path::parent(path)).ok_or(ErrorCode::NoNode)?;
        self.permitted(&parent.acl, Perms::DELETE)?;
        let node = self.node(path).ok_or(ErrorCode::NoNode)?;
        expect_version(request.version, node.stat.version)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        Ok(self.foreseen(Txn::Delete { path: path.clone() }))
    }

    /// The server's own deletion of a container or TTL znode; nobody's permission is asked.
    pub(super) fn reap(&mut self, path: &str) -> Result<Txn, ErrorCode> {
        let node = self.node(path).ok_or(ErrorCode::NoNode)?;
        let owner = node.stat.ephemeral_owner;
        if owner != Ttl::CONTAINER_OWNER && Ttl::of_owner(owner).is_none() {
            return Err(ErrorCode::BadArguments);
        }
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        Ok(self.foreseen(Txn::DeleteContainer { path: path.to_owned() }))
    }

    pub(super) fn set_data(&mut self, request: SetDataRequest) -> Result<Txn, ErrorCode> {
        let SetDataRequest { path, data, version } = request;
        let node = self.checked_node(&path, Perms::WRITE)?;
        Self::check_quota_text(&path, data.as_ref())?;
        self.check_quota(&path, 0, length(data.as_ref()) - node.data_length as i64)?;
        expect_version(version, node.stat.version)?;
        let version = node.stat.version.wrapping_add(1);
        Ok(self.foreseen(Txn::SetData { path, data, version }))
    }

    pub(super) fn set_acl(&mut self, request: SetAclRequest) -> Result<Txn, ErrorCode> {
        path::validate(&request.path).map_err(|_| ErrorCode::BadArguments)?;
        let acl = self.normal_acl(request.acl)?;
        let node = self.checked_node(&request.path, Perms::ADMIN)?;
        expect_version(request.version, node.stat.aversion)?;
        let version = node.stat.aversion.wrapping_add(1);
        Ok(self.foreseen(Txn::SetAcl { path: request.path, acl, version }))
    }

    pub(super) fn check(&mut self, request: PathVersion) -> Result<Txn, ErrorCode> {
        let node = self.checked_node(&request.path, Perms::READ)?;
        expect_version(request.version, node.stat.version)?;
        Ok(Txn::Check { path: request.path, version: node.stat.version.wrapping_add(1) })
    }

    /// What is validated next sees what this will do.
    pub(super) fn foreseen(&mut self, txn: Txn) -> Txn {
        let header = TxnHeader {
            client_id: self.session,
            cxid: 0,
            zxid: self.zxid,
            time_ms: self.now.wall_ms,
            kind: txn.kind().code(),
        };
        self.pending.foresee(self.tree, &header, &txn);
        txn
    }

    /// A znode to which the caller may do this.
    pub(super) fn checked_node(&self, path: &str, needed: Perms) -> Result<Foreseen, ErrorCode> {
        path::validate(path).map_err(|_| ErrorCode::BadArguments)?;
        let node = self.node(path).ok_or(ErrorCode::NoNode)?;
        self.permitted(&node.acl, needed)?;
        Ok(node)
    }

    fn normal_acl(&mut self, acl: Vec<Acl>) -> Result<Vec<Acl>, ErrorCode> {
        let normal = match &acl[..] {
            // The commonest list is stored as it comes.
            [only] if auth::is_anyone(&only.id) && auth::length(only) <= self.acl_bytes_left => Ok(acl),
            _ => auth::normalise(&self.config.auth, &acl, self.ids, self.acl_bytes_left),
        };
        let normal = normal.map_err(|_| ErrorCode::InvalidAcl)?;
        self.acl_bytes_left -= normal.iter().map(auth::length).sum::<usize>();
        Ok(normal)
    }

    fn permitted(&self, acl: &[Acl], needed: Perms) -> Result<(), ErrorCode> {
        if auth::permits(&self.config.auth, acl, self.ids, needed) { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }

    fn node(&self, path: &str) -> Option<Foreseen> {
        self.pending.node(self.tree, path)
    }
}

/// Bytes of data; null has none.
fn length(data: Option<&Bytes>) -> i64 {
    data.map_or(0, Bytes::len) as i64
}

/// What create and delete ask of a path before they look for its parent.
fn light_check(path: &str) -> Result<(), ErrorCode> {
    if path.contains('/') && !path.contains('\0') { Ok(()) } else { Err(ErrorCode::BadArguments) }
}

/// The counter stands still at 2^31 − 1, as in the reference: that name is the last one.
fn sequential(path: &str, counter: i32) -> String {
    format!("{path}{counter:010}")
}

fn expect_version(expected: i32, actual: i32) -> Result<(), ErrorCode> {
    if expected == -1 || expected == actual { Ok(()) } else { Err(ErrorCode::BadVersion) }
}

fn is_ephemeral(owner: i64) -> bool {
    owner != 0 && owner != Ttl::CONTAINER_OWNER && Ttl::of_owner(owner).is_none()
}
