//! The future returned by every operation. It decodes the reply in the caller's task, so the session task only moves
//! bytes.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::chroot::Chroot;
use super::error::ClientErrorCause;
use super::session::request::RawCallResult;
use super::task::chroot_state::{self, ChrootStatus};
use super::watch::WatchEventReceiver;
use super::{CreatedNode, Error};
use crate::wire::jute::{Decode, DecodeError};
use crate::wire::{ErrorCode, OpCode};

/// A pending operation. Await it to get the result.
///
/// The request is queued when the method is called, even if this future is never polled, and requests are sent in call
/// order. Dropping a `Call` cancels the request if it has not been written to the connection yet. After that, dropping
/// only discards the reply, and a write may still be applied. An `add_auth` request is never cancelled.
#[must_use = "a call that is dropped may not be sent"]
pub struct Call<T> {
    state: ClientCallFutureState,
    decode_reply: ReplyDecoder<T>,
}

/// Function that converts the raw reply into the call's result.
pub(super) type ReplyDecoder<T> = fn(&mut ReplyDecodeContext, RawCallResult) -> Result<T, Error>;

enum ClientCallFutureState {
    Waiting(ReplyDecodeContext, oneshot::Receiver<RawCallResult>),
    Failed(Error),
    Done,
}

/// Context needed to decode a call's reply and to build its errors.
#[derive(Debug)]
pub(super) struct ReplyDecodeContext {
    pub(super) op: OpCode,
    /// The path as the application passed it, for error messages.
    pub(super) path: Box<str>,
    pub(super) write: bool,
    /// The size of the request's frame, without its length prefix.
    pub(super) request_bytes: usize,
    /// Whether the handle that made the call moves to a new session after an expiry.
    pub(super) follows_renewal: bool,
    pub(super) chroot: Chroot,
    /// The watch that the call sets, if any.
    pub(super) registration: Option<Box<WatchEventReceiver>>,
    /// Whether the chroot of the connect string exists, for explaining NONODE errors. `None` if there is no chroot.
    pub(super) chroot_status: Option<Arc<ChrootStatus>>,
    /// The operations that were sent, if the call is a multi.
    pub(super) multi_ops: Option<Box<SentMultiOps>>,
    /// Cancellation flag of a create, set by `Call::withdraw`.
    pub(super) withdrawn: Option<Arc<AtomicBool>>,
}

/// The operations of a multi as they were sent.
#[derive(Debug, Default)]
pub(super) struct SentMultiOps {
    /// Opcode and server path of each operation, for error messages.
    pub(super) operations: Vec<(OpCode, String)>,
    /// Indices of the operations that the client added itself and hides from the caller.
    pub(super) hidden: Vec<usize>,
}

impl ReplyDecodeContext {
    pub(super) fn error(&self, cause: ClientErrorCause) -> Error {
        let cause = match cause {
            ClientErrorCause::SessionExpired if self.follows_renewal => ClientErrorCause::SessionReplaced,
            cause => cause,
        };
        let cause = chroot_state::refine_no_node(cause, self.chroot_status.as_deref(), || {
            self.chroot.to_server_path(&self.path)
        });
        Error::for_request(cause, self.op, &self.path, self.request_bytes)
    }

    /// Builds the error for the operation at index `at` of a multi, naming that operation's opcode and path. Falls back
    /// to [`ReplyDecodeContext::error`] if no operation is recorded at that index.
    pub(super) fn operation_error(&self, at: usize, cause: ClientErrorCause) -> Error {
        let sent = self.multi_ops.as_ref().and_then(|sent| sent.operations.get(at));
        let Some((op, path)) = sent else { return self.error(cause) };
        let cause = chroot_state::refine_no_node(cause, self.chroot_status.as_deref(), || path.into());
        Error::for_call(cause, *op, &self.chroot.to_client_path(path.clone()))
    }

    /// Decodes the reply body.
    pub(super) fn decode<R: Decode>(&self, result: RawCallResult) -> Result<R, Error> {
        R::from_bytes(&result.map_err(|cause| self.error(cause))?).map_err(|error| self.decode_error(error))
    }

    /// Takes the watch that the call has set. Fails with `Closed` if the call has none.
    pub(super) fn take_registration(&mut self) -> Result<WatchEventReceiver, Error> {
        self.registration.take().map(|registration| *registration).ok_or_else(|| self.error(ClientErrorCause::Closed))
    }

    fn is_withdrawn(&self) -> bool {
        self.withdrawn.as_ref().is_some_and(|withdrawn| withdrawn.load(Ordering::Relaxed))
    }

    fn decode_error(&self, error: DecodeError) -> Error {
        self.error(ClientErrorCause::MalformedReply { error, write: self.write })
    }
}

impl<T> Call<T> {
    pub(super) fn waiting(
        meta: ReplyDecodeContext,
        result: oneshot::Receiver<RawCallResult>,
        decode_reply: ReplyDecoder<T>,
    ) -> Self {
        Call { state: ClientCallFutureState::Waiting(meta, result), decode_reply }
    }

    /// Attaches the operations of the multi that this call sends.
    pub(super) fn with_operations(mut self, sent: SentMultiOps) -> Self {
        if let ClientCallFutureState::Waiting(meta, _) = &mut self.state {
            meta.multi_ops = Some(Box::new(sent));
        }
        self
    }

    /// Returns a call that fails without being sent.
    pub(super) fn failed(error: Error) -> Self {
        Call {
            state: ClientCallFutureState::Failed(error),
            decode_reply: |meta, _| Err(meta.error(ClientErrorCause::Closed)),
        }
    }
}

impl Call<CreatedNode> {
    /// Cancels the create if it has not been written to the connection yet, but keeps the call so that the outcome can
    /// be awaited.
    ///
    /// If the create was cancelled, the call fails with [`Error::may_have_applied`] false, once the client is connected
    /// or has ended. If it was already written, the reply arrives as usual, so the caller can delete the unwanted
    /// znode.
    ///
    /// ```
    /// # use menagerie_core::{client::Client, embedded::Server, wire::CreateMode};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = Server::start().await?;
    /// # let client = Client::builder().hosts(server.connect_string()).dedicated_thread(false).connect().await?;
    /// let create = client.create("/here", "", CreateMode::Ephemeral);
    /// create.withdraw(); // the session task has not sent it yet
    /// assert!(create.await.is_err_and(|error| !error.may_have_applied()));
    /// assert!(client.exists("/here").await?.is_none());
    /// # Ok(()) }
    /// ```
    pub fn withdraw(&self) {
        if let ClientCallFutureState::Waiting(ReplyDecodeContext { withdrawn: Some(withdrawn), .. }, _) = &self.state {
            withdrawn.store(true, Ordering::Relaxed);
        }
    }
}

impl<T> Future for Call<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = match &mut self.state {
            ClientCallFutureState::Waiting(meta, result) => {
                let result = std::task::ready!(Pin::new(result).poll(context));
                // The sender is dropped without a result only if the request was withdrawn before it was sent, or if
                // the session task panicked.
                let may_have_applied = meta.write && !meta.is_withdrawn();
                Some(result.unwrap_or(Err(ClientErrorCause::ConnectionLoss { may_have_applied, reason: None })))
            }
            ClientCallFutureState::Failed(_) | ClientCallFutureState::Done => None,
        };
        match (std::mem::replace(&mut self.state, ClientCallFutureState::Done), result) {
            (ClientCallFutureState::Waiting(mut meta, _), Some(result)) => {
                Poll::Ready((self.decode_reply)(&mut meta, result))
            }
            (ClientCallFutureState::Failed(error), _) => Poll::Ready(Err(error)),
            // Polled after completion, which is a bug in the caller. Stay pending instead of panicking.
            _ => Poll::Pending,
        }
    }
}

impl<T> fmt::Debug for Call<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Call");
        match &self.state {
            ClientCallFutureState::Waiting(meta, _) => out.field("op", &meta.op).field("path", &meta.path),
            ClientCallFutureState::Failed(error) => out.field("error", error),
            ClientCallFutureState::Done => &mut out,
        }
        .finish_non_exhaustive()
    }
}

/// Maps NONODE to `None`, for operations where a missing znode is a normal result.
pub(super) fn missing_is_none(result: RawCallResult) -> Result<Option<Bytes>, ClientErrorCause> {
    match result {
        Ok(record) => Ok(Some(record)),
        Err(ClientErrorCause::Code { code: ErrorCode::NoNode, .. }) => Ok(None),
        Err(cause) => Err(cause),
    }
}

#[cfg(test)]
impl ReplyDecodeContext {
    /// Returns the context of a plain read of `path`, without a chroot.
    pub(super) fn for_tests(op: OpCode, path: &str) -> Self {
        ReplyDecodeContext {
            op,
            path: path.into(),
            write: false,
            request_bytes: 0,
            follows_renewal: false,
            chroot: Chroot::root(),
            registration: None,
            chroot_status: None,
            multi_ops: None,
            withdrawn: None,
        }
    }
}
