//! Helpers for the storage tests: in-memory disks, a generator of valid histories, and a comparable dump of a tree.
#![cfg(feature = "replica")]
#![allow(dead_code, clippy::unwrap_used, reason = "not every test uses all helpers; tests panic on failure")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::state::tree::{DataTree, DataTreeChange, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{
    self, Disk, LogAndSnapshotStore, MemDisk, RecoveredData, StorageRecoveryOptions, TxnLog, TxnLogOptions,
};
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::txn::{CreateTxn, DIGEST_VERSION, Txn, TxnDigest, TxnHeader, TxnRecord};
use menagerie_core::wire::{Acl, Perms, StatPersisted, Zxid};

/// Log options with a small preallocation.
pub(crate) const LOG_OPTIONS: TxnLogOptions =
    TxnLogOptions { pre_alloc_bytes: 1024, force_sync: true, max_entry_bytes: 1 << 20 };

/// Returns a disk with the empty directories `dirs`.
pub(crate) fn disk_with(dirs: &[&str]) -> MemDisk {
    let mem = MemDisk::new();
    for dir in dirs {
        mem.create_dir_all(Path::new(dir)).unwrap();
    }
    mem
}

/// Returns a shared handle to `mem`.
pub(crate) fn shared(mem: &MemDisk) -> Arc<dyn Disk> {
    Arc::new(mem.clone())
}

/// Recovers the state from `mem` with the default options.
pub(crate) fn recover(mem: &MemDisk, snap_dir: &str, log_dir: &str) -> Result<RecoveredData, storage::Error> {
    storage::recover(&shared(mem), Path::new(snap_dir), Path::new(log_dir), &StorageRecoveryOptions::default())
}

/// The stored state of a znode: data, ACL, persisted stat and child names.
pub(crate) type DumpedNode = (Option<Vec<u8>>, Vec<Acl>, StatPersisted, Vec<String>);

/// Returns all znodes by path, with child names sorted.
pub(crate) fn dump(tree: &DataTree) -> BTreeMap<String, DumpedNode> {
    let mut nodes = BTreeMap::new();
    let mut open = vec!["/".to_owned()];
    while let Some(path) = open.pop() {
        let node = tree.node(&path).unwrap();
        let mut names: Vec<String> = node.children().map(str::to_owned).collect();
        names.sort();
        let prefix = if path == "/" { "" } else { &path };
        open.extend(names.iter().map(|name| format!("{prefix}/{name}")));
        let dumped = (node.data().map(<[u8]>::to_vec), node.acl().to_vec(), node.persisted().clone(), names);
        nodes.insert(path, dumped);
    }
    assert_eq!(nodes.len(), tree.len(), "every znode must be reachable from the root");
    nodes
}

/// A client operation. Its numeric fields select among the existing znodes, sessions and sample ACLs.
#[derive(Debug, Clone)]
pub(crate) enum TxnGeneratorOp {
    Create { parent: usize, name: u8, kind: u8, data: Option<Vec<u8>>, acl: u8 },
    Delete { node: usize },
    Set { node: usize, data: Option<Vec<u8>> },
    SetAcl { node: usize, acl: u8 },
    Multi { parent: usize, name: u8, failing: bool },
    OpenSession { session: u8 },
    CloseSession { session: u8 },
}

/// A minimal stand-in for a leader. It turns each `TxnGeneratorOp` into a transaction that is valid for the tree,
/// or into an error transaction.
pub(crate) struct TxnGenerator {
    pub(crate) tree: DataTree,
    pub(crate) sessions: BTreeMap<i64, i32>,
    pub(crate) zxid: Zxid,
    pub(crate) changes: Vec<DataTreeChange>,
}

impl TxnGenerator {
    pub(crate) fn new() -> Self {
        TxnGenerator { tree: DataTree::with_seed(1), sessions: BTreeMap::new(), zxid: Zxid::ZERO, changes: Vec::new() }
    }

    /// Applies one step and returns its transaction record.
    pub(crate) fn step(&mut self, step: &TxnGeneratorOp) -> TxnRecord {
        let (session, txn) = self.txn(step);
        self.zxid = self.zxid.next();
        let header = TxnHeader {
            client_id: session,
            cxid: 1,
            zxid: self.zxid,
            time_ms: 1_000_000 + self.zxid.0,
            kind: txn.kind().code(),
        };
        match &txn {
            Txn::CreateSession { timeout_ms, .. } => {
                self.sessions.insert(session, *timeout_ms);
            }
            Txn::CloseSession { .. } => {
                self.sessions.remove(&session);
            }
            _ => {}
        }
        self.changes.clear();
        self.tree.apply(&header, &txn, &mut self.changes);
        let digest = (!matches!(txn, Txn::Error { .. }))
            .then(|| TxnDigest { version: DIGEST_VERSION, tree_digest: self.tree.digest() as i64 });
        TxnRecord { header, txn, digest }
    }

    pub(crate) fn entry(&mut self, step: &TxnGeneratorOp) -> Bytes {
        self.step(step).to_bytes()
    }

    /// Applies one step and appends its transaction to `log`.
    pub(crate) fn log(&mut self, log: &mut TxnLog, step: &TxnGeneratorOp) {
        let entry = self.entry(step);
        log.append(self.zxid, &entry).unwrap();
    }

    /// Applies one step and appends its transaction to `store`.
    pub(crate) fn store(&mut self, store: &mut LogAndSnapshotStore, step: &TxnGeneratorOp) {
        let entry = self.entry(step);
        store.append(self.zxid, &entry).unwrap();
    }

    /// Writes a snapshot of the current tree and sessions to `dir`.
    pub(crate) fn write_snapshot(&self, disk: &dyn Disk, dir: &str) {
        self.finish_snapshot(disk, dir, SnapshotCursor::new(&self.tree), &SnapshotWriteOptions::default());
    }

    /// Writes the snapshot that began at `cursor`, and returns its path. It is fuzzy if the tree has changed since.
    pub(crate) fn finish_snapshot(
        &self,
        disk: &dyn Disk,
        dir: &str,
        cursor: SnapshotCursor,
        options: &SnapshotWriteOptions,
    ) -> PathBuf {
        snapshot::write(disk, Path::new(dir), cursor, &self.sessions, options, |visit| visit(&self.tree)).unwrap().path
    }

    /// Returns the current state as a leader streams it in a SNAP sync.
    pub(crate) fn snap_stream(&self) -> Vec<u8> {
        let (mut bytes, cursor) = (Vec::new(), SnapshotCursor::new(&self.tree));
        snapshot::write_stream(&mut bytes, cursor, &self.sessions, |visit| visit(&self.tree)).unwrap();
        bytes
    }

    fn txn(&self, step: &TxnGeneratorOp) -> (i64, Txn) {
        let session = 1;
        let nodes: Vec<String> = dump(&self.tree).into_keys().filter(|path| !path.starts_with("/zookeeper")).collect();
        let pick = |index: &usize| nodes[index % nodes.len()].clone();
        let txn = match step {
            TxnGeneratorOp::Create { parent, name, kind, data, acl } => {
                let create = self.create_txn(&pick(parent), *name, data.clone(), *acl);
                match (create, kind % 5) {
                    (None, _) => Txn::Error { err: -110 },
                    (Some(create), 0) => Txn::Create(false, create),
                    (Some(create), 1) => Txn::CreateContainer(create),
                    (Some(create), 2) => Txn::CreateTtl(create, 1000),
                    (Some(create), _) => return self.ephemeral(create, *kind),
                }
            }
            TxnGeneratorOp::Delete { node } => match pick(node) {
                path if path == "/" || self.tree.node(&path).unwrap().child_count() > 0 => Txn::Error { err: -111 },
                path => Txn::Delete { path },
            },
            TxnGeneratorOp::Set { node, data } => {
                let path = pick(node);
                let version = self.tree.node(&path).unwrap().stat().version + 1;
                let data = data.clone().map(Bytes::from);
                Txn::SetData { path, data, version }
            }
            TxnGeneratorOp::SetAcl { node, acl } => {
                let path = pick(node);
                let version = self.tree.node(&path).unwrap().stat().aversion + 1;
                Txn::SetAcl { path, acl: sample_acl(*acl), version }
            }
            TxnGeneratorOp::Multi { parent, name, failing } => self.multi(&pick(parent), *name, *failing),
            TxnGeneratorOp::OpenSession { session } => {
                return (i64::from(*session) + 1, Txn::CreateSession { timeout_ms: 600_000, password: None });
            }
            TxnGeneratorOp::CloseSession { session } => {
                let session = i64::from(*session) + 1;
                let paths = self.tree.ephemerals(session).collect();
                return (session, Txn::CloseSession { paths: Some(paths) });
            }
        };
        (session, txn)
    }

    fn ephemeral(&self, create: CreateTxn, kind: u8) -> (i64, Txn) {
        match self.sessions.keys().nth(usize::from(kind) % self.sessions.len().max(1)) {
            None => (1, Txn::Create(true, create)),
            Some(session) => (*session, Txn::Create(true, CreateTxn { ephemeral: true, ..create })),
        }
    }

    fn create_txn(&self, parent: &str, name: u8, data: Option<Vec<u8>>, acl: u8) -> Option<CreateTxn> {
        let parent_node = self.tree.node(parent)?;
        if parent_node.stat().ephemeral_owner != 0 {
            return None;
        }
        let path = format!("{}/{}", if parent == "/" { "" } else { parent }, name % 8);
        self.tree.node(&path).is_none().then(|| CreateTxn {
            path,
            data: data.map(Bytes::from),
            acl: sample_acl(acl),
            ephemeral: false,
            parent_cversion: parent_node.persisted().cversion + 1,
        })
    }

    /// Returns a multi that creates a znode, sets its data and sometimes deletes it. Returns a failed multi if
    /// `failing` is set or the create is invalid.
    fn multi(&self, parent: &str, name: u8, failing: bool) -> Txn {
        let Some(create) = self.create_txn(parent, name, None, 0).filter(|_| !failing) else {
            return Txn::Multi(vec![Txn::Error { err: 0 }, Txn::Error { err: -101 }, Txn::Error { err: -2 }]);
        };
        let path = create.path.clone();
        let set = Txn::SetData { path: path.clone(), data: Some(Bytes::from_static(b"multi")), version: 1 };
        let mut txns = vec![Txn::Create(false, create), set];
        if name.is_multiple_of(2) {
            txns.push(Txn::Delete { path });
        }
        Txn::Multi(txns)
    }
}

fn sample_acl(choice: u8) -> Vec<Acl> {
    match choice % 4 {
        0 => Acl::open(),
        1 => Acl::read_only(),
        other => vec![Acl::new(Perms::ALL, "digest", format!("user{other}:x"))],
    }
}
