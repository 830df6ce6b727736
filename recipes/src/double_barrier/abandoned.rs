//! Tracks the member znodes of cancelled or failed entries until they are deleted.
//!
//! The background delete can take a while, for example when it backs off after a lost connection. A process that
//! entered again in the meantime would have two znodes, and count twice towards the size of the barrier.

use std::collections::BTreeSet;
use std::sync::MutexGuard;

use futures_util::future::BoxFuture;
use menagerie_core::client::{Client, Version};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::path;

use crate::common::error::Error;
use crate::common::retry::if_exists;
use crate::reliable_write::cleanup::{BackgroundDeleteResult, ZnodeCleanupGuard};

/// The abandoned member znodes of one session that may still exist, stored with `Client::extension`. Each is a pair of
/// the barrier's path (including any chroot) and the member's name.
#[derive(Default)]
struct AbandonedDoubleBarrierZnodes(Mutex<BTreeSet<(String, String)>>);

/// A drop guard that records a member's znode as abandoned, unless the member was admitted.
pub(super) struct AbandonBarrierEntryOnDrop {
    client: Client,
    key: (String, String),
    /// Resolves to the result of the member znode's background delete. `None` once the barrier has opened for this
    /// member.
    removal: Option<BoxFuture<'static, BackgroundDeleteResult>>,
}

impl AbandonBarrierEntryOnDrop {
    /// Creates the guard for one attempt to enter the barrier. `name` is the member's znode, which `cleanup` deletes.
    /// `client` must be bound to a session.
    pub(super) fn start(client: &Client, directory: &str, name: String, cleanup: &ZnodeCleanupGuard) -> Self {
        let key = (client.complete_path(directory), name);
        AbandonBarrierEntryOnDrop { client: client.clone(), key, removal: Some(Box::pin(cleanup.outcome())) }
    }

    pub(super) fn mark_admitted(mut self) {
        self.removal = None;
    }
}

impl Drop for AbandonBarrierEntryOnDrop {
    fn drop(&mut self) {
        let Some(removal) = self.removal.take() else { return };
        let (abandoned, key) =
            (self.client.extension(AbandonedDoubleBarrierZnodes::default), std::mem::take(&mut self.key));
        abandoned.lock().insert(key.clone());
        self.client.spawn(async move {
            if removal.await.is_ok() {
                abandoned.lock().remove(&key);
            }
        });
    }
}

/// Deletes the member znodes that this session has abandoned in `directory`, without waiting for their cleanups.
pub(super) async fn delete_abandoned(client: &Client, directory: &str) -> Result<(), Error> {
    let (abandoned, barrier) =
        (client.extension(AbandonedDoubleBarrierZnodes::default), client.complete_path(directory));
    while let Some(key) = abandoned.first_in(&barrier) {
        let member = path::join(directory, &key.1);
        if_exists(|| client.delete(&member, Version::Any)).await?;
        abandoned.lock().remove(&key);
    }
    Ok(())
}

impl AbandonedDoubleBarrierZnodes {
    fn first_in(&self, barrier: &str) -> Option<(String, String)> {
        self.lock().iter().find(|(directory, _)| directory == barrier).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<(String, String)>> {
        self.0.lock()
    }
}
