//! The `Client` handle, which is cheap to clone and queues requests for the session task.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use super::call::{Call, CallMeta, ReplyDecoder};
use super::chroot::Chroot;
use super::error::ErrorCause;
use super::net::connect_string;
use super::session::request::{QueuedRequest, SessionCommand, SpecialRequestKind, WatchId, WatchKind, WatchRequest};
use super::settings::ReopenSettings;
use super::task::chroot_state::ChrootStatus;
use super::task::completion::CallCompletion;
use super::task::event_queue::WatchEventQueue;
use super::task::executor::SessionExecutor;
use super::task::published::PublishedStatus;
use super::task::shared::{CommandSender, SharedSessionState};
use super::task::trace::RequestTrace;
use super::watch::WatchRegistration;
use super::{Error, SessionCredentials, State, StateWatch};
use crate::wire::jute::Encode;
use crate::wire::{Acl, OpCode, Zxid, path};

/// A client session with a ZooKeeper ensemble.
///
/// Clones share the session, as do handles returned by [`Client::chroot`]. Dropping the last handle closes the session
/// in the background; [`Client::close`] closes it and waits. The session is tied to the tokio runtime that created it.
/// When that runtime shuts down, the client sends a close request if it can do so without waiting.
///
/// Every operation queues its request when it is *called*, not when it is awaited. Requests are sent and executed in
/// call order, and stay queued while there is no connection. When the connection is lost, requests that were already
/// sent fail with [`Error::is_connection_loss`], because their outcome is unknown. Requests that are still queued are
/// sent to the next server.
#[derive(Debug, Clone)]
pub struct Client {
    pub(super) inner: Arc<ClientInner>,
    pub(super) chroot: Chroot,
}

/// State shared by all clones of a client. Dropping it closes the session.
#[derive(Debug)]
pub(super) struct ClientInner {
    pub(super) shared: Arc<SharedSessionState>,
    pub(super) commands: CommandSender,
    pub(super) defaults: RequestDefaults,
    /// Runs the session's tasks.
    pub(super) executor: SessionExecutor,
    /// Settings that `reopen` uses for a new session.
    pub(super) settings: ReopenSettings,
    /// The path of the connect string's chroot and whether that znode exists. `None` if there is no chroot.
    pub(super) chroot_status: Option<Arc<ChrootStatus>>,
    extensions: Mutex<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>,
    watch_serial: AtomicU64,
}

/// Per-session defaults and limits for requests.
#[derive(Debug)]
pub(super) struct RequestDefaults {
    pub(super) max_request_bytes: usize,
    /// Default ACL for new znodes.
    pub(super) acl: Vec<Acl>,
}

impl Client {
    pub(super) fn new(
        shared: Arc<SharedSessionState>,
        commands: CommandSender,
        chroot: Chroot,
        defaults: RequestDefaults,
        executor: SessionExecutor,
        settings: ReopenSettings,
    ) -> Self {
        let inner = ClientInner {
            shared,
            commands,
            defaults,
            executor,
            settings,
            chroot_status: chroot.path().map(|path| Arc::new(ChrootStatus::new(path.to_owned()))),
            extensions: Mutex::default(),
            watch_serial: AtomicU64::new(0),
        };
        Client { inner: Arc::new(inner), chroot }
    }

    /// Returns a handle to the same session whose paths are relative to `path`.
    ///
    /// Chroots can be nested. The znode at `path` does not have to exist, but creating znodes under it fails until it
    /// does.
    ///
    /// # Errors
    /// Fails if `path` is not a valid path.
    pub fn chroot(&self, path: &str) -> Result<Client, Error> {
        Ok(Client { inner: Arc::clone(&self.inner), chroot: self.chroot.nested(path)? })
    }

    /// Returns a handle to the same session without any chroot. Use it for ensemble-wide znodes such as the
    /// configuration and quotas.
    pub fn whole_tree(&self) -> Client {
        Client { inner: Arc::clone(&self.inner), chroot: Chroot::root() }
    }

    /// Returns `path` with this handle's chroot prepended, which is the path that the server sees.
    ///
    /// ```
    /// # use menagerie_core::client::Client;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), menagerie_core::client::Error> {
    /// let client = Client::builder().hosts("127.0.0.1:2181/app").connect_lazily()?;
    /// assert_eq!(client.complete_path("/config"), "/app/config");
    /// assert_eq!(client.whole_tree().complete_path("/config"), "/config");
    /// # Ok(()) }
    /// ```
    pub fn complete_path(&self, path: &str) -> String {
        self.chroot.to_server_path(path).into_owned()
    }

    /// Returns the current session state.
    pub fn state(&self) -> State {
        *self.inner.shared.state.borrow()
    }

    /// Subscribes to changes of the session state.
    pub fn states(&self) -> StateWatch {
        StateWatch::new(self.inner.shared.state.subscribe())
    }

    /// Returns the credentials needed to resume the session elsewhere, or `None` until a new session is established.
    pub fn session(&self) -> Option<SessionCredentials> {
        self.published().session.credentials
    }

    /// Returns the session ID, or 0 until a new session is established. It is the owner in the
    /// [`Stat`](crate::wire::Stat) of the session's ephemeral znodes.
    pub fn session_id(&self) -> i64 {
        self.session().map_or(0, |session| session.id)
    }

    /// Returns the negotiated session timeout, or the requested one before a session is established.
    pub fn negotiated_timeout(&self) -> Duration {
        self.published().session.timeout
    }

    /// Returns the highest zxid seen in a reply.
    pub fn last_zxid(&self) -> Zxid {
        self.published().session.last_zxid
    }

    /// Returns the time until which the session is known to be valid: the send time of the last acknowledged request
    /// plus the negotiated timeout.
    ///
    /// After that time the session may have expired, and another client may own any resource that its ephemeral znodes
    /// protected, even while [`Client::state`] is still [`State::Suspended`]. Returns `None` before a session is
    /// established and after it has ended.
    ///
    /// A standalone server keeps the session at least until this time. An ensemble can expire it earlier in one case. A
    /// server that is partitioned from the leader keeps answering pings until it notices, for up to `syncLimit` ×
    /// `tickTime`, and the leader sees none of them. The last ping that the leader saw can be older still by one ping
    /// interval, a third of the session timeout. To be safe, subtract both durations, or make the protected resource
    /// reject stale fencing tokens (a czxid, for example).
    ///
    /// On Linux and Android, the returned instant moves earlier by the time the machine has slept, because the
    /// monotonic clock stops during sleep.
    ///
    /// Replies from a read-only server ([`State::ConnectedReadOnly`]) do not extend this time, because that server
    /// cannot know whether the quorum has expired the session.
    pub fn valid_until(&self) -> Option<Instant> {
        self.published().valid_until.and_then(|until| self.inner.shared.clock.instant(until))
    }

    /// Closes the session and waits for the server to confirm, at which point the session's ephemeral znodes are
    /// deleted.
    ///
    /// Earlier calls complete first, and later calls fail with [`Error::is_closed`]. Closing a closed client does
    /// nothing. Dropping the last clone of a client closes it in the same way.
    ///
    /// # Errors
    /// Fails with [`Error::is_connection_loss`] if no server confirms within one round of all hosts, or at most the
    /// session timeout. The client is closed regardless. While its runtime is running, it keeps trying in the
    /// background until the session timeout has passed and the ensemble expires the session itself.
    ///
    /// # Cancel safety
    /// Dropping the future does not cancel the close.
    pub async fn close(&self) -> Result<(), Error> {
        let (completion, receiver) = CallCompletion::channel(self.trace(OpCode::CloseSession, ""));
        if self.inner.commands.send(SessionCommand::Close(Some(completion))).is_err() {
            return Ok(());
        }
        match receiver.await {
            Ok(Ok(_)) | Err(_) => Ok(()),
            Ok(Err(cause)) => Err(Error::for_call(cause, OpCode::CloseSession, "")),
        }
    }

    /// Shuts down this client without closing its session, and returns the credentials for [`Client::resume`].
    ///
    /// The session's ephemeral znodes remain for the session timeout. Pending and later calls fail, and watches end.
    /// Prefer this to resuming from [`Client::session`], which leaves two clients that keep taking the session from
    /// each other.
    ///
    /// # Errors
    /// Fails with [`Error::is_closed`] or [`Error::is_session_expired`] if the session has ended, is closing, or was
    /// never established.
    ///
    /// # Cancel safety
    /// Dropping the future does not cancel the shutdown.
    pub async fn detach(&self) -> Result<SessionCredentials, Error> {
        let (completion, receiver) = CallCompletion::channel(self.trace(OpCode::CloseSession, ""));
        if self.inner.commands.send(SessionCommand::Detach(Some(completion))).is_err() {
            return Err(Error::new(self.end_cause()));
        }
        match receiver.await {
            Ok(Ok(_)) => self.session().ok_or_else(|| Error::new(self.end_cause())),
            Ok(Err(cause)) => Err(Error::new(cause)),
            Err(_) => Err(Error::new(self.end_cause())),
        }
    }

    /// Replaces the list of servers, for example after a reconfiguration. The format is that of [`Client::connect`],
    /// without a chroot.
    ///
    /// If all clients get the same list, they rebalance evenly with as few moves as possible. A client that moves first
    /// waits up to a third of the session timeout for its outstanding replies, so calls do not normally fail. It is
    /// then briefly [`State::Suspended`].
    ///
    /// # Errors
    /// Fails without any change if the list is invalid or has a chroot, or if the session has ended.
    pub fn set_hosts(&self, hosts: impl AsRef<str>) -> Result<(), Error> {
        let text = hosts.as_ref();
        let (hosts, chroot) = connect_string::parse(text)?;
        if chroot != Chroot::root() {
            return Err(Error::invalid("the new server list must not contain a chroot"));
        }
        if self.state().is_final() || self.inner.commands.send(SessionCommand::SetHosts(hosts)).is_err() {
            return Err(Error::new(self.end_cause()));
        }
        // Keep the chroot in the connect string that `reopen` uses.
        let root = self.inner.chroot_status.as_ref().map(|root| root.path()).unwrap_or_default();
        self.inner.settings.set_hosts(&format!("{}{root}", text.trim_end_matches('/')));
        Ok(())
    }

    /// Returns a weak handle, which does not keep the session open.
    pub fn downgrade(&self) -> WeakClient {
        WeakClient { inner: Arc::downgrade(&self.inner), chroot: self.chroot.clone() }
    }

    /// Returns the session's value of type `T`, creating it with `init` on first use.
    ///
    /// All clones and chroots share the value, and it is dropped with the last of them. Store a [`WeakClient`] in it,
    /// because a [`Client`] would keep the session open forever. `init` must not call `extension`.
    pub fn extension<T: Send + Sync + 'static>(&self, init: impl FnOnce() -> T) -> Arc<T> {
        let mut extensions = self.inner.extensions.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(value) = extensions.get(&TypeId::of::<T>()).cloned().and_then(|value| value.downcast().ok()) {
            return value;
        }
        let value = Arc::new(init());
        extensions.insert(TypeId::of::<T>(), Arc::clone(&value) as Arc<dyn Any + Send + Sync>);
        value
    }

    /// Spawns `work` on the runtime of the session task. Can be called from any thread.
    ///
    /// Use it for background work that belongs to the session and must outlive the caller's runtime. If the session's
    /// runtime has shut down, `work` is dropped.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.inner.executor.spawn(work);
    }

    pub(super) fn published(&self) -> PublishedStatus {
        *self.inner.shared.published.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A request about to be queued.
pub(super) struct OutgoingRequest<'a, R> {
    pub(super) op: OpCode,
    pub(super) write: bool,
    pub(super) special: Option<SpecialRequestKind>,
    /// The path as the application passed it.
    pub(super) path: &'a str,
    pub(super) record: R,
    pub(super) watch: Option<WatchKind>,
}

impl Client {
    /// Queues a read of `path`.
    pub(super) fn read<T>(
        &self,
        op: OpCode,
        path: &str,
        record: impl Encode,
        decode_reply: ReplyDecoder<T>,
    ) -> Call<T> {
        self.submit(OutgoingRequest { op, write: false, special: None, path, record, watch: None }, decode_reply)
    }

    /// Queues a write of `path`.
    pub(super) fn write<T>(
        &self,
        op: OpCode,
        path: &str,
        record: impl Encode,
        decode_reply: ReplyDecoder<T>,
    ) -> Call<T> {
        self.submit(OutgoingRequest { op, write: true, special: None, path, record, watch: None }, decode_reply)
    }

    /// Queues a request.
    pub(super) fn submit<T, R: Encode>(
        &self,
        outgoing: OutgoingRequest<'_, R>,
        decode_reply: ReplyDecoder<T>,
    ) -> Call<T> {
        let OutgoingRequest { op, write, special, path, record, watch } = outgoing;
        let mut request = QueuedRequest::new(op, write, special, &record);
        let length = request.frame.len() - 4;
        if length > self.inner.defaults.max_request_bytes {
            let limit = self.inner.defaults.max_request_bytes;
            return Call::failed(Error::for_call(
                ErrorCause::Invalid(format!("a request of {length} bytes is above the limit of {limit}").into()),
                op,
                path,
            ));
        }
        let (completion, receiver) = CallCompletion::channel(self.trace(op, path));
        let chroot_status = self.inner.chroot_status.clone();
        let is_chroot_check = |chroot_status: &Arc<ChrootStatus>| {
            op == OpCode::Exists && *self.chroot.to_server_path(path) == *chroot_status.path()
        };
        let is_create = matches!(op, OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl);
        let withdrawn = is_create.then(Arc::default);
        request.responder = Some(
            completion
                .with_chroot_status(chroot_status.clone().filter(is_chroot_check))
                .with_withdrawn_flag(withdrawn.clone()),
        );
        let registration = watch.map(|kind| Box::new(self.register(kind, path)));
        request.watch = registration
            .as_ref()
            .map(|registration| WatchRequest { id: registration.id.clone(), watcher: Arc::clone(&registration.queue) });
        let meta = CallMeta {
            op,
            path: path.into(),
            write,
            chroot: self.chroot.clone(),
            registration,
            chroot_status,
            multi_ops: None,
            withdrawn,
        };
        match self.inner.commands.send(SessionCommand::Submit(request)) {
            Ok(()) => Call::waiting(meta, receiver, decode_reply),
            Err(_session_ended) => Call::failed(meta.error(self.end_cause())),
        }
    }

    /// Validates `path` as the server would for a write, and returns the server path. If it is invalid, returns a
    /// failed call.
    pub(super) fn server_path<T>(&self, op: OpCode, path: &str) -> Result<String, Call<T>> {
        match path::validate(path) {
            Ok(()) => Ok(self.chroot.to_server_path(path).into_owned()),
            Err(error) => Err(Call::failed(Error::for_call(ErrorCause::Invalid(error.to_string().into()), op, path))),
        }
    }

    fn register(&self, kind: WatchKind, path: &str) -> WatchRegistration {
        let one_shot = !matches!(kind, WatchKind::Persistent | WatchKind::PersistentRecursive);
        let serial = self.inner.watch_serial.fetch_add(1, Ordering::Relaxed);
        WatchRegistration {
            queue: Arc::new(WatchEventQueue::new(one_shot)),
            id: WatchId { path: self.chroot.to_server_path(path).into(), kind, serial },
            chroot: self.chroot.clone(),
            commands: self.inner.commands.clone(),
        }
    }

    fn trace(&self, op: OpCode, path: &str) -> Option<Box<RequestTrace>> {
        let server_path = || if path.is_empty() { "".into() } else { self.chroot.to_server_path(path) };
        RequestTrace::begin(op, || self.session_id(), server_path)
    }

    fn end_cause(&self) -> ErrorCause {
        ErrorCause::from_final_state(self.state())
    }
}

impl Drop for ClientInner {
    fn drop(&mut self) {
        // Sending fails only if the session has already ended.
        let _session_ended = self.commands.send(SessionCommand::Close(None));
    }
}

/// A client handle that does not keep the session open.
#[derive(Debug, Clone)]
pub struct WeakClient {
    inner: Weak<ClientInner>,
    chroot: Chroot,
}

impl WeakClient {
    /// Returns the client, or `None` if its last clone was dropped.
    pub fn upgrade(&self) -> Option<Client> {
        Some(Client { inner: self.inner.upgrade()?, chroot: self.chroot.clone() })
    }
}
