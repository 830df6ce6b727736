//! The ACL check of `enableEagerACLCheck`, which rejects a write on the member that receives it. The write then costs
//! the ensemble no transaction.

use bytes::Bytes;

use crate::replica::read::ReadRequestCaller;
use crate::replica::request::decode_body;
use crate::state::auth;
use crate::state::tree::DataTree;
use crate::wire::proto::{CreateRequest, SetAclRequest};
use crate::wire::{Acl, OpCode, Perms, path};

/// Size in bytes up to which the ACL in a request is validated here. The leader decides about larger ones.
const MAX_ACL_BYTES: usize = 64 << 10;

/// Returns true if the ACLs in `tree` forbid a write. As in ZooKeeper, only `create`, `create2`, `delete`, `setData`
/// and `setACL` are checked early. Other writes, a malformed request, an invalid ACL and a missing znode are left to
/// the leader. So is a znode with a long ACL, because the leader counts that check as work.
pub(super) fn denies(tree: &DataTree, caller: ReadRequestCaller<'_>, op: OpCode, body: &Bytes) -> bool {
    let needed = match op {
        OpCode::Create | OpCode::Create2 => Perms::CREATE,
        OpCode::Delete => Perms::DELETE,
        OpCode::SetData => Perms::WRITE,
        OpCode::SetAcl => Perms::ADMIN,
        _ => return false,
    };
    // Each of these requests starts with its path.
    let Ok(Some(target)) = decode_body::<Option<String>>(body) else { return false };
    let checked = if matches!(op, OpCode::SetData | OpCode::SetAcl) { target.as_str() } else { path::parent(&target) };
    let node = if target.starts_with('/') { tree.node(checked) } else { None };
    let node = node.filter(|node| auth::is_cheap(caller.auth, node.acl(), caller.ids));
    if node.is_none_or(|node| auth::permits(caller.auth, node.acl(), caller.ids, needed)) {
        return false;
    }
    let is_valid = |acl: &[Acl]| auth::normalise(caller.auth, acl, caller.ids, MAX_ACL_BYTES).is_ok();
    match op {
        OpCode::Delete | OpCode::SetData => true,
        OpCode::SetAcl => decode_body::<SetAclRequest>(body).is_ok_and(|request| is_valid(&request.acl)),
        _ => decode_body::<CreateRequest>(body).is_ok_and(|request| is_valid(&request.acl)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::auth::AuthConfig;
    use crate::wire::jute::Encode;
    use crate::wire::proto::PathOnlyMessage;
    use crate::wire::txn::{CreateTxn, Txn, TxnHeader};

    /// Regression test: each refused write scanned a long ACL here, and no budget counted that work.
    #[test]
    fn long_acl_is_left_to_the_leader() {
        for (entries, is_denied) in [(5, true), (200, false)] {
            let acl = (0..entries).map(|host| Acl::new(Perms::ALL, "ip", format!("10.0.0.{host}"))).collect();
            let create = CreateTxn { path: "/a".into(), data: None, acl, ephemeral: false, parent_cversion: -1 };
            let mut tree = DataTree::new();
            tree.apply(&TxnHeader::default(), &Txn::Create(false, create), &mut Vec::new());
            let caller = ReadRequestCaller { conn: 1, session: 1, ids: &[], auth: &AuthConfig::default() };
            let body = PathOnlyMessage { path: "/a".into() }.to_bytes();
            assert_eq!(denies(&tree, caller, OpCode::SetData, &body), is_denied);
        }
    }
}
