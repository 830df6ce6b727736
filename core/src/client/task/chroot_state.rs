//! Tracks whether the chroot of the connect string exists.
//!
//! A missing chroot is hard to diagnose because it looks like an empty tree: reads fail with NONODE, and waits for a
//! znode never end. The client never creates the chroot itself.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::client::ClientUnavailableReason;
use crate::client::error::ClientErrorCause;
use crate::client::session::request::RawCallResult;
use crate::wire::ErrorCode;

/// The chroot of the connect string, and whether it is known to be missing.
#[derive(Debug)]
pub(crate) struct ChrootStatus {
    path: Box<str>,
    is_missing: AtomicBool,
    /// Whether a task still polls for the chroot's creation. Without that task, `is_missing` could stay set forever.
    is_watched: AtomicBool,
}

impl ChrootStatus {
    pub(crate) fn new(path: String) -> Self {
        ChrootStatus { path: path.into(), is_missing: AtomicBool::new(false), is_watched: AtomicBool::new(true) }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) fn is_missing(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed) && self.is_missing.load(Ordering::Relaxed)
    }

    /// Records that no task polls the chroot any more. It is never reported as missing afterwards.
    pub(crate) fn mark_unwatched(&self) {
        self.is_watched.store(false, Ordering::Relaxed);
    }

    /// Returns the `NoChroot` reason for this chroot.
    pub(crate) fn unavailable_reason(&self) -> ClientUnavailableReason {
        ClientUnavailableReason::NoChroot { path: self.path.to_string() }
    }

    /// Returns whether a server path is the chroot or one of its descendants.
    pub(crate) fn contains(&self, server_path: &str) -> bool {
        server_path.strip_prefix(&*self.path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Records the result of an `exists` or a create of the chroot. Called in reply order, so that errors of later
    /// calls can name the missing chroot.
    pub(crate) fn record_result(&self, result: &RawCallResult) {
        match result {
            Ok(_) | Err(ClientErrorCause::Code { code: ErrorCode::NodeExists, .. }) => {
                self.is_missing.store(false, Ordering::Relaxed);
            }
            Err(ClientErrorCause::Code { code: ErrorCode::NoNode, .. }) => {
                self.is_missing.store(true, Ordering::Relaxed);
            }
            Err(_) => {}
        }
    }
}

/// Replaces NONODE with `NoChroot` if the path is under a chroot that is known to be missing.
pub(crate) fn refine_no_node<'a>(
    cause: ClientErrorCause,
    chroot: Option<&ChrootStatus>,
    server_path: impl FnOnce() -> Cow<'a, str>,
) -> ClientErrorCause {
    match (&cause, chroot) {
        (ClientErrorCause::Code { code: ErrorCode::NoNode, .. }, Some(chroot))
            if chroot.is_missing() && chroot.contains(&server_path()) =>
        {
            ClientErrorCause::NoChroot(Box::new(chroot.unavailable_reason()))
        }
        _ => cause,
    }
}
