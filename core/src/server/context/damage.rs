//! Explains why an ensemble member is not serving when it, or other members, may have lost data, or when it refuses
//! the leader. Also restarts the member after `menagerie accept-loss`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::watch;

use super::ServerContext;
use crate::server::config::directories::disk;
use crate::server::mailbox::EventLoopInput;
use crate::storage;
use crate::wire::ensemble::EnsembleConfig;
use crate::zab::{ZabPeer, ZabRole};

/// Interval at which a member without history checks whether the operator has accepted the loss.
const ACCEPT_LOSS_POLL_INTERVAL: Duration = Duration::from_millis(250);

const REFUSAL_EXPLANATION: &str = "this member refuses the leader, whose history is unrelated to its own or older. It keeps \
                                   its data until you choose a history; its log says how";
const RECONFIG_EXPLANATION: &str = "this member refuses the leader, whose membership change it would ignore. Set \
                                    reconfigEnabled=true in its zoo.cfg and restart it";

/// Possible data loss in the ensemble, as seen by a member without a leader. All fields are empty while the member
/// serves.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DataLossStatus {
    /// Whether this member may have lost data.
    pub(crate) is_history_lost: bool,
    /// The explanation for the operator, or `None` unless this member may have lost data, refuses a leader, or sees no
    /// safe quorum.
    pub(crate) explanation: Option<String>,
    /// The active configuration, with which the member restarts.
    pub(crate) members: Option<EnsembleConfig>,
}

/// Publishes the [`DataLossStatus`] from the event loop.
pub(crate) struct DataLossStatusPublisher {
    /// Why this member last lost its history.
    pub(crate) reason: String,
    status: watch::Sender<DataLossStatus>,
    is_serving: bool,
}

impl DataLossStatusPublisher {
    /// Creates a publisher for a member that recovered with the given loss, if any.
    pub(crate) fn new(loss: Option<String>) -> (Self, watch::Receiver<DataLossStatus>) {
        let (status, receiver) = watch::channel(DataLossStatus::default());
        (DataLossStatusPublisher { reason: loss.unwrap_or_default(), status, is_serving: false }, receiver)
    }

    /// Updates the status after an iteration of the event loop.
    pub(crate) fn update(&mut self, peer: &ZabPeer, role: ZabRole) {
        let was_serving = std::mem::replace(&mut self.is_serving, role != ZabRole::Looking);
        if !self.is_serving {
            self.status.send_replace(self.describe(peer));
        } else if !was_serving {
            self.status.send_replace(DataLossStatus::default());
        }
    }

    fn describe(&self, peer: &ZabPeer) -> DataLossStatus {
        let is_history_lost = !peer.epochs().has_history();
        let own = is_history_lost.then(|| {
            format!("this member may have lost data, and waits for a snapshot from a leader: {}", self.reason)
        });
        let refusal = peer.has_refused_leader().then(|| REFUSAL_EXPLANATION.to_owned());
        let reconfig = peer.has_refused_reconfig().then(|| RECONFIG_EXPLANATION.to_owned());
        let parts: Vec<String> = [own, refusal, reconfig, peer.missing_votes().map(|votes| votes.to_string())]
            .into_iter()
            .flatten()
            .collect();
        let explanation = (!parts.is_empty()).then(|| parts.join(". "));
        DataLossStatus { is_history_lost, explanation, members: Some(peer.members().clone()) }
    }
}

/// Restarts the member once the operator has run `menagerie accept-loss`. Recovery then acts on the request. Ends when
/// the server stops.
pub(crate) async fn restart_when_loss_is_accepted(context: Arc<ServerContext>) {
    let accepted = async {
        let mut status = context.damage.clone();
        while status.wait_for(|status| status.is_history_lost).await.is_ok() {
            let dir = context.snapshot_dir.clone();
            let checked = tokio::task::spawn_blocking(move || storage::is_loss_accepted(disk().as_ref(), &dir)).await;
            if matches!(checked, Ok(Ok(true))) {
                tracing::warn!(
                    "`menagerie accept-loss` has accepted the loss of data; restarting with the readable data"
                );
                context.restart_requested.store(true, Ordering::Release);
                // Sending fails only if the event loop has already exited.
                let _ = context.events.send(EventLoopInput::Stop);
                return;
            }
            tokio::time::sleep(ACCEPT_LOSS_POLL_INTERVAL).await;
        }
    };
    context.stop.run_until_cancelled(accepted).await;
}
