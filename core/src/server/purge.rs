//! Decides when old snapshots and logs are purged, and says so at the start.

use std::time::Duration;

use super::config::{PurgeInterval, ServerConfig};
use super::directories::disk;
use crate::storage;

const HOUR: Duration = Duration::from_hours(1);

/// When to purge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PurgeSchedule {
    /// From the start to the first purge.
    pub(super) delay: Duration,
    pub(super) interval: Duration,
}

/// `None` is never. `is_new` says that the server found no data; the directory then remembers it. Blocks.
pub(super) fn schedule(config: &ServerConfig, is_new: bool) -> Option<PurgeSchedule> {
    match config.autopurge_purge_interval {
        PurgeInterval::Every(interval) => Some(PurgeSchedule { delay: Duration::ZERO, interval }),
        PurgeInterval::Default if began_here(config, is_new) => {
            tracing::info!(
                "old snapshots and logs are purged every hour, and the newest {} snapshots kept; autopurge.purgeInterval=0 keeps all",
                config.autopurge_snap_retain_count
            );
            // After a crash somebody may want to look at the files.
            Some(PurgeSchedule { delay: HOUR, interval: HOUR })
        }
        PurgeInterval::Default | PurgeInterval::Never => {
            tracing::info!(
                "old snapshots and logs are kept for ever; autopurge.purgeInterval=24 removes them once a day"
            );
            None
        }
    }
}

fn began_here(config: &ServerConfig, is_new: bool) -> bool {
    let marked = if is_new {
        storage::set_purge_mark(disk().as_ref(), &config.data_dir).map(|()| true)
    } else {
        storage::has_purge_mark(disk().as_ref(), &config.data_dir)
    };
    marked.inspect_err(|error| tracing::warn!(%error, "cannot switch on purging by default")).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn a_new_directory_is_purged_from_then_on_and_an_inherited_one_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let mut config = ServerConfig { data_dir: directory.path().to_owned(), ..ServerConfig::default() };
        let hourly = Some(PurgeSchedule { delay: HOUR, interval: HOUR });
        assert_eq!(schedule(&config, false), None);
        assert_eq!(schedule(&config, true), hourly);
        assert_eq!(schedule(&config, false), hourly);
        config.autopurge_purge_interval = PurgeInterval::Never;
        assert_eq!([schedule(&config, false), schedule(&config, true)], [None, None]);
    }
}
