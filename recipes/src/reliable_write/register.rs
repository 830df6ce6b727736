//! A compare-and-set register: a znode that stores one value, is created on demand, and is written only if it has not
//! changed since it was read.

use bytes::Bytes;
use menagerie_core::client::{self, Client, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, Stat, path};
use tracing::debug;

use super::exactly_once::ExactlyOnceWrite;
use super::parents::{self, MissingParentPolicy};
use crate::common::error::Error;
use crate::common::request_size;
use crate::common::retry::{Backoff, if_exists, until_answered};

/// A znode that is used as a compare-and-set register.
pub(crate) struct ZnodeCasRegister<'a> {
    client: &'a Client,
    path: &'a str,
    parents: MissingParentPolicy,
    /// Makes each write exactly-once by creating a receipt child. `None` if receipts are disabled, in which case only
    /// the znode itself is written.
    once: Option<ExactlyOnceWrite<'a>>,
    /// Whether a write replaces any version. This has no effect without receipts, because only the version then shows
    /// whether a write with a lost reply may be repeated.
    pub(crate) ignores_version: bool,
}

/// The outcome of a write whose reply was lost.
enum UnconfirmedCasOutcome {
    /// The write was not applied, and can be retried.
    NotApplied,
    /// The write was not applied, and cannot be retried because another client wrote first.
    Conflict,
    /// The write may have been applied.
    Unknown,
}

impl<'a> ZnodeCasRegister<'a> {
    pub(crate) fn new(client: &'a Client, path: &'a str, without_receipts: bool, parents: MissingParentPolicy) -> Self {
        let once = (!without_receipts).then(|| ExactlyOnceWrite::new(client, path));
        ZnodeCasRegister { client, path, parents, once, ignores_version: false }
    }

    /// Reads the value from the connected server, which may lag behind the leader. Returns `None` if the znode is
    /// missing.
    pub(crate) async fn read(&self) -> Result<Option<(Bytes, Stat)>, client::Error> {
        if_exists(|| self.client.get_data(self.path)).await
    }

    /// Like [`ZnodeCasRegister::read`], but syncs the server with the leader first.
    pub(crate) async fn read_latest(&self) -> Result<Option<(Bytes, Stat)>, client::Error> {
        until_answered(|| self.client.sync(self.path)).await?;
        self.read().await
    }

    /// Creates the znode with `data` unless it already exists. Idempotent.
    ///
    /// Returns `true` if this call is known to have created the znode. After a lost reply, the result can be `false`
    /// even though it did.
    pub(crate) async fn create_if_missing(&self, data: &Bytes) -> Result<bool, Error> {
        loop {
            match self.client.create(self.path, data.clone(), CreateMode::Persistent).await {
                Ok(_) => return Ok(true),
                Err(error) if error.is_retryable() => {
                    // A read-only server refuses the create even if the znode exists.
                    if error.is_read_only() && self.read().await?.is_some() {
                        return Ok(false);
                    }
                    request_size::check_and_pause(self.client, &error).await?;
                }
                Err(error) => {
                    if !self.prepare_create_retry(error).await? {
                        return Ok(false);
                    }
                }
            }
        }
    }

    /// Like [`ZnodeCasRegister::create_if_missing`], but the result is exact even after a lost reply.
    ///
    /// # Errors
    /// [`Error::Indeterminate`] if the session ends before the outcome is known or, without receipts, if the reply is
    /// lost.
    pub(crate) async fn create_once(&self, data: &Bytes) -> Result<bool, Error> {
        // An `ExactlyOnceWrite` can apply only one write. Use a new one, and keep `self.once` for a later
        // compare-and-set.
        let mut once = self.once.is_some().then(|| ExactlyOnceWrite::new(self.client, self.path));
        loop {
            let created = match &mut once {
                Some(once) => once.create_directory(data).await,
                None => self.create_without_receipt(data).await,
            };
            match created {
                Ok(()) => return Ok(true),
                Err(Error::Client(error)) => {
                    if !self.prepare_create_retry(error).await? {
                        return Ok(false);
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Creates the znode, and retries only attempts that were certainly not applied. No read can show whether a lost
    /// create was applied, because another client may have created or deleted the znode since.
    async fn create_without_receipt(&self, data: &Bytes) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        loop {
            match self.client.create(self.path, data.clone(), CreateMode::Persistent).await {
                Ok(_) => return Ok(()),
                Err(source) if source.may_have_applied() => {
                    return Err(Error::Indeterminate { detail: format!("creating {}", self.path), source });
                }
                Err(error) if error.is_retryable() => {}
                Err(error) => return Err(error.into()),
            }
            backoff.pause().await;
        }
    }

    /// Handles a rejected create. Returns `true` if it should be retried, and `false` if the znode already exists.
    async fn prepare_create_retry(&self, error: client::Error) -> Result<bool, Error> {
        // The server checks the CREATE permission before existence, so the znode may exist after `NOAUTH` too.
        let is_denied = error.code() == Some(ErrorCode::NoAuth);
        if error.is_node_exists() || (is_denied && self.read_latest().await?.is_some()) {
            return Ok(false);
        }
        if !error.is_no_node() {
            return Err(error.into());
        }
        parents::create_missing_parents(self.client, path::parent(self.path), self.parents, error).await?;
        Ok(true)
    }

    /// Writes `data` if the znode still has the version in `seen`. Returns `false` if another client has written or
    /// deleted the znode; the caller may then try again.
    ///
    /// # Errors
    /// [`Error::Indeterminate`] if the write may or may not have been applied. [`Error::SessionExpired`] means that it
    /// was not.
    pub(crate) async fn compare_and_set(
        &mut self,
        description: &str,
        seen: &Stat,
        data: &Bytes,
    ) -> Result<bool, Error> {
        let outcome = self.compare_and_set_in_session(description, seen, data).await;
        if matches!(&outcome, Err(Error::Indeterminate { source, .. }) if source.is_session_expired()) {
            // The expiry deleted the receipt, if there was one, but it also means that no attempt can be applied any
            // more. Read the znode in a new session: its version and data may prove that the write was not applied.
            let client = self.client.unbound();
            let found =
                ZnodeCasRegister::new(&client, self.path, true, self.parents).check_lost_write(seen, data).await;
            if matches!(found, Ok(UnconfirmedCasOutcome::NotApplied | UnconfirmedCasOutcome::Conflict)) {
                return Err(Error::SessionExpired);
            }
        }
        outcome
    }

    async fn compare_and_set_in_session(
        &mut self,
        description: &str,
        seen: &Stat,
        data: &Bytes,
    ) -> Result<bool, Error> {
        let path = self.path;
        let Some(once) = &mut self.once else {
            return self.compare_and_set_without_receipt(description, seen, data).await;
        };
        let version = if self.ignores_version { Version::Any } else { Version::Is(seen.version) };
        match once.commit(description, |multi| multi.set_data(path, data.clone(), version)).await {
            Ok(_) => Ok(true),
            Err(Error::Client(error)) if is_conflict(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn compare_and_set_without_receipt(
        &self,
        description: &str,
        seen: &Stat,
        data: &Bytes,
    ) -> Result<bool, Error> {
        let mut backoff = Backoff::new();
        loop {
            match self.client.set_data(self.path, data.clone(), Version::Is(seen.version)).await {
                Ok(_) => return Ok(true),
                Err(error) if is_conflict(&error) => return Ok(false),
                Err(source) if source.may_have_applied() => match self.check_lost_write(seen, data).await {
                    Ok(UnconfirmedCasOutcome::NotApplied) => {
                        request_size::check_retry(self.client, &source).await?;
                        debug!(path = self.path, "write was not applied; retrying");
                    }
                    Ok(UnconfirmedCasOutcome::Conflict) => return Ok(false),
                    unknown => {
                        // If the check itself failed, report its error, which shows whether the session has ended.
                        let source = unknown.err().unwrap_or(source);
                        return Err(Error::Indeterminate { detail: description.to_owned(), source });
                    }
                },
                Err(error) if error.is_retryable() => {}
                Err(error) => return Err(error.into()),
            }
            backoff.pause().await;
        }
    }

    /// Reads the znode to determine the outcome of a write whose reply was lost. Matching data proves nothing, because
    /// another client may have written the same value.
    async fn check_lost_write(&self, seen: &Stat, data: &Bytes) -> Result<UnconfirmedCasOutcome, client::Error> {
        Ok(match self.read_latest().await? {
            Some((found, stat)) if stat.czxid == seen.czxid => match stat.version.wrapping_sub(seen.version) {
                0 => UnconfirmedCasOutcome::NotApplied,
                // The only write since `seen` has different data, so it came from another client.
                1 if found != *data => UnconfirmedCasOutcome::Conflict,
                _ => UnconfirmedCasOutcome::Unknown,
            },
            _ => UnconfirmedCasOutcome::Unknown,
        })
    }
}

/// Returns `true` if a write failed because another client had changed or deleted the znode.
fn is_conflict(error: &client::Error) -> bool {
    error.is_bad_version() || error.is_no_node()
}
