//! Diagnostics that explain why a client cannot make progress. They do not affect its behaviour.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::{Arc, MutexGuard};
use std::time::Instant;

use crate::client::HostConnectFailure;
use crate::nonpoison::Mutex;

/// The reason a client cannot make progress. See
/// [`Client::unavailable_reason`](crate::client::Client::unavailable_reason).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientUnavailableReason {
    /// The client is not connected to any server. Calls wait until it is.
    #[non_exhaustive]
    NoServer {
        /// When the client last received data from a server, or started connecting.
        since: Option<Instant>,
        /// The last failure of each host tried so far.
        hosts: Vec<HostConnectFailure>,
    },
    /// The chroot of the connect string does not exist. Reads and creates fail with NONODE until it is created.
    /// The client stops checking once it has found the chroot, so a later deletion is not reported.
    #[non_exhaustive]
    NoChroot {
        /// The path of the chroot.
        path: String,
    },
    /// The session has expired, and its ephemeral znodes and watches are gone. Only a handle that stays with an
    /// expired session reports this: a [bound](crate::client::Client::bind_session) or single-session one.
    #[non_exhaustive]
    Expired {
        /// Whether the session ended before its timeout could have elapsed. If so, the servers lost their data, a
        /// different ensemble runs at their address, or an operator or another client closed the session.
        is_early: bool,
    },
}

impl fmt::Display for ClientUnavailableReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClientUnavailableReason::NoServer { hosts, .. } if hosts.is_empty() => {
                write!(f, "no server has answered yet")
            }
            ClientUnavailableReason::NoServer { hosts, .. } => {
                write!(f, "no server available: {}", format_failures(hosts))
            }
            ClientUnavailableReason::NoChroot { path } => write!(f, "the chroot {path} does not exist"),
            ClientUnavailableReason::Expired { is_early: false } => write!(f, "the session has expired"),
            ClientUnavailableReason::Expired { is_early: true } => write!(
                f,
                "the session ended before its timeout: the servers lost their data, a different ensemble runs at \
                 their address, or an operator or another client closed the session"
            ),
        }
    }
}

/// Formats host failures as `h1:2181: connection refused; h2:2181: the server has no quorum`.
pub(crate) fn format_failures(hosts: &[HostConnectFailure]) -> String {
    hosts.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

/// The resources that the application is waiting for, as named with `Client::label_wait`. Each label has a count of its
/// live guards.
#[derive(Debug, Default)]
pub(crate) struct OutageWarningLabels(Mutex<BTreeMap<String, usize>>);

/// Maximum number of labels listed in a warning.
const MAX_LISTED_LABELS: usize = 5;

impl OutageWarningLabels {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, usize>> {
        self.0.lock()
    }

    /// Formats the labels as `lock /a, queue /b and 2 more`.
    pub(crate) fn summary(&self) -> String {
        let all = self.all();
        let mut summary = all.keys().take(MAX_LISTED_LABELS).cloned().collect::<Vec<_>>().join(", ");
        if all.len() > MAX_LISTED_LABELS {
            // Writing to a `String` cannot fail.
            let _ = write!(summary, " and {} more", all.len() - MAX_LISTED_LABELS);
        }
        summary
    }
}

/// Guard that names a resource the application is waiting for, for use in outage warnings. See
/// [`Client::label_wait`](crate::client::Client::label_wait). It does not keep the session open.
#[derive(Debug)]
#[must_use = "the label is removed when this guard is dropped"]
pub struct OutageWarningLabelGuard {
    labels: Arc<OutageWarningLabels>,
    label: String,
}

impl OutageWarningLabelGuard {
    pub(crate) fn register(labels: &Arc<OutageWarningLabels>, label: String) -> Self {
        *labels.all().entry(label.clone()).or_default() += 1;
        OutageWarningLabelGuard { labels: Arc::clone(labels), label }
    }
}

impl Drop for OutageWarningLabelGuard {
    fn drop(&mut self) {
        let mut all = self.labels.all();
        if let Some(count) = all.get_mut(&self.label) {
            *count -= 1;
            if *count == 0 {
                all.remove(&self.label);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_listed_until_their_last_guard_is_dropped() {
        let labels = Arc::new(OutageWarningLabels::default());
        let held: Vec<_> = (0..7).map(|n| OutageWarningLabelGuard::register(&labels, format!("lock /{n}"))).collect();
        let twice = OutageWarningLabelGuard::register(&labels, "lock /0".into());
        assert_eq!(labels.summary(), "lock /0, lock /1, lock /2, lock /3, lock /4 and 2 more");
        drop(held);
        assert_eq!(labels.summary(), "lock /0");
        drop(twice);
        assert_eq!(labels.summary(), "");
    }
}
