//! Writes the snapshot body, which is the same in files and in SNAP streams: sessions, the ACL table and znodes.

use std::collections::BTreeMap;

use bytes::BytesMut;

use crate::state::tree::{DataTree, SnapshotCursor, SnapshotNode, SnapshotTraversalStatus};
use crate::storage::Error;
use crate::wire::Acl;
use crate::wire::jute::{Encode, JuteBufMutExt};

/// A batch ends once it reaches this many bytes, even if it has fewer nodes than the limit.
const BATCH_BYTES: usize = 64 << 10;

/// The string that terminates the list of znodes and follows each checksum.
pub(super) const END_MARKER: &str = "/";

/// Writes the snapshot body in batches of up to `batch_nodes` znodes. `with_tree` is called once per batch, and must
/// call its argument with the current tree.
pub(super) fn write_body(
    cursor: &mut SnapshotCursor,
    sessions: &BTreeMap<i64, i32>,
    batch_nodes: usize,
    with_tree: &mut impl FnMut(&mut dyn FnMut(&DataTree)),
    mut write: impl FnMut(&[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut chunk = BytesMut::new();
    let mut progress = next_batch(cursor, batch_nodes, with_tree, &mut chunk)?;
    write(&encode_sessions_and_acls(cursor, sessions, progress))?;
    while progress == SnapshotTraversalStatus::More {
        write(&chunk)?;
        chunk.clear();
        progress = next_batch(cursor, batch_nodes, with_tree, &mut chunk)?;
    }
    chunk.put_str(END_MARKER);
    write(&chunk)
}

fn next_batch(
    cursor: &mut SnapshotCursor,
    batch_nodes: usize,
    with_tree: &mut impl FnMut(&mut dyn FnMut(&DataTree)),
    chunk: &mut BytesMut,
) -> Result<SnapshotTraversalStatus, Error> {
    let mut progress = SnapshotTraversalStatus::TreeReplaced;
    with_tree(&mut |tree| {
        progress = cursor.next_batch(tree, batch_nodes.max(1), |node| {
            encode_node(&node, chunk);
            chunk.len() < BATCH_BYTES
        });
    });
    match progress {
        SnapshotTraversalStatus::TreeReplaced => Err(Error::TreeReplaced),
        SnapshotTraversalStatus::More | SnapshotTraversalStatus::Done => Ok(progress),
    }
}

fn encode_sessions_and_acls(
    cursor: &SnapshotCursor,
    sessions: &BTreeMap<i64, i32>,
    progress: SnapshotTraversalStatus,
) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_int(sessions.len() as i32);
    for (session, timeout_ms) in sessions {
        out.put_long(*session);
        out.put_int(*timeout_ms);
    }
    // A znode may have an ACL created after the table was captured. Add a deny-all ACL for such znodes, unless the
    // first batch finished the walk without finding one.
    let placeholder =
        (progress == SnapshotTraversalStatus::More || cursor.used_placeholder_acl()).then(|| cursor.placeholder_acl());
    let passwords = cursor.session_passwords().to_acls();
    out.put_int((cursor.acls().len() + usize::from(placeholder.is_some()) + passwords.len()) as i32);
    // Session passwords are stored as ACL table entries with keys from -2 downwards. The ACLs of znodes have positive
    // keys or -1, so no client can forge such an entry.
    for (entry, number) in passwords.into_iter().zip(2_i64..) {
        put_acl(-number, &[entry], &mut out);
    }
    for (key, acl) in cursor.acls() {
        put_acl(key, acl, &mut out);
    }
    if let Some((key, acl)) = placeholder {
        put_acl(key, &acl, &mut out);
    }
    out
}

fn put_acl(key: i64, acl: &[Acl], out: &mut BytesMut) {
    out.put_long(key);
    out.put_vector(acl);
}

fn encode_node(visited: &SnapshotNode<'_>, out: &mut BytesMut) {
    let node = visited.node;
    out.put_str(visited.path);
    out.put_buffer(node.data());
    out.put_long(visited.acl_key);
    node.persisted().encode(out);
}
