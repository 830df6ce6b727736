//! The fuzz targets: one function per decoder of untrusted input.
//!
//! No target may panic, hang, or allocate out of proportion to its input. A value that decodes must survive an
//! encode/decode round trip. The fuzzer binaries and the corpus replay test share this file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use menagerie_core::client::Client;
use menagerie_core::replica::read::{self, ReadRequestCaller};
use menagerie_core::replica::{
    MonotonicAndWallTime, Replica, ReplicaClientRequest, ReplicaConfig, ReplicaInput, ReplicaOutput,
    ReplyAndWatchEventSink, RequestRoute, SharedReplicaState, route,
};
use menagerie_core::security::sasl::{
    DigestMd5Challenge, DigestMd5Credentials, JaasConfig, SaslServiceKind, SaslUsers,
};
use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::FourLetterWhitelist;
use menagerie_core::server::config::sasl::PrincipalMapping;
use menagerie_core::state::auth::{self, AclVerdictCache, AuthConfig};
use menagerie_core::state::tree::{DataTree, DataTreeChange, SnapshotCursor, node_digest};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{Disk, LogReader, MemDisk, SnapshotFile, StorageRecoveryOptions, recover};
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::wire::jute::{Decode, Encode, JuteReader};
use menagerie_core::wire::proto::{
    AddWatchRequest, AuthPacket, CheckOrRemoveWatchesRequest, ConnectRequest, ConnectResponse, Create2Response,
    CreateRequest, CreateTtlRequest, ErrorResponse, GetAclResponse, GetAllChildrenNumberResponse, GetChildren2Response,
    GetChildrenResponse, GetDataResponse, GetEphemeralsRequest, GetEphemeralsResponse, MultiRequest, MultiResponse,
    OperatorAction, OperatorActionResponse, PathOnlyMessage, PathVersionRequest, ReconfigRequest, ReplyHeader,
    RequestHeader, SaslToken, SetAclRequest, SetDataRequest, SetWatches, SetWatches2, StatResponse,
    WatchableReadRequest, WatcherEvent, WhoAmIResponse,
};
use menagerie_core::wire::quorum::{ElectionGreeting, QuorumAuthPacket, VoteNotification, ZabPacket, take_packet};
use menagerie_core::wire::quota::Quota;
use menagerie_core::wire::txn::{Txn, TxnRecord};
use menagerie_core::wire::{Acl, Id, OpCode, Perms, WatchEventType, Zxid, frame, path};
use menagerie_core::zab::ZabDiskWrite;

/// A fuzz target, called with one input.
pub(crate) type FuzzTarget = fn(&[u8]);

/// All targets by name. The name is also used for the target's corpus and binary.
pub(crate) const TARGETS: [(&str, FuzzTarget); 16] = [
    ("frames", frames),
    ("requests", requests),
    ("replies", replies),
    ("multi", multi),
    ("txn", txn),
    ("log_file", log_file),
    ("snapshot_file", snapshot_file),
    ("quorum", quorum),
    ("operator_action", operator_action),
    ("logins", logins),
    ("certificates", certificates),
    ("zoo_cfg", zoo_cfg),
    ("four_letter", four_letter),
    ("acl_quota", acl_quota),
    ("connect_string", connect_string),
    ("shell_line", shell_line),
];

/// The size limit for frames, values and records. Small enough for fuzz inputs to reach it.
const MAX_BYTES: usize = 1 << 16;
const DIR: &str = "/data/version-2";

/// Checks that a decoded value survives a round trip. Decoding may turn null into empty, so this compares the first and
/// second encodings instead of the input.
fn round_trip<T: Decode + Encode + PartialEq + std::fmt::Debug>(bytes: &Bytes) {
    let Ok(value) = T::from_bytes(bytes) else { return };
    let encoded = value.to_bytes();
    match T::from_bytes(&encoded) {
        Ok(again) => assert_eq!(again.to_bytes(), encoded, "{value:?}"),
        Err(error) => panic!("cannot decode the encoded value: {error}: {value:?}"),
    }
}

/// Decodes a client's byte stream: the connect request, then request frames.
pub(crate) fn frames(bytes: &[u8]) {
    let mut stream = BytesMut::from(bytes);
    let mut is_first = true;
    while let Ok(Some(frame)) = frame::take(&mut stream, MAX_BYTES) {
        if is_first {
            round_trip::<ConnectRequest>(&frame);
        } else {
            request_record(&frame);
        }
        is_first = false;
    }
}

fn request_record(frame: &Bytes) {
    let mut reader = JuteReader::new(frame);
    let Ok(header) = RequestHeader::decode(&mut reader) else { return };
    let body = reader.rest();
    let (_, Some(op)) = route(header.op) else { return };
    match op {
        OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateIfNotExists => {
            round_trip::<CreateRequest>(&body);
        }
        OpCode::CreateTtl => round_trip::<CreateTtlRequest>(&body),
        OpCode::Delete | OpCode::Check => round_trip::<PathVersionRequest>(&body),
        OpCode::SetData => round_trip::<SetDataRequest>(&body),
        OpCode::SetAcl => round_trip::<SetAclRequest>(&body),
        OpCode::Exists | OpCode::GetData | OpCode::GetChildren | OpCode::GetChildren2 => {
            round_trip::<WatchableReadRequest>(&body);
        }
        OpCode::GetAcl | OpCode::Sync | OpCode::GetAllChildrenNumber => round_trip::<PathOnlyMessage>(&body),
        OpCode::GetEphemerals => round_trip::<GetEphemeralsRequest>(&body),
        OpCode::Multi | OpCode::MultiRead => round_trip::<MultiRequest>(&body),
        OpCode::Reconfig => round_trip::<ReconfigRequest>(&body),
        OpCode::AddWatch => round_trip::<AddWatchRequest>(&body),
        OpCode::CheckWatches | OpCode::RemoveWatches => round_trip::<CheckOrRemoveWatchesRequest>(&body),
        OpCode::SetWatches => round_trip::<SetWatches>(&body),
        OpCode::SetWatches2 => round_trip::<SetWatches2>(&body),
        OpCode::Auth => round_trip::<AuthPacket>(&body),
        OpCode::Sasl => round_trip::<SaslToken>(&body),
        _ => {}
    }
}

/// Sends each frame, except `closeSession`, as a request to a replica with one session. The replica must keep running,
/// and afterwards its tree digest must match its znodes.
pub(crate) fn requests(bytes: &[u8]) {
    let mut member = ReplicaFuzzHarness::new();
    let mut stream = BytesMut::from(bytes);
    while let Ok(Some(frame)) = frame::take(&mut stream, MAX_BYTES) {
        member.handle_frame(&frame);
    }
    member.check_invariants();
}

struct NullReplySink;

impl ReplyAndWatchEventSink for NullReplySink {
    fn deliver(&self, _: WatchEventType, _: &[u64], _: &Arc<[Acl]>, _: &mut AclVerdictCache, _: Bytes) {}

    fn reply(&self, _: u64, _: Bytes, _: bool) {}
}

struct ReplicaFuzzHarness {
    replica: Replica,
    shared: Arc<SharedReplicaState>,
    auth: AuthConfig,
    ids: Arc<[Id]>,
    session: i64,
    now: MonotonicAndWallTime,
}

impl ReplicaFuzzHarness {
    fn new() -> Self {
        let auth = AuthConfig::default();
        let config = ReplicaConfig {
            extended_types_enabled: true,
            enforce_quota: true,
            reconfig_enabled: true,
            max_txn_bytes: MAX_BYTES,
            auth: auth.clone(),
            ..ReplicaConfig::new(1)
        };
        let shared = Arc::new(SharedReplicaState::new(DataTree::new(), BTreeMap::new(), Box::new(NullReplySink)));
        let now = MonotonicAndWallTime { monotonic_ms: 0, wall_ms: 1_000 };
        let ids = vec![Id::new("ip", "127.0.0.1"), Id::new("digest", "bob:fyVmFCwVbTJYrznoSu1koqYEYF0=")].into();
        let replica = Replica::new(config, Arc::clone(&shared), now);
        let mut member = ReplicaFuzzHarness { replica, shared, auth, ids, session: 0, now };
        let request = ConnectRequest { timeout_ms: 10_000, ..ConnectRequest::default() };
        member.feed(ReplicaInput::Connect { conn: 1, request });
        member.session = member.shared.sessions().keys().next().copied().unwrap_or(0);
        member
    }

    fn handle_frame(&mut self, frame: &Bytes) {
        let mut reader = JuteReader::new(frame);
        let Ok(header) = RequestHeader::decode(&mut reader) else { return };
        let (body, xid) = (reader.rest(), header.xid);
        match route(header.op) {
            (RequestRoute::Read, Some(op)) => {
                let caller = ReadRequestCaller { conn: 1, session: self.session, ids: &self.ids, auth: &self.auth };
                let mut out = BytesMut::new();
                read::serve(&self.shared, &self.shared.tree(), caller, xid, op, &body, &mut out);
                // The output must be one or more complete frames.
                assert!(out.len() >= 4, "{op:?} was not answered");
                while !out.is_empty() {
                    assert!(matches!(frame::take(&mut out, 64 << 20), Ok(Some(_))), "{op:?}: no frame");
                }
            }
            (RequestRoute::Replica, Some(op)) if op != OpCode::CloseSession => {
                let ids = Arc::clone(&self.ids);
                self.feed(ReplicaInput::Request(ReplicaClientRequest {
                    conn: 1,
                    session: self.session,
                    ids,
                    xid,
                    op,
                    body,
                }));
            }
            (RequestRoute::Auth, _) => {
                if let Ok(packet) = AuthPacket::from_bytes(&body) {
                    let _ = auth::authenticate(&self.auth, &packet.scheme, packet.auth.as_deref(), "127.0.0.1");
                }
            }
            _ => {}
        }
        self.now.monotonic_ms += 1;
        self.feed(ReplicaInput::Tick);
    }

    /// Passes `input` to the replica and completes each log write immediately.
    fn feed(&mut self, input: ReplicaInput) {
        self.replica.handle(self.now, input);
        while let Some(output) = self.replica.poll_output() {
            if let ReplicaOutput::Persist { seq, write: ZabDiskWrite::Append { zxid, payload } } = output {
                assert!(TxnRecord::from_bytes(&payload).is_ok(), "cannot decode the logged transaction {zxid}");
                self.replica.handle(self.now, ReplicaInput::Persisted { through: seq });
            }
        }
    }

    fn check_invariants(&self) {
        let tree = self.shared.tree();
        let mut digest = 0_u64;
        let mut cursor = SnapshotCursor::new(&tree);
        cursor.next_batch(&tree, usize::MAX, |visited| {
            let node = visited.node;
            digest = digest.wrapping_add(node_digest(visited.path, node.data(), &node.persisted()));
            true
        });
        assert_eq!(digest, tree.digest());
        assert_eq!(self.replica.outstanding(), 0);
    }
}

/// Decodes a server's byte stream as each kind of response.
pub(crate) fn replies(bytes: &[u8]) {
    let mut stream = BytesMut::from(bytes);
    while let Ok(Some(frame)) = frame::take(&mut stream, MAX_BYTES) {
        round_trip::<ConnectResponse>(&frame);
        let mut reader = JuteReader::new(&frame);
        if ReplyHeader::decode(&mut reader).is_err() {
            continue;
        }
        let body = reader.rest();
        round_trip::<WatcherEvent>(&body);
        round_trip::<Create2Response>(&body);
        round_trip::<StatResponse>(&body);
        round_trip::<GetDataResponse>(&body);
        round_trip::<GetAclResponse>(&body);
        round_trip::<GetChildrenResponse>(&body);
        round_trip::<GetChildren2Response>(&body);
        round_trip::<GetEphemeralsResponse>(&body);
        round_trip::<GetAllChildrenNumberResponse>(&body);
        round_trip::<WhoAmIResponse>(&body);
        round_trip::<SaslToken>(&body);
        round_trip::<ErrorResponse>(&body);
        round_trip::<MultiResponse>(&body);
        round_trip::<String>(&body);
    }
}

/// Decodes a `multi` request and response.
pub(crate) fn multi(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    round_trip::<MultiRequest>(&bytes);
    round_trip::<MultiResponse>(&bytes);
}

/// Decodes one transaction record and applies it twice. If it is idempotent, the second time must not change the tree.
pub(crate) fn txn(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    round_trip::<TxnRecord>(&bytes);
    let Ok(record) = TxnRecord::from_bytes(&bytes) else { return };
    let mut tree = DataTree::new();
    let mut changes: Vec<DataTreeChange> = Vec::new();
    tree.apply(&record.header, &record.txn, &mut changes);
    let once = (tree.digest(), tree.len());
    tree.apply(&record.header, &record.txn, &mut changes);
    if is_idempotent(&record.txn) {
        assert_eq!((tree.digest(), tree.len()), once, "{record:?}");
    }
}

/// Returns whether `txn` can be applied twice with the same result. This is false for a multi, whose operations may
/// undo each other, and for a pre-3.4 create, which lacks the parent's `cversion`.
fn is_idempotent(txn: &Txn) -> bool {
    match txn {
        Txn::Multi(_) => false,
        Txn::Create(_, create) | Txn::CreateContainer(create) | Txn::CreateTtl(create, _) => {
            create.parent_cversion != -1
        }
        _ => true,
    }
}

/// Reads a transaction log with and without checksum validation, then recovers from a directory that contains only this
/// log.
pub(crate) fn log_file(bytes: &[u8]) {
    let path = Path::new(DIR).join("log.1");
    let mem = MemDisk::new();
    mem.insert_file(&path, bytes);
    let disk: Arc<dyn Disk> = Arc::new(mem);
    if let Ok(mut reader) = LogReader::open(&disk, &path, MAX_BYTES) {
        let mut corruptions = 0;
        loop {
            match reader.next_entry() {
                Ok(Some(entry)) => {
                    assert!(entry.offset < bytes.len() as u64);
                    let _ = entry.decode();
                }
                Ok(None) => break,
                Err(error) => {
                    assert!(error.is_corruption() && error.offset().is_some(), "{error}");
                    corruptions += 1;
                    if !matches!(reader.skip_corruption(), Ok(Some(_))) {
                        break;
                    }
                }
            }
        }
        assert!(corruptions <= bytes.len());
    }
    if let Ok(mut reader) = LogReader::open(&disk, &path, MAX_BYTES) {
        while let Ok(Some((entry, _))) = reader.next_unchecked() {
            let _ = entry.decode();
        }
    }
    let options = StorageRecoveryOptions { trust_empty: true, max_entry_bytes: MAX_BYTES, seed: 1 };
    let _ = recover(&disk, Path::new(DIR), Path::new(DIR), &options);
}

/// Reads a snapshot as a file and as a stream. If it is valid, writes it and reads it back.
pub(crate) fn snapshot_file(bytes: &[u8]) {
    let mem = MemDisk::new();
    let file = SnapshotFile { zxid: Zxid(7), path: PathBuf::from(DIR).join("snapshot.7"), compression: None };
    mem.insert_file(&file.path, bytes);
    let _ = snapshot::appears_complete(&mem, &file);
    let _ = snapshot::read_stream(bytes, Zxid(7), MAX_BYTES, 1);
    let Ok(image) = snapshot::read(&mem, &file, MAX_BYTES, 1) else { return };
    let cursor = SnapshotCursor::new(&image.tree);
    let options = SnapshotWriteOptions::default();
    let written = snapshot::write(&mem, Path::new(DIR), cursor, &image.sessions, &options, |visit| visit(&image.tree));
    assert!(written.is_ok());
    match snapshot::read(&mem, &file, MAX_BYTES, 2) {
        Ok(again) => assert!(again.tree.len() == image.tree.len() && again.sessions == image.sessions),
        Err(error) => panic!("cannot read the written snapshot: {error}"),
    }
}

/// Decodes the quorum and election messages that members exchange.
pub(crate) fn quorum(bytes: &[u8]) {
    let mut stream = BytesMut::from(bytes);
    let _ = ElectionGreeting::take(&mut stream);
    let mut stream = BytesMut::from(bytes);
    while let Ok(Some(packet)) = take_packet(&mut stream, MAX_BYTES) {
        let _ = ZabPacket::try_from(packet);
    }
    round_trip::<VoteNotification>(&Bytes::copy_from_slice(bytes));
}

/// Decodes an operator action, which a client sends and a member forwards to the leader, and its response.
pub(crate) fn operator_action(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    round_trip::<OperatorAction>(&bytes);
    round_trip::<OperatorActionResponse>(&bytes);
}

/// Parses SASL messages of clients and members, JAAS files and Kerberos `auth_to_local` rules.
pub(crate) fn logins(bytes: &[u8]) {
    let users: SaslUsers = [("bob", "bobsecret")].into_iter().collect();
    for service in [SaslServiceKind::Clients, SaslServiceKind::Members] {
        if let Ok(proved) = DigestMd5Challenge::new(service, "nonce").verify(bytes, &users) {
            assert_eq!(proved.user, "bob");
        }
        if let Ok(answer) = DigestMd5Credentials::new("bob", "bobsecret").respond(service, bytes, "another") {
            assert!(!answer.is_confirmed_by(bytes), "a challenge must not be accepted as the server's proof");
        }
    }
    let mut stream = BytesMut::from(bytes);
    while let Ok(Some(packet)) = QuorumAuthPacket::take(&mut stream) {
        let mut again = BytesMut::from(&packet.to_bytes()[..]);
        assert_eq!(QuorumAuthPacket::take(&mut again), Ok(Some(packet)));
    }
    if let Ok(Ok(jaas)) = std::str::from_utf8(bytes).map(JaasConfig::parse) {
        for section in ["Server", "Client", ""] {
            let _ = (jaas.users(section), jaas.login(section), jaas.kerberos(section));
        }
    }
    // Use the first line as a principal and the remaining lines as mapping rules.
    if let Some((principal, rules)) = String::from_utf8_lossy(bytes).split_once('\n')
        && let Ok(rules) = rules.parse()
    {
        let _ = PrincipalMapping { rules, remove_host: true, remove_realm: true }.id(principal, Some("HERE"));
        assert_eq!(PrincipalMapping::default().id(principal, Some("HERE")), principal);
    }
}

/// Decodes key stores and peer certificates.
pub(crate) fn certificates(bytes: &[u8]) {
    menagerie_core::security::tls::fuzzing::decode(bytes);
}

/// Parses a `zoo.cfg`. Skips inputs that could cause a DNS lookup.
pub(crate) fn zoo_cfg(bytes: &[u8]) {
    let needs_dns = bytes.windows(11).any(|window| window.eq_ignore_ascii_case(b"PortAddress"));
    let Ok(directory) = tempfile::tempdir() else { return };
    let file = directory.path().join("zoo.cfg");
    if needs_dns || std::fs::write(&file, bytes).is_err() {
        return;
    }
    match ServerConfig::from_args(&[file.display().to_string()]) {
        Ok(config) => drop(config.validate()),
        Err(error) => assert_ne!(error.to_string(), ""),
    }
    if let Ok(text) = std::str::from_utf8(bytes) {
        round_trip_text::<EnsembleConfig>(text);
    }
}

/// Parses the value of `4lw.commands.whitelist`.
pub(crate) fn four_letter(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let words = FourLetterWhitelist::parse(&text);
    for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
        assert!(words.allows(word));
    }
    assert!(words.allows("srvr"));
}

/// Parses the input as an ACL, a quota, a path and `digest` credentials.
pub(crate) fn acl_quota(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    round_trip_text::<Quota>(&text);
    let _ = Quota::from_data(Some(bytes));
    let _ = path::validate(&text);
    let config = AuthConfig::default();
    let mut acl = Vec::new();
    for part in text.split(',') {
        let (scheme, rest) = part.split_once(':').unwrap_or((part, ""));
        let (id, perms) = rest.rsplit_once(':').unwrap_or((rest, ""));
        acl.push(Acl::new(Perms::parse(perms).unwrap_or(Perms::ALL), scheme, id));
    }
    let ids = [Id::new("ip", "127.0.0.1"), Id::new("ip", "::1"), Id::new("digest", "bob:x")];
    let _ = auth::permits(&config, &acl, &ids, Perms::READ);
    if let Ok(normal) = auth::normalise(&config, &acl, &ids, MAX_BYTES) {
        assert_ne!(normal, []);
        assert_eq!(auth::normalise(&config, &normal, &ids, MAX_BYTES).as_ref(), Ok(&normal));
    }
    let _ = auth::authenticate(&config, "digest", Some(bytes), &text);
}

/// Parses a connect string. The runtime is never driven, so the client does not connect.
pub(crate) fn connect_string(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
    let _inside = runtime.enter();
    if let Err(error) = Client::builder().hosts(&*text).connect_lazily() {
        assert_ne!(error.to_string(), "");
    }
}

/// Parses a shell command line.
pub(crate) fn shell_line(bytes: &[u8]) {
    let line = String::from_utf8_lossy(bytes);
    if let Err(failure) = menagerie::shell::check_syntax(&line) {
        assert_ne!(failure.to_string(), "");
    }
}

fn round_trip_text<T: std::str::FromStr + std::fmt::Display>(text: &str) {
    if let Ok(value) = text.parse::<T>() {
        let shown = value.to_string();
        let Ok(again) = shown.parse::<T>() else { panic!("cannot parse the displayed value {shown:?}") };
        assert_eq!(again.to_string(), shown);
    }
}
