//! The attacks of the memory scenario. Most leave their connections open in the `MemoryAttacker`, so that the server
//! cannot free their memory until the attacker is dropped.

use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use menagerie_core::wire::proto::{
    AddWatchRequest, AuthPacket, ConnectRequest, CreateRequest, MultiOp, MultiRequest, PathVersionRequest,
    SetDataRequest, SetWatches2, WatchableReadRequest,
};
use menagerie_core::wire::{Acl, AddWatchMode, Id, OpCode, Perms, frame};

use super::attacker::{CONNECTIONS, MemoryAttacker};
use crate::TestResult;
use crate::harness::raw::{create_request, request_frame, set_data_request};

/// An attack on a server's memory. It returns a short summary for the report.
type MemoryAttack = fn(&mut MemoryAttacker) -> TestResult<String>;

/// All attacks, with their names on the command line.
pub(super) const ATTACKS: &[(&str, MemoryAttack)] = &[
    ("watches", watches),
    ("watches-again", restored_watches),
    ("identities", identities),
    ("half-frames", partial_frames),
    ("requests", requests),
    ("multis", multis),
    ("replies", replies),
    ("events", events),
    ("access-lists", large_acls),
    ("connections", connections),
    ("words", four_letter_words),
    // Must be last: the server temporarily refuses new sessions from an address that has abandoned this many.
    ("sessions", sessions),
];

/// A payload length in bytes that is close to the maximum request size.
const LARGE_LEN: usize = 1_000_000;
/// Duration of the attacks that repeat an action as fast as possible.
const ATTACK_DURATION: Duration = Duration::from_secs(10);

/// Sets one-shot watches on paths of nearly the maximum length.
fn watches(attacker: &mut MemoryAttacker) -> TestResult<String> {
    let first = attacker.first()?;
    let mut refused = 0;
    for number in 0..300 {
        let path = format!("/{number}{}", "7".repeat(LARGE_LEN));
        let (header, _) = first.request(number, OpCode::Exists, &WatchableReadRequest { path, watch: true })?;
        refused += usize::from(header.err != menagerie_core::wire::ErrorCode::NoNode.code());
    }
    Ok(format!("300 on paths of 1 MB, {refused} refused"))
}

/// Sets many watches on short paths with `setWatches2`, as a client does after reconnecting.
fn restored_watches(attacker: &mut MemoryAttacker) -> TestResult<String> {
    const WATCHES_PER_REQUEST: usize = 20_000;
    let mut set = 0;
    'connections: for _ in 0..2 {
        let mut connection = attacker.open()?;
        for batch in 0..30 {
            let path = |number| format!("/a/usual/path/{:0>10}", batch * WATCHES_PER_REQUEST + number);
            let persistent = (0..WATCHES_PER_REQUEST).map(path).collect();
            let request = SetWatches2 { persistent, ..SetWatches2::default() };
            // The server may reject the request by closing the connection.
            if connection.request(batch as i32, OpCode::SetWatches2, &request).is_err() {
                continue 'connections;
            }
            set += WATCHES_PER_REQUEST;
        }
        attacker.adopt(connection);
    }
    Ok(format!("{set} of 1200000 watches restored"))
}

/// Authenticates with many identities on each connection, then sends many writes that carry these identities.
fn identities(attacker: &mut MemoryAttacker) -> TestResult<String> {
    attacker.open_all()?;
    let auth_frame = |number| {
        let auth = Some(format!("{number:0>200}:secret").into());
        request_frame(1, OpCode::Auth, &AuthPacket { kind: 0, scheme: "digest".into(), auth })
    };
    let auth_frames: Vec<u8> = (0..60).flat_map(auth_frame).collect();
    attacker.flood(1, &auth_frames)?;
    let write = request_frame(1, OpCode::SetData, &SetDataRequest { path: "/none".into(), data: None, version: -1 });
    let sent = attacker.flood(100_000, &write.repeat(1000))?;
    Ok(format!("60 per connection, and {sent} MB of writes"))
}

/// Sends large requests without their last byte.
fn partial_frames(attacker: &mut MemoryAttacker) -> TestResult<String> {
    let whole = request_frame(1, OpCode::SetData, &set_data_request("/none", large_payload()));
    let sent = attacker.flood(1, &whole[..whole.len() - 1])?;
    Ok(format!("{sent} MB of unfinished requests"))
}

/// Pipelines large writes.
fn requests(attacker: &mut MemoryAttacker) -> TestResult<String> {
    let write = request_frame(1, OpCode::SetData, &set_data_request("/none", large_payload()));
    let sent = attacker.flood(30, &write)?;
    Ok(format!("{sent} MB of writes"))
}

/// Sends multis with as many small operations as fit in a request. Each operation expands to a record with a path and a
/// result.
fn multis(attacker: &mut MemoryAttacker) -> TestResult<String> {
    let check = MultiOp::Check(PathVersionRequest { path: "/".into(), version: -1 });
    let multi = request_frame(1, OpCode::Multi, &MultiRequest { ops: vec![check; LARGE_LEN / 20] });
    let sent = attacker.flood(10, &multi)?;
    Ok(format!("{sent} MB of operations of 18 bytes"))
}

/// Reads a large znode many times without receiving the replies.
fn replies(attacker: &mut MemoryAttacker) -> TestResult<String> {
    attacker.first()?.request(1, OpCode::Create, &create_request("/big", large_payload()))?;
    let read = request_frame(1, OpCode::GetData, &WatchableReadRequest { path: "/big".into(), watch: false });
    attacker.flood(1, &read.repeat(5000))?;
    attacker.open()?.request(1, OpCode::Delete, &PathVersionRequest { path: "/big".into(), version: -1 })?;
    Ok(format!("{} GB requested and not read", CONNECTIONS * 5000 * LARGE_LEN / 1_000_000_000))
}

/// Watches the whole tree and triggers large events without receiving them.
fn events(attacker: &mut MemoryAttacker) -> TestResult<String> {
    let watch = AddWatchRequest { path: "/".into(), mode: AddWatchMode::PersistentRecursive.code() };
    attacker.flood(1, &request_frame(1, OpCode::AddWatch, &watch))?;
    let path = format!("/{}", "7".repeat(50_000));
    let mut writer = attacker.open()?;
    writer.request(1, OpCode::Create, &create_request(&path, ""))?;
    let set = SetDataRequest { path: path.clone(), data: None, version: -1 };
    for xid in 0..400 {
        writer.request(xid, OpCode::SetData, &set)?;
    }
    writer.request(1, OpCode::Delete, &PathVersionRequest { path, version: -1 })?;
    Ok("400 of 50 kB per connection, none read".into())
}

/// Creates and deletes znodes whose ACLs fill a whole request.
fn large_acls(attacker: &mut MemoryAttacker) -> TestResult<String> {
    let first = attacker.first()?;
    for number in 0..100 {
        let entry = |user| Acl { perms: Perms::ALL, id: Id::new("digest", format!("{number}-{user}:x")) };
        let request = CreateRequest { acl: (0..25_000).map(entry).collect(), ..create_request("/listed", "") };
        first.request(number, OpCode::Create, &request)?;
        first.request(number, OpCode::Delete, &PathVersionRequest { path: "/listed".into(), version: -1 })?;
    }
    Ok("100 of 25000 entries".into())
}

/// Repeatedly opens a session and drops its connection without closing the session, from `CONNECTIONS` threads.
fn sessions(attacker: &mut MemoryAttacker) -> TestResult<String> {
    let (attacker, began) = (&*attacker, Instant::now());
    let open = || {
        let mut opened = 0;
        while began.elapsed() < ATTACK_DURATION {
            // The server may refuse a session because it still counts the abandoned ones. Keep trying.
            opened += usize::from(attacker.open().is_ok());
        }
        opened
    };
    let opened = thread::scope(|scope| {
        let openers: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(open)).collect();
        openers.into_iter().map(|opener| opener.join().map_err(|_| "a thread panicked")).sum::<Result<usize, _>>()
    })?;
    Ok(format!("{opened} abandoned"))
}

/// Opens connections that send nothing, or only part of a connect request.
fn connections(attacker: &mut MemoryAttacker) -> TestResult<String> {
    let connect_frame = frame::encode(&ConnectRequest::default());
    // The first connection must succeed.
    attacker.connect()?;
    let (began, mut opened) = (Instant::now(), 0_usize);
    while began.elapsed() < ATTACK_DURATION {
        // Later connections may be refused.
        if let Ok(mut stream) = attacker.connect() {
            let _ = stream.send_bytes(&connect_frame[..opened % 2 * 20]);
        }
        opened += 1;
    }
    Ok(format!("{opened} that opened no session"))
}

/// Sets many watches, then sends `wchc` on every connection without reading the response.
fn four_letter_words(attacker: &mut MemoryAttacker) -> TestResult<String> {
    let mut watcher = attacker.open()?;
    for batch in 0..10 {
        let path = |number| format!("/a/usual/path/{batch}/{number:0>10}");
        let exist = (0..20_000).map(path).collect();
        watcher.request(batch, OpCode::SetWatches2, &SetWatches2 { exist, ..SetWatches2::default() })?;
    }
    attacker.adopt(watcher);
    for _ in 0..CONNECTIONS {
        let mut stream = attacker.connect()?;
        stream.send_bytes(b"wchc")?;
        attacker.adopt(stream);
    }
    Ok(format!("{CONNECTIONS} listings of 200000 watches"))
}

fn large_payload() -> Bytes {
    Bytes::from(vec![7; LARGE_LEN])
}
