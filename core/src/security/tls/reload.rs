//! Hot reloading of TLS configurations. New connections and a server's timer check the files for changes, at most once
//! per second. A change rebuilds the configuration, and the previous one stays in use if the rebuild fails.

#![allow(clippy::disallowed_methods, reason = "polls real files by the real clock")]

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use super::build;
use super::error::TlsConfigError;
use super::settings::TlsConfig;

/// Minimum interval between checks for changed files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A function from [`build`] that creates a rustls configuration from the settings.
pub(super) type RustlsConfigFactory<T> = fn(&TlsConfig) -> Result<T, TlsConfigError>;

pub(super) struct ReloadingTlsConfig<T> {
    config: TlsConfig,
    build_fn: RustlsConfigFactory<T>,
    state: Mutex<TlsReloadState<T>>,
}

struct TlsReloadState<T> {
    built: Arc<T>,
    file_stamps: Vec<FileMetadataFingerprint>,
    last_check: Instant,
    /// The error of the last reload, if it failed.
    last_error: Option<String>,
}

/// A file's inode, length and modification time, used to detect changes without reading it. The inode detects a
/// retargeted symlink, which is how Kubernetes updates a secret.
pub(super) type FileMetadataFingerprint = Option<(u64, u64, Option<SystemTime>)>;

impl<T: Send + Sync + 'static> ReloadingTlsConfig<T> {
    /// Builds the initial configuration. Blocks on file I/O.
    pub(super) fn new(config: &TlsConfig, build_fn: RustlsConfigFactory<T>) -> Result<Arc<Self>, TlsConfigError> {
        // Take the stamps before reading, so that a concurrent write is detected as a change later.
        let file_stamps = stamps(config);
        let state = TlsReloadState {
            built: Arc::new(build_fn(config)?),
            file_stamps,
            last_check: Instant::now(),
            last_error: None,
        };
        Ok(Arc::new(ReloadingTlsConfig { config: config.clone(), build_fn, state: Mutex::new(state) }))
    }

    /// Returns the current configuration. If a check for changed files is due, this caller performs it and waits;
    /// concurrent callers get the existing configuration.
    pub(super) async fn current(self: &Arc<Self>) -> Arc<T> {
        if self.is_due() {
            let this = Arc::clone(self);
            // A join error is ignored: the runtime is shutting down, and the existing configuration is still valid.
            let _ = tokio::task::spawn_blocking(move || this.reload_if_changed()).await;
        }
        Arc::clone(&self.state().built)
    }

    fn is_due(&self) -> bool {
        let mut state = self.state();
        let is_due = state.last_check.elapsed() >= CHECK_INTERVAL;
        if is_due {
            state.last_check = Instant::now();
        }
        is_due
    }

    fn reload_if_changed(&self) {
        let file_stamps = stamps(&self.config);
        // Retry after a failure even if the stamps are unchanged, because a file may have been half written.
        let is_same = { self.state().file_stamps == file_stamps && self.state().last_error.is_none() };
        if is_same {
            return;
        }
        let built = (self.build_fn)(&self.config);
        let mut state = self.state();
        match built {
            Ok(built) => {
                let files = build::files(&self.config);
                tracing::info!(?files, "reloaded TLS certificates; new connections use them");
                (state.built, state.file_stamps, state.last_error) = (Arc::new(built), file_stamps, None);
            }
            Err(error) => {
                let last_error = error.to_string();
                if state.last_error.as_ref() != Some(&last_error) {
                    tracing::error!(
                        %error,
                        "cannot reload changed TLS certificates; the previous ones stay in use"
                    );
                }
                state.last_error = Some(last_error);
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, TlsReloadState<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn stamps(config: &TlsConfig) -> Vec<FileMetadataFingerprint> {
    build::files(config).iter().map(|file| stamp(file)).collect()
}

fn stamp(file: &Path) -> FileMetadataFingerprint {
    let metadata = fs::metadata(file).ok()?;
    #[cfg(unix)]
    let inode = std::os::unix::fs::MetadataExt::ino(&metadata);
    #[cfg(not(unix))]
    let inode = 0;
    Some((inode, metadata.len(), metadata.modified().ok()))
}
