//! `menagerie snapshot to-json`: prints one JSON object per znode.

use std::collections::BTreeMap;

use menagerie_core::state::tree::{NodeKind, placeholder_acl};
use menagerie_core::storage::snapshot::{SnapshotItem, SnapshotReader};
use menagerie_core::wire::{Acl, StatPersisted};
use serde_json::{Value, json};

use super::options::SnapshotToJsonOptions;
use super::{OfflineToolContext, OfflineToolResult, render, source, txn_json};
use crate::text::hex;

/// Prints the znodes while streaming the snapshot.
pub(super) fn run(tool: &mut OfflineToolContext<'_>, options: &SnapshotToJsonOptions) -> OfflineToolResult {
    let file = source::snapshot(tool.disk.as_ref(), &options.file)?.file;
    tool.start_progress(&file.path);
    let mut reader = SnapshotReader::open(tool.disk.as_ref(), &file, options.limits.max_buffer)?;
    let mut acls = BTreeMap::from([(-1, txn_json::acl(&Acl::open()))]);
    while let Some(item) = reader.next_item()? {
        match item {
            SnapshotItem::Acl { key, acl } if acl != placeholder_acl() => {
                acls.insert(key, txn_json::acl(&acl));
            }
            SnapshotItem::Session { .. } | SnapshotItem::Acl { .. } => {}
            SnapshotItem::Node { path, acl_key, stat } => {
                let acl = acls.get(&acl_key).unwrap_or(&Value::Null);
                let mut object = json!({
                    "path": if path.is_empty() { "/" } else { &path },
                    "data": render::base64(reader.data()),
                    "acl": acl,
                    "stat": stat_object(&stat),
                });
                add_kind(&mut object, &stat);
                writeln!(tool.out, "{object}")?;
            }
        }
    }
    Ok(true)
}

fn add_kind(object: &mut Value, stat: &StatPersisted) {
    match NodeKind::of_owner(stat.ephemeral_owner) {
        NodeKind::Persistent => object["kind"] = json!("persistent"),
        NodeKind::Container => object["kind"] = json!("container"),
        NodeKind::Ephemeral(session) => {
            object["kind"] = json!("ephemeral");
            object["session"] = json!(hex(session));
        }
        NodeKind::Ttl { ms } => {
            object["kind"] = json!("ttl");
            object["ttlMs"] = json!(ms);
        }
    }
}

/// Converts a persisted stat to JSON. The persisted `cversion` counts only child creations, hence `childrenCreated`.
fn stat_object(stat: &StatPersisted) -> Value {
    json!({
        "czxid": stat.czxid.to_string(),
        "mzxid": stat.mzxid.to_string(),
        "pzxid": stat.pzxid.to_string(),
        "ctime": stat.ctime,
        "mtime": stat.mtime,
        "version": stat.version,
        "childrenCreated": stat.cversion,
        "aversion": stat.aversion,
    })
}
