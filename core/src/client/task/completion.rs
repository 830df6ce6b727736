//! The session task's handle for completing a call.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::oneshot;

use super::chroot_state::ChrootStatus;
use super::trace::RequestTracingSpan;
use crate::client::session::request::{CallResponder, RawCallResult};
use crate::wire::Zxid;

/// The sending half of a call's result channel.
#[derive(Debug)]
pub(crate) struct CallResultSender {
    sender: oneshot::Sender<RawCallResult>,
    trace: Option<Box<RequestTracingSpan>>,
    /// The status to update with the call's result, if it is an `exists` or a create of the connect string's chroot.
    chroot_status: Option<Arc<ChrootStatus>>,
    /// Cancellation flag of a create, set by `Call::withdraw`.
    withdrawn: Option<Arc<AtomicBool>>,
}

impl CallResultSender {
    /// Creates both halves of a call's result channel.
    pub(crate) fn channel(trace: Option<Box<RequestTracingSpan>>) -> (Self, oneshot::Receiver<RawCallResult>) {
        let (sender, receiver) = oneshot::channel();
        (CallResultSender { sender, trace, chroot_status: None, withdrawn: None }, receiver)
    }

    /// Makes the call's result record in `chroot_status` whether the chroot exists.
    pub(crate) fn with_chroot_status(mut self, chroot_status: Option<Arc<ChrootStatus>>) -> Self {
        self.chroot_status = chroot_status;
        self
    }

    /// Attaches the cancellation flag of a create.
    pub(crate) fn with_withdrawn_flag(mut self, withdrawn: Option<Arc<AtomicBool>>) -> Self {
        self.withdrawn = withdrawn;
        self
    }
}

impl CallResponder for CallResultSender {
    fn is_abandoned(&self) -> bool {
        self.sender.is_closed() || self.withdrawn.as_ref().is_some_and(|withdrawn| withdrawn.load(Ordering::Relaxed))
    }

    fn sent(&self, xid: i32) {
        if let Some(trace) = &self.trace {
            trace.sent(xid);
        }
    }

    fn replied(&self, zxid: Zxid) {
        if let Some(trace) = &self.trace {
            trace.replied(zxid);
        }
    }

    fn complete(self, result: RawCallResult) {
        if let Some(trace) = self.trace {
            trace.end(&result);
        }
        if let Some(chroot_status) = self.chroot_status {
            chroot_status.record_result(&result);
        }
        // Sending fails only if the call was dropped.
        let _ignored = self.sender.send(result);
    }
}
