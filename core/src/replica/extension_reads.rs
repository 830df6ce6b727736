//! The reads that ZooKeeper does not have: `filteredList`, ClickHouse Keeper's form of `multiRead`, paged listing, and
//! the *announcements*, which are virtual znodes from which clients learn that the extensions are available.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};
use sha2::{Digest, Sha256};

use super::ConnId;
use super::extension_state::ProtocolExtensionState;
use super::read_cost::{OPERATION_COST, SingleReadCostMeter};
use super::session_identity::hidden_child;
use crate::state::tree::{NodeKind, NodeRef};
use crate::wire::jute::{Decode, Encode, JuteBufMutExt, JuteReader};
use crate::wire::proto::{
    ChildrenPageRequest, EXTENSIONS_PATH, KEEPER_FEATURE_FLAGS_PATH, MEMBER_EXTENSIONS_PATH, MultiHeader, MultiResponse,
};
use crate::wire::{ErrorCode, OpCode, Stat};

/// Keeper's feature bits, from the most significant one: `FILTERED_LIST`, `MULTI_READ`, `CHECK_NOT_EXISTS`,
/// `CREATE_IF_NOT_EXISTS` and `REMOVE_RECURSIVE`. The zero bytes turn off the features that ClickHouse added later.
const KEEPER_FEATURE_FLAGS: &[u8] = &[0b1111_1000, 0, 0, 0, 0, 0, 0, 0];
/// A page ends once its names have this size, in bytes.
const MAX_PAGE_BYTES: usize = 64 << 10;
/// The size of the length prefix of each name in a listing, in bytes.
const NAME_LENGTH_BYTES: usize = 4;

/// Answers a `getData` of a path that has no znode, if the path is an *announcement*: a virtual znode that shows
/// support for the extensions. Announcements are not stored in the tree, so they affect neither the digest nor
/// snapshots.
///
/// # Errors
/// `NONODE`, unless `path` is an announcement that this member makes.
pub(super) fn announce(
    state: &ProtocolExtensionState,
    conn: ConnId,
    path: &str,
    out: &mut BytesMut,
) -> Result<(), ErrorCode> {
    let data: &[u8] = match path {
        MEMBER_EXTENSIONS_PATH => &[],
        EXTENSIONS_PATH if state.is_offered() => &[],
        KEEPER_FEATURE_FLAGS_PATH if state.has_keeper_flags() => {
            state.add_keeper_client(conn);
            KEEPER_FEATURE_FLAGS
        }
        _ => return Err(ErrorCode::NoNode),
    };
    out.put_buffer(Some(data));
    Stat { data_length: data.len() as i32, ..Stat::default() }.encode(out);
    Ok(())
}

/// The request record of a read of one znode, with the filter of a `filteredList`.
pub(super) struct ZnodeReadRequestBody<'a> {
    pub(super) path: Cow<'a, str>,
    pub(super) watch: bool,
    /// Whether to list only the ephemeral children, or only the others. `None` lists all children.
    ephemeral: Option<bool>,
}

impl<'a> ZnodeReadRequestBody<'a> {
    /// Decodes the record of `op` from `reader`, whose input must be `body`. Returns `None` if it is malformed.
    pub(super) fn decode(op: OpCode, body: &Bytes, reader: &mut JuteReader<'a>) -> Option<Self> {
        let (path, watch) = (reader.required_str().ok()?, reader.bool().ok()?);
        if op != OpCode::FilteredList {
            return Some(ZnodeReadRequestBody { path, watch, ephemeral: None });
        }
        // The filter is a single byte, for which Jute's reader has no method.
        let filter = *body.get(reader.position())?;
        reader.bool().ok()?;
        let ephemeral = *[None, Some(false), Some(true)].get(usize::from(filter))?;
        Some(ZnodeReadRequestBody { path, watch, ephemeral })
    }

    /// Appends the names of the children that pass the filter.
    pub(super) fn put_children(&self, node: &NodeRef<'_>, out: &mut BytesMut) {
        let is_ephemeral = |kind: NodeKind| matches!(kind, NodeKind::Ephemeral(_));
        let passes = |kind: NodeKind| self.ephemeral.is_none_or(|wanted| wanted == is_ephemeral(kind));
        let (hidden, start, mut count) = (hidden_child(&self.path), out.len(), 0_i32);
        out.put_int(0);
        for (name, kind) in node.children().zip(node.child_kinds()) {
            if passes(kind) && Some(name) != hidden {
                out.put_str(name);
                count += 1;
            }
        }
        out[start..start + 4].copy_from_slice(&count.to_be_bytes());
    }
}

/// Serves a `multiRead` as ClickHouse Keeper does. `readable` looks up a znode and checks the caller's permission.
///
/// Unlike in ZooKeeper, the result of a failed read keeps its opcode and has no record. The request is the same for
/// both forms, so Keeper's form is used for connections that have read Keeper's feature flags.
///
/// # Errors
/// `MARSHALLINGERROR` if the request is malformed, or if the reply or the unfiltered listings exceed `max_bytes`.
/// Children that a filter omits still count, because they are read.
pub(super) fn keeper_multi_read<'t>(
    readable: impl Fn(&str, &mut SingleReadCostMeter) -> Result<NodeRef<'t>, ErrorCode>,
    max_bytes: usize,
    body: &Bytes,
    meter: &mut SingleReadCostMeter,
    out: &mut BytesMut,
) -> Result<(), ErrorCode> {
    const LISTS: [OpCode; 3] = [OpCode::GetChildren, OpCode::GetChildren2, OpCode::FilteredList];
    let is_read = |op: &OpCode| matches!(op, OpCode::Exists | OpCode::GetData) || LISTS.contains(op);
    let (mut reader, start, mut listed_bytes) = (JuteReader::new(body), out.len(), 0);
    loop {
        let header = MultiHeader::decode(&mut reader).map_err(|_| ErrorCode::MarshallingError)?;
        if header.done {
            MultiResponse::default().encode(out);
            return Ok(());
        }
        let op = OpCode::from_i32(header.op).filter(is_read).ok_or(ErrorCode::MarshallingError)?;
        let read = ZnodeReadRequestBody::decode(op, body, &mut reader).ok_or(ErrorCode::MarshallingError)?;
        meter.charge(OPERATION_COST)?;
        let found = readable(&read.path, meter);
        let err = found.as_ref().err().map_or(0, |code| code.code());
        MultiHeader { op: header.op, done: false, err }.encode(out);
        if let Ok(node) = found {
            if op == OpCode::GetData {
                meter.charge(node.data().map_or(0, <[u8]>::len))?;
                out.put_buffer(node.data());
            } else if LISTS.contains(&op) {
                meter.charge_children(&node)?;
                listed_bytes += node.child_count() * NAME_LENGTH_BYTES + node.child_name_bytes();
                read.put_children(&node, out);
            }
            if op != OpCode::GetChildren {
                node.stat().encode(out);
            }
        }
        if (out.len() - start).max(listed_bytes) > max_bytes {
            return Err(ErrorCode::MarshallingError);
        }
    }
}

/// Returns an upper bound on the number of names in a page. The shortest name takes five bytes.
pub(super) fn max_page_names(node: &NodeRef<'_>, request: &ChildrenPageRequest) -> usize {
    usize::try_from(request.limit).unwrap_or(0).min(node.child_count()).min(MAX_PAGE_BYTES.div_ceil(5))
}

/// Appends one page of the children of `node`, in time proportional to the page.
///
/// Pages run from the end of the child list to its start, and the cursor holds the number of positions left. A child
/// only ever moves to a lower position, so none is skipped. A deletion can move a child that was already listed, which
/// is then listed again.
///
/// Positions differ between members, so the cursor also identifies the connection, through the tree's secret `seed`.
/// A cursor from another connection restarts the listing.
///
/// # Errors
/// `BADARGUMENTS` if the limit is not positive.
pub(super) fn children_page(
    node: &NodeRef<'_>,
    request: &ChildrenPageRequest,
    seed: u64,
    conn: ConnId,
    out: &mut BytesMut,
) -> Result<(), ErrorCode> {
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).ok_or(ErrorCode::BadArguments)?;
    let hash = Sha256::digest([seed.to_be_bytes(), conn.to_be_bytes()].concat());
    let tag = i64::from(i32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]));
    let mut left = node.child_count();
    if request.cursor != 0 && (request.cursor >> 32) == tag {
        left = left.min(request.cursor as u32 as usize);
    }
    let (mut names, mut bytes) = (Vec::new(), 0);
    while left > 0 && names.len() < limit && bytes < MAX_PAGE_BYTES {
        left -= 1;
        let name = node.children_from(left).next().unwrap_or_default();
        if Some(name) != hidden_child(&request.path) {
            bytes += NAME_LENGTH_BYTES + name.len();
            names.push(name);
        }
    }
    out.put_int(names.len() as i32);
    for name in names {
        out.put_str(name);
    }
    out.put_long(if left == 0 { 0 } else { (tag << 32) | (left as i64) });
    Ok(())
}
