//! Tracks the stopped keepers of a client whose non-ephemeral znodes may still have to be deleted.
//!
//! A keeper adopts any non-ephemeral znode at its path. If it adopted the znode of a stopped keeper, that keeper's
//! cleanup would delete the znode afterwards. A new keeper therefore waits for such cleanups.

use std::sync::Arc;

use menagerie_core::client::Client;
use tokio::sync::watch;

use crate::common::weak_value_map::WeakValueMap;

/// The paths on the server for which a [`StoppingKeeperGuard`] exists. It belongs to the client and not to the session,
/// because a cleanup continues after an expiry.
struct StoppingKeeperPaths(WeakValueMap<String, watch::Sender<()>>);

/// Makes [`until_cleaned_up`] wait until this guard is dropped.
#[derive(Debug)]
pub(super) struct StoppingKeeperGuard(Arc<watch::Sender<()>>);

impl StoppingKeeperGuard {
    pub(super) fn new(client: &Client, path: &str) -> Self {
        let paths = client.client_extension(|| StoppingKeeperPaths(WeakValueMap::new()));
        StoppingKeeperGuard(paths.0.get_or_create(client.complete_path(path), || watch::Sender::new(())))
    }
}

/// Waits until `client` has no [`StoppingKeeperGuard`] for `path`. Cancel safe.
pub(super) async fn until_cleaned_up(client: &Client, path: &str) {
    let mut guards = StoppingKeeperGuard::new(client, path).0.subscribe();
    // No value is ever sent. The channel closes when the last guard is dropped.
    let _closed = guards.changed().await;
}
