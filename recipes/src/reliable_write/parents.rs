//! Creating the parent znodes that recipes need, and the builder methods that configure it.

use menagerie_core::client::{self, Client};
use menagerie_core::wire::{CreateMode, ErrorCode, path};

use crate::common::retry;

/// How a recipe handles missing parent znodes.
///
/// ```
/// # use menagerie_core::client::Client;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Error, Lock, MissingParentPolicy};
/// let lock = Lock::at("/app/lock").on(&client);
/// let result = lock.acquire().parents(MissingParentPolicy::Require).await;
/// assert!(matches!(result, Err(Error::Client(error)) if error.is_no_node()));
/// lock.acquire().await?.release().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum MissingParentPolicy {
    /// Creates missing parents as container znodes, which the server deletes after their last child is gone. Falls back
    /// to persistent znodes on servers older than 3.5.
    ///
    /// If a call is cancelled or refused before it has created its own znode, a new container stays empty. Servers
    /// delete such a container only if `znode.container.maxNeverUsedIntervalMs` is set.
    ///
    /// A client cannot recognize a container. If a recipe that stores data, such as a shared value, later uses the path
    /// of such a parent, the server still deletes that znode with its data. Give each recipe a path of its own.
    #[default]
    Container,
    /// Creates missing parents as persistent znodes.
    Persistent,
    /// Does not create missing parents. The operation fails with `NONODE` instead.
    Require,
}

/// Creates `directory` and any missing ancestors: as persistent znodes with `MissingParentPolicy::Persistent`, and as
/// containers with any other policy.
///
/// Other clients may create or delete them concurrently, so the caller must retry its own create and call this again if
/// necessary.
pub(crate) async fn ensure(
    client: &Client,
    directory: &str,
    parents: MissingParentPolicy,
) -> Result<(), client::Error> {
    let mode = if parents == MissingParentPolicy::Persistent { CreateMode::Persistent } else { CreateMode::Container };
    // Walk up until a create succeeds, then back down. `missing` is the stack of paths still to create.
    let mut missing = vec![directory];
    while let Some(&next) = missing.last() {
        match create_if_missing(client, next, mode).await {
            Ok(()) => {
                missing.pop();
            }
            Err(error) if error.is_no_node() && next != "/" => missing.push(path::parent(next)),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Prepares the retry of a failed create under `directory`: creates missing parents after `NONODE`, or sleeps after a
/// retryable error.
///
/// # Errors
/// Returns `error` if a retry cannot help, or the error from creating the parents.
pub(crate) async fn prepare_create_retry(
    client: &Client,
    directory: &str,
    parents: MissingParentPolicy,
    error: client::Error,
) -> Result<(), crate::common::error::Error> {
    if error.is_no_node() {
        Ok(create_missing_parents(client, directory, parents, error).await?)
    } else if error.is_retryable() {
        retry::pause_after(&error).await;
        Ok(())
    } else {
        Err(error.into())
    }
}

/// Creates `directory` after a request failed with `NONODE`, so that the caller can retry.
///
/// # Errors
/// - `cause`, the request's error, if it is not `NONODE` or if `parents` is `MissingParentPolicy::Require`.
/// - A non-retryable error from creating the znodes.
pub(crate) async fn create_missing_parents(
    client: &Client,
    directory: &str,
    parents: MissingParentPolicy,
    cause: client::Error,
) -> Result<(), client::Error> {
    if !cause.is_no_node() || parents == MissingParentPolicy::Require {
        return Err(cause);
    }
    match ensure(client, directory, parents).await {
        Err(error) if error.is_retryable() => {
            retry::pause_after(&error).await;
            Ok(())
        }
        outcome => outcome,
    }
}

async fn create_if_missing(client: &Client, directory: &str, mode: CreateMode) -> Result<(), client::Error> {
    let outcome = match client.create(directory, "", mode).await {
        Err(error) if mode == CreateMode::Container && is_unsupported(&error) => {
            client.create(directory, "", CreateMode::Persistent).await
        }
        outcome => outcome,
    };
    match outcome {
        // The server checks the CREATE permission before existence, so the znode may already exist.
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => {
            retry::is_present(client, directory).await?.then_some(()).ok_or(error)
        }
        Err(error) if !error.is_node_exists() => Err(error),
        _ => Ok(()),
    }
}

fn is_unsupported(error: &client::Error) -> bool {
    matches!(error.code(), Some(ErrorCode::Unimplemented | ErrorCode::BadArguments))
}

/// Defines the `parents` and `timeout` methods for a builder that has fields with these names.
macro_rules! parents_and_timeout {
    () => {
        /// Sets how missing parent znodes are created. Defaults to
        /// [`MissingParentPolicy::Container`](crate::MissingParentPolicy::Container).
        pub fn parents(mut self, parents: MissingParentPolicy) -> Self {
            self.parents = parents;
            self
        }

        /// Fails with [`Error::Timeout`](crate::Error::Timeout) if the operation takes longer than `timeout`. After a
        /// timeout, the recipe's own znode is deleted in the background. Parent znodes that were created are not.
        pub fn timeout(mut self, timeout: std::time::Duration) -> Self {
            self.timeout = Some(timeout);
            self
        }
    };
}
pub(crate) use parents_and_timeout;
