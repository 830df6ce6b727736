//! Tracks the stopped keepers of a client whose non-ephemeral znodes may still have to be deleted.
//!
//! A keeper adopts any non-ephemeral znode at its path. If it adopted the znode of a stopped keeper, that keeper's
//! cleanup would delete the znode afterwards. A new keeper therefore waits for such cleanups.

use std::sync::Arc;

use menagerie_core::client::Client;
use tokio::sync::watch;

use crate::common::weak_value_map::WeakValueMap;

/// A client's registry of the paths that have a [`StoppingNodeKeeperGuard`], keyed by the path including the chroot.
///
/// Each value is a channel that closes when the path's last guard is dropped. The registry belongs to the client and
/// not to the session, because a cleanup continues after the session has expired.
struct StoppingNodeKeeperPaths(WeakValueMap<String, watch::Sender<()>>);

/// A guard that marks a path as having a stopped `NodeKeeper` whose znode may still have to be deleted.
///
/// While the guard exists, a new keeper of that path on the same client waits in [`until_cleaned_up`]. Otherwise it
/// could adopt the znode just before the old keeper deletes it.
#[derive(Debug)]
pub(super) struct StoppingNodeKeeperGuard(Arc<watch::Sender<()>>);

impl StoppingNodeKeeperGuard {
    pub(super) fn new(client: &Client, path: &str) -> Self {
        let paths = client.client_extension(|| StoppingNodeKeeperPaths(WeakValueMap::new()));
        StoppingNodeKeeperGuard(paths.0.get_or_create(client.complete_path(path), || watch::Sender::new(())))
    }
}

/// Waits until `client` has no [`StoppingNodeKeeperGuard`] for `path`. Cancel safe.
pub(super) async fn until_cleaned_up(client: &Client, path: &str) {
    let mut guards = StoppingNodeKeeperGuard::new(client, path).0.subscribe();
    // No value is ever sent. The channel closes when the last guard is dropped.
    let _closed = guards.changed().await;
}
