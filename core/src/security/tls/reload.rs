//! Hot reloading of TLS configurations. New connections and a server's timer check the files for changes, at most once
//! per second. A change rebuilds the configuration, and the previous one stays in use if the rebuild fails.

#![allow(clippy::disallowed_methods, reason = "polls real files by the real clock")]

use std::fs;
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

use tokio::sync::oneshot;

use super::build;
use super::error::TlsConfigError;
use super::settings::TlsConfig;
use crate::nonpoison::Mutex;

/// Minimum interval between checks for changed files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a new connection waits for a check before it uses the existing configuration. Shorter than the default
/// `cnxTimeout`.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// A function from [`build`] that creates a rustls configuration from the settings.
pub(super) type RustlsConfigFactory<T> = fn(&TlsConfig) -> Result<T, TlsConfigError>;

pub(super) struct ReloadingTlsConfig<T> {
    config: TlsConfig,
    build_fn: RustlsConfigFactory<T>,
    state: Mutex<TlsReloadState<T>>,
    /// Locked while a check runs, so that a file system that hangs blocks only one thread.
    check_lock: Arc<tokio::sync::Mutex<()>>,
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
        Ok(Arc::new(ReloadingTlsConfig {
            config: config.clone(),
            build_fn,
            state: Mutex::new(state),
            check_lock: Arc::default(),
        }))
    }

    /// Returns the current configuration. If a check for changed files is due, this caller starts it and waits for up
    /// to `CHECK_TIMEOUT`; concurrent callers get the existing configuration.
    pub(super) async fn current(self: &Arc<Self>) -> Arc<T> {
        if self.is_due()
            && let Ok(guard) = Arc::clone(&self.check_lock).try_lock_owned()
        {
            let this = Arc::clone(self);
            let check = read_files_detached(move || {
                this.reload_if_changed();
                drop(guard);
            });
            if tokio::time::timeout(CHECK_TIMEOUT, check).await.is_err() {
                let files = build::files(&self.config);
                tracing::warn!(?files, "reading the TLS certificates is slow; the previous ones stay in use meanwhile");
            }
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
        self.state.lock()
    }
}

/// Runs `read` on a detached thread. Returns `None` if the thread cannot start or panics.
///
/// Certificates are often on a network file system. If it hangs, a task in tokio's blocking pool would keep the runtime
/// from shutting down.
pub(crate) async fn read_files_detached<R: Send + 'static>(read: impl FnOnce() -> R + Send + 'static) -> Option<R> {
    let (sender, result) = oneshot::channel();
    let run = move || drop(sender.send(read()));
    std::thread::Builder::new().name("menagerie-certs".to_owned()).spawn(run).ok()?;
    result.await.ok()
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Regression test: while a file system hung, one handshake per second waited for it without a timeout. Each kept a
    /// thread of tokio's blocking pool, which snapshot transfers need.
    #[tokio::test]
    async fn hung_reload_keeps_the_previous_configuration_and_starts_no_other() {
        static BUILDS: AtomicU32 = AtomicU32::new(0);
        static FILE_SYSTEM: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
        let build: RustlsConfigFactory<u32> = |_| {
            let number = BUILDS.fetch_add(1, Ordering::Relaxed);
            if number > 0 {
                drop(FILE_SYSTEM.blocking_lock());
            }
            Ok(number)
        };
        let reloading = ReloadingTlsConfig::new(&TlsConfig::default(), build).unwrap();
        // A failed reload is retried even if no file has changed.
        reloading.state().last_error = Some(String::new());
        let hang = FILE_SYSTEM.lock().await;
        for _ in 0..3 {
            reloading.state().last_check = Instant::now().checked_sub(CHECK_INTERVAL).unwrap();
            assert_eq!(*tokio::time::timeout(Duration::from_secs(30), reloading.current()).await.unwrap(), 0);
        }
        assert!(BUILDS.load(Ordering::Relaxed) <= 2);

        drop(hang);
        while *reloading.current().await == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(BUILDS.load(Ordering::Relaxed), 2);
    }
}
