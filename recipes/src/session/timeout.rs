//! A single timeout that covers a whole acquisition.

use std::time::Duration;

use menagerie_core::client::{Client, OutageWarningLabelGuard};

use crate::common::error::Error;
use crate::session::ambient;

/// An optional timeout for a whole acquisition, and the recipe and path to name in diagnostics.
pub(crate) struct RecipeWaitContext {
    /// The client that the wait uses, for diagnostics. `None` if that is the ambient client and it does not exist yet.
    client: Option<Client>,
    recipe: &'static str,
    path: String,
    timeout: Option<Duration>,
}

impl RecipeWaitContext {
    /// Creates the context for one wait of `recipe` at `path`. The timeout does not start until [`Self::apply`] runs.
    ///
    /// If `client` is `None`, diagnostics use the ambient client, provided that it already exists.
    pub(crate) fn new(recipe: &'static str, client: Option<&Client>, path: &str, timeout: Option<Duration>) -> Self {
        let client = client.cloned().or_else(ambient::existing);
        RecipeWaitContext { client, recipe, path: path.to_owned(), timeout }
    }

    /// Runs `work`, and cancels it when the timeout elapses. `work` must be cancel safe at every await point.
    pub(crate) async fn apply<T>(self, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let _wait_label = self.client.as_ref().map(|client| wait_label(client, self.recipe, &self.path));
        let Some(after) = self.timeout else { return work.await };
        match tokio::time::timeout(after, work).await {
            Ok(outcome) => outcome,
            Err(_elapsed) => {
                let unavailable_reason = self.client.and_then(|client| client.unavailable_reason());
                Err(Error::Timeout { path: self.path, after, unavailable_reason })
            }
        }
    }
}

/// Registers a label such as `lock /jobs`, which the client includes in its warnings while no server is reachable.
pub(crate) fn wait_label(client: &Client, recipe: &str, path: &str) -> OutageWarningLabelGuard {
    client.label_wait(format!("{recipe} {}", client.complete_path(path)))
}
