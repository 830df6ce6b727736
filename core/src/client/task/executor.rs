//! Runs a client's tasks, either on dedicated threads or in the runtime that created the client.
//!
//! All clients that were created in one runtime share two threads. The *session thread* does their I/O and sends their
//! heartbeats. The *background thread* runs work that may call application code, such as a codec, and starts on first
//! use. Both stop when the last client has been dropped and its tasks have finished, or when that runtime shuts down.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::Duration;
use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::close_delay::{ClientCloseDelayGuard, CloseDelayGuardCounter, MAX_CLOSE_DELAY};
use crate::client::Error;
use crate::client::net::linger::LingeringSocketSet;
use crate::nonpoison::Mutex;

/// Time allowed beyond [`MAX_CLOSE_DELAY`] for each client thread (session and background) to exit when the
/// application's runtime shuts down. It can be short: the session thread only has to write close requests, and other
/// tasks cannot block it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The dedicated client threads of each runtime that uses them.
static RUNNING: Mutex<Vec<Weak<PerRuntimeClientThreads>>> = Mutex::new(Vec::new());

/// Spawns the tasks of a client.
#[derive(Debug)]
pub(crate) struct ClientTaskSpawner {
    /// The runtime of the session task.
    runtime: Handle,
    /// Keeps the dedicated threads alive, if the client uses them.
    threads: Option<Arc<PerRuntimeClientThreads>>,
    /// The guards that postpone closing this client.
    close_delays: CloseDelayGuardCounter,
}

/// The threads that the clients of one runtime share.
#[derive(Debug)]
struct PerRuntimeClientThreads {
    /// The runtime that created the clients.
    parent: Handle,
    session: ClientRuntimeThread,
    /// Holds `None` if the thread could not be spawned.
    background: OnceLock<Option<ClientRuntimeThread>>,
    /// The guards that postpone stopping the threads when `parent` shuts down.
    close_delays: CloseDelayGuardCounter,
}

/// A thread with its own runtime. Dropping this handle stops the thread.
#[derive(Debug)]
struct ClientRuntimeThread {
    runtime: Handle,
    keep_alive: oneshot::Sender<!>,
}

/// Guard held by a task in the runtime that created the client. When that runtime shuts down, dropping the guard stops
/// a dedicated thread, so an exiting program closes its sessions.
struct RuntimeThreadStopGuard {
    /// Dropping this sender stops the thread.
    stop_tx: Option<oneshot::Sender<!>>,
    /// Disconnects when the thread has finished.
    done_rx: mpsc::Receiver<!>,
    /// Set once the guard's task has been spawned. A runtime that is shutting down drops the task before that.
    is_spawned: Arc<AtomicBool>,
    /// Keeps the set alive until the thread has exited, so that the application's runtime waits for the sockets.
    _lingering: Arc<LingeringSocketSet>,
}

impl Drop for RuntimeThreadStopGuard {
    fn drop(&mut self) {
        self.stop_tx = None;
        if !self.is_spawned.load(Ordering::Relaxed) {
            // Waiting would block the caller of `spawn_thread`, whose work may hold a close delay that the new thread
            // waits for. The guard of the session thread waits for the same delays.
            return;
        }
        // Nothing is ever sent, so this returns when the thread has finished or the timeout elapses.
        let _done = self.done_rx.recv_timeout(MAX_CLOSE_DELAY + SHUTDOWN_TIMEOUT);
    }
}

impl ClientTaskSpawner {
    /// Creates a spawner for the current runtime or for that runtime's dedicated threads.
    ///
    /// # Errors
    /// Fails if there is no current runtime or the session thread cannot be spawned.
    pub(crate) fn new(dedicated_thread: bool) -> Result<Self, Error> {
        let runtime = Handle::try_current().map_err(Error::invalid)?;
        if !dedicated_thread {
            return Ok(ClientTaskSpawner { runtime, threads: None, close_delays: CloseDelayGuardCounter::default() });
        }
        let threads = PerRuntimeClientThreads::of(runtime)
            .map_err(|error| Error::invalid(format_args!("cannot spawn the session thread: {error}")))?;
        Ok(ClientTaskSpawner {
            runtime: threads.session.runtime.clone(),
            threads: Some(threads),
            close_delays: CloseDelayGuardCounter::default(),
        })
    }

    /// Returns the set that takes over the client's socket when the runtime that created the client shuts down.
    pub(crate) fn lingering_sockets(&self) -> Arc<LingeringSocketSet> {
        LingeringSocketSet::of(self.threads.as_ref().map_or(&self.runtime, |threads| &threads.parent))
    }

    pub(crate) fn delay_close(&self) -> ClientCloseDelayGuard {
        ClientCloseDelayGuard::new(self.threads.iter().map(|threads| &threads.close_delays).chain([&self.close_delays]))
    }

    /// Calls `close` once every [`ClientCloseDelayGuard`] of this client has been dropped, or after `MAX_CLOSE_DELAY`.
    /// Calls it immediately if there is no guard.
    pub(crate) fn after_close_delays(&self, close: impl FnOnce() + Send + 'static) {
        if self.close_delays.is_empty() {
            return close();
        }
        let close_delays = self.close_delays.clone();
        self.spawn(async move {
            close_delays.wait().await;
            close();
        });
    }

    /// Spawns `work` beside the session task. It runs until it completes or the runtime shuts down.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_on(&self.runtime, work);
    }

    /// Like [`ClientTaskSpawner::spawn`], but uses the background thread if the client has dedicated threads.
    pub(crate) fn spawn_background(&self, work: impl Future<Output = ()> + Send + 'static) {
        let background = self.threads.as_ref().and_then(|threads| threads.background());
        self.spawn_on(background.unwrap_or(&self.runtime), work);
    }

    fn spawn_on(&self, runtime: &Handle, work: impl Future<Output = ()> + Send + 'static) {
        let threads = self.threads.clone();
        drop(runtime.spawn(async move {
            work.await;
            drop(threads);
        }));
    }
}

impl PerRuntimeClientThreads {
    /// Returns the threads of `parent`, and spawns the session thread if it is not running.
    fn of(parent: Handle) -> io::Result<Arc<Self>> {
        let mut running = RUNNING.lock();
        running.retain(|threads| threads.strong_count() > 0);
        // Skip stopped threads, because tokio may reuse the ID of a runtime that has shut down.
        let is_usable = |threads: &Arc<Self>| threads.parent.id() == parent.id() && !threads.session.has_stopped();
        if let Some(threads) = running.iter().filter_map(Weak::upgrade).find(is_usable) {
            return Ok(threads);
        }
        let close_delays = CloseDelayGuardCounter::default();
        let session = spawn_thread("menagerie-session", &parent, close_delays.clone())?;
        let threads = Arc::new(PerRuntimeClientThreads { parent, session, background: OnceLock::new(), close_delays });
        running.push(Arc::downgrade(&threads));
        Ok(threads)
    }

    /// Returns the runtime of the background thread, or `None` if that thread cannot be spawned.
    fn background(&self) -> Option<&Handle> {
        let thread = self.background.get_or_init(|| {
            spawn_thread("menagerie-background", &self.parent, self.close_delays.clone())
                .inspect_err(|error| {
                    tracing::warn!(%error, "cannot start the client's background thread; using its session thread");
                })
                .ok()
        });
        thread.as_ref().map(|thread| &thread.runtime)
    }
}

impl ClientRuntimeThread {
    fn has_stopped(&self) -> bool {
        self.keep_alive.is_closed()
    }
}

/// Spawns a thread with its own runtime. The thread stops at most `MAX_CLOSE_DELAY` after `parent` shuts down.
fn spawn_thread(name: &str, parent: &Handle, close_delays: CloseDelayGuardCounter) -> io::Result<ClientRuntimeThread> {
    let (handle_tx, handle_rx) = mpsc::channel();
    let (keep_alive_tx, keep_alive_rx) = oneshot::channel::<!>();
    let (stop_tx, stop_rx) = oneshot::channel::<!>();
    let (done_tx, done_rx) = mpsc::channel::<!>();
    let (exited_tx, exited_rx) = oneshot::channel::<!>();
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        // Create and drop the runtime on this thread, because tokio forbids dropping one in an async context.
        let runtime = match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return drop(handle_tx.send(Err(error))),
        };
        drop(handle_tx.send(Ok(runtime.handle().clone())));
        // Nothing is ever sent on these channels. They complete when their sender is dropped.
        runtime.block_on(async {
            tokio::select! {
                _ = keep_alive_rx => {}
                _ = stop_rx => close_delays.wait().await,
            }
        });
        // Dropping the runtime drops the session tasks, which send `closeSession`.
        drop(runtime);
        drop((done_tx, exited_tx));
    })?;
    let runtime = handle_rx.recv().map_err(io::Error::other)??;
    let is_spawned = Arc::new(AtomicBool::new(false));
    let guard = RuntimeThreadStopGuard {
        stop_tx: Some(stop_tx),
        done_rx,
        is_spawned: Arc::clone(&is_spawned),
        _lingering: LingeringSocketSet::of(parent),
    };
    drop(parent.spawn(async move {
        let _ended = exited_rx.await;
        drop(guard);
    }));
    is_spawned.store(true, Ordering::Relaxed);
    Ok(ClientRuntimeThread { runtime, keep_alive: keep_alive_tx })
}
