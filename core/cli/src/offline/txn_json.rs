//! Formats a transaction as a JSON object. Ids are hexadecimal strings, because many JSON parsers lose the low bits of
//! 64-bit numbers.

use menagerie_core::storage::LogFileTxn;
use menagerie_core::wire::Acl;
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnRecord};
use serde_json::{Map, Value, json};

use super::{render, source, txn_text};
use crate::text::hex;

/// Converts a log record to a JSON object.
pub(super) fn object(entry: &LogFileTxn, record: &TxnRecord) -> Value {
    let header = &record.header;
    let mut fields = map([
        ("file", json!(source::name(&entry.path))),
        ("offset", json!(entry.offset)),
        ("zxid", json!(header.zxid.to_string())),
        ("session", json!(hex(header.client_id))),
        ("cxid", json!(header.cxid)),
        ("time", json!(render::time(header.time_ms))),
    ]);
    fields.extend(txn(&record.txn));
    if let Some(digest) = &record.digest {
        fields.insert("digest".to_owned(), json!(hex(digest.tree_digest)));
    }
    Value::Object(fields)
}

/// Converts an ACL to a JSON array with one object per entry.
pub(super) fn acl(acl: &[Acl]) -> Value {
    let entry = |acl: &Acl| json!({ "scheme": acl.id.scheme, "id": acl.id.id, "perms": acl.perms.to_string() });
    acl.iter().map(entry).collect()
}

fn txn(txn: &Txn) -> Map<String, Value> {
    let mut fields = match txn {
        Txn::Create(_, record) => create(record, Some(("ephemeral", json!(record.ephemeral)))),
        Txn::CreateContainer(record) => create(record, None),
        Txn::CreateTtl(record, ttl_ms) => create(record, Some(("ttlMs", json!(ttl_ms)))),
        Txn::Delete { path } | Txn::DeleteContainer { path } => map([("path", json!(path))]),
        Txn::SetData { path, data, version } | Txn::Reconfig { path, data, version } => {
            map([("path", json!(path)), ("data", json!(render::base64(data.as_deref()))), ("version", json!(version))])
        }
        Txn::SetAcl { path, acl: list, version } => {
            map([("path", json!(path)), ("acl", acl(list)), ("version", json!(version))])
        }
        Txn::Check { path, version } => map([("path", json!(path)), ("version", json!(version))]),
        Txn::Multi(txns) => map([("txns", txns.iter().map(|txn| Value::Object(self::txn(txn))).collect())]),
        Txn::CreateSession { timeout_ms, .. } => map([("timeoutMs", json!(timeout_ms))]),
        Txn::CloseSession { paths } => map([("paths", json!(paths))]),
        Txn::Error { err } => map([("error", json!(err))]),
    };
    fields.insert("type".to_owned(), json!(txn_text::kind(txn)));
    fields
}

/// Returns the fields of every create transaction, and the `extra` field of this kind of create.
fn create(record: &CreateTxn, extra: Option<(&str, Value)>) -> Map<String, Value> {
    let fields = [
        ("path", json!(record.path)),
        ("data", json!(render::base64(record.data.as_deref()))),
        ("acl", acl(&record.acl)),
        ("parentCversion", json!(record.parent_cversion)),
    ];
    map(fields.into_iter().chain(extra))
}

fn map<'a>(fields: impl IntoIterator<Item = (&'a str, Value)>) -> Map<String, Value> {
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
