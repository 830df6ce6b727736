//! Runs the fuzz targets without a fuzzer. Replays every corpus input, then runs a few hundred mutations per input from
//! a fixed seed.
//!
//! `MENAGERIE_FUZZ_ROUNDS` sets the number of mutations. `MENAGERIE_UPDATE=1` regenerates the corpus seeds from the
//! test vectors.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

#[path = "../../fuzz/targets.rs"]
mod targets;

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use menagerie_core::client::{Client, SessionState, Version};
use menagerie_core::embedded::Server;
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::proto::{
    AddWatchRequest, AuthPacket, CheckOrRemoveWatchesRequest, ConnectRequest, ConnectResponse, CreateRequest,
    CreateTtlRequest, GetDataResponse, IdentityRateLimit, MultiOp, MultiRequest, MultiResponse, MultiResult,
    OperatorAction, OperatorActionResponse, PathOnlyMessage, PathVersionRequest, ReconfigRequest, ReplyHeader,
    RequestHeader, SetAclRequest, SetDataRequest, SetWatches2, WatchableReadRequest, WatcherEvent,
};
use menagerie_core::wire::{Acl, CreateMode, OpCode, Stat, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::offline_files;
use targets::{FuzzTarget, TARGETS};

/// The number of mutations per corpus input, unless `MENAGERIE_FUZZ_ROUNDS` is set.
const ROUNDS: u64 = 300;
/// The maximum length of a mutated input, in bytes.
const MAX_INPUT_BYTES: usize = 1 << 17;

#[test]
fn corpus_inputs_and_their_mutations_do_not_panic() {
    let rounds = std::env::var("MENAGERIE_FUZZ_ROUNDS").map_or(ROUNDS, |rounds| rounds.parse().unwrap());
    let mut broken = Vec::new();
    for (name, target) in TARGETS {
        let inputs = corpus(name);
        assert!(!inputs.is_empty(), "the corpus of {name} is empty");
        let mut rng = seeded_rng(name);
        for (file, input) in &inputs {
            if let Some(message) = panic_message(target, input) {
                broken.push(format!("{name}: {}: {message}", file.display()));
            }
        }
        for round in 0..rounds * inputs.len() as u64 {
            let mutated = mutate(&inputs, &mut rng);
            if let Some(message) = panic_message(target, &mutated) {
                let saved = std::env::temp_dir().join(format!("menagerie-fuzz-{name}-{round}"));
                fs::write(&saved, &mutated).unwrap();
                broken.push(format!("{name}: {} (add it to fuzz/corpus/{name}): {message}", saved.display()));
                break;
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn targets_binaries_and_corpora_match() {
    let fuzz = fuzz_dir();
    let names: BTreeSet<String> = TARGETS.iter().map(|(name, _)| (*name).to_owned()).collect();
    assert_eq!(file_stems(&fuzz.join("fuzz_targets")), names);
    assert_eq!(file_stems(&fuzz.join("corpus")), names);
    let manifest = fs::read_to_string(fuzz.join("Cargo.toml")).unwrap();
    for name in &names {
        assert!(manifest.contains(&format!("name = \"{name}\"")), "{name} has no [[bin]]");
    }
}

/// Every seed file is reproducible from the test vectors, so none is an unexplained binary blob.
#[test]
fn corpus_seeds_match_the_test_vectors() {
    for (name, _) in TARGETS {
        for (number, seed) in seeds(name).iter().enumerate() {
            let file = fuzz_dir().join("corpus").join(name).join(format!("seed-{number:02}"));
            if std::env::var_os("MENAGERIE_UPDATE").is_some() {
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(&file, seed).unwrap();
            }
            assert_eq!(&fs::read(&file).unwrap_or_default(), seed, "{}: set MENAGERIE_UPDATE=1 to fix", file.display());
        }
    }
}

/// Invalid or ambiguous bytes on a new connection, where the server expects either the client protocol or a four-letter
/// word, must not disturb another session.
#[tokio::test(flavor = "multi_thread")]
async fn corpus_inputs_on_a_socket_do_not_affect_other_clients() {
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    client.create("/beside", "", CreateMode::Persistent).await.unwrap();
    let words = ["ruok", "srvrx", "stat\n", "zzzz", "ruo", "\0\0\0\x05abcd", "RUOK", ""];
    let mut inputs: Vec<Vec<u8>> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
    for name in ["frames", "requests", "replies", "four_letter", "quorum"] {
        inputs.extend(corpus(name).into_iter().map(|(_, input)| input));
    }
    for (version, input) in inputs.iter().enumerate() {
        let mut socket = TcpStream::connect(server.address()).await.unwrap();
        // The server may close the connection in the middle of the write.
        let _ = socket.write_all(input).await;
        let _ = socket.shutdown().await;
        let _ = socket.read_to_end(&mut Vec::new()).await;
        client.set_data("/beside", input.clone(), Version::Is(version as i32)).await.unwrap();
    }
    assert_eq!(client.state(), SessionState::Connected);
    client.close().await.unwrap();
    server.stop().await;
}

fn panic_message(target: FuzzTarget, input: &[u8]) -> Option<String> {
    let outcome = catch_unwind(AssertUnwindSafe(|| target(input)));
    outcome.err().map(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default()
    })
}

fn fuzz_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz")
}

fn file_stems(directory: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries.map(|path| path.file_stem().unwrap().to_string_lossy().into_owned()).collect()
}

fn corpus(name: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let directory = fuzz_dir().join("corpus").join(name);
    let mut files: Vec<_> = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files.into_iter().map(|file| (file.clone(), fs::read(file).unwrap())).collect()
}

/// Returns an RNG with a fixed seed that differs per target.
fn seeded_rng(name: &str) -> fastrand::Rng {
    fastrand::Rng::with_seed(name.bytes().fold(7_u64, |seed, byte| seed.wrapping_mul(31) + u64::from(byte)))
}

/// Mutates a random input as a fuzzer would: boundary integers, bit flips, truncation, duplication, and splicing with
/// another input.
fn mutate(inputs: &[(PathBuf, Vec<u8>)], rng: &mut fastrand::Rng) -> Vec<u8> {
    const EDGES: [i32; 8] = [-1, 0, 1, -2, i32::MIN, i32::MAX, 1 << 16, 100];
    let mut bytes = inputs[rng.usize(..inputs.len())].1.clone();
    for _ in 0..rng.usize(1..6) {
        let at = rng.usize(..=bytes.len());
        match rng.u8(..6) {
            0 if at + 4 <= bytes.len() => {
                bytes[at..at + 4].copy_from_slice(&EDGES[rng.usize(..EDGES.len())].to_be_bytes());
            }
            1 if at < bytes.len() => bytes[at] ^= 1 << rng.u8(..8),
            2 if at < bytes.len() => bytes[at] = rng.u8(..),
            3 => bytes.truncate(at),
            4 => {
                let other = &inputs[rng.usize(..inputs.len())].1;
                let from = rng.usize(..=other.len());
                let to = rng.usize(from..=other.len());
                bytes.splice(at..at, other[from..to].iter().copied());
            }
            _ => {
                let from = rng.usize(..=at);
                let piece = bytes[from..at].to_vec();
                bytes.splice(at..at, piece);
            }
        }
    }
    bytes.truncate(MAX_INPUT_BYTES);
    bytes
}

/// A SASL `DIGEST-MD5` response as ZooKeeper 3.8.0 sends it. A seed of the `logins` fuzz target, like `CHALLENGE`,
/// `JAAS` and `LOGIN_PACKET`.
const SASL_RESPONSE: &str = concat!(
    r#"charset=utf-8,username="bob",realm="zk-sasl-md5",nonce="nonce",nc=00000001,cnonce="D3Zj","#,
    r#"digest-uri="zookeeper/zk-sasl-md5",maxbuf=65536,"#,
    r#"response=dafd096da6ce23e82966414a4a6d692d,qop=auth,authzid="bob""#,
);
const CHALLENGE: &str = r#"realm="zk-sasl-md5",nonce="E2aY43GDU9ifdxSyNhcL",charset=utf-8,algorithm=md5-sess"#;
const JAAS: &str = "Server { // users\n a.DigestLoginModule required user_bob=\"b\\\"s\";\n};\n\
    Client { a.DigestLoginModule required username=\"bob\" password=\"x\"; };";
const LOGIN_PACKET: &[u8] = b"\x5f\x24\x35\x01\x35\x01\xed\xcc\0\0\0\x01\0\0\0\x04rspa";

/// Returns the seed inputs for the target `name`.
fn seeds(name: &str) -> Vec<Vec<u8>> {
    let text = |lines: &[&str]| lines.iter().map(|line| line.as_bytes().to_vec()).collect();
    match name {
        "frames" | "requests" => vec![requests(true), requests(false)],
        "replies" => vec![replies()],
        "multi" => vec![multi_request().to_bytes().to_vec(), multi_response().to_bytes().to_vec()],
        "txn" => logs().iter().flat_map(|log| entries(log)).step_by(3).collect(),
        "log_file" => logs(),
        "snapshot_file" => {
            let names = ["snapshot.0", "snapshot.26"];
            names.iter().map(|name| fs::read(offline_files::vectors().join(name)).unwrap()).collect()
        }
        "quorum" => vec![quorum_packet(), b"\xff\xff\xff\xff\xff\xff\0\x01".to_vec()],
        "operator_action" => operator_actions(),
        "logins" => [text(&[SASL_RESPONSE, CHALLENGE, JAAS]), vec![LOGIN_PACKET.to_vec()]].concat(),
        "certificates" => ["key.jks", "trust.jks", "locked.pem"]
            .map(|name| fs::read(fuzz_dir().join("../tests/tls_stores").join(name)).unwrap())
            .into(),
        "zoo_cfg" => text(&[ZOO_CFG, "clientPort=2181\ndataDir=\\u0064ata\\\n  /here\n!x\ntickTime : 2000\n"]),
        "four_letter" => text(&["*", "ruok, srvr,stat", "mntr"]),
        "acl_quota" => text(&[
            "world:anyone:cdrwa,digest:bob:fyVmFCwVbTJYrznoSu1koqYEYF0=:r,ip:10.0.0.0/8:w,auth::cdrwa",
            "count=4,bytes=-1",
            "count=-1,bytes=-1=;byteHardLimit=100;countHardLimit=4",
            "/a/b/c",
        ]),
        "connect_string" => text(&["127.0.0.1:2181,[::1]:2182,zk3/app/b", "fe80::1%eth0", "a:1,b:2,"]),
        "shell_line" => text(&[
            "create -s -e /app/worker- \"I am 'here'\" world:anyone:cdrwa,auth::r",
            "set -v 3 /app -- -5",
            "ls -R -s /app; get -b '/a b'",
            "setquota -n 5 -B 100 /app",
        ]),
        other => panic!("no seeds for {other}"),
    }
}

const ZOO_CFG: &str = "\
# an ensemble
tickTime=2000
initLimit=10
syncLimit=5
dataDir=/nowhere
clientPort=2181
server.1=127.0.0.1:2888:3888:participant;0.0.0.0:2181
server.2=127.0.0.1:2889:3889:observer
group.1=1:2
weight.1=1
4lw.commands.whitelist=*
";

/// Returns a stream of request frames that covers most opcodes, optionally preceded by a connect request.
fn requests(with_connect: bool) -> Vec<u8> {
    let mut out = BytesMut::new();
    if with_connect {
        let request =
            ConnectRequest { timeout_ms: 10_000, password: Some(Bytes::from_static(&[0; 16])), ..Default::default() };
        frame::put(&mut out, |out| request.encode(out));
    }
    let create = |path: &str, flags| CreateRequest {
        path: path.into(),
        data: Some(Bytes::from_static(b"data")),
        acl: Acl::open(),
        flags,
    };
    let path = "/a".to_owned();
    let mut add_request = |op: OpCode, body: Bytes| {
        frame::put(&mut out, |out| {
            RequestHeader { xid: 1, op: op.code() }.encode(out);
            out.extend_from_slice(&body);
        });
    };
    add_request(OpCode::Create, create("/a", 0).to_bytes());
    add_request(OpCode::Create2, create("/a/s-", 3).to_bytes());
    add_request(OpCode::CreateContainer, create("/c", 4).to_bytes());
    let ttl = CreateTtlRequest { path: "/t".into(), data: None, acl: Acl::open(), flags: 5, ttl_ms: 1000 };
    add_request(OpCode::CreateTtl, ttl.to_bytes());
    add_request(OpCode::SetData, SetDataRequest { path: path.clone(), data: None, version: -1 }.to_bytes());
    add_request(OpCode::SetAcl, SetAclRequest { path: path.clone(), acl: Acl::read_only(), version: 0 }.to_bytes());
    for op in [OpCode::Exists, OpCode::GetData, OpCode::GetChildren, OpCode::GetChildren2] {
        add_request(op, WatchableReadRequest { path: path.clone(), watch: true }.to_bytes());
    }
    for op in [OpCode::GetAcl, OpCode::Sync, OpCode::GetAllChildrenNumber, OpCode::GetEphemerals] {
        add_request(op, PathOnlyMessage { path: path.clone() }.to_bytes());
    }
    add_request(OpCode::Multi, multi_request().to_bytes());
    let read = MultiOp::GetData(WatchableReadRequest { path: path.clone(), watch: false });
    add_request(OpCode::MultiRead, MultiRequest { ops: vec![read] }.to_bytes());
    add_request(OpCode::AddWatch, AddWatchRequest { path: path.clone(), mode: 1 }.to_bytes());
    for op in [OpCode::CheckWatches, OpCode::RemoveWatches] {
        add_request(op, CheckOrRemoveWatchesRequest { path: path.clone(), kind: 3 }.to_bytes());
    }
    add_request(OpCode::SetWatches2, SetWatches2 { data: vec![path.clone()], ..SetWatches2::default() }.to_bytes());
    add_request(
        OpCode::Auth,
        AuthPacket { kind: 0, scheme: "digest".into(), auth: Some("bob:secret".into()) }.to_bytes(),
    );
    let reconfig = ReconfigRequest { joining: Some("server.1=a".into()), ..Default::default() };
    add_request(OpCode::Reconfig, reconfig.to_bytes());
    add_request(OpCode::Delete, PathVersionRequest { path: path.clone(), version: -1 }.to_bytes());
    add_request(OpCode::Ping, Bytes::new());
    add_request(OpCode::WhoAmI, Bytes::new());
    out.to_vec()
}

fn replies() -> Vec<u8> {
    let mut out = BytesMut::new();
    let password = Some(Bytes::from_static(&[1; 16]));
    let connected = ConnectResponse { timeout_ms: 10_000, session_id: 7, password, ..Default::default() };
    frame::put(&mut out, |out| connected.encode(out));
    let mut reply = |body: Bytes| {
        frame::put(&mut out, |out| {
            ReplyHeader::default().encode(out);
            out.extend_from_slice(&body);
        });
    };
    reply(GetDataResponse { data: Some(Bytes::from_static(b"x")), stat: Stat::default() }.to_bytes());
    reply(WatcherEvent { path: "/a".into(), kind: 3, state: 3 }.to_bytes());
    reply(multi_response().to_bytes());
    reply(vec!["a".to_owned(), "b".to_owned()].to_bytes());
    out.to_vec()
}

fn multi_request() -> MultiRequest {
    let version = PathVersionRequest { path: "/a".into(), version: -1 };
    let set = SetDataRequest { path: "/a".into(), data: Some(Bytes::from_static(b"m")), version: 0 };
    MultiRequest { ops: vec![MultiOp::Check(version.clone()), MultiOp::SetData(set), MultiOp::Delete(version)] }
}

fn multi_response() -> MultiResponse {
    let results = vec![MultiResult::Checked, MultiResult::DataSet { stat: Stat::default() }, MultiResult::Deleted];
    MultiResponse { results }
}

/// Returns each kind of operator action, and a response.
fn operator_actions() -> Vec<Vec<u8>> {
    let identity = || "digest:app".to_owned();
    let actions = [
        OperatorAction::EndSession { session: 7 },
        OperatorAction::MoveLeader { to: None },
        OperatorAction::TakeSnapshot,
        OperatorAction::SetRateLimit { identity: identity(), per_second: 100 },
        OperatorAction::RemoveRateLimit { identity: identity() },
        OperatorAction::ListRateLimits,
    ];
    let limits = vec![IdentityRateLimit { identity: identity(), per_second: 100 }];
    let response = OperatorActionResponse { err: 0, message: "ok".into(), limits };
    actions.iter().map(|action| action.to_bytes().to_vec()).chain([response.to_bytes().to_vec()]).collect()
}

/// Returns a quorum packet of type 2 (`PROPOSAL`) with a zxid, data and no auth info.
fn quorum_packet() -> Vec<u8> {
    let mut out = vec![0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 1];
    out.extend([0, 0, 0, 4]);
    out.extend(b"data");
    out.extend([0, 0, 0, 0]);
    out
}

/// Returns transaction logs written by ZooKeeper, without their preallocated zero padding.
fn logs() -> Vec<Vec<u8>> {
    let log = |name: &str| {
        let mut bytes = fs::read(offline_files::vectors().join(name)).unwrap();
        let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        bytes.truncate(end);
        bytes
    };
    vec![log("log.1"), log("log.4d")]
}

fn entries(log: &[u8]) -> Vec<Vec<u8>> {
    let starts = offline_files::record_offsets(log);
    let ends = starts.iter().skip(1).copied().chain([log.len()]);
    starts.iter().zip(ends).map(|(start, end)| log[start + 12..end - 1].to_vec()).collect()
}
