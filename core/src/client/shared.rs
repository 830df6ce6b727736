//! What handles and the session's task share, and the way from the one to the other.

use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, watch};

use super::clock::Clock;
use super::completion::Completion;
use super::event_queue::EventQueue;
use super::obstacle::Purposes;
use super::published::Published;
use super::request::Command;
use super::{HostFailure, State};

/// What the session's task receives.
pub(super) type Inbox = Command<Completion, Arc<EventQueue>>;

/// The way into the session's task. It has no bound: whoever awaits calls bounds it, and so does whoever counts them.
pub(super) type CommandSender = mpsc::UnboundedSender<Inbox>;

/// What the session's task tells its handles.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) state: watch::Sender<State>,
    pub(super) published: Mutex<Published>,
    /// Why each host gave no session.
    pub(super) failures: watch::Sender<Vec<HostFailure>>,
    /// The host of the last connection, as the connect string names it.
    pub(super) host: Mutex<String>,
    pub(super) purposes: Arc<Purposes>,
    pub(super) clock: Clock,
}
