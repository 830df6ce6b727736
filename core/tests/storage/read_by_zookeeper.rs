//! Starts ZooKeeper 3.8.0 on files written by Menagerie. ZooKeeper must serve every znode with the same `Stat` and find
//! no digest mismatch. Menagerie must then read the files that ZooKeeper wrote. Skipped if ZooKeeper is not installed.
#![cfg(feature = "server")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "a test reads and writes files, and waits")]

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use menagerie_core::embedded::port;
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::{
    Disk, RealDisk, SnapshotPolicy, SnapshotTrigger, StorageRecoveryOptions, TxnLog, TxnLogOptions, recover, snapshot,
};
use menagerie_core::wire::jute::{Decode, Encode, JuteReader};
use menagerie_core::wire::proto::{
    AuthPacket, ConnectRequest, GetAclResponse, GetDataResponse, PathOnlyMessage, ReplyHeader, RequestHeader,
    WatchableReadRequest,
};
use menagerie_core::wire::{Acl, OpCode, Stat};

use super::support::{TxnGenerator, TxnGeneratorOp, dump};

const JARS: [&str; 2] = ["/usr/share/java/zookeeper.jar", "/usr/share/java/slf4j-simple.jar"];
const TEST_TIMEOUT: Duration = Duration::from_mins(1);

/// A ZooKeeper server process that is killed on drop.
struct ZooKeeperProcess {
    process: Child,
    port: u16,
}

impl ZooKeeperProcess {
    fn is_installed() -> bool {
        let has_java = Command::new("java").arg("-version").stderr(Stdio::null()).status().is_ok();
        if has_java && JARS.iter().all(|jar| Path::new(jar).exists()) {
            return true;
        }
        crate::required::skip_or_fail("apache", "java or the Debian package `zookeeper` is not installed");
        false
    }

    fn start(dir: &Path) -> Self {
        let port = port::free().unwrap();
        let config = format!(
            "tickTime=2000\ndataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
             4lw.commands.whitelist=*\n",
            dir.display()
        );
        fs::write(dir.join("zoo.cfg"), config).unwrap();
        let process = Command::new("java")
            .arg("-Dzookeeper.extendedTypesEnabled=true")
            // The containers and TTL znodes have timestamps in 1970, so the reaper would delete them.
            .arg("-Dznode.container.checkIntervalMs=3600000")
            // The super user `super:x` can read every znode and sees unmasked ACLs.
            .arg("-Dzookeeper.DigestAuthenticationProvider.superDigest=super:eXJov8znpQ4dl1Mi6FnyKh1mSgw=")
            .args(["-cp", &JARS.join(":"), "org.apache.zookeeper.server.quorum.QuorumPeerMain"])
            .arg(dir.join("zoo.cfg"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        ZooKeeperProcess { process, port }
    }

    fn connect(&self) -> TcpStream {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            match TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)) {
                Ok(stream) => {
                    stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
                    return stream;
                }
                Err(error) => assert!(Instant::now() < deadline, "cannot connect to ZooKeeper: {error}"),
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn four_letter_word(&self, word: &str) -> String {
        let mut stream = self.connect();
        stream.write_all(word.as_bytes()).unwrap();
        io::read_to_string(stream).unwrap()
    }

    /// Opens a session as the super user.
    fn session(&self) -> RawSession {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            // ZooKeeper opens its port shortly before it is ready, and may never answer a request sent in between.
            let stream = self.connect();
            let socket = stream.try_clone().unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
            match RawSession::open(stream) {
                Ok(session) => {
                    socket.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
                    return session;
                }
                Err(error) => assert!(Instant::now() < deadline, "no session: {error}"),
            }
        }
    }
}

impl Drop for ZooKeeperProcess {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

struct RawSession(TcpStream);

impl RawSession {
    fn open(stream: TcpStream) -> io::Result<Self> {
        let mut session = RawSession(stream);
        let password = Some(Bytes::from_static(&[0; 16]));
        session.send(&ConnectRequest { timeout_ms: 30_000, password, ..ConnectRequest::default() }.to_bytes())?;
        session.receive()?;
        let auth = AuthPacket { kind: 0, scheme: "digest".into(), auth: Some("super:x".into()) };
        assert_eq!(session.call(OpCode::Auth, -4, &auth.to_bytes()).0, 0);
        Ok(session)
    }

    fn call(&mut self, op: OpCode, xid: i32, body: &[u8]) -> (i32, Bytes) {
        self.send(&[&RequestHeader { xid, op: op as i32 }.to_bytes(), body].concat()).unwrap();
        let reply = self.receive().unwrap();
        let mut reader = JuteReader::new(&reply);
        let header = ReplyHeader::decode(&mut reader).unwrap();
        (header.err, reader.rest())
    }

    fn read_node(&mut self, path: &str) -> (Option<Bytes>, Stat, Vec<Acl>) {
        let get = WatchableReadRequest { path: path.to_owned(), watch: false };
        let (error, data) = self.call(OpCode::GetData, 1, &get.to_bytes());
        assert_eq!(error, 0, "getData {path}");
        let data = GetDataResponse::from_bytes(&data).unwrap();
        let (error, acl) = self.call(OpCode::GetAcl, 2, &PathOnlyMessage { path: path.to_owned() }.to_bytes());
        assert_eq!(error, 0, "getACL {path}");
        (data.data, data.stat, GetAclResponse::from_bytes(&acl).unwrap().acl)
    }

    fn send(&mut self, body: &[u8]) -> io::Result<()> {
        self.0.write_all(&[&(body.len() as i32).to_be_bytes(), body].concat())
    }

    fn receive(&mut self) -> io::Result<Bytes> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let mut body = vec![0; i32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut body)?;
        Ok(body.into())
    }
}

/// Writes a history of znode and session transactions, rolling the log and taking fuzzy snapshots along the way.
fn write_history(disk: &Arc<dyn Disk>, dir: &Path) -> TxnGenerator {
    let mut history = TxnGenerator::new();
    let mut log =
        TxnLog::open(disk.clone(), dir, TxnLogOptions { pre_alloc_bytes: 1 << 16, ..TxnLogOptions::default() });
    let policy = SnapshotPolicy { max_txns: 100, ..SnapshotPolicy::default() };
    let mut trigger = SnapshotTrigger::new(policy, 7);
    let options = snapshot::SnapshotWriteOptions { batch_nodes: 3, ..snapshot::SnapshotWriteOptions::default() };
    history.write_snapshot(disk.as_ref(), dir.to_str().unwrap());
    let mut number = 0usize;
    let mut next = |history: &mut TxnGenerator, log: &mut TxnLog| {
        let entry = history.entry(&step(number));
        log.append(history.zxid, &entry).unwrap();
        log.sync().unwrap();
        number += 1;
        entry.len() as u64
    };
    for _ in 0..450 {
        let bytes = next(&mut history, &mut log);
        if trigger.record_sync(1, bytes, log.file_bytes()) != menagerie_core::storage::LogRollOrSnapshotAction::No {
            log.roll().unwrap();
            let cursor = SnapshotCursor::new(&history.tree);
            let sessions = history.sessions.clone();
            snapshot::write(disk.as_ref(), dir, cursor, &sessions, &options, |visit| {
                next(&mut history, &mut log);
                visit(&history.tree);
            })
            .unwrap();
        }
    }
    history
}

fn step(number: usize) -> TxnGeneratorOp {
    let (name, mixed) = (number as u8, number.wrapping_mul(2_654_435_761) >> 7);
    match number % 11 {
        0 => TxnGeneratorOp::OpenSession { session: name },
        1..6 => {
            let data = (!mixed.is_multiple_of(5)).then(|| vec![name; mixed % 40]);
            TxnGeneratorOp::Create {
                parent: mixed,
                name: (mixed >> 3) as u8,
                kind: (mixed >> 5) as u8,
                data,
                acl: name,
            }
        }
        6 => TxnGeneratorOp::Set { node: mixed, data: Some(vec![name; mixed % 60]) },
        7 => TxnGeneratorOp::SetAcl { node: mixed, acl: (mixed >> 3) as u8 },
        8 => TxnGeneratorOp::Multi { parent: mixed, name, failing: number.is_multiple_of(3) },
        9 if number > 200 => TxnGeneratorOp::CloseSession { session: (number - 198) as u8 },
        _ => TxnGeneratorOp::Delete { node: mixed },
    }
}

#[test]
#[ignore = "starts ZooKeeper; `just verify` runs it"]
fn zookeeper_and_menagerie_read_each_others_files() {
    if !ZooKeeperProcess::is_installed() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let version_2 = dir.path().join("version-2");
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    disk.create_dir_all(&version_2).unwrap();
    let history = write_history(&disk, &version_2);
    assert!(history.tree.len() > 50 && history.tree.ephemeral_count() > 3 && history.tree.containers().count() > 3);
    assert!(history.tree.ttl_nodes().count() > 3, "the history must contain TTL znodes");

    let zookeeper = ZooKeeperProcess::start(dir.path());
    let mut session = zookeeper.session();
    assert_serves(&mut session, &history.tree);
    let metrics = zookeeper.four_letter_word("mntr");
    assert!(metrics.contains("zk_digest_mismatches_count\t0"), "{metrics}");
    drop(zookeeper);

    // ZooKeeper took a snapshot at startup and logged the creation of the test's session.
    let recovered = recover(&disk, &version_2, &version_2, &StorageRecoveryOptions::default()).unwrap();
    assert_eq!(dump(&recovered.tree), dump(&history.tree));
    assert_eq!(recovered.last_zxid, history.zxid.next());
    assert_eq!(recovered.report.digests.mismatched, 0, "{}", recovered.report);
}

fn assert_serves(session: &mut RawSession, tree: &DataTree) {
    for path in dump(tree).into_keys() {
        let node = tree.node(&path).unwrap();
        let expected = (node.data().map(Bytes::copy_from_slice), node.stat(), node.acl().to_vec());
        assert_eq!(session.read_node(&path), expected, "{path}");
    }
    let count = session.call(OpCode::GetAllChildrenNumber, 3, &PathOnlyMessage { path: "/".into() }.to_bytes()).1;
    assert_eq!(i32::from_bytes(&count).unwrap(), tree.descendants_count("/").unwrap() as i32);
}
