//! Witnesses: ephemeral znodes that show whether a commit was applied after its reply was lost.
//!
//! Each commit's multi writes a GUID to a witness, conditional on the witness's version. The GUID is therefore present
//! if and only if the multi was applied, and a delayed duplicate of the multi fails its version check.

use std::collections::VecDeque;
use std::sync::{Arc, MutexGuard};

use menagerie_core::client::{self, Client};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::{CreateMode, path};

use crate::common::error::Error;
use crate::common::random;
use crate::common::retry::{if_exists, until_answered, until_writable};
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupTarget};
use crate::reliable_write::parents::{self, MissingParentPolicy};

/// The number of directories in which a session keeps unused witnesses. A client may commit under any number of
/// chroots.
const MAX_POOLED_DIRECTORIES: usize = 64;

/// A witness znode, used by one commit at a time.
///
/// Dropping it deletes the znode. [`CommitWitnessZnodeGuard::recycle`] keeps the znode for the next commit.
#[derive(Debug)]
pub(super) struct CommitWitnessZnodeGuard {
    node: CommitWitnessZnode,
    pool: Arc<CommitWitnessZnodePool>,
    key: WitnessZnodePoolKey,
}

/// An ephemeral znode to which a commit writes a GUID as part of its multi. If the reply is lost, reading the znode
/// shows whether the commit was applied.
///
/// Dropping this value deletes the znode in the background.
#[derive(Debug)]
struct CommitWitnessZnode {
    path: String,
    version: i32,
    cleanup: ZnodeCleanupGuard,
}

/// The key of a session's pool of witnesses, the ephemeral znodes that show whether a commit with a lost reply was
/// applied. It holds the chroot and the witnesses' parent path, because clients with different chroots share a session.
type WitnessZnodePoolKey = (String, String);

/// A session's pool of idle [`CommitWitnessZnode`]s. Reusing them saves a create and a delete for each commit.
#[derive(Debug, Default)]
struct CommitWitnessZnodePool(Mutex<UnusedWitnessZnodesByDir>);

/// The idle witness znodes of a [`CommitWitnessZnodePool`], grouped by parent directory.
///
/// The most recently used directory comes first. Directories beyond [`MAX_POOLED_DIRECTORIES`] are evicted, which
/// deletes their witnesses.
type UnusedWitnessZnodesByDir = VecDeque<(WitnessZnodePoolKey, Vec<CommitWitnessZnode>)>;

impl CommitWitnessZnodeGuard {
    /// Takes an unused witness from the session's pool, or creates one.
    pub(super) async fn acquire(client: &Client, directory: &str) -> Result<Self, Error> {
        let pool = client.extension(CommitWitnessZnodePool::default);
        let key = (client.complete_path("/"), directory.to_owned());
        let pooled = pool.lock().iter_mut().find(|(other, _)| *other == key).and_then(|(_, nodes)| nodes.pop());
        let node = match pooled {
            Some(pooled) => pooled,
            None => create(client, directory).await?,
        };
        Ok(CommitWitnessZnodeGuard { node, pool, key })
    }

    pub(super) fn path(&self) -> &str {
        &self.node.path
    }

    /// Returns the version that the next multi must expect.
    pub(super) fn version(&self) -> i32 {
        self.node.version
    }

    /// Returns whether the multi that wrote `guid` was applied, or `None` if the witness was deleted.
    pub(super) async fn was_applied(&self, client: &Client, guid: &str) -> Result<Option<bool>, client::Error> {
        until_answered(|| client.sync(&self.node.path)).await?;
        Ok(if_exists(|| client.get_data(&self.node.path)).await?.map(|(data, _)| data == guid))
    }

    /// Returns the witness to the pool after its multi was applied.
    pub(super) fn recycle(mut self) {
        // The commit incremented the version. After a wraparound, a server may skip -1, which means "any version". The
        // next commit then fails its version check and takes another witness.
        self.node.version = self.node.version.wrapping_add(1);
        self.recycle_unused();
    }

    /// Returns the witness to the pool when no multi has changed it.
    pub(super) fn recycle_unused(self) {
        let CommitWitnessZnodeGuard { node, pool, key } = self;
        let mut unused = pool.lock();
        let index = unused.iter().position(|(other, _)| *other == key);
        let (key, mut nodes) = index.and_then(|index| unused.remove(index)).unwrap_or((key, Vec::new()));
        nodes.push(node);
        unused.push_front((key, nodes));
        unused.truncate(MAX_POOLED_DIRECTORIES);
    }

    /// Deletes the znode and waits for the deletion. After that, no multi that uses this witness can be applied.
    pub(super) async fn delete(self) {
        // Ignore the error: its cause, such as the end of the session, also fails the next request.
        let _removal = self.node.cleanup.finish().await;
    }
}

async fn create(client: &Client, directory: &str) -> Result<CommitWitnessZnode, Error> {
    let path = path::join(directory, &random::guid().to_string());
    until_writable(client).await;
    let cleanup = ZnodeCleanupGuard::arm(client, ZnodeCleanupTarget::Unique(path.clone()));
    loop {
        match client.create(&path, "", CreateMode::Ephemeral).await {
            Ok(_) => break,
            // The name is unique, so an earlier attempt with a lost reply created the znode.
            Err(error) if error.is_node_exists() => break,
            Err(error) => {
                parents::prepare_create_retry(client, directory, MissingParentPolicy::Container, error).await?;
            }
        }
    }
    Ok(CommitWitnessZnode { path, version: 0, cleanup })
}

impl CommitWitnessZnodePool {
    fn lock(&self) -> MutexGuard<'_, UnusedWitnessZnodesByDir> {
        self.0.lock()
    }
}
