//! A server whose znodes have data versions and sequence counters that are about to overflow.
//!
//! A test cannot make two billion writes, so the server starts from a snapshot that already contains the resulting
//! state.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{Disk, RealDisk};
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnHeader};
use menagerie_core::wire::{Acl, Zxid};
use menagerie_recipes::testing::TestService;
use tempfile::TempDir;

use super::{LONG_SESSION_TIMEOUT, TestResult};

/// A znode to include in the server's initial snapshot.
pub(crate) struct InitialSnapshotZnode {
    path: &'static str,
    data: Option<Bytes>,
    version: i32,
    /// The number of children that have been created under this znode.
    creates: i32,
}

/// A server started from preloaded znodes. The server stops when this value is dropped.
pub(crate) struct PreloadedTestServer {
    pub(crate) service: TestService,
    _server: Server,
    _directory: TempDir,
}

impl InitialSnapshotZnode {
    /// Describes a znode with the given data and data version.
    pub(crate) fn znode(path: &'static str, data: impl Into<Bytes>, version: i32) -> Self {
        InitialSnapshotZnode { path, data: Some(data.into()), version, creates: 0 }
    }

    /// Replaces the znode's data with null.
    pub(crate) fn with_null_data(self) -> Self {
        InitialSnapshotZnode { data: None, ..self }
    }

    /// Describes an empty znode under which `creates` children have been created.
    pub(crate) fn directory(path: &'static str, creates: i32) -> Self {
        InitialSnapshotZnode { path, data: Some(Bytes::new()), version: 0, creates }
    }

    /// Describes the topic `/news`, to which `published` messages have been published.
    pub(crate) fn news_topic(published: i32) -> [Self; 2] {
        [InitialSnapshotZnode::directory("/news", 0), InitialSnapshotZnode::directory("/news/messages", published)]
    }

    /// Starts a server that contains `znodes`. Parents must precede their children.
    pub(crate) async fn start(
        znodes: impl IntoIterator<Item = InitialSnapshotZnode>,
    ) -> TestResult<PreloadedTestServer> {
        let directory = tempfile::tempdir()?;
        let files = directory.path().join("version-2");
        RealDisk.create_dir_all(&files)?;
        write_snapshot(&files, znodes.into_iter().flat_map(InitialSnapshotZnode::into_txns))?;
        let server = Server::builder().data_dir(directory.path()).max_session_timeout(LONG_SESSION_TIMEOUT);
        let server = server.extended_types_enabled(true).start().await?;
        let service = TestService::external(server.connect_string());
        Ok(PreloadedTestServer { service, _server: server, _directory: directory })
    }

    /// Returns a short sequence of transactions that produces this znode's state.
    fn into_txns(self) -> Vec<Txn> {
        let InitialSnapshotZnode { path, data, version, creates } = self;
        let create = |path: String, data, parent_cversion| {
            Txn::Create(false, CreateTxn { path, data, acl: Acl::open(), ephemeral: false, parent_cversion })
        };
        let mut txns = vec![create(path.to_owned(), data.clone(), -1)];
        if version != 0 {
            txns.push(Txn::SetData { path: path.to_owned(), data, version });
        }
        if creates != 0 {
            let last = format!("{path}/last");
            txns.extend([create(last.clone(), None, creates), Txn::Delete { path: last }]);
        }
        txns
    }
}

/// Starts a server that contains `znodes`, and connects a client.
pub(crate) async fn start_with_znodes(
    znodes: impl IntoIterator<Item = InitialSnapshotZnode>,
) -> TestResult<(PreloadedTestServer, Client)> {
    let preloaded = InitialSnapshotZnode::start(znodes).await?;
    let client = preloaded.service.client().await?;
    Ok((preloaded, client))
}

fn write_snapshot(directory: &Path, txns: impl Iterator<Item = Txn>) -> TestResult {
    let mut tree = DataTree::new();
    for (txn, number) in txns.zip(1..) {
        let header = TxnHeader { zxid: Zxid(number), time_ms: number, kind: txn.kind().code(), ..TxnHeader::default() };
        tree.apply(&header, &txn, &mut Vec::new());
    }
    let (cursor, options) = (SnapshotCursor::new(&tree), SnapshotWriteOptions::default());
    snapshot::write(&RealDisk, directory, cursor, &BTreeMap::new(), &options, |visit| visit(&tree))?;
    Ok(())
}
