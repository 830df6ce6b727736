//! Writes that are applied exactly once, even if replies are lost.
//!
//! Each write is a multi that starts by creating a *receipt*: an ephemeral znode with a GUID in its name. A retry fails
//! on the receipt if the write was already applied, and applies the write otherwise. No read is needed, so later
//! changes by other clients do not matter.

use bytes::Bytes;
use menagerie_core::client::{self, Client, MultiBuilder, MultiOpOutcome};
use menagerie_core::wire::{CreateMode, ErrorCode, path};

use super::cleanup::{ZnodeCleanupGuard, ZnodeCleanupTarget};
use crate::common::error::Error;
use crate::common::paths::RECEIPT_PREFIX;
use crate::common::random;
use crate::common::request_size;
use crate::common::retry::{Backoff, is_present, until_answered, until_writable};

/// The index of the caller's first operation in the multi, as reported by [`client::Error::multi_failure`].
pub(crate) const FIRST_OP_INDEX: usize = 1;

/// The outcomes of the caller's operations, or `None` if they were applied but the reply was lost.
pub(crate) type ExactlyOnceWriteResults = Option<Vec<MultiOpOutcome>>;

/// A single exactly-once write. Its multi also creates a receipt: an ephemeral znode from which a retry detects that
/// the write was applied. Dropping this value deletes the receipt in the background.
pub(crate) struct ExactlyOnceWrite<'a> {
    client: &'a Client,
    receipt: String,
    /// The guard that deletes the receipt. `None` until the first attempt, because no receipt can exist before then.
    cleanup: Option<ZnodeCleanupGuard>,
}

/// The receipt znode of an applied [`ExactlyOnceWrite`]. Dropping this value deletes the znode in the background.
pub(crate) struct ExactlyOnceReceiptGuard {
    pub(crate) path: String,
    _cleanup: Option<ZnodeCleanupGuard>,
}

impl<'a> ExactlyOnceWrite<'a> {
    /// Prepares a write whose receipt is a child of `directory`.
    pub(crate) fn new(client: &'a Client, directory: &str) -> Self {
        let receipt = path::join(directory, &format!("{RECEIPT_PREFIX}{}", random::guid()));
        ExactlyOnceWrite { client, receipt, cleanup: None }
    }

    /// Retries the write until it is known to be applied, and returns the outcomes unless their reply was lost.
    ///
    /// After a rejection, this may be called again, also with different operations. If the future is dropped, the write
    /// may or may not have been applied.
    ///
    /// # Errors
    /// The server's error if it rejects the multi, in which case nothing was applied. [`Error::Indeterminate`] if a
    /// non-retryable error, such as the end of the session, occurs while the outcome of an earlier attempt is unknown.
    pub(crate) async fn commit(
        &mut self,
        description: &str,
        write: impl Fn(MultiBuilder) -> MultiBuilder,
    ) -> Result<ExactlyOnceWriteResults, Error> {
        self.arm_cleanup().await;
        let mut backoff = Backoff::new();
        let mut may_have_applied = false;
        loop {
            let multi = self.client.multi().create(&self.receipt, "", CreateMode::Ephemeral);
            let error = match write(multi).commit().await {
                Ok(mut outcomes) => return Ok(Some(outcomes.split_off(FIRST_OP_INDEX))),
                Err(error) if error.multi_failure() == Some((0, ErrorCode::NodeExists)) => return Ok(None),
                Err(error) => error,
            };
            if error.may_have_applied() {
                may_have_applied = true;
                if let Err(too_large) = request_size::probe(self.client, &error).await {
                    return match self.has_receipt().await {
                        Ok(true) => Ok(None),
                        Ok(false) => Err(too_large.into()),
                        Err(source) => Err(Error::Indeterminate { detail: description.to_owned(), source }),
                    };
                }
            } else if !error.is_retryable() {
                let is_definite = !may_have_applied || proves_not_applied(&error);
                // If an earlier attempt may have been applied, the source of `Indeterminate` is the error that ended
                // the retries, not that attempt's connection loss.
                return Err(if is_definite {
                    error.into()
                } else {
                    Error::Indeterminate { detail: description.to_owned(), source: error }
                });
            }
            backoff.pause().await;
        }
    }

    /// Creates the receipt's directory as a persistent znode with `data`, in one multi with the receipt.
    ///
    /// The receipt cannot be the first operation here, so a lost reply is resolved by reading the receipt.
    ///
    /// # Errors
    /// Same as [`ExactlyOnceWrite::commit`].
    pub(crate) async fn create_directory(&mut self, data: &Bytes) -> Result<(), Error> {
        self.arm_cleanup().await;
        let directory = path::parent(&self.receipt);
        let mut backoff = Backoff::new();
        loop {
            let multi = self.client.multi().create(directory, data.clone(), CreateMode::Persistent);
            match multi.create(&self.receipt, "", CreateMode::Ephemeral).commit().await {
                Ok(_) => return Ok(()),
                Err(error) if error.may_have_applied() => match self.has_receipt().await {
                    Ok(true) => return Ok(()),
                    Ok(false) => request_size::check_retry(self.client, &error).await?,
                    Err(source) => {
                        return Err(Error::Indeterminate { detail: format!("creating {directory}"), source });
                    }
                },
                Err(error) if error.is_retryable() => {}
                Err(error) => return Err(error.into()),
            }
            backoff.pause().await;
        }
    }

    /// Returns the receipt, for a caller that needs it to exist for longer than the write.
    pub(crate) fn into_receipt(self) -> ExactlyOnceReceiptGuard {
        ExactlyOnceReceiptGuard { path: self.receipt, _cleanup: self.cleanup }
    }

    async fn has_receipt(&self) -> Result<bool, client::Error> {
        until_answered(|| self.client.sync(&self.receipt)).await?;
        is_present(self.client, &self.receipt).await
    }

    async fn arm_cleanup(&mut self) {
        if self.cleanup.is_none() {
            until_writable(self.client).await;
            self.cleanup = Some(ZnodeCleanupGuard::arm(self.client, ZnodeCleanupTarget::Unique(self.receipt.clone())));
        }
    }
}

/// Returns `true` if `error` proves that no earlier attempt was applied: the receipt could be created, or its parent is
/// missing. The session is alive, so this is sound unless another client has deleted the receipt, as a recursive delete
/// does. The recipes document that exception.
fn proves_not_applied(error: &client::Error) -> bool {
    error.multi_failure().is_some_and(|(index, code)| index >= FIRST_OP_INDEX || code == ErrorCode::NoNode)
}
