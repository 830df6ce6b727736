//! The server runtime around the `Replica` state machine: sockets, timers and the disk.
//!
//! ```text
//!  sockets ─ connections ──EventLoopInput──▶ event loop (Replica) ──DiskTask──▶ log task or disk thread
//!     ▲          │ reads: SharedReplicaState      │ ▲  ▲                             │
//!     └──────────┴───◀──ConnectionOutboxMessage───┘ │  └────────── Persisted ────────┘
//!                                                   └──PeerInputBatch── quorum ⇄ other members
//! ```
//!
//! The tasks run on the server's own executor, normally all on one thread. The HTTP port and monitoring run on the
//! caller's tokio runtime.
//!
//! [`Server`] starts and controls a server in this process, and [`ServerConfig`] configures it.
#![allow(clippy::disallowed_methods, reason = "the server runtime owns clocks, threads and files")]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test fails by panicking"))]

#[cfg(feature = "admin")]
mod admin;
mod capacity;
pub mod config;
mod context;
mod disk;
mod driver;
mod error;
mod frontend;
mod mailbox;
mod monitor;
mod quorum;
mod start;
mod telemetry;

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::executor::ServerTaskExecutor;
use context::ServerContext;
use mailbox::EventLoopInput;
use quorum::QuorumTransport;
use start::MembershipKeptOnRestart;

#[doc(hidden)]
pub use config::directories::version_dir;
pub use config::server::ServerConfig;
pub use error::ServerError;
#[doc(hidden)]
pub use telemetry::log_queue::LogMessageQueue;

pub use crate::zab::{ServerId, ZabRole};

/// The version string that monitoring tools parse, in ZooKeeper's format: the compatible ZooKeeper release, then
/// Menagerie's version. Some parsers require a build date; it is constant to keep builds reproducible.
const VERSION: &str = concat!("3.9.5-menagerie-", env!("CARGO_PKG_VERSION"), ", built on 1970-01-01 00:00 UTC");

/// The last line of `srvr` and `stat` while writes are paused for lack of disk space.
#[doc(hidden)]
pub const DISK_FULL_NOTICE: &str = "Disk: almost full, writes wait\n";

/// The line that `srvr` and `stat` add on a leader that accepts no client sessions.
#[doc(hidden)]
pub const LEADER_SERVES_OFF_NOTICE: &str = "Sessions: refused, leaderServes=no\n";

/// Prefix of the line that `srvr` adds to its "not serving" reply if a member may have lost data, or if this member
/// refuses the leader's history or membership change.
#[doc(hidden)]
pub const DAMAGE_NOTICE_PREFIX: &str = "Reason: ";

/// The trace mask that `gtmk` returns until `stmk` changes it. Matches ZooKeeper's default.
const DEFAULT_TRACE_MASK: i64 = 306;

/// A server running in this process. Dropping it stops the server without waiting. Acknowledged writes are on disk.
/// The data directories stay locked until any snapshot in progress has ended.
pub struct Server {
    context: Arc<ServerContext>,
    /// `None` only while [`Server::abort`] joins it.
    executor: Option<ServerTaskExecutor>,
    threads: Vec<std::thread::JoinHandle<()>>,
    /// The connections to the other members. `None` for a standalone server.
    quorum: Option<Arc<QuorumTransport>>,
    failed: CancellationToken,
    admin_address: Option<SocketAddr>,
}

impl Server {
    /// Binds the ports, recovers the data and starts serving. The server runs on the current tokio runtime and on its
    /// own threads.
    ///
    /// # Errors
    /// Returns [`ServerError`] if the configuration is invalid, the data cannot be read, or an address cannot be bound.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime.
    pub async fn start(config: ServerConfig) -> Result<Self, ServerError> {
        start_boxed(config, MembershipKeptOnRestart::default()).await
    }

    /// Returns the client address, which a reconfiguration may change. A TLS-only server returns
    /// [`Server::secure_address`].
    pub fn address(&self) -> SocketAddr {
        let plain = self.context.address.as_ref().map(|address| *address.borrow());
        // A started server has at least one client port, so the fallback is never used.
        plain.or(self.context.secure_address).unwrap_or_else(|| SocketAddr::from(([0, 0, 0, 0], 0)))
    }

    /// Returns the address of the TLS-only client port, if there is one.
    pub fn secure_address(&self) -> Option<SocketAddr> {
        self.context.secure_address
    }

    /// Returns the address of the admin HTTP port, if it is open. See [`config::AdminConfig`].
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.admin_address
    }

    /// Returns this server's role in the ensemble. A standalone server reports itself as the leader.
    pub fn role(&self) -> ZabRole {
        *self.context.roles.borrow()
    }

    /// Returns a receiver for role changes. The channel closes when the server stops.
    pub fn roles(&self) -> watch::Receiver<ZabRole> {
        self.context.roles.clone()
    }

    /// Completes when the server can no longer run, because its disk failed or one of its threads exited.
    ///
    /// Also completes after a stop, and when the server needs a restart: after a restore over HTTP, after
    /// `menagerie accept-loss`, if a running member finds its files damaged, or if it cannot purge its full disk
    /// without a restart. In these four cases, stop the server and start it again.
    pub async fn failed(&self) {
        self.failed.cancelled().await;
    }

    /// Stops the server gracefully. A leader first resigns, waiting at most one tick for that and another for its last
    /// packets to be sent. The server then closes all connections, waits for the queued log writes and any snapshot in
    /// progress, and joins its threads. If data files are missing or known to be damaged, it writes a snapshot first.
    pub async fn stop(self) {
        self.context.snapshotter.missing.wants_final_check.store(true, Ordering::Release);
        if let Some(quorum) = &self.quorum {
            let (done, resigned) = oneshot::channel();
            let timeout = Duration::from_millis(self.context.config.tick_time_ms.into());
            if self.context.events.send(EventLoopInput::Resign(done)).is_ok() {
                // A timeout is harmless: the other members elect a new leader either way.
                let _ = tokio::time::timeout(timeout, resigned).await;
                quorum.close_links(timeout).await;
            }
        }
        self.abort().await;
    }

    /// Stops the server without notifying its peers, as a crash would. Returns once all its tasks and threads have
    /// exited.
    pub async fn abort(mut self) {
        self.signal_stop();
        self.context.tasks.wait().await;
        if let Some(quorum) = &self.quorum {
            quorum.stop().await;
        }
        self.context.audit.log_server_event("serverStop", telemetry::audit::AuditOutcome::Invoked, |record| record);
        let (threads, audit) = (std::mem::take(&mut self.threads), self.context.audit.clone());
        let (snapshotter, executor) = (Arc::clone(&self.context.snapshotter), self.executor.take());
        // Joining blocks on disk I/O, so keep it off the runtime's worker threads.
        let _ = tokio::task::spawn_blocking(move || {
            // An audit thread whose output is blocked may never exit.
            let is_audit_blocked = !audit.close();
            for thread in threads {
                if !is_audit_blocked || thread.thread().name() != Some(telemetry::audit::THREAD_NAME) {
                    let _ = thread.join();
                }
            }
            // The disk thread has done this already, unless it panicked.
            snapshotter.shutdown();
            executor.into_iter().for_each(ServerTaskExecutor::join);
        })
        .await;
    }

    /// Pauses the event loop until the returned guard is dropped, simulating a process pause. The member processes and
    /// sends no consensus messages. Reads on open connections are still served until the tree counts as stale.
    #[doc(hidden)]
    pub fn pause(&self) -> EventLoopPauseGuard {
        let (release_tx, release_rx) = mpsc::channel();
        // If the event loop has already exited, there is nothing to pause.
        let _ = self.context.events.send(EventLoopInput::Pause(release_rx));
        EventLoopPauseGuard { release_tx }
    }

    fn signal_stop(&self) {
        self.context.stop.cancel();
        self.context.registry.close();
        self.context.tasks.close();
        let _ = self.context.events.send(EventLoopInput::Stop);
    }
}

/// A guard that keeps a server's event loop paused until it is dropped.
#[derive(Debug)]
#[doc(hidden)]
pub struct EventLoopPauseGuard {
    release_tx: mpsc::Sender<()>,
}

impl EventLoopPauseGuard {
    /// Makes the event loop exit without processing the events that were queued during the pause.
    pub fn stop_event_loop(self) {
        // Sending fails only if the event loop has already exited.
        let _ = self.release_tx.send(());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.signal_stop();
    }
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("address", &self.address()).finish_non_exhaustive()
    }
}

/// Returns the startup future as a trait object. The future is large, and every crate that awaited it directly would
/// compile it again, together with the tasks that it spawns.
fn start_boxed(
    config: ServerConfig,
    kept: MembershipKeptOnRestart,
) -> Pin<Box<dyn Future<Output = Result<Server, ServerError>> + Send>> {
    Box::pin(start::start(config, kept))
}

/// Runs a server until `shutdown` completes or the server fails. Starts the server again after a restore over HTTP,
/// after a running member has found damaged files or cannot purge its full disk, and after the operator has
/// accepted a loss.
///
/// Raises the soft limit on open files of the process.
///
/// `shutdown` also interrupts startup. A recovery in progress then finishes in the background and is discarded.
/// `on_started` is called after each start, once the data is loaded and the ports are open, even if there is no leader
/// yet.
///
/// # Errors
/// Returns the errors of [`Server::start`], or [`ServerError::DiskFailed`] if the disk or a server thread fails later.
/// Returns [`ServerError::NotSaved`] if the stop cannot replace missing or damaged data files.
#[doc(hidden)]
pub async fn run(
    mut config: ServerConfig,
    on_started: impl Fn(),
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServerError> {
    capacity::descriptors::raise_soft_limit();
    let mut shutdown = std::pin::pin!(shutdown);
    let mut kept = MembershipKeptOnRestart::default();
    loop {
        let server = tokio::select! {
            started = start_boxed(config.clone(), kept.clone()) => started?,
            () = &mut shutdown => {
                tracing::info!("stopped during startup");
                return Ok(());
            }
        };
        on_started();
        let failed = tokio::select! {
            () = &mut shutdown => false,
            () = server.failed() => true,
        };
        let is_restored = server.context.is_restored();
        let is_damaged = server.context.restart_requested.load(Ordering::Acquire);
        if config.is_distributed() && config.reconfig_enabled {
            // Carry over the current membership: it may differ from the loaded configuration, and a restored tree may
            // have none. Without a leader, a damaged member's tree may be empty or contain an uncommitted
            // reconfiguration, so use Zab's active configuration then.
            let active = server.context.damage.borrow().members.clone().filter(|_| is_damaged);
            let members = active.unwrap_or_else(|| server.context.members());
            // A leader with `standaloneEnabled=false` may have sent a list with one voter. That list must not make this
            // server restart in standalone mode.
            config.standalone_enabled &= members.participant_count() > 1;
            config.ensemble = Some(members);
            // Restart on the address that is bound now, because a reconfig may have moved the client port. After the
            // restart, Zab sees no membership change, so nothing would move the port a second time.
            config.client_address = server.context.address.as_ref().map(|address| *address.borrow());
            kept.own_member = server.quorum.as_deref().and_then(QuorumTransport::own_member);
        }
        let missing = Arc::clone(&server.context.snapshotter.missing);
        server.stop().await;
        if !failed {
            if missing.is_unrepaired() {
                return Err(ServerError::NotSaved);
            }
            tracing::info!("stopped");
            return Ok(());
        }
        if !is_restored && !is_damaged {
            return Err(ServerError::DiskFailed);
        }
    }
}
