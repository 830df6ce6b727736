//! Runs a session's tasks, either in the runtime that created the client or on a dedicated thread.

use std::convert::Infallible;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::client::Error;

/// How long a runtime that is shutting down waits for each session thread. The thread only has to write a close
/// request, and other tasks cannot block it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Spawns the tasks of a session and of any sessions reopened from it.
#[derive(Debug, Clone)]
pub(crate) struct SessionExecutor {
    runtime: Handle,
    /// Keeps the dedicated thread alive, if there is one.
    thread: Option<Arc<SessionThreadHandle>>,
}

/// Handle to the dedicated thread. Dropping it stops the thread.
#[derive(Debug)]
struct SessionThreadHandle {
    _keep_alive: oneshot::Sender<Infallible>,
}

/// Guard held by a task in the runtime that created the client. When that runtime shuts down, dropping the guard stops
/// the session thread, so an exiting program closes its sessions.
struct ShutdownGuard {
    /// Dropping this sender stops the thread.
    stop_tx: Option<oneshot::Sender<Infallible>>,
    /// Disconnects when the thread has finished.
    done_rx: mpsc::Receiver<Infallible>,
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        self.stop_tx = None;
        // Nothing is ever sent, so this returns when the thread has finished or the timeout elapses.
        let _done = self.done_rx.recv_timeout(SHUTDOWN_TIMEOUT);
    }
}

impl SessionExecutor {
    /// Creates an executor on the current runtime or on a new dedicated thread.
    ///
    /// # Errors
    /// Fails if there is no current runtime or the thread cannot be spawned.
    pub(crate) fn new(dedicated_thread: bool) -> Result<Self, Error> {
        let runtime = Handle::try_current().map_err(Error::invalid)?;
        if dedicated_thread {
            return spawn_dedicated(&runtime)
                .map_err(|error| Error::invalid(format_args!("cannot spawn the session thread: {error}")));
        }
        Ok(SessionExecutor { runtime, thread: None })
    }

    /// Spawns `work`, which runs until it completes or the runtime shuts down.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let thread = self.thread.clone();
        drop(self.runtime.spawn(async move {
            work.await;
            drop(thread);
        }));
    }
}

/// Spawns a thread with its own runtime. The thread stops when `parent` shuts down, at the latest.
fn spawn_dedicated(parent: &Handle) -> io::Result<SessionExecutor> {
    let (handle_tx, handle_rx) = mpsc::channel();
    let (keep_alive_tx, keep_alive_rx) = oneshot::channel::<Infallible>();
    let (stop_tx, stop_rx) = oneshot::channel::<Infallible>();
    let (done_tx, done_rx) = mpsc::channel::<Infallible>();
    let (exited_tx, exited_rx) = oneshot::channel::<Infallible>();
    thread::Builder::new().name("menagerie-session".to_owned()).spawn(move || {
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
                _ = stop_rx => {}
            }
        });
        // Dropping the runtime drops the session task, which sends `closeSession`.
        drop(runtime);
        drop((done_tx, exited_tx));
    })?;
    let runtime = handle_rx.recv().map_err(io::Error::other)??;
    let guard = ShutdownGuard { stop_tx: Some(stop_tx), done_rx };
    drop(parent.spawn(async move {
        let _ended = exited_rx.await;
        drop(guard);
    }));
    Ok(SessionExecutor { runtime, thread: Some(Arc::new(SessionThreadHandle { _keep_alive: keep_alive_tx })) })
}
