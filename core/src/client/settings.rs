//! Settings retained for reopening a session.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::ClientBuilder;
use crate::wire::Secret;

/// The builder that opened a session, updated with later host and credential changes.
pub(super) struct ReopenSettings(Mutex<ClientBuilder>);

impl ReopenSettings {
    pub(super) fn new(builder: ClientBuilder) -> Self {
        ReopenSettings(Mutex::new(builder))
    }

    /// Replaces the connect string that a reopened session uses.
    pub(super) fn set_hosts(&self, hosts: &str) {
        self.change(|builder| builder.hosts(hosts));
    }

    /// Adds credentials for a reopened session to send.
    pub(super) fn add_auth(&self, scheme: &str, credentials: &Secret) {
        self.change(|builder| builder.auth(scheme, credentials.clone()));
    }

    fn change(&self, change: impl FnOnce(ClientBuilder) -> ClientBuilder) {
        let mut builder = self.builder();
        *builder = change(builder.clone());
    }

    pub(super) fn builder(&self) -> MutexGuard<'_, ClientBuilder> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for ReopenSettings {
    /// Omits all fields, because they include credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReopenSettings").finish_non_exhaustive()
    }
}
