//! Connection management for the quorum port: links to learners and to the leader. Link ids are never reused.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::QuorumTransportState;
use super::dial::{self, DnsFailurePolicy};
use super::link::{self, QuorumLink};
use super::queue::LinkSendQueue;
use super::security::{PeerStream, describe_error};
use super::snapshots::LearnerSnapshotSource;
use crate::nonpoison::Mutex;
use crate::server::capacity::slots::PortConnectionPermit;
use crate::storage;
use crate::wire::Zxid;
use crate::wire::quorum::ZabPacket;
use crate::zab::{QuorumLinkId, ServerId, ZabInput};

/// Number of open links at which incoming connections are refused. Bounds the memory that peers can make this member
/// use.
const MAX_LINKS: usize = 256;
/// How long a closing link may take to write its queued data and to wait for the peer to close.
const LINGER_TIMEOUT: Duration = Duration::from_millis(500);
/// The initial backoff after the leader's snapshot could not be saved. It doubles up to half of `initLimit`.
const MIN_SNAPSHOT_BACKOFF: Duration = Duration::from_secs(1);

/// All quorum links of this member.
pub(crate) struct QuorumLinks {
    shared: Arc<QuorumTransportState>,
    table: Mutex<BTreeMap<QuorumLinkId, Arc<QuorumLink>>>,
    next_id: AtomicU64,
    /// Cancels the connection attempt in progress.
    dialling: Mutex<CancellationToken>,
    /// The number of consecutive links to a leader that ended because its snapshot could not be saved.
    failed_saves: AtomicU32,
}

impl QuorumLinks {
    pub(super) fn new(shared: Arc<QuorumTransportState>) -> Self {
        QuorumLinks {
            shared,
            table: Mutex::default(),
            next_id: AtomicU64::new(1),
            dialling: Mutex::default(),
            failed_saves: AtomicU32::new(0),
        }
    }

    /// Queues a packet, to be written after the next [`QuorumLinks::wake`]. Executes
    /// [`crate::zab::ZabOutput::Send`].
    ///
    /// Sending on a closed link is not an error: the close is reported as an input.
    pub(crate) fn send(&self, link: QuorumLinkId, packet: &ZabPacket) {
        let table = self.table.lock();
        let Some(link) = table.get(&link) else { return };
        if matches!(packet, ZabPacket::AckEpoch { .. }) {
            link.has_requested_history.store(true, Ordering::Release);
        }
        link.queue.push(packet);
        link.needs_wake.store(true, Ordering::Relaxed);
    }

    /// Requests a `ZabInput::Flushed` once all data queued on `link` so far has been written. Executes
    /// [`crate::zab::ZabOutput::Flush`].
    pub(crate) fn notify_when_flushed(&self, link: QuorumLinkId) {
        if let Some(link) = self.get(link) {
            link.queue.push_flush_marker();
            link.needs_wake.store(true, Ordering::Relaxed);
        }
    }

    /// Pauses or resumes reading from `link`. Executes [`crate::zab::ZabOutput::SetReading`].
    pub(crate) fn set_read_enabled(&self, link: QuorumLinkId, on: bool) {
        if let Some(link) = self.get(link) {
            link.read_enabled.send_replace(on);
        }
    }

    /// Queues a SNAP packet with `zxid`, the snapshot written by `source`, and the signature. Executes
    /// [`crate::zab::ZabOutput::SendSnapshot`].
    ///
    /// Writing starts after the next [`QuorumLinks::wake`].
    pub(crate) fn send_snapshot(&self, link: QuorumLinkId, zxid: Zxid, source: Box<dyn LearnerSnapshotSource>) {
        self.send(link, &ZabPacket::Snap { zxid });
        if let Some(link) = self.get(link) {
            link.queue.push_snapshot(source);
            link.needs_wake.store(true, Ordering::Relaxed);
        }
    }

    /// Wakes the writers of all links with queued data. Call it after a batch of sends, so that they are coalesced into
    /// one write.
    pub(crate) fn wake(&self) {
        for link in self.table.lock().values().filter(|link| link.needs_wake.swap(false, Ordering::Relaxed)) {
            link.queue.wake();
        }
    }

    /// Closes a link after writing its queued packets, the last of which may name the next leader. Data still queued
    /// after 500 ms is dropped. Executes [`crate::zab::ZabOutput::Disconnect`].
    pub(crate) fn disconnect(&self, link: QuorumLinkId) {
        let Some(link) = self.get(link) else { return };
        link.queue.close();
        self.shared.spawn(async move {
            tokio::time::sleep(LINGER_TIMEOUT).await;
            link.closed.cancel();
        });
    }

    /// Makes every link close after writing its queued data, without a time limit.
    pub(super) fn close_queues(&self) {
        self.table.lock().values().for_each(|link| link.queue.close());
    }

    /// Closes the links of learners that may no longer join.
    pub(super) fn close_unlisted(&self) {
        for link in self.table.lock().values() {
            if let Some(&learner) = link.learner.get()
                && !self.shared.may_join(learner)
            {
                tracing::info!(learner, "learner is no longer a member; closing its connection");
                link.closed.cancel();
            }
        }
    }

    /// Handles an incoming connection, authenticating the peer if configured.
    pub(super) fn accepted(self: &Arc<Self>, stream: PeerStream, remote: SocketAddr, slot: PortConnectionPermit) {
        if self.table.lock().len() >= MAX_LINKS {
            tracing::warn!(%remote, "too many connections on the quorum port; closing the new connection");
            return;
        }
        let accepted = |link| ZabInput::Accepted { link };
        let Some(auth) = self.shared.settings.auth.clone() else {
            return self.open(stream, BytesMut::new(), Some(slot), accepted);
        };
        let links = Arc::clone(self);
        self.shared.spawn_evictable(slot.eviction(), async move {
            let (mut stream, mut input) = (stream, BytesMut::new());
            let timeout = links.shared.settings.init_timeout;
            match auth.authenticate_incoming(&links.shared, &mut stream, &mut input, timeout).await {
                Ok(()) => links.open(stream, input, Some(slot), accepted),
                Err(error) => tracing::warn!(%remote, %error, "authentication failed; closing quorum connection"),
            }
        });
    }

    /// Connects to the leader's quorum port. Executes [`crate::zab::ZabOutput::Connect`].
    ///
    /// Cancels any attempt still in progress. An attempt that has just finished may still report its result.
    pub(crate) fn connect(self: &Arc<Self>, leader: ServerId) {
        let superseded = CancellationToken::new();
        let earlier = std::mem::replace(&mut *self.dialling.lock(), superseded.clone());
        earlier.cancel();
        let links = Arc::clone(self);
        self.shared.spawn(async move {
            let dialled = tokio::select! {
                dialled = links.dial(leader) => dialled,
                () = superseded.cancelled() => return,
            };
            match dialled {
                Ok((stream, input)) => {
                    links.open(stream, input, None, |link| ZabInput::Connected { link, leader });
                }
                Err(error) => {
                    tracing::warn!(leader, %error, "cannot connect to the leader's quorum port");
                    (links.shared.inputs)(ZabInput::ConnectFailed { leader }.into());
                }
            }
        });
    }

    /// Makes one attempt to connect and authenticate to the leader. The Zab state machine decides when to retry.
    async fn dial(&self, leader: ServerId) -> io::Result<(PeerStream, BytesMut)> {
        let (addresses, timeout) = (self.shared.addresses.quorum(leader), self.shared.settings.leader_timeout);
        let (mut stream, host) =
            dial::connect_any(&self.shared, addresses, timeout, DnsFailurePolicy::UsePrevious).await?;
        let input = match &self.shared.settings.auth {
            Some(auth) => auth.log_in_within(timeout, &mut stream, &host).await?,
            None => BytesMut::new(),
        };
        Ok((stream, input))
    }

    /// Registers a link and spawns its task. `input` holds the bytes already read from `stream`. An accepted connection
    /// has a `slot`.
    fn open(
        self: &Arc<Self>,
        stream: PeerStream,
        input: BytesMut,
        slot: Option<PortConnectionPermit>,
        opened: impl FnOnce(QuorumLinkId) -> ZabInput,
    ) {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let link = Arc::new(QuorumLink {
            id,
            queue: LinkSendQueue::default(),
            needs_wake: AtomicBool::new(false),
            has_requested_history: AtomicBool::new(false),
            learner: OnceLock::new(),
            closed: slot.as_ref().map_or_else(CancellationToken::new, PortConnectionPermit::eviction),
            read_enabled: watch::Sender::new(true),
        });
        self.table.lock().insert(id, Arc::clone(&link));
        (self.shared.inputs)(opened(id).into());
        let links = Arc::clone(self);
        self.shared.spawn(async move {
            let is_dialled = slot.is_none();
            let ended = tokio::select! {
                // On a slow machine both branches may be ready. Prefer writing the remaining data.
                biased;
                ended = link::run(&links.shared, &link, stream, input, slot) => ended,
                () = link.closed.cancelled() => Ok(()),
            };
            if let Err(error) = &ended {
                let error = describe_error(error);
                tracing::warn!(link = id, %error, "a connection to or from a quorum port ended with an error");
            }
            links.table.lock().remove(&id);
            // Back off only on a learner's link to its leader. A newly elected leader can also receive a snapshot, from
            // a learner, but if it cannot save it, it must give up leadership without delay.
            if is_dialled {
                links.back_off_after_failed_save(ended.as_ref().err()).await;
            }
            (links.shared.inputs)(ZabInput::LinkClosed { link: id }.into());
        });
    }

    /// Waits if the leader's snapshot could not be saved, because each retry costs the leader a snapshot.
    ///
    /// The backoff works by delaying `LinkClosed`: until Zab receives that input, it keeps waiting for the snapshot,
    /// for up to `initLimit`. Delaying the next connection attempt instead would exceed Zab's shorter timeout for
    /// joining a leader, and restart the election.
    async fn back_off_after_failed_save(&self, failure: Option<&io::Error>) {
        let cause = failure.and_then(|error| error.get_ref()?.downcast_ref::<storage::Error>());
        let advice = match cause {
            Some(storage::Error::Io { .. }) => "Check the disk of dataDir and its free space",
            Some(error) if error.exceeds_limit() => "Check that all members have the same jute.maxbuffer",
            Some(_) => "The snapshot is invalid; check the leader's log and the network",
            None => {
                self.failed_saves.store(0, Ordering::Relaxed);
                return;
            }
        };
        let factor = 2_u32.saturating_pow(self.failed_saves.fetch_add(1, Ordering::Relaxed));
        let backoff = MIN_SNAPSHOT_BACKOFF.saturating_mul(factor).min(self.shared.settings.init_timeout / 2);
        tracing::warn!(?backoff, advice, "cannot save the leader's snapshot; backing off");
        tokio::time::sleep(backoff).await;
    }

    /// Returns true if the send queues of all links are empty.
    pub(super) fn are_flushed(&self) -> bool {
        self.table.lock().values().all(|link| link.queue.is_empty())
    }

    fn get(&self, link: QuorumLinkId) -> Option<Arc<QuorumLink>> {
        self.table.lock().get(&link).map(Arc::clone)
    }
}
