//! The session task. It owns the stream and the timer, feeds the `ClientSessionStateMachine` and executes
//! its outputs. After an expiry it continues with the client's next session.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::time::{Instant, Sleep};

use super::chain::CrossSessionClientState;
use super::clock::SleepAwareInstant;
use super::completion::CallResultSender;
use super::event_queue::WatchEventQueue;
use super::published::SessionDriverStatus;
use super::shared::{SessionDriverCommand, SessionDriverCommandReceiver, SharedSessionState, UnstartedSession};
use crate::client::SessionState;
use crate::client::error::unavailable;
use crate::client::net::connector::{ClientTransportStream, ServerConnector, StreamAndSaslExchange, next_completed};
use crate::client::net::linger::LingeringSocketSet;
use crate::client::net::probe::{self, SrvrServingState};
use crate::client::session::request::{ApplicationWatchSink, CallResponder, SessionCommand, TimeSinceSessionStart};
use crate::client::session::{ClientSessionDetails, ClientSessionStateMachine, SessionOutput};
use crate::wire::HostPort;

/// Size of a new read buffer. Large enough to handle the replies of a whole pipeline in one read.
const READ_BUFFER_BYTES: usize = 64 * 1024;
/// The read buffer is grown when fewer than this many bytes are free.
const MIN_READ_BUFFER_SPACE: usize = 8 * 1024;
/// Maximum number of parallel connection attempts. At the limit, the oldest unprotected attempt is cancelled.
const MAX_PARALLEL_ATTEMPTS: usize = 24;
/// Number of the oldest connection attempts that are not cancelled when `MAX_PARALLEL_ATTEMPTS` is reached.
///
/// At that limit, any other attempt is replaced within a few seconds. A DNS lookup can take longer while a name server
/// is down, so without this exception every attempt could be cancelled.
const PROTECTED_ATTEMPTS: usize = 8;
/// Time limit of a connection attempt, so that hung attempts do not stay protected forever.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of commands handled per event-loop iteration, so that socket I/O is not starved.
const MAX_COMMANDS_PER_ITERATION: usize = 4096;

/// Which expiries make the client start a new session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionRenewalPolicy {
    Always,
    /// Start a new session only if this client was connected to the expired one. `ClientBuilder::connect` uses this, so
    /// that it fails if the session to resume has already expired.
    OnceConnected,
    Never,
}

/// Returns the task that runs a client's sessions, starting with `first`, until the client ends.
///
/// The driver is created before the first poll, so that dropping the task ends the client even if it never ran.
pub(crate) fn run(
    first: UnstartedSession,
    chain: Arc<CrossSessionClientState>,
    connector: ServerConnector,
    renewal: SessionRenewalPolicy,
    lingering: Arc<LingeringSocketSet>,
) -> impl Future<Output = ()> + Send + use<> {
    let mut next = Some(Box::new(SessionDriver::new(first, chain, connector, renewal, lingering)));
    async move {
        while let Some(mut driver) = next {
            driver.run().await;
            next = driver.successor.take();
        }
    }
}

/// The state of the session task: connects a `ClientSessionStateMachine` to its stream, buffers and clock.
struct SessionDriver {
    session: ClientSessionStateMachine<CallResultSender, Arc<WatchEventQueue>>,
    shared: Arc<SharedSessionState>,
    commands: SessionDriverCommandReceiver,
    chain: Arc<CrossSessionClientState>,
    renewal: SessionRenewalPolicy,
    /// The driver of the next session, once this one has expired.
    successor: Option<Box<SessionDriver>>,
    /// How long the session waits before its first connection attempt.
    delay: Duration,
    start: Instant,
    /// Total system sleep that `start` has already been adjusted for.
    slept: Duration,
    connector: ServerConnector,
    stream_state: SessionConnectionState,
    /// The attempts to other hosts that continue during a handshake, in case it fails. Empty at all other times.
    spare_attempts: Vec<ConnectAttempt>,
    out: BytesMut,
    input: BytesMut,
    /// The four-letter probe in progress, if any.
    probe: Option<FourLetterProbeFuture>,
    /// Address of the connected server.
    server: Option<SocketAddr>,
    published: Option<(Option<SocketAddr>, ClientSessionDetails)>,
    /// Takes over the socket if the runtime drops this driver while it is connected.
    lingering: Arc<LingeringSocketSet>,
}

type FourLetterProbeFuture = Pin<Box<dyn Future<Output = FourLetterProbeResult> + Send>>;

/// The result of an `isro` or `srvr` probe.
enum FourLetterProbeResult {
    Writable(bool),
    State(Option<SrvrServingState>),
}

/// The session task's connection to a server.
enum SessionConnectionState {
    /// Not connected. Holds the attempts in progress, oldest first.
    Down(Vec<ConnectAttempt>),
    Open(ClientTransportStream),
}

/// An attempt to open a stream to a host. It sends no connect request, so it cannot create or move a session.
struct ConnectAttempt {
    host: HostPort,
    opening: Pin<Box<dyn Future<Output = io::Result<StreamAndSaslExchange>> + Send>>,
    /// The result of `opening`, until it is taken.
    outcome: Option<io::Result<StreamAndSaslExchange>>,
}

impl ConnectAttempt {
    /// Polls the attempt unless it has completed, and stores its result.
    fn advance(&mut self, cx: &mut Context<'_>) {
        if self.outcome.is_none()
            && let Poll::Ready(outcome) = self.opening.as_mut().poll(cx)
        {
            self.outcome = Some(outcome);
        }
    }
}

impl Future for ConnectAttempt {
    type Output = (HostPort, io::Result<StreamAndSaslExchange>);

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let attempt = self.get_mut();
        attempt.advance(cx);
        attempt.outcome.take().map_or(Poll::Pending, |outcome| Poll::Ready((attempt.host.clone(), outcome)))
    }
}

/// The outcome of one I/O step on the connection.
enum SessionIoEvent {
    Connected(HostPort, StreamAndSaslExchange),
    ConnectFailed(HostPort, io::Error),
    Wrote(usize),
    Read(usize),
    Failed(io::Error),
}

impl SessionDriver {
    fn new(
        session: UnstartedSession,
        chain: Arc<CrossSessionClientState>,
        connector: ServerConnector,
        renewal: SessionRenewalPolicy,
        lingering: Arc<LingeringSocketSet>,
    ) -> Self {
        let UnstartedSession { config, shared, commands } = session;
        SessionDriver {
            slept: Duration::ZERO,
            // Clones of a builder share a resolver, but may have different hosts.
            connector: ServerConnector { resolver: Arc::default(), ..connector },
            delay: config.delay,
            session: ClientSessionStateMachine::new(config, TimeSinceSessionStart::ZERO),
            shared,
            commands,
            chain,
            renewal,
            successor: None,
            start: Instant::now(),
            stream_state: SessionConnectionState::Down(Vec::new()),
            spare_attempts: Vec::new(),
            out: BytesMut::new(),
            input: BytesMut::new(),
            probe: None,
            server: None,
            published: None,
            lingering,
        }
    }

    /// Runs the session until it ends.
    async fn run(&mut self) {
        // Take the start time here, because the runtime that created the driver may have a different tokio clock, such
        // as a paused one.
        (self.start, self.slept) = (Instant::now(), self.chain.clock.slept());
        let mut timer = Box::pin(tokio::time::sleep_until(self.start));
        loop {
            self.adjust_for_sleep();
            for _ in 0..MAX_COMMANDS_PER_ITERATION {
                let Ok(command) = self.commands.try_recv() else { break };
                self.on_command(command);
            }
            self.drain_outputs();
            if self.session.is_ended() {
                return;
            }
            self.fill_write_buffer();
            self.arm_timer(timer.as_mut());
            tokio::select! {
                biased;
                event = self.stream_state.next_event(&self.out, &mut self.input) => self.on_io_event(event),
                never = advance_all(&mut self.spare_attempts) => match never {},
                result = next_probe_result(&mut self.probe) => match result {
                    FourLetterProbeResult::Writable(is_writable) => {
                        self.session.on_writable_probe(self.now(), is_writable);
                    }
                    FourLetterProbeResult::State(state) => self.session.on_state_probe(state),
                },
                () = timer.as_mut() => self.session.handle_timeout(self.now()),
                // The channel stays open, because `shared` holds a sender. The last handle sends `Close` instead.
                Some(command) = self.commands.recv() => self.on_command(command),
            }
        }
    }

    fn on_command(&mut self, command: SessionDriverCommand) {
        if let SessionCommand::SetHosts(hosts) = &command {
            self.connector.prefetch(hosts);
        }
        self.session.handle(self.now(), command);
    }

    /// Installs the client's next session if this one has just expired.
    fn renew_if_expired(&mut self) {
        if self.session.state() != SessionState::Expired {
            return;
        }
        let snapshot = self.session.snapshot();
        match std::mem::replace(&mut self.renewal, SessionRenewalPolicy::Never) {
            SessionRenewalPolicy::Never => return,
            SessionRenewalPolicy::OnceConnected if snapshot.connections == 0 => return,
            SessionRenewalPolicy::OnceConnected | SessionRenewalPolicy::Always => {}
        }
        tracing::info!(expired = format_args!("0x{:x}", snapshot.id()), "starting a new session");
        // Unlike `snapshot.last_zxid`, the credentials include the zxids of watch events.
        let last_zxid = snapshot.credentials.map_or(snapshot.last_zxid, |credentials| credentials.last_zxid);
        let next = self.chain.renew(last_zxid, self.now().saturating_sub(self.delay));
        let (chain, lingering) = (Arc::clone(&self.chain), Arc::clone(&self.lingering));
        let driver = SessionDriver::new(next, chain, self.connector.clone(), SessionRenewalPolicy::Always, lingering);
        self.successor = Some(Box::new(driver));
    }

    /// Moves `start` back by any new system sleep, so that session time keeps pace with the servers.
    fn adjust_for_sleep(&mut self) {
        let slept = self.chain.clock.slept();
        if let Some(start) = self.start.checked_sub(slept.saturating_sub(self.slept)) {
            (self.start, self.slept) = (start, slept);
        }
    }

    fn now(&self) -> TimeSinceSessionStart {
        self.start.elapsed()
    }

    /// Executes all of the session's outputs. Publishes the status first, so that a caller sees it as soon as its call
    /// completes.
    fn drain_outputs(&mut self) {
        self.renew_if_expired();
        self.publish();
        self.connector.uses_last_known = self.session.is_resumable();
        while let Some(output) = self.session.poll_output() {
            match output {
                SessionOutput::Connect(host) => self.open(host),
                SessionOutput::Disconnect => self.disconnect(),
                SessionOutput::CancelSpareAttempts => self.spare_attempts.clear(),
                SessionOutput::ProbeWritable(host) => {
                    let is_writable = probe::is_writable(self.connector.clone(), host);
                    self.probe = Some(Box::pin(async { FourLetterProbeResult::Writable(is_writable.await) }));
                }
                SessionOutput::ProbeState(host) => {
                    let state = probe::serving_state(self.connector.clone(), host);
                    self.probe = Some(Box::pin(async { FourLetterProbeResult::State(state.await) }));
                }
                SessionOutput::Failures(failures) => {
                    self.shared.failures.send_replace(failures);
                }
                SessionOutput::OutageWarning(waited) => self.warn_outage(waited),
                SessionOutput::OutageEnded(waited) => {
                    let session = format_args!("0x{:x}", self.session.snapshot().id());
                    tracing::warn!(session, waited_s = waited.as_secs(), "reconnected to a server after an outage");
                }
                SessionOutput::State(state) => {
                    if state.is_connected() {
                        self.connector.prefetch(&self.chain.hosts());
                    }
                    self.shared.state.set(state);
                    match self.successor {
                        Some(_) => self.chain.state.report_renewal(),
                        None => self.chain.publish(state),
                    }
                }
                SessionOutput::Complete(responder, result) => responder.complete(result),
                SessionOutput::Notify(watcher, event) => watcher.notify(event),
            }
        }
    }

    /// Starts a connection attempt in parallel with any others.
    fn open(&mut self, host: HostPort) {
        let (connector, target) = (self.connector.clone(), host.clone());
        let opening = async move {
            let opened = tokio::time::timeout(ATTEMPT_TIMEOUT, connector.open_for_session(&target)).await;
            opened.unwrap_or_else(|elapsed| Err(io::Error::from(elapsed)))
        };
        let attempt = ConnectAttempt { host, opening: Box::pin(opening), outcome: None };
        match &mut self.stream_state {
            SessionConnectionState::Down(attempts) => {
                if attempts.len() >= MAX_PARALLEL_ATTEMPTS {
                    drop(attempts.remove(PROTECTED_ATTEMPTS));
                }
                attempts.push(attempt);
            }
            SessionConnectionState::Open(_) => self.stream_state = SessionConnectionState::Down(vec![attempt]),
        }
    }

    /// Logs an outage warning with each host's failure and the resources that the application is waiting for.
    fn warn_outage(&self, waited: Duration) {
        let snapshot = self.session.snapshot();
        tracing::warn!(
            session = format_args!("0x{:x}", snapshot.id()),
            waited_s = waited.as_secs(),
            hosts = unavailable::format_failures(&self.shared.failures.borrow()),
            last_seen_zxid = %snapshot.last_zxid,
            queued_requests = snapshot.queued,
            waiting_for = self.chain.wait_labels.summary(),
            "cannot connect to any server; still retrying"
        );
    }

    fn publish(&mut self) {
        let snapshot = self.session.snapshot();
        if self.published != Some((self.server, snapshot)) {
            self.published = Some((self.server, snapshot));
            let (start, slept) = (self.start, self.slept);
            let valid_until =
                snapshot.valid_until.map(|time| SleepAwareInstant { instant: (start + time).into_std(), slept });
            let disconnected_since = snapshot.disconnected_since.map(|time| (self.start + time).into_std());
            let published =
                SessionDriverStatus { session: snapshot, server: self.server, valid_until, disconnected_since };
            *self.shared.published.lock() = published;
        }
    }

    /// Fetches the next batch from the session once the previous one is written.
    fn fill_write_buffer(&mut self) {
        if self.out.is_empty()
            && matches!(self.stream_state, SessionConnectionState::Open(_))
            && self.session.wants_to_transmit()
        {
            let now = self.now();
            self.session.transmit(now, &mut self.out);
            // Publish before writing, so that a request that the server has received is never reported as queued.
            self.publish();
        }
    }

    /// Ensures that the timer fires no later than the session's next timeout.
    ///
    /// It may fire earlier. An occasional spurious wakeup is cheaper than resetting the timer whenever a request
    /// postpones the next ping.
    fn arm_timer(&self, timer: Pin<&mut Sleep>) {
        let Some(timeout) = self.session.poll_timeout() else { return };
        let deadline = self.start + timeout;
        if timer.is_elapsed() || deadline < timer.deadline() {
            timer.reset(deadline);
        }
    }

    fn on_io_event(&mut self, event: SessionIoEvent) {
        let now = self.now();
        match event {
            SessionIoEvent::Connected(host, (stream, sasl_exchange)) => {
                self.shared.host.lock().clone_from(&host.host);
                self.server = stream.peer();
                self.connector.previous = self.server;
                let previous = std::mem::replace(&mut self.stream_state, SessionConnectionState::Open(stream));
                if let SessionConnectionState::Down(mut attempts) = previous {
                    // Keep the attempts to other hosts in case this handshake fails. Cancel any to the same host: if
                    // it hangs, each of them would cost another handshake timeout.
                    attempts.retain(|attempt| attempt.host != host);
                    self.spare_attempts = attempts;
                }
                self.session.on_connected(now, host, sasl_exchange);
            }
            SessionIoEvent::ConnectFailed(host, error) => self.session.on_connect_failed(now, &host, &error),
            SessionIoEvent::Wrote(bytes) => {
                let _written = self.out.split_to(bytes);
            }
            SessionIoEvent::Read(0) => {
                self.on_connection_lost(now, &io::Error::new(io::ErrorKind::UnexpectedEof, "closed by the server"));
            }
            SessionIoEvent::Read(_) => {
                self.session.on_data(now, &mut self.input);
                // The timer is not polled while the stream stays readable, but pings must still be sent. This comes
                // after `on_data`, which restarts the read timeout.
                if self.session.poll_timeout().is_some_and(|timeout| timeout <= now) {
                    self.session.handle_timeout(now);
                }
            }
            SessionIoEvent::Failed(error) => self.on_connection_lost(now, &error),
        }
    }

    fn on_connection_lost(&mut self, now: TimeSinceSessionStart, error: &io::Error) {
        self.disconnect();
        self.session.on_disconnected(now, error);
    }

    fn disconnect(&mut self) {
        self.stream_state = SessionConnectionState::Down(std::mem::take(&mut self.spare_attempts));
        self.server = None;
        self.out.clear();
        self.input.clear();
    }
}

/// Completes every remaining call and watch, so that none hangs. If the runtime drops the task while it is connected,
/// also sends `closeSession`.
impl Drop for SessionDriver {
    fn drop(&mut self) {
        // Queue the remaining calls, such as the delete that releases a lock, so that they can be sent before
        // `closeSession`.
        while let Ok(command) = self.commands.try_recv() {
            self.session.handle(self.now(), command);
        }
        let stream_state = std::mem::replace(&mut self.stream_state, SessionConnectionState::Down(Vec::new()));
        if let SessionConnectionState::Open(stream) = stream_state
            && self.session.write_final_close(self.now(), &mut self.out)
        {
            // If the write fails, the session expires instead.
            let _sent = stream.close_after(self.out.split().freeze(), &self.lingering);
        }
        self.session.abort();
        // Publish the last state before closing the channel, because a failed send reports that state.
        self.drain_outputs();
        self.commands.close();
        loop {
            match self.commands.try_recv() {
                Ok(command) => self.session.handle(self.now(), command),
                // Another thread is inside `send`, which counts a command before it queues it. That send succeeds, so
                // its call would hang if the command stayed in the channel.
                Err(TryRecvError::Empty) => std::thread::yield_now(),
                Err(TryRecvError::Disconnected) => break,
            }
        }
        self.drain_outputs();
    }
}

impl SessionConnectionState {
    /// Waits until a connection attempt completes, part of `out` is written, or bytes are read into `input`. Cancel
    /// safe.
    async fn next_event(&mut self, out: &[u8], input: &mut BytesMut) -> SessionIoEvent {
        match self {
            SessionConnectionState::Down(attempts) => match next_completed(attempts).await {
                (host, Ok(opened)) => SessionIoEvent::Connected(host, opened),
                (host, Err(error)) => SessionIoEvent::ConnectFailed(host, error),
            },
            SessionConnectionState::Open(stream) => {
                if input.capacity() - input.len() < MIN_READ_BUFFER_SPACE {
                    input.reserve(READ_BUFFER_BYTES);
                }
                let event = std::future::poll_fn(|cx| {
                    let mut writer = Pin::new(&mut *stream);
                    if !out.is_empty() {
                        if let Poll::Ready(wrote) = writer.as_mut().poll_write(cx, out) {
                            // Treat a zero-length write as an error, or the task would spin.
                            let is_closed = matches!(wrote, Ok(0));
                            let wrote = if is_closed { Err(io::ErrorKind::WriteZero.into()) } else { wrote };
                            return Poll::Ready(wrote.map(SessionIoEvent::Wrote));
                        }
                    } else if let Poll::Ready(Err(error)) = writer.as_mut().poll_flush(cx) {
                        // TLS and custom streams may buffer writes until they are flushed.
                        return Poll::Ready(Err(error));
                    }
                    pin!(stream.read_buf(input)).poll(cx).map_ok(SessionIoEvent::Read)
                });
                event.await.unwrap_or_else(SessionIoEvent::Failed)
            }
        }
    }
}

/// Runs `attempts`, which keep their results. Never completes. Cancel safe.
async fn advance_all(attempts: &mut [ConnectAttempt]) -> ! {
    std::future::poll_fn(|cx| {
        for attempt in &mut *attempts {
            attempt.advance(cx);
        }
        Poll::Pending
    })
    .await
}

/// Waits for the probe in progress and clears it. Never completes if there is none.
async fn next_probe_result(probe: &mut Option<FourLetterProbeFuture>) -> FourLetterProbeResult {
    let Some(future) = probe else { return std::future::pending().await };
    let result = future.await;
    *probe = None;
    result
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::io::Cursor;

    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::client::SessionCredentials;
    use crate::client::session::SessionConfig;
    use crate::client::settings::SessionConfigTemplate;
    use crate::client::task::clock::SystemSuspendTimeMeter;
    use crate::wire::Zxid;

    /// Regression test: a stream whose writes returned 0 made the session task spin forever.
    #[tokio::test]
    async fn zero_length_write_fails_the_connection() {
        let full = Cursor::new(Box::<[u8]>::default());
        let mut stream_state = SessionConnectionState::Open(ClientTransportStream::Other(Box::new(full)));
        let event = stream_state.next_event(b"request", &mut BytesMut::new()).await;
        assert!(matches!(event, SessionIoEvent::Failed(error) if error.kind() == io::ErrorKind::WriteZero));
    }

    #[tokio::test]
    async fn isro_probe_reaches_a_host_from_set_hosts_while_dns_hangs() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let added = HostPort { host: "localhost".to_owned(), port: listener.local_addr().unwrap().port() };
        let hosts = vec![HostPort { host: "127.0.0.1".to_owned(), port: 1 }];
        let timeout = Duration::from_mins(1);
        let mut settings = SessionConfigTemplate {
            hosts,
            auths: Vec::new(),
            session_timeout: timeout,
            read_only: true,
            max_request_bytes: usize::MAX,
            seed: 0,
        };
        let resume = Some(SessionCredentials { id: 1, password: [0; 16], last_zxid: Zxid::ZERO });
        let first = UnstartedSession::new(SessionConfig { resume, ..settings.next_config() });
        let chain = CrossSessionClientState::new(Arc::clone(&first.shared), settings, SystemSuspendTimeMeter::system());
        let (chain, lingering) = (Arc::new(chain), LingeringSocketSet::of(&tokio::runtime::Handle::current()));
        let mut driver =
            SessionDriver::new(first, chain, ServerConnector::default(), SessionRenewalPolicy::Never, lingering);
        // The driver does not run, so only the prefetch can look up the name.
        driver.on_command(SessionCommand::SetHosts(vec![added.clone()]));
        driver.drain_outputs();
        tokio::time::timeout(timeout, driver.connector.resolver.hang_once_resolved("localhost")).await.unwrap();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_exact(&mut [0; 4]).await.unwrap();
            stream.write_all(b"rw").await.unwrap();
        };
        let probe = probe::is_writable(driver.connector.clone(), added);
        let (is_writable, ()) = tokio::time::timeout(timeout, async { tokio::join!(probe, server) }).await.unwrap();
        assert!(is_writable);
    }
}
