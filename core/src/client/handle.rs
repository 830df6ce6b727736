//! The `Client` handle, which is cheap to clone and queues requests for the session task.

use std::borrow::Cow;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use super::call::{Call, ReplyDecodeContext, ReplyDecoder};
use super::chroot::Chroot;
use super::error::ClientErrorCause;
use super::net::connect_string;
use super::net::connector::ServerConnector;
use super::session::request::{
    ClientControlRequestKind, SessionCommand, UnsentRequest, WatchId, WatchKind, WatchRegistration,
};
use super::session::rewatch;
use super::task::chain::CrossSessionClientState;
use super::task::chroot_state::ChrootStatus;
use super::task::close_delay::ClientCloseDelayGuard;
use super::task::completion::CallResultSender;
use super::task::event_queue::WatchEventQueue;
use super::task::executor::ClientTaskSpawner;
use super::task::extensions::ClientExtensionMap;
use super::task::shared::SharedSessionState;
use super::task::trace::RequestTracingSpan;
use super::watch::WatchEventReceiver;
use super::{Error, SessionCredentials, SessionState, SessionStateWatch};
use crate::wire::jute::Encode;
use crate::wire::{Acl, OpCode, Zxid, path};

/// How long work from [`Client::spawn`] may continue after the client has ended. This gives the work time to notify its
/// consumers.
const SPAWN_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A client of a ZooKeeper ensemble. One client can serve a process for its whole life.
///
/// When its session expires, the client starts a new one with the same hosts and credentials. Each call goes to the
/// session that is current when the call is made, and is never moved to another: a call that is still queued at the
/// expiry fails with [`Error::is_session_expired`]. Ephemeral znodes and watches end with their session.
/// [`Client::states`] reports each expiry, and [`Client::bind_session`] keeps a series of calls in one session.
///
/// Clones share the client, as do handles returned by [`Client::chroot`]. Dropping the last handle closes the client in
/// the background; [`Client::close`] closes it and waits. The client is tied to the tokio runtime that created it. When
/// that runtime shuts down, a connected client sends its queued requests and a close request. The shutdown waits up to
/// one second for the server to handle them, except over a custom connector, or in `shutdown_background` on a
/// multi-thread runtime. In both cases, call [`Client::close`] first.
///
/// Every operation queues its request when it is *called*, not when it is awaited. Requests are sent and executed in
/// call order, and stay queued while there is no connection. When the connection is lost, requests that were already
/// sent fail with [`Error::is_connection_loss`], because their outcome is unknown. Requests that are still queued are
/// sent to the next server. The exceptions are streams and `async` methods, such as [`Client::delete_recursive`], which
/// send their requests when they are polled.
#[derive(Clone)]
pub struct Client {
    pub(super) inner: Arc<ClientInner>,
    /// The session that this handle is bound to. `None` if it uses whichever session is current.
    pub(super) bound: Option<Arc<SharedSessionState>>,
    pub(super) chroot: Chroot,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Client")
            .field("session_id", &format_args!("{:#x}", self.session_id()))
            .field("state", &self.state())
            .field("chroot", &self.complete_path("/"))
            .field("is_bound", &self.is_bound())
            .finish_non_exhaustive()
    }
}

/// State shared by all handles of a client. Dropping it closes the client.
#[derive(Debug)]
pub(super) struct ClientInner {
    pub(super) chain: Arc<CrossSessionClientState>,
    pub(super) defaults: ClientRequestSettings,
    pub(super) connector: ServerConnector,
    /// The path of the connect string's chroot and whether that znode exists. `None` if there is no chroot.
    pub(super) chroot_status: Option<Arc<ChrootStatus>>,
    executor: ClientTaskSpawner,
    extensions: ClientExtensionMap,
    watch_serial: AtomicU64,
}

/// A client's defaults and limits for requests.
#[derive(Debug)]
pub(super) struct ClientRequestSettings {
    pub(super) max_request_bytes: usize,
    /// Default ACL for new znodes.
    pub(super) acl: Vec<Acl>,
    /// Whether the client starts a new session after an expiry, so that a failed request can be retried there.
    pub(super) renews_sessions: bool,
}

impl Client {
    pub(super) fn new(
        chain: Arc<CrossSessionClientState>,
        chroot: Chroot,
        defaults: ClientRequestSettings,
        executor: ClientTaskSpawner,
        connector: ServerConnector,
    ) -> Self {
        let inner = ClientInner {
            chain,
            defaults,
            connector,
            chroot_status: chroot.path().map(|path| Arc::new(ChrootStatus::new(path.to_owned()))),
            executor,
            extensions: ClientExtensionMap::default(),
            watch_serial: AtomicU64::new(0),
        };
        Client { inner: Arc::new(inner), bound: None, chroot }
    }

    /// Returns a handle that is bound to the current session. On a bound handle, returns a clone.
    ///
    /// A bound handle never moves to a new session. After an expiry its state stays [`SessionState::Expired`] and all
    /// its calls fail. Use one for calls that depend on an ephemeral znode, and pass one to a recipe that must stop
    /// when the session ends. Like any handle, it keeps the client open.
    ///
    /// The exception is a session created on a read-only server, which cannot own ephemeral znodes. A reconnect
    /// replaces it without an expiry, and the handle continues with a new session ID.
    ///
    /// ```
    /// # use menagerie_core::client::{Client, Error, Version};
    /// # use menagerie_core::wire::CreateMode;
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let session = client.bind_session();
    /// session.create("/master", "", CreateMode::Ephemeral).await?;
    /// session.set_data("/plan", "new", Version::Any).await?; // fails if `/master` has expired
    /// # Ok(()) }
    /// ```
    pub fn bind_session(&self) -> Client {
        self.with_binding(Some(self.shared().into_owned()))
    }

    /// Returns a handle that is bound to the client's newest session, even if this handle is bound to an older one.
    ///
    /// Does not wait for that session to be established; calls are queued until it is. Once an error or a state has
    /// reported an expiry, this method never returns the expired session.
    ///
    /// # Errors
    /// Fails if the client has ended: it was closed, authentication failed, or its
    /// [single session](super::ClientBuilder::single_session) has expired.
    pub fn current_session(&self) -> Result<Client, Error> {
        Ok(self.with_binding(Some(self.inner.chain.usable().map_err(Error::new)?)))
    }

    /// Returns a handle with the same chroot that uses whichever session is current, like the one from `connect`.
    pub fn unbound(&self) -> Client {
        self.with_binding(None)
    }

    /// Returns `true` if this handle is [bound](Client::bind_session) to one session.
    pub fn is_bound(&self) -> bool {
        self.bound.is_some()
    }

    /// Returns `true` if no call through this handle can succeed any more.
    ///
    /// That is so once the client is closed or its authentication has failed. An expiry ends only
    /// [bound](Client::bind_session) handles and [single-session](super::ClientBuilder::single_session) clients.
    pub fn has_ended(&self) -> bool {
        self.state().is_session_over()
    }

    fn with_binding(&self, bound: Option<Arc<SharedSessionState>>) -> Client {
        Client { inner: Arc::clone(&self.inner), bound, chroot: self.chroot.clone() }
    }

    /// Returns a handle whose paths are relative to `path`. It is bound to a session if this handle is.
    ///
    /// Chroots can be nested. The znode at `path` does not have to exist, but creating znodes under it fails until it
    /// does.
    ///
    /// # Errors
    /// Fails if `path` is not a valid path.
    pub fn chroot(&self, path: &str) -> Result<Client, Error> {
        Ok(Client { chroot: self.chroot.nested(path)?, ..self.clone() })
    }

    /// Returns a handle like this one without any chroot. Use it for ensemble-wide znodes such as the
    /// configuration and quotas.
    pub fn whole_tree(&self) -> Client {
        Client { chroot: Chroot::root(), ..self.clone() }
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

    /// Returns the state of this handle's session.
    ///
    /// Unless it is [bound to one session](Client::bind_session), a handle moves to the new session at once, so an
    /// expiry shows here as [`SessionState::Connecting`]. Use [`Client::states`] to observe expiries.
    pub fn state(&self) -> SessionState {
        self.bound.as_ref().map_or_else(|| self.inner.chain.current_state(), |session| session.state.get())
    }

    /// Subscribes to changes of the state, including every expiry from now on.
    pub fn states(&self) -> SessionStateWatch {
        self.bound.as_ref().map_or(&self.inner.chain.state, |session| &session.state).subscribe()
    }

    /// Returns the credentials needed to resume the session elsewhere, or `None` until a new session is established.
    pub fn session(&self) -> Option<SessionCredentials> {
        self.shared().published().session.credentials
    }

    /// Returns the session ID, or 0 until a new session is established. It is the owner in the
    /// [`Stat`](crate::wire::Stat) of the session's ephemeral znodes.
    pub fn session_id(&self) -> i64 {
        self.session().map_or(0, |session| session.id)
    }

    /// Returns the negotiated session timeout, or the requested one before a session is established.
    pub fn negotiated_timeout(&self) -> Duration {
        self.shared().published().session.timeout
    }

    /// Returns the highest zxid seen in the reply to an operation. Pings and watch events do not advance it, and after
    /// a reconnect it stays unchanged until all watches are restored.
    pub fn last_zxid(&self) -> Zxid {
        self.shared().published().session.last_zxid
    }

    /// Returns the time until which the session is known to be valid: the send time of the last acknowledged request
    /// plus the negotiated timeout.
    ///
    /// After that time the session may have expired, and another client may own any resource that its ephemeral znodes
    /// protected, even while [`Client::state`] is still [`SessionState::Suspended`]. Returns `None` before a session is
    /// established and after it has ended. An unbound handle reports on its newest session, so ask the
    /// [bound](Client::bind_session) handle that created the znodes. A resumed session reports `None` until the
    /// server has answered its first request or ping. An idle client sends that ping within a third of the timeout.
    ///
    /// The session can end earlier in these cases. To be safe in all of them, make the protected resource reject stale
    /// fencing tokens (a czxid, for example).
    ///
    /// - The server is partitioned from the leader. It keeps answering pings until it notices, for up to `syncLimit` ×
    ///   `tickTime`, and the leader sees none of them. The last ping that the leader saw can be older still by one ping
    ///   interval, a third of the session timeout. Subtract both durations to allow for this case.
    /// - The server applies a long backlog of writes ahead of a `reconfig`, and reports no sessions meanwhile.
    /// - The session was resumed with a longer timeout than it was created with. A new leader or a restarted server
    ///   uses the first timeout until the client has reconnected.
    /// - The client was paused for about a session timeout. A follower can then answer its next ping just before the
    ///   leader expires the session.
    /// - An operator ends the session.
    ///
    /// On Linux and Android, the returned instant moves earlier by the time the machine has slept, because the
    /// monotonic clock stops during sleep.
    ///
    /// Replies from a read-only server ([`SessionState::ConnectedReadOnly`]) do not extend this time, because that
    /// server cannot know whether the quorum has expired the session.
    pub fn valid_until(&self) -> Option<Instant> {
        self.shared().published().valid_until.and_then(|until| self.inner.chain.clock.instant(until))
    }

    /// Closes the client and waits for the server to confirm, at which point the session's ephemeral znodes are
    /// deleted.
    ///
    /// This ends all handles of the client and everything that uses them. It closes the current session even if this
    /// handle is bound to an earlier one, and no new session follows.
    ///
    /// Earlier calls complete first, and later calls fail with [`Error::is_closed`]. Closing a closed client does
    /// nothing. Dropping the last handle of a client also closes it, but does not wait for pending cleanup.
    /// Earlier calls also fail with [`Error::is_closed`] if they cannot be sent, for example because the client has not
    /// reached a server yet.
    ///
    /// Pending cleanup, such as the release of a dropped durable lock, gets up to five seconds to finish first. The
    /// client still accepts calls during that time. See [`Client::delay_close`].
    ///
    /// # Errors
    /// Fails with [`Error::is_connection_loss`] if no server confirms within one round of all hosts, or at most the
    /// session timeout. The client is closed regardless. While its runtime is running, it keeps trying in the
    /// background until the session timeout has passed and the ensemble expires the session itself.
    ///
    /// Fails with the server's error code if the server refuses the close, for example because it requires a login. The
    /// client is closed, but the session stays open until it expires.
    ///
    /// # Cancel safety
    /// Dropping the future after its first poll does not cancel the close.
    pub async fn close(&self) -> Result<(), Error> {
        let (completion, receiver) = CallResultSender::channel(self.trace(OpCode::CloseSession, ""));
        let chain = Arc::clone(&self.inner.chain);
        self.inner.executor.after_close_delays(move || chain.close(Some(completion)));
        let result = receiver.await;
        // Wait until the whole client has ended. If the session expired before it handled the close, the client has
        // already created a replacement session, which is closed before it connects.
        self.inner.chain.state.subscribe().ended().await;
        match result {
            Ok(Ok(_)) | Err(_) => Ok(()),
            Ok(Err(cause)) => Err(Error::for_call(cause, OpCode::CloseSession, "")),
        }
    }

    /// Postpones the closing of this client until the returned guard is dropped, but by at most five seconds.
    ///
    /// Hold the guard in [spawned](Client::spawn) work that deletes persistent znodes. It delays [`Client::close`], and
    /// also the shutdown of the runtime that created the client if the client has a dedicated thread.
    pub fn delay_close(&self) -> ClientCloseDelayGuard {
        self.inner.executor.delay_close()
    }

    /// Shuts down this client without closing its session, and returns the credentials for [`Client::resume`].
    ///
    /// The session's ephemeral znodes remain for the session timeout. Pending and later calls fail, and watches end.
    /// Prefer this to resuming from [`Client::session`], which leaves two clients that keep taking the session from
    /// each other.
    ///
    /// # Errors
    /// Fails with [`Error::is_closed`], [`Error::is_session_expired`] or [`Error::is_auth_failed`] if the session has
    /// ended, is closing, or was never established. If the session has expired, the client continues with its new
    /// session. If no session was established yet, the client is shut down although the call fails.
    ///
    /// # Cancel safety
    /// Dropping the future after its first poll does not cancel the shutdown.
    pub async fn detach(&self) -> Result<SessionCredentials, Error> {
        let (completion, receiver) = CallResultSender::channel(self.trace(OpCode::CloseSession, ""));
        let shared = self.shared();
        if shared.commands.send(SessionCommand::Detach(Some(completion))).is_err() {
            return Err(Error::new(shared.end_cause()));
        }
        match receiver.await {
            Ok(Ok(_)) => shared.published().session.credentials.ok_or_else(|| Error::new(shared.end_cause())),
            Ok(Err(cause)) => Err(Error::new(cause)),
            Err(_) => Err(Error::new(shared.end_cause())),
        }
    }

    /// Replaces the list of servers, for example after a reconfiguration. The format is that of [`Client::connect`],
    /// without a chroot. Later sessions use the new list too. Passing the same hosts again has no effect.
    ///
    /// If all clients get the same list, they rebalance evenly with as few moves as possible. A client that moves first
    /// waits up to a third of the session timeout for its outstanding replies, so calls do not normally fail. It is
    /// then briefly [`SessionState::Suspended`].
    ///
    /// # Errors
    /// Fails without any change if the list is invalid or has a chroot, or if this handle has ended.
    pub fn set_hosts(&self, hosts: impl AsRef<str>) -> Result<(), Error> {
        let (hosts, chroot) = connect_string::parse(hosts.as_ref())?;
        if chroot != Chroot::root() {
            return Err(Error::invalid("the new server list must not contain a chroot"));
        }
        if self.has_ended() {
            return Err(Error::new(self.shared().end_cause()));
        }
        self.inner.chain.set_hosts(hosts).map_err(Error::new)
    }

    /// Makes the session reconnect, unless its current connection is one of its first `connections` connections.
    ///
    /// The handshake reveals whether the session still exists. Only for `menagerie_recipes::testing`.
    #[doc(hidden)]
    pub fn reconnect_if_newer(&self, connections: u64) {
        let _session_ended = self.shared().commands.send(SessionCommand::ReconnectIfNewer { connections });
    }

    /// Returns a weak handle, which does not keep the client open. It is bound to a session if this handle is.
    pub fn downgrade(&self) -> WeakClient {
        let bound = self.bound.as_ref().map(Arc::downgrade);
        WeakClient { inner: Arc::downgrade(&self.inner), bound, chroot: self.chroot.clone() }
    }

    /// Returns the [default ACL](super::ClientBuilder::acl) of the znodes that this client creates.
    pub fn default_acl(&self) -> &[Acl] {
        &self.inner.defaults.acl
    }

    /// Returns this session's value of type `T`, creating it with `init` on first use.
    ///
    /// All handles share the value while they use the same session, and a new session starts without it. It is dropped
    /// once the session has ended and no handle refers to it. Store a [`WeakClient`] in it, because a [`Client`] would
    /// keep the client open forever. `init` must not call `extension`.
    pub fn extension<T: Send + Sync + 'static>(&self, init: impl FnOnce() -> T) -> Arc<T> {
        self.shared().extensions.get_or_init(init)
    }

    /// Returns this client's value of type `T`, creating it with `init` on first use. Unlike with
    /// [`Client::extension`], all sessions share the value. It is dropped with the client's last handle, so it must not
    /// hold a [`Client`]. `init` must not call `client_extension`.
    pub fn client_extension<T: Send + Sync + 'static>(&self, init: impl FnOnce() -> T) -> Arc<T> {
        self.inner.extensions.get_or_init(init)
    }

    /// Spawns background work that belongs to the client. Can be called from any thread.
    ///
    /// With [dedicated threads](super::ClientBuilder::dedicated_thread), `work` runs even while the application's
    /// runtime is blocked. It shares a thread with other such work, but cannot delay heartbeats.
    ///
    /// `work` is dropped if it is still running one second after the client has ended, or when the runtime that created
    /// the client shuts down.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(work));
    }

    /// The body of [`Client::spawn`]. It is not generic, so tokio's task code is compiled once, not for each caller.
    fn spawn_boxed(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let ended = Arc::clone(&self.inner.chain.ended);
        let grace_period = async move {
            let _closed = ended.acquire().await;
            tokio::time::sleep(SPAWN_GRACE_PERIOD).await;
        };
        self.inner.executor.spawn_background(async move {
            tokio::select! {
                biased;
                () = work => {}
                () = grace_period => {}
            }
        });
    }

    /// Like [`Client::spawn`], but runs `work` on the thread that sends heartbeats, where application code cannot delay
    /// it. `work` must never block or call application code, and must end by itself once the client has ended.
    #[doc(hidden)]
    pub fn spawn_on_session_thread(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.inner.executor.spawn(work);
    }

    /// Returns the session that this handle's next call goes to.
    pub(super) fn shared(&self) -> Cow<'_, Arc<SharedSessionState>> {
        self.bound.as_ref().map_or_else(|| Cow::Owned(self.inner.chain.current()), Cow::Borrowed)
    }
}

/// The argument of `Client::submit`: a request record that has not been serialized yet, with its opcode and the details
/// that the session needs to handle the reply.
pub(super) struct UnencodedClientRequest<'a, R> {
    pub(super) op: OpCode,
    pub(super) write: bool,
    pub(super) special: Option<ClientControlRequestKind>,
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
        self.submit(UnencodedClientRequest { op, write: false, special: None, path, record, watch: None }, decode_reply)
    }

    /// Queues a write of `path`.
    pub(super) fn write<T>(
        &self,
        op: OpCode,
        path: &str,
        record: impl Encode,
        decode_reply: ReplyDecoder<T>,
    ) -> Call<T> {
        self.submit(UnencodedClientRequest { op, write: true, special: None, path, record, watch: None }, decode_reply)
    }

    /// Queues a request.
    pub(super) fn submit<T, R: Encode>(
        &self,
        outgoing: UnencodedClientRequest<'_, R>,
        decode_reply: ReplyDecoder<T>,
    ) -> Call<T> {
        self.submit_to(&self.shared(), outgoing, decode_reply)
    }

    /// Queues a request in the given session.
    pub(super) fn submit_to<T, R: Encode>(
        &self,
        session: &SharedSessionState,
        outgoing: UnencodedClientRequest<'_, R>,
        decode_reply: ReplyDecoder<T>,
    ) -> Call<T> {
        let UnencodedClientRequest { op, write, special, path, record, watch } = outgoing;
        let mut request = UnsentRequest::new(op, write, special, &record);
        // A watch must also fit in `setWatches`. Otherwise the server would close every later connection.
        let restore_bytes = watch.map_or(0, |_| rewatch::single_watch_bytes(&self.chroot.to_server_path(path)));
        if let Err(error) = self.check_request_size(op, path, restore_bytes.max(request.frame.len() - 4)) {
            return Call::failed(error);
        }
        let (completion, receiver) = CallResultSender::channel(self.trace(op, path));
        let chroot_status = self.inner.chroot_status.clone();
        let is_create = matches!(op, OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl);
        let is_chroot_check = |chroot_status: &Arc<ChrootStatus>| {
            (op == OpCode::Exists || is_create) && *self.chroot.to_server_path(path) == *chroot_status.path()
        };
        let withdrawn = is_create.then(Arc::default);
        request.responder = Some(
            completion
                .with_chroot_status(chroot_status.clone().filter(is_chroot_check))
                .with_withdrawn_flag(withdrawn.clone()),
        );
        let registration = watch.map(|kind| Box::new(self.register(session, kind, path)));
        request.watch = registration.as_ref().map(|registration| WatchRegistration {
            id: registration.id.clone(),
            watcher: Arc::clone(&registration.queue),
        });
        let meta = ReplyDecodeContext {
            op,
            path: path.into(),
            write,
            request_bytes: request.frame.len() - 4,
            follows_renewal: self.bound.is_none() && self.inner.defaults.renews_sessions,
            chroot: self.chroot.clone(),
            registration,
            chroot_status,
            multi_ops: None,
            withdrawn,
        };
        match session.commands.send(SessionCommand::Submit(request)) {
            Ok(()) => Call::waiting(meta, receiver, decode_reply),
            Err(_session_ended) => Call::failed(meta.error(session.end_cause())),
        }
    }

    /// Fails if the `length` of a request's frame, without its 4-byte prefix, exceeds the client's limit.
    pub(super) fn check_request_size(&self, op: OpCode, path: &str, length: usize) -> Result<(), Error> {
        let limit = self.inner.defaults.max_request_bytes;
        if length > limit {
            let cause =
                ClientErrorCause::Invalid(format!("a request of {length} bytes is above the limit of {limit}").into());
            return Err(Error::for_call(cause, op, path));
        }
        Ok(())
    }

    /// Validates `path` as the server would for a write, and returns the server path.
    pub(super) fn server_path(&self, op: OpCode, path: &str) -> Result<String, Error> {
        path::validate(path)
            .map_err(|error| Error::for_call(ClientErrorCause::Invalid(error.to_string().into()), op, path))?;
        Ok(self.complete_path(path))
    }

    /// Calls `submit` with the server path of `path`. If `path` is invalid, returns a failed call instead.
    pub(super) fn with_server_path<T>(
        &self,
        op: OpCode,
        path: &str,
        submit: impl FnOnce(String) -> Call<T>,
    ) -> Call<T> {
        self.server_path(op, path).map_or_else(Call::failed, submit)
    }

    fn register(&self, session: &SharedSessionState, kind: WatchKind, path: &str) -> WatchEventReceiver {
        let one_shot = !matches!(kind, WatchKind::Persistent | WatchKind::PersistentRecursive);
        let serial = self.inner.watch_serial.fetch_add(1, Ordering::Relaxed);
        WatchEventReceiver {
            queue: Arc::new(WatchEventQueue::new(one_shot)),
            id: WatchId { path: self.chroot.to_server_path(path).into(), kind, serial },
            chroot: self.chroot.clone(),
            commands: session.commands.clone(),
        }
    }

    fn trace(&self, op: OpCode, path: &str) -> Option<Box<RequestTracingSpan>> {
        let server_path = || if path.is_empty() { "".into() } else { self.chroot.to_server_path(path) };
        RequestTracingSpan::begin(op, || self.session_id(), server_path)
    }
}

impl Drop for ClientInner {
    fn drop(&mut self) {
        self.chain.close(None);
    }
}

/// A client handle that does not keep the client open.
#[derive(Debug, Clone)]
pub struct WeakClient {
    inner: Weak<ClientInner>,
    /// The session that the handle is bound to, if any. The pointer is weak because a `WeakClient` may be stored in
    /// that session's extensions, which would form a cycle.
    bound: Option<Weak<SharedSessionState>>,
    chroot: Chroot,
}

impl WeakClient {
    /// Returns the handle, or `None` if the client's last handle was dropped.
    ///
    /// For a bound handle, also returns `None` once its session has been replaced and no other handle is bound to it.
    pub fn upgrade(&self) -> Option<Client> {
        let bound = match &self.bound {
            Some(session) => Some(session.upgrade()?),
            None => None,
        };
        Some(Client { inner: self.inner.upgrade()?, bound, chroot: self.chroot.clone() })
    }
}
