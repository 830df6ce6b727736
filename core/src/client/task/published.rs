//! Status that the session task publishes to client handles.

use std::net::SocketAddr;
use std::time::Instant;

use super::clock::SleepAwareInstant;
use crate::client::session::ClientSessionDetails;

/// The latest status published by the session task.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SessionDriverStatus {
    pub(crate) session: ClientSessionDetails,
    pub(crate) server: Option<SocketAddr>,
    pub(crate) valid_until: Option<SleepAwareInstant>,
    /// Start of the current outage, if the session is disconnected.
    pub(crate) disconnected_since: Option<Instant>,
}
