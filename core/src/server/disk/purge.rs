//! Determines the schedule for purging old snapshots and logs, and logs it at startup.

use std::time::Duration;

use crate::server::config::directories::disk;
use crate::server::config::{PurgeInterval, ServerConfig};
use crate::storage;

const HOUR: Duration = Duration::from_hours(1);

/// The schedule for purging old snapshots and logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PurgeSchedule {
    /// Time from startup to the first purge.
    pub(crate) delay: Duration,
    pub(crate) interval: Duration,
}

/// Returns the purge schedule, or `None` if purging is off. Blocks on file I/O.
///
/// `is_new` means that the server found no data. A marker file then enables default purging for later starts too.
pub(crate) fn schedule(config: &ServerConfig, is_new: bool) -> Option<PurgeSchedule> {
    match config.autopurge_purge_interval {
        PurgeInterval::Every(interval) => Some(PurgeSchedule { delay: Duration::ZERO, interval }),
        PurgeInterval::Default if initialized_by_menagerie(config, is_new) => {
            tracing::info!(
                "old snapshots and logs are purged every hour, and the newest {} snapshots kept; \
                 autopurge.purgeInterval=0 keeps all",
                config.autopurge_snap_retain_count
            );
            // Delay the first purge so that an operator can inspect the files after a crash.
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

fn initialized_by_menagerie(config: &ServerConfig, is_new: bool) -> bool {
    let marked = if is_new {
        storage::write_autopurge_marker(disk().as_ref(), &config.data_dir).map(|()| true)
    } else {
        storage::has_autopurge_marker(disk().as_ref(), &config.data_dir)
    };
    marked.unwrap_or_else(|error| {
        tracing::warn!(
            %error,
            "cannot access the file `autopurge` in dataDir, which enables purging by default; old snapshots and logs \
             will not be purged unless autopurge.purgeInterval is set"
        );
        false
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn default_purging_applies_only_to_new_directories() {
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
