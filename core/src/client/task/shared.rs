//! State and channels shared by client handles and the session task.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::completion::CallResultSender;
use super::event_queue::WatchEventQueue;
use super::extensions::ClientExtensionMap;
use super::published::SessionDriverStatus;
use crate::client::HostConnectFailure;
use crate::client::error::ClientErrorCause;
use crate::client::session::request::SessionCommand;
use crate::client::session::{ClientSessionDetails, SessionConfig};
use crate::client::state::SessionStateSender;
use crate::nonpoison::Mutex;

/// The concrete command type that the session task receives.
pub(crate) type SessionDriverCommand = SessionCommand<CallResultSender, Arc<WatchEventQueue>>;

/// Sends commands to the session task. The channel is unbounded: callers apply backpressure by awaiting calls or
/// limiting their number.
pub(crate) type SessionDriverCommandSender = mpsc::UnboundedSender<SessionDriverCommand>;

/// The session task's end of a [`SessionDriverCommandSender`].
pub(crate) type SessionDriverCommandReceiver = mpsc::UnboundedReceiver<SessionDriverCommand>;

/// The state of one session that the client handles share with the session task. Handles send commands through it, and
/// the task publishes the session's status in it.
#[derive(Debug)]
pub(crate) struct SharedSessionState {
    /// Each session has its own channel, so a command can never reach another session.
    pub(crate) commands: SessionDriverCommandSender,
    pub(crate) state: SessionStateSender,
    pub(crate) published: Mutex<SessionDriverStatus>,
    /// The last connection failure of each host.
    pub(crate) failures: watch::Sender<Vec<HostConnectFailure>>,
    /// Host name of the latest connection, as in the connect string.
    pub(crate) host: Mutex<String>,
    pub(crate) extensions: ClientExtensionMap,
}

/// A session that accepts commands, but that the session task has not started yet.
pub(crate) struct UnstartedSession {
    pub(crate) config: SessionConfig,
    pub(crate) shared: Arc<SharedSessionState>,
    pub(crate) commands: SessionDriverCommandReceiver,
}

impl UnstartedSession {
    pub(crate) fn new(config: SessionConfig) -> Self {
        let (sender, commands) = mpsc::unbounded_channel();
        let published = SessionDriverStatus {
            session: ClientSessionDetails::initial(&config),
            server: None,
            valid_until: None,
            disconnected_since: Some(Instant::now().into_std()),
        };
        let shared = SharedSessionState {
            commands: sender,
            state: SessionStateSender::new(),
            published: Mutex::new(published),
            failures: watch::Sender::default(),
            host: Mutex::default(),
            extensions: ClientExtensionMap::default(),
        };
        UnstartedSession { config, shared: Arc::new(shared), commands }
    }
}

impl SharedSessionState {
    pub(crate) fn published(&self) -> SessionDriverStatus {
        *self.published.lock()
    }

    /// Returns the cause that calls fail with once this session has ended.
    pub(crate) fn end_cause(&self) -> ClientErrorCause {
        ClientErrorCause::from_final_state(self.state.get())
    }
}
