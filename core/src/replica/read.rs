//! Requests that need only the shared state: reads, watch operations and pings.
//!
//! A connection's task normally serves these requests itself, once the connection's earlier requests are answered. A
//! small read that is pipelined between two writes may instead be served by the replica, between the two transactions.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::extension_reads::{self, ZnodeReadRequestBody};
use super::read_cost::{
    ENTRY_COST, MULTI_READ_BYTE_COST, OPERATION_COST, REQUEST_COST, SET_WATCHES_BYTE_COST, SingleReadCostMeter,
    ZNODE_COST,
};
use super::reply::event_frame;
use super::request::{decode_body, has_null_path, null_as_empty};
use super::session_identity::{hidden_child, is_identity_record};
use super::{ConnId, SharedReplicaState};
use crate::state::auth::{self, AuthConfig};
use crate::state::tree::{DataTree, NodeRef};
use crate::state::watch::{OneshotWatchKind, WatchLimitExceeded};
use crate::wire::jute::{DecodeError, Encode, JuteBufMutExt, JuteReader};
use crate::wire::proto::xid::PING;
use crate::wire::proto::{
    AddWatchRequest, CheckOrRemoveWatchesRequest, ChildrenPageRequest, ClientInfo, ErrorResponse, GetEphemeralsRequest,
    MultiOp, MultiRequest, MultiResponse, MultiResult, ReplyHeader, SetWatches, SetWatches2,
};
use crate::wire::{Acl, AddWatchMode, ErrorCode, Id, OpCode, Perms, WatchEventType, WatcherKind, Zxid, frame};

/// Maximum size of a `multiRead` reply, in bytes. ZooKeeper clients accept only a few megabytes anyway.
const MAX_MULTI_READ_BYTES: usize = 16 << 20;

/// Approximate size of the fixed part of a reply, in bytes: header, `Stat` and length prefixes.
const FIXED_BYTES: usize = 100;
/// Encoding overhead in bytes of a string (its length prefix) and of an ACL entry (permissions and two length
/// prefixes).
const LENGTH_BYTES: usize = 4;
const ACL_BYTES: usize = 4 + 2 * LENGTH_BYTES;

/// The client that sent a read request.
#[derive(Debug, Clone, Copy)]
pub struct ReadRequestCaller<'a> {
    /// The client's connection, which owns any watch that the request sets.
    pub conn: ConnId,
    /// The client's session id.
    pub session: i64,
    /// The identities that the connection has authenticated as.
    pub ids: &'a [Id],
    /// Settings for ACL checks.
    pub auth: &'a AuthConfig,
}

/// Serves one request and appends the framed reply to `out`. For `setWatches`, missed events are appended before the
/// reply.
///
/// `tree` must be the guard from [`SharedReplicaState::tree`]. Take the lock, send all events delivered so far, and
/// then call this function. That way a reply never overtakes the event for a change that it shows, and is never
/// overtaken by an event from the watch that it sets.
///
/// Returns `false` if the connection must be closed without a reply. This happens when `setWatches` exceeds the
/// client's watch limit, because clients ignore an error code in that reply.
pub fn serve(
    shared: &SharedReplicaState,
    tree: &DataTree,
    caller: ReadRequestCaller<'_>,
    xid: i32,
    op: OpCode,
    body: &Bytes,
    out: &mut BytesMut,
) -> bool {
    serve_within(shared, tree, caller, ReadRequest { xid, op, body }, usize::MAX, out) != CostLimitedReadOutcome::Close
}

/// A client request that is served from this member's own state, without the leader: a read, a watch operation or a
/// ping. The header is decoded, and `body` is still in wire format.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadRequest<'a> {
    pub(super) xid: i32,
    pub(super) op: OpCode,
    pub(super) body: &'a Bytes,
}

/// The result of [`serve_within`]. Costs are in the unit of [`super::read_cost`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CostLimitedReadOutcome {
    Served {
        cost: usize,
    },
    /// The read exceeded the cost limit and was abandoned without any effect. `estimated_cost` is `usize::MAX` if the
    /// full cost is not known until the read is served.
    TooExpensive {
        estimated_cost: usize,
    },
    /// The connection must be closed without a reply.
    Close,
}

/// Serves one request like [`serve`], but abandons it if it costs more than `max_cost`.
pub(super) fn serve_within(
    shared: &SharedReplicaState,
    tree: &DataTree,
    caller: ReadRequestCaller<'_>,
    ReadRequest { xid, op, body }: ReadRequest<'_>,
    max_cost: usize,
    out: &mut BytesMut,
) -> CostLimitedReadOutcome {
    let (zxid, start, mut meter) = (tree.last_zxid(), out.len(), SingleReadCostMeter::new(max_cost));
    let byte_cost = match op {
        OpCode::SetWatches | OpCode::SetWatches2 => SET_WATCHES_BYTE_COST,
        OpCode::MultiRead => MULTI_READ_BYTE_COST,
        _ => 1,
    };
    let mut result = meter.charge(REQUEST_COST + body.len() * byte_cost);
    // A ping reply always has the fixed ping xid, regardless of the request's xid.
    let xid = if op == OpCode::Ping { PING } else { xid };
    match op {
        _ if result.is_err() => {}
        OpCode::SetWatches | OpCode::SetWatches2 => {
            if !set_watches(shared, tree, caller, ReadRequest { xid, op, body }, &mut meter, out) {
                return CostLimitedReadOutcome::Close;
            }
        }
        _ => frame::put(out, |out| {
            ReplyHeader { xid, zxid, err: 0 }.encode(out);
            result = read(shared, tree, caller, op, body, &mut meter, out);
        }),
    }
    let cost = meter.cost().max(out.len() - start);
    if let Err(code) = result {
        out.truncate(start);
        if meter.is_exceeded() {
            let is_partial = matches!(op, OpCode::MultiRead | OpCode::GetAllChildrenNumber);
            return CostLimitedReadOutcome::TooExpensive { estimated_cost: if is_partial { usize::MAX } else { cost } };
        }
        frame::put(out, |out| ReplyHeader { xid, zxid, err: code.code() }.encode(out));
    }
    CostLimitedReadOutcome::Served { cost }
}

/// Estimates the size of the reply to a read, in bytes, from the current tree. The estimate includes the cost of the
/// permission check as extra bytes, because that check compares each ACL entry with each of `ids`.
///
/// Returns `None` unless `op` is a ping, `exists`, `getData`, `getACL`, `getChildren` or `getChildren2`. The replica
/// serves only these; all other reads must run on the connection's task.
pub fn estimate_reply_bytes(tree: &DataTree, ids: &[Id], op: OpCode, body: &Bytes) -> Option<usize> {
    let node = decode_str(body).ok().and_then(|path| tree.node(&path));
    let node = node.as_ref();
    let check_bytes = node.map_or(0, |node| node.acl().len() * ids.len().max(1) * ACL_BYTES);
    let variable_bytes = match op {
        OpCode::Ping | OpCode::Exists => 0,
        OpCode::GetData => node.and_then(NodeRef::data).map_or(0, <[u8]>::len),
        OpCode::GetAcl => node.map_or(0, |node| node.acl().iter().map(auth::encoded_len).sum()),
        OpCode::GetChildren | OpCode::GetChildren2 => {
            node.map_or(0, |node| node.child_count() * LENGTH_BYTES + node.child_name_bytes())
        }
        _ => return None,
    };
    Some(FIXED_BYTES + variable_bytes + check_bytes)
}

fn read(
    shared: &SharedReplicaState,
    tree: &DataTree,
    caller: ReadRequestCaller<'_>,
    op: OpCode,
    body: &Bytes,
    meter: &mut SingleReadCostMeter,
    out: &mut BytesMut,
) -> Result<(), ErrorCode> {
    match op {
        OpCode::Ping => Ok(()),
        OpCode::Exists => exists(shared, tree, caller, body, meter, out),
        OpCode::GetData => {
            let (path, watch) = path_and_watch(body)?;
            let node = match readable_node(tree, caller, &path, meter) {
                Err(ErrorCode::NoNode) => {
                    return extension_reads::announce(shared.extensions(), caller.conn, &path, out);
                }
                found => found?,
            };
            let data = node.data();
            meter.charge(data.map_or(0, <[u8]>::len))?;
            out.put_buffer(data);
            node.stat().encode(out);
            set_watch(shared, caller, watch, OneshotWatchKind::Data, &path)
        }
        OpCode::GetChildren | OpCode::GetChildren2 => {
            let (path, watch) = path_and_watch(body)?;
            let node = readable_node(tree, caller, &path, meter)?;
            meter.charge_children(&node)?;
            put_children(&node, &path, out);
            if op == OpCode::GetChildren2 {
                node.stat().encode(out);
            }
            set_watch(shared, caller, watch, OneshotWatchKind::Children, &path)
        }
        OpCode::GetAcl => get_acl(tree, caller, body, meter, out),
        OpCode::GetAllChildrenNumber => {
            let path = decode_str(body)?;
            readable_node(tree, caller, &path, meter)?;
            let count = tree.descendants_count_up_to(&path, meter.remaining() / ZNODE_COST).unwrap_or(0);
            // The root's count needs no walk.
            meter.charge(if path.len() > 1 { count * ZNODE_COST } else { 0 })?;
            out.put_int(count as i32);
            Ok(())
        }
        OpCode::GetEphemerals => {
            let prefix = decode_body::<GetEphemeralsRequest>(body)?.prefix.unwrap_or_default();
            meter.charge(tree.ephemeral_count_of(caller.session) * ENTRY_COST)?;
            let all = prefix.trim().is_empty() || prefix == "/";
            let paths = tree.ephemerals(caller.session).filter(|path| all || path.starts_with(&prefix));
            let paths: Vec<String> = paths.filter(|path| !is_identity_record(path)).collect();
            out.put_vector(&paths);
            Ok(())
        }
        OpCode::MultiRead => multi_read(shared, tree, caller, body, meter, out),
        OpCode::FilteredList => filtered_list(shared, tree, caller, body, meter, out),
        OpCode::GetChildrenPage => {
            let request: ChildrenPageRequest = decode_body(body)?;
            let node = readable_node(tree, caller, &request.path, meter)?;
            meter.charge(extension_reads::max_page_names(&node, &request) * ZNODE_COST)?;
            extension_reads::children_page(&node, &request, tree.seed(), caller.conn, out)
        }
        OpCode::WhoAmI => {
            let info = |id: &Id| ClientInfo { auth_scheme: id.scheme.clone(), user: auth::user_name(id).to_owned() };
            let infos: Vec<ClientInfo> = caller.ids.iter().map(info).collect();
            out.put_vector(&infos);
            Ok(())
        }
        OpCode::AddWatch | OpCode::CheckWatches | OpCode::RemoveWatches => watch_op(shared, caller, op, body, out),
        _ => Err(ErrorCode::Unimplemented),
    }
}

fn exists(
    shared: &SharedReplicaState,
    tree: &DataTree,
    caller: ReadRequestCaller<'_>,
    body: &Bytes,
    meter: &mut SingleReadCostMeter,
    out: &mut BytesMut,
) -> Result<(), ErrorCode> {
    let (path, watch) = path_and_watch(body)?;
    if path.contains('\0') {
        return Err(ErrorCode::BadArguments);
    }
    let node = tree.node(&path);
    if let Some(node) = &node {
        check_permission(caller, node.acl(), Perms::READ, meter)?;
        // Ends the read if the ACL check exceeded the limit.
        meter.charge(0)?;
    }
    set_watch(shared, caller, watch, OneshotWatchKind::Data, &path)?;
    node.ok_or(ErrorCode::NoNode)?.stat().encode(out);
    Ok(())
}

fn get_acl(
    tree: &DataTree,
    caller: ReadRequestCaller<'_>,
    body: &Bytes,
    meter: &mut SingleReadCostMeter,
    out: &mut BytesMut,
) -> Result<(), ErrorCode> {
    let path = decode_str(body)?;
    let node = tree.node(&path).ok_or(ErrorCode::NoNode)?;
    check_permission(caller, node.acl(), Perms::READ.union(Perms::ADMIN), meter)?;
    meter.charge(node.acl().len() * ENTRY_COST)?;
    let is_admin = check_permission(caller, node.acl(), Perms::ADMIN, meter).is_ok();
    let redact = |entry: &Acl| {
        let mut entry = entry.clone();
        if !is_admin && entry.id.scheme == "digest" {
            let user = entry.id.id.split(':').next().unwrap_or_default();
            entry.id.id = format!("{user}:x");
        }
        entry
    };
    let acl: Vec<Acl> = node.acl().iter().map(redact).collect();
    out.put_vector(&acl);
    node.stat().encode(out);
    Ok(())
}

fn filtered_list(
    shared: &SharedReplicaState,
    tree: &DataTree,
    caller: ReadRequestCaller<'_>,
    body: &Bytes,
    meter: &mut SingleReadCostMeter,
    out: &mut BytesMut,
) -> Result<(), ErrorCode> {
    let request = ZnodeReadRequestBody::decode(OpCode::FilteredList, body, &mut JuteReader::new(body))
        .ok_or(ErrorCode::MarshallingError)?;
    let node = readable_node(tree, caller, &request.path, meter)?;
    meter.charge_children(&node)?;
    request.put_children(&node, out);
    node.stat().encode(out);
    set_watch(shared, caller, request.watch, OneshotWatchKind::Children, &request.path)
}

fn multi_read(
    shared: &SharedReplicaState,
    tree: &DataTree,
    caller: ReadRequestCaller<'_>,
    body: &Bytes,
    meter: &mut SingleReadCostMeter,
    out: &mut BytesMut,
) -> Result<(), ErrorCode> {
    if shared.extensions().is_keeper_client(caller.conn) {
        return extension_reads::keeper_multi_read(
            |path, meter| readable_node(tree, caller, path, meter),
            MAX_MULTI_READ_BYTES,
            body,
            meter,
            out,
        );
    }
    let request: MultiRequest = decode_body(body)?;
    if !request.ops.iter().all(MultiOp::is_read) {
        return Err(ErrorCode::MarshallingError);
    }
    let start = out.len();
    for op in &request.ops {
        let (MultiOp::GetData(read) | MultiOp::GetChildren(read)) = op else { return Err(ErrorCode::MarshallingError) };
        meter.charge(OPERATION_COST)?;
        let result = match readable_node(tree, caller, &read.path, meter) {
            Err(code) => MultiResult::Error { err: code.code() },
            Ok(node) if matches!(op, MultiOp::GetData(_)) => {
                meter.charge(node.data().map_or(0, <[u8]>::len))?;
                MultiResult::Data { data: node.data().map(Bytes::copy_from_slice), stat: node.stat() }
            }
            Ok(node) => {
                meter.charge_children(&node)?;
                let listed = node.children().filter(|child| Some(*child) != hidden_child(&read.path));
                MultiResult::Children { children: listed.map(str::to_owned).collect() }
            }
        };
        result.encode(out);
        if out.len() - start > MAX_MULTI_READ_BYTES {
            return Err(ErrorCode::MarshallingError);
        }
    }
    MultiResponse::default().encode(out);
    Ok(())
}

fn watch_op(
    shared: &SharedReplicaState,
    caller: ReadRequestCaller<'_>,
    op: OpCode,
    body: &Bytes,
    out: &mut BytesMut,
) -> Result<(), ErrorCode> {
    if op == OpCode::AddWatch {
        let request: AddWatchRequest = decode_body(body)?;
        let mode = AddWatchMode::from_i32(request.mode).ok_or(ErrorCode::MarshallingError)?;
        shared
            .watches()
            .add_persistent(mode, &request.path, caller.conn)
            .map_err(|error| report_watch_limit(caller, error))?;
        ErrorResponse { err: 0 }.encode(out);
        return Ok(());
    }
    let is_removal = op == OpCode::RemoveWatches;
    let request: CheckOrRemoveWatchesRequest =
        if is_removal { decode_body(&null_as_empty(body)) } else { decode_body(body) }?;
    let kind = WatcherKind::from_i32(request.kind).ok_or(ErrorCode::MarshallingError)?;
    // A null path never has a watch, although an empty path can.
    if is_removal && has_null_path(body) {
        return Err(ErrorCode::NoWatcher);
    }
    // For `checkWatches`, ZooKeeper returns `MARSHALLINGERROR` if the path is not empty and has no slash.
    if !is_removal && !request.path.is_empty() && !request.path.contains('/') {
        return Err(ErrorCode::MarshallingError);
    }
    let mut table = shared.watches();
    let found = if is_removal {
        table.remove(kind, &request.path, caller.conn)
    } else {
        table.contains(kind, &request.path, caller.conn)
    };
    if found { Ok(()) } else { Err(ErrorCode::NoWatcher) }
}

/// Restores a client's watches after a reconnect. A one-shot watch whose event was missed fires immediately instead of
/// being registered. Returns `false` if the watches exceed the client's limit.
fn set_watches(
    shared: &SharedReplicaState,
    tree: &DataTree,
    caller: ReadRequestCaller<'_>,
    ReadRequest { xid, op, body }: ReadRequest<'_>,
    meter: &mut SingleReadCostMeter,
    out: &mut BytesMut,
) -> bool {
    let request = match op {
        OpCode::SetWatches => decode_body::<SetWatches>(body).map(SetWatches2::from),
        _ => decode_body::<SetWatches2>(body),
    };
    let zxid = tree.last_zxid();
    let err = match request {
        Err(code) => code.code(),
        Ok(request) => {
            let start = out.len();
            if let Err(error) = restore_watches(shared, tree, caller, &request, meter, out) {
                out.truncate(start);
                report_watch_limit(caller, error);
                return false;
            }
            0
        }
    };
    frame::put(out, |out| ReplyHeader { xid, zxid, err }.encode(out));
    true
}

fn restore_watches(
    shared: &SharedReplicaState,
    tree: &DataTree,
    caller: ReadRequestCaller<'_>,
    request: &SetWatches2,
    meter: &mut SingleReadCostMeter,
    out: &mut BytesMut,
) -> Result<(), WatchLimitExceeded> {
    let mut table = shared.watches();
    let conn = caller.conn;
    // A watch on an unreadable znode always fires, so the result does not depend on the znode's Stat. Withholding the
    // event instead would lose it for a client that authenticates after restoring its watches.
    let mut fires = |node: &NodeRef<'_>, changed: Zxid| {
        changed > request.relative_zxid || check_permission(caller, node.acl(), Perms::READ, meter).is_err()
    };
    let mut push_event =
        |kind: WatchEventType, path: &str| out.extend_from_slice(&event_frame(Zxid(-1), kind.code(), path));
    for path in &request.data {
        match tree.node(path) {
            None => push_event(WatchEventType::NodeDeleted, path),
            Some(node) if fires(&node, node.persisted().mzxid) => push_event(WatchEventType::NodeDataChanged, path),
            Some(_) => table.add(OneshotWatchKind::Data, path, conn)?,
        }
    }
    for path in &request.exist {
        match tree.node(path) {
            Some(_) => push_event(WatchEventType::NodeCreated, path),
            None => table.add(OneshotWatchKind::Data, path, conn)?,
        }
    }
    // Once `cversion` has reached its maximum, creating a child no longer advances `pzxid`. Assume then that the tree's
    // latest transaction changed the children, so that the client misses no event.
    let last_child_change = |node: &NodeRef<'_>| {
        let stat = node.persisted();
        if stat.cversion == i32::MAX { tree.last_zxid() } else { stat.pzxid }
    };
    for path in &request.child {
        match tree.node(path) {
            None => push_event(WatchEventType::NodeDeleted, path),
            Some(node) if fires(&node, last_child_change(&node)) => {
                push_event(WatchEventType::NodeChildrenChanged, path);
            }
            Some(_) => table.add(OneshotWatchKind::Children, path, conn)?,
        }
    }
    for path in &request.persistent {
        table.add_persistent(AddWatchMode::Persistent, path, conn)?;
    }
    for path in &request.persistent_recursive {
        table.add_persistent(AddWatchMode::PersistentRecursive, path, conn)?;
    }
    Ok(())
}

fn put_children(node: &NodeRef<'_>, path: &str, out: &mut BytesMut) {
    let hidden = hidden_child(path).filter(|name| node.children().any(|child| child == *name));
    out.put_int((node.child_count() - usize::from(hidden.is_some())) as i32);
    for child in node.children().filter(|child| Some(*child) != hidden) {
        out.put_str(child);
    }
}

fn set_watch(
    shared: &SharedReplicaState,
    caller: ReadRequestCaller<'_>,
    wanted: bool,
    kind: OneshotWatchKind,
    path: &str,
) -> Result<(), ErrorCode> {
    let set = || shared.watches().add(kind, path, caller.conn);
    if wanted { set().map_err(|error| report_watch_limit(caller, error)) } else { Ok(()) }
}

/// Logs that the client's watch limit was reached, and returns `BADARGUMENTS`, the closest error code that all clients
/// know.
fn report_watch_limit(caller: ReadRequestCaller<'_>, error: WatchLimitExceeded) -> ErrorCode {
    if error.is_first {
        let session = format_args!("0x{:x}", caller.session);
        tracing::warn!(
            session,
            limit_bytes = error.limit,
            "refusing watches: the client's address, or its connection behind a proxy, reached its limit; raise \
             clientWatchLimitInKb to allow more"
        );
    }
    ErrorCode::BadArguments
}

fn readable_node<'t>(
    tree: &'t DataTree,
    caller: ReadRequestCaller<'_>,
    path: &str,
    meter: &mut SingleReadCostMeter,
) -> Result<NodeRef<'t>, ErrorCode> {
    let node = tree.node(path).ok_or(ErrorCode::NoNode)?;
    check_permission(caller, node.acl(), Perms::READ, meter)?;
    Ok(node)
}

fn check_permission(
    caller: ReadRequestCaller<'_>,
    acl: &Arc<[Acl]>,
    needed: Perms,
    meter: &mut SingleReadCostMeter,
) -> Result<(), ErrorCode> {
    if meter.permits(caller.auth, acl, caller.ids, needed) { Ok(()) } else { Err(ErrorCode::NoAuth) }
}

/// Decodes a request's path and watch flag. This is the hot path of every read, so the path is borrowed.
fn path_and_watch(body: &Bytes) -> Result<(Cow<'_, str>, bool), ErrorCode> {
    let read = || -> Result<_, DecodeError> {
        let mut reader = JuteReader::new(body);
        Ok((reader.required_str()?, reader.bool()?))
    };
    read().map_err(|_| ErrorCode::MarshallingError)
}

fn decode_str(body: &Bytes) -> Result<Cow<'_, str>, ErrorCode> {
    JuteReader::new(body).required_str().map_err(|_| ErrorCode::MarshallingError)
}
