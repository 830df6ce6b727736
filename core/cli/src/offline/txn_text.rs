//! Formats a transaction as one line of text.

use std::fmt::{self, Write};

use menagerie_core::wire::ErrorCode;
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnRecord};

use super::render;

/// Formats `record` as one line without a trailing newline, showing at most `data_shown` bytes of data.
pub(super) fn line(record: &TxnRecord, data_shown: usize) -> String {
    let header = &record.header;
    let mut out = format!(
        "{} zxid {} session 0x{:x} cxid 0x{:x} ",
        render::time(header.time_ms),
        header.zxid,
        header.client_id,
        header.cxid
    );
    write_txn(&mut out, &record.txn, data_shown);
    if let Some(digest) = &record.digest {
        let _ = write!(out, " digest 0x{:x}", digest.tree_digest);
    }
    out
}

/// Returns ZooKeeper's name for the transaction's type.
pub(super) fn kind(txn: &Txn) -> &'static str {
    match txn {
        Txn::Create(false, _) => "create",
        Txn::Create(true, _) => "create2",
        Txn::CreateContainer(_) => "createContainer",
        Txn::CreateTtl(..) => "createTTL",
        Txn::Delete { .. } => "delete",
        Txn::DeleteContainer { .. } => "deleteContainer",
        Txn::SetData { .. } => "setData",
        Txn::Reconfig { .. } => "reconfig",
        Txn::SetAcl { .. } => "setACL",
        Txn::Check { .. } => "check",
        Txn::Multi(_) => "multi",
        Txn::CreateSession { .. } => "createSession",
        Txn::CloseSession { .. } => "closeSession",
        Txn::Error { .. } => "error",
    }
}

/// Returns whether the transaction changes the znode `top` or one of its descendants.
pub(super) fn touches_subtree(txn: &Txn, top: &str) -> bool {
    let is_at = |path: &str| is_at_or_below(path, top);
    match txn {
        Txn::Create(_, create) | Txn::CreateContainer(create) | Txn::CreateTtl(create, _) => is_at(&create.path),
        Txn::Delete { path }
        | Txn::DeleteContainer { path }
        | Txn::SetData { path, .. }
        | Txn::Reconfig { path, .. }
        | Txn::SetAcl { path, .. } => is_at(path),
        // ZooKeeper logs the operations that precede the error in a failed multi, although none of them is applied.
        Txn::Multi(txns) if txns.iter().any(|txn| matches!(txn, Txn::Error { .. })) => false,
        Txn::Multi(txns) => txns.iter().any(|txn| touches_subtree(txn, top)),
        Txn::CloseSession { paths } => paths.iter().flatten().any(|path| is_at(path)),
        Txn::Check { .. } | Txn::CreateSession { .. } | Txn::Error { .. } => false,
    }
}

/// Returns whether `path` is `top` or one of its descendants.
pub(super) fn is_at_or_below(path: &str, top: &str) -> bool {
    path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || top == "/")
}

fn write_txn(out: &mut String, txn: &Txn, data_shown: usize) {
    out.push_str(kind(txn));
    let _ = match txn {
        Txn::Create(_, create) | Txn::CreateContainer(create) => write_create(out, create, data_shown),
        Txn::CreateTtl(create, ttl_ms) => {
            write_create(out, create, data_shown).and_then(|()| write!(out, " ttl {ttl_ms}ms"))
        }
        Txn::Delete { path } | Txn::DeleteContainer { path } => write!(out, " {}", render::path(path)),
        Txn::SetData { path, data, version } | Txn::Reconfig { path, data, version } => {
            let data = render::data(data.as_deref(), data_shown);
            write!(out, " {} data {data} version {version}", render::path(path))
        }
        Txn::SetAcl { path, acl, version } => {
            write!(out, " {} acl {} aversion {version}", render::path(path), render::acl(acl))
        }
        Txn::Check { path, version } => write!(out, " {} version {version}", render::path(path)),
        Txn::Multi(txns) => {
            out.push_str(" [");
            for (index, txn) in txns.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "; " });
                write_txn(out, txn, data_shown);
            }
            out.push(']');
            Ok(())
        }
        Txn::CreateSession { timeout_ms, .. } => write!(out, " timeout {timeout_ms}ms"),
        Txn::CloseSession { paths } => {
            paths.iter().flatten().try_for_each(|path| write!(out, " {}", render::path(path)))
        }
        Txn::Error { err } => write!(out, " {err} {}", ErrorCode::from_i32(*err).name()),
    };
}

fn write_create(out: &mut String, create: &CreateTxn, data_shown: usize) -> fmt::Result {
    let (path, data) = (render::path(&create.path), render::data(create.data.as_deref(), data_shown));
    let (acl, ephemeral) = (render::acl(&create.acl), if create.ephemeral { " ephemeral" } else { "" });
    write!(out, " {path} data {data} acl {acl}{ephemeral} parentCversion {}", create.parent_cversion)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_filter_matches_only_the_subtree() {
        let delete = |path: &str| Txn::Delete { path: path.to_owned() };
        for (path, top, is_in) in
            [("/a", "/a", true), ("/a/b", "/a", true), ("/ab", "/a", false), ("/", "/a", false), ("/a", "/", true)]
        {
            assert_eq!(touches_subtree(&delete(path), top), is_in, "{path} {top}");
        }
        assert!(touches_subtree(&Txn::Multi(vec![delete("/b"), delete("/a/b")]), "/a"));
        // Regression test: ZooKeeper logs the first operations of a failed multi, which were listed as changes.
        assert!(!touches_subtree(&Txn::Multi(vec![delete("/a/b"), Txn::Error { err: -101 }]), "/a"));
        // Regression test: a multi that only checked the znode's version was listed as a change to it.
        let check = Txn::Check { path: "/a".to_owned(), version: 0 };
        assert!(!touches_subtree(&Txn::Multi(vec![check, delete("/b")]), "/a"));
        assert!(touches_subtree(&Txn::CloseSession { paths: Some(vec!["/a".into()]) }, "/a"));
        assert!(!touches_subtree(&Txn::CloseSession { paths: None }, "/a"));
    }
}
