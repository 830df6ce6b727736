//! State and channels shared by client handles and the session task.

use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, watch};

use super::clock::SleepClock;
use super::completion::CallCompletion;
use super::event_queue::WatchEventQueue;
use super::published::PublishedStatus;
use crate::client::error::unavailable::WaitLabels;
use crate::client::session::request::SessionCommand;
use crate::client::{HostFailure, State};

/// The concrete command type that the session task receives.
pub(crate) type DriverCommand = SessionCommand<CallCompletion, Arc<WatchEventQueue>>;

/// Sends commands to the session task. The channel is unbounded: callers apply backpressure by awaiting calls or
/// limiting their number.
pub(crate) type CommandSender = mpsc::UnboundedSender<DriverCommand>;

/// State that the session task publishes to client handles.
#[derive(Debug)]
pub(crate) struct SharedSessionState {
    pub(crate) state: watch::Sender<State>,
    pub(crate) published: Mutex<PublishedStatus>,
    /// The last connection failure of each host.
    pub(crate) failures: watch::Sender<Vec<HostFailure>>,
    /// Host name of the latest connection, as in the connect string.
    pub(crate) host: Mutex<String>,
    pub(crate) wait_labels: Arc<WaitLabels>,
    pub(crate) clock: SleepClock,
}
