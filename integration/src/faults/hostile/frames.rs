//! Generates requests for most opcodes, and corrupts them by changing, removing or inserting bytes. The output depends
//! only on the seed.

use bytes::Bytes;
use fastrand::Rng;
use menagerie_core::wire::proto::{
    AddWatchRequest, AuthPacket, CheckOrRemoveWatchesRequest, ConnectRequest, CreateRequest, CreateTtlRequest,
    GetEphemeralsRequest, MultiOp, MultiRequest, PathOnlyMessage, PathVersionRequest, ReconfigRequest, RequestHeader,
    SaslToken, SetAclRequest, SetDataRequest, SetWatches, SetWatches2, WatchableReadRequest,
};
use menagerie_core::wire::{Acl, OpCode, Zxid, frame};

use crate::harness::raw::{connect_request, frame_with_header, request_frame};

/// The root of the subtree that the generated requests use.
pub const ROOT_PATH: &str = "/hostile";

/// Returns a valid connect request with a short session timeout.
pub fn connect() -> ConnectRequest {
    connect_request(1000)
}

/// Returns a connect request in which one field has a random value.
pub fn invalid_connect(rng: &mut Rng) -> Bytes {
    let mut request = connect();
    match rng.u8(..5) {
        0 => request.timeout_ms = rng.i32(..),
        1 => request.session_id = rng.i64(..),
        2 => request.last_zxid_seen = Zxid(rng.i64(..)),
        3 => request.password = Some(random_bytes(rng, 5000)),
        _ => request.protocol_version = rng.i32(..),
    }
    frame::encode(&request)
}

/// Returns a well-framed request: a valid one with a random opcode, or occasionally an arbitrary opcode with a random
/// body.
pub fn valid(rng: &mut Rng) -> Bytes {
    let (xid, path) = (rng.i32(..), path(rng));
    let version = if rng.bool() { -1 } else { rng.i32(..5) };
    let watch = rng.bool();
    let read = || WatchableReadRequest { path: path.clone(), watch };
    let only = || PathOnlyMessage { path: path.clone() };
    let watches = |rng: &mut Rng| CheckOrRemoveWatchesRequest { path: path.clone(), kind: rng.i32(0..6) };
    match rng.u8(..26) {
        0 | 1 => request_frame(xid, OpCode::Create, &create(rng, &path)),
        2 => request_frame(xid, OpCode::Create2, &create(rng, &path)),
        3 => request_frame(xid, OpCode::CreateContainer, &CreateRequest { flags: 4, ..create(rng, &path) }),
        4 => {
            let CreateRequest { path, data, acl, .. } = create(rng, &path);
            request_frame(xid, OpCode::CreateTtl, &CreateTtlRequest { path, data, acl, flags: 5, ttl_ms: 1000 })
        }
        5 => request_frame(xid, OpCode::Delete, &PathVersionRequest { path, version }),
        6 => request_frame(xid, OpCode::Exists, &read()),
        7 | 8 => request_frame(xid, OpCode::GetData, &read()),
        9 | 10 => request_frame(xid, OpCode::SetData, &set(rng, &path, version)),
        11 => request_frame(xid, OpCode::GetAcl, &only()),
        12 => request_frame(xid, OpCode::SetAcl, &SetAclRequest { path, acl: Acl::open(), version }),
        13 => request_frame(xid, OpCode::GetChildren, &read()),
        14 => request_frame(xid, OpCode::GetChildren2, &read()),
        15 => request_frame(xid, OpCode::Sync, &only()),
        16 => request_frame(xid, OpCode::GetAllChildrenNumber, &only()),
        17 => request_frame(xid, OpCode::GetEphemerals, &GetEphemeralsRequest { prefix: Some(path) }),
        18 => multi(rng, &path, version),
        19 => request_frame(xid, OpCode::AddWatch, &AddWatchRequest { path, mode: rng.i32(0..3) }),
        20 => {
            let body = watches(rng);
            request_frame(xid, if watch { OpCode::CheckWatches } else { OpCode::RemoveWatches }, &body)
        }
        21 => set_watches(rng, path),
        22 => credentials(rng),
        23 => request_frame(xid, OpCode::Reconfig, &ReconfigRequest { joining: Some(path), ..Default::default() }),
        24 => {
            let op = if watch { OpCode::WhoAmI } else { OpCode::CloseSession };
            frame_with_header(&RequestHeader { xid, op: op.code() }, |_| {})
        }
        _ => {
            let (op, rest) = (rng.i32(-20..120), random_bytes(rng, 40));
            frame_with_header(&RequestHeader { xid, op }, |out| out.extend_from_slice(&rest))
        }
    }
}

/// Returns `request` after one to three random edits. An edit flips a bit, truncates, inserts bytes, writes a wrong
/// length field, or makes the frame's length prefix match the edited content.
pub fn mutated(rng: &mut Rng, request: &[u8]) -> Vec<u8> {
    let mut bytes = request.to_vec();
    for _ in 0..rng.usize(1..4) {
        let at = rng.usize(..=bytes.len().saturating_sub(1));
        match rng.u8(..7) {
            0 | 1 => bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << rng.u8(..8)),
            2 => bytes.truncate(at),
            3 => {
                let inserted = random_bytes(rng, 16);
                bytes.splice(at..at, inserted);
            }
            // Corrupt a word that may be the length of a string, buffer or list.
            4 => overwrite(&mut bytes, at / 4 * 4, &invalid_length(rng).to_be_bytes()),
            // Corrupt the frame's length prefix.
            5 => overwrite(&mut bytes, 0, &invalid_length(rng).to_be_bytes()),
            // Fix the length prefix, so that the frame is complete even if the record in it is too long or too short.
            _ => {
                let length = bytes.len().saturating_sub(4) as u32;
                overwrite(&mut bytes, 0, &length.to_be_bytes());
            }
        }
    }
    bytes
}

/// Returns up to `max_len` random bytes.
pub fn random_bytes(rng: &mut Rng, max_len: usize) -> Bytes {
    let length = rng.usize(..=max_len);
    std::iter::repeat_with(|| rng.u8(..)).take(length).collect()
}

fn invalid_length(rng: &mut Rng) -> i32 {
    match rng.u8(..5) {
        0 => rng.i32(..),
        1 => -rng.i32(1..100),
        2 => i32::MAX - rng.i32(0..16),
        3 => rng.i32(0..200),
        _ => 0x000f_ffff + rng.i32(-2..3),
    }
}

fn overwrite(bytes: &mut [u8], at: usize, with: &[u8]) {
    for (byte, new) in bytes.iter_mut().skip(at).zip(with) {
        *byte = *new;
    }
}

/// Returns a path from a small fixed set, so that the tree stays bounded.
fn path(rng: &mut Rng) -> String {
    match rng.u8(..3) {
        0 => ROOT_PATH.to_owned(),
        1 => format!("{ROOT_PATH}/{}", rng.u8(..20)),
        _ => format!("{ROOT_PATH}/{}/{}", rng.u8(..20), rng.u8(..5)),
    }
}

fn create(rng: &mut Rng, path: &str) -> CreateRequest {
    let flags = rng.i32(0..2);
    CreateRequest { path: path.to_owned(), data: Some(random_bytes(rng, 200)), acl: Acl::open(), flags }
}

fn set(rng: &mut Rng, path: &str, version: i32) -> SetDataRequest {
    // Occasionally write a large value, so that a few reads of it produce large replies.
    let max_len = if rng.u8(..20) == 0 { 200_000 } else { 500 };
    SetDataRequest { path: path.to_owned(), data: Some(random_bytes(rng, max_len)), version }
}

fn multi(rng: &mut Rng, path: &str, version: i32) -> Bytes {
    let (xid, read) = (rng.i32(..), rng.bool());
    let mut ops = Vec::new();
    for _ in 0..rng.usize(..8) {
        let path = path.to_owned();
        ops.push(match (read, rng.u8(..4)) {
            (true, 0 | 1) => MultiOp::GetData(WatchableReadRequest { path, watch: false }),
            (true, _) => MultiOp::GetChildren(WatchableReadRequest { path, watch: false }),
            (false, 0) => MultiOp::Check(PathVersionRequest { path, version }),
            (false, 1) => MultiOp::Create(OpCode::Create, create(rng, &path)),
            (false, 2) => MultiOp::Delete(PathVersionRequest { path, version }),
            (false, _) => MultiOp::SetData(set(rng, &path, version)),
        });
    }
    request_frame(xid, if read { OpCode::MultiRead } else { OpCode::Multi }, &MultiRequest { ops })
}

fn set_watches(rng: &mut Rng, path: String) -> Bytes {
    let (xid, relative_zxid, paths) = (rng.i32(..), Zxid(rng.i64(..)), vec![path]);
    if rng.bool() {
        let (data, exist, child) = (paths.clone(), paths.clone(), paths);
        return request_frame(xid, OpCode::SetWatches, &SetWatches { relative_zxid, data, exist, child });
    }
    let watches = SetWatches2 { relative_zxid, data: paths.clone(), persistent_recursive: paths, ..Default::default() };
    request_frame(xid, OpCode::SetWatches2, &watches)
}

fn credentials(rng: &mut Rng) -> Bytes {
    let xid = rng.i32(..);
    if rng.bool() {
        let token = SaslToken { token: Some(random_bytes(rng, 100).into()) };
        return request_frame(xid, OpCode::Sasl, &token);
    }
    let scheme = rng.choice(["digest", "ip", "world", "super", ""]).unwrap_or_default().to_owned();
    let auth = Some(random_bytes(rng, 100).into());
    request_frame(xid, OpCode::Auth, &AuthPacket { kind: 0, scheme, auth })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_frames() {
        let frames = |seed| {
            let mut rng = Rng::with_seed(seed);
            let valid: Vec<Bytes> = (0..500).map(|_| valid(&mut rng)).collect();
            let mutated: Vec<Vec<u8>> = valid.iter().map(|frame| mutated(&mut rng, frame)).collect();
            (valid, mutated)
        };
        assert_eq!(frames(1), frames(1));
        assert_ne!(frames(1), frames(2));
    }

    #[test]
    fn valid_frames_are_complete_and_mutation_changes_them() {
        let mut rng = Rng::with_seed(3);
        let mut changed = 0;
        for _ in 0..1000 {
            let frame = valid(&mut rng);
            let mut input = bytes::BytesMut::from(&frame[..]);
            assert!(frame::take(&mut input, 1 << 20).is_ok_and(|whole| whole.is_some()) && input.is_empty());
            changed += usize::from(mutated(&mut rng, &frame) != frame);
        }
        assert!(changed > 900, "{changed} of 1000");
    }
}
