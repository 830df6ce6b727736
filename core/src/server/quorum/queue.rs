//! The send queue of one link.
//!
//! The queue itself is unbounded. Zab's flow control limits the data sent to a learner, and request throttling limits
//! the requests that a learner forwards.

use std::collections::VecDeque;

use bytes::BytesMut;
use tokio::sync::Notify;

use super::snapshots::LearnerSnapshotSource;
use crate::nonpoison::Mutex;
use crate::wire::jute::Encode;
use crate::wire::quorum::{PROBE_SESSION, ZabPacket};

/// The next unit of work for a link's writer.
pub(super) enum LinkSendQueueItem {
    /// Encoded packets, coalesced into one write.
    Packets(BytesMut),
    /// A snapshot, to be followed by the signature.
    Snapshot(Box<dyn LearnerSnapshotSource>),
    /// A request to report that all earlier items have been written.
    FlushMarker,
}

/// The send queue of one link.
#[derive(Default)]
pub(super) struct LinkSendQueue {
    state: Mutex<LinkSendQueueState>,
    filled: Notify,
}

#[derive(Default)]
struct LinkSendQueueState {
    items: VecDeque<LinkSendQueueItem>,
    /// Encoded ACKs, ping replies and probes from a learner. Sent ahead of its forwarded client requests.
    urgent: BytesMut,
    /// True once the queue is closed and no more items will be added.
    closed: bool,
    /// An already written buffer, kept for reuse.
    spare: BytesMut,
}

/// Packets are coalesced up to this many bytes. An urgent packet waits for at most this much data plus one packet.
const MAX_BATCH_BYTES: usize = 64 * 1024;

/// Maximum capacity of a buffer kept for reuse, in bytes.
const MAX_SPARE_BYTES: usize = 256 * 1024;

impl LinkSendQueue {
    /// Queues a packet. Call [`LinkSendQueue::wake`] to notify the writer.
    pub(super) fn push(&self, packet: &ZabPacket) {
        let mut state = self.state.lock();
        if is_urgent(packet) {
            return packet.encode(&mut state.urgent);
        }
        if !matches!(state.items.back(), Some(LinkSendQueueItem::Packets(packets)) if packets.len() < MAX_BATCH_BYTES) {
            let packets = std::mem::take(&mut state.spare);
            state.items.push_back(LinkSendQueueItem::Packets(packets));
        }
        if let Some(LinkSendQueueItem::Packets(packets)) = state.items.back_mut() {
            packet.encode(packets);
        }
    }

    /// Queues a snapshot. As with [`LinkSendQueue::push`], the writer is not woken.
    pub(super) fn push_snapshot(&self, source: Box<dyn LearnerSnapshotSource>) {
        self.state.lock().items.push_back(LinkSendQueueItem::Snapshot(source));
    }

    /// Queues a flush marker.
    pub(super) fn push_flush_marker(&self) {
        self.state.lock().items.push_back(LinkSendQueueItem::FlushMarker);
    }

    /// Wakes the writer.
    pub(super) fn wake(&self) {
        self.filled.notify_one();
    }

    /// Closes the queue. The writer finishes after writing the remaining items.
    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.wake();
    }

    /// Waits for the next item. Returns `None` once the queue is closed and empty. Supports only one consumer.
    pub(super) async fn next(&self) -> Option<LinkSendQueueItem> {
        loop {
            // Read the flag before checking for items, or an item pushed just before the close could be missed.
            let closed = self.state.lock().closed;
            if let Some(item) = self.take() {
                return Some(item);
            }
            if closed {
                return None;
            }
            self.filled.notified().await;
        }
    }

    /// Returns a written buffer to the queue for reuse.
    pub(super) fn recycle(&self, mut packets: BytesMut) {
        if packets.capacity() <= MAX_SPARE_BYTES {
            packets.clear();
            self.state.lock().spare = packets;
        }
    }

    /// Returns true if the writer has taken every item.
    pub(super) fn is_empty(&self) -> bool {
        let state = self.state.lock();
        state.items.is_empty() && state.urgent.is_empty()
    }

    fn take(&self) -> Option<LinkSendQueueItem> {
        let mut state = self.state.lock();
        if state.urgent.is_empty() {
            return state.items.pop_front();
        }
        Some(LinkSendQueueItem::Packets(std::mem::take(&mut state.urgent)))
    }
}

/// Returns true for ACKs, ping replies and probes, the only packets from a learner that are subject to timeouts.
fn is_urgent(packet: &ZabPacket) -> bool {
    matches!(
        packet,
        ZabPacket::Ack { .. }
            | ZabPacket::Ping { touches: Some(_), .. }
            | ZabPacket::Revalidate { session: PROBE_SESSION, .. }
    )
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};

    use super::*;
    use crate::wire::Zxid;

    struct NoopSnapshotSource;

    impl LearnerSnapshotSource for NoopSnapshotSource {
        fn write_to(self: Box<Self>, _out: &mut dyn Write) -> io::Result<()> {
            Ok(())
        }
    }

    fn commit(counter: u32) -> ZabPacket {
        ZabPacket::Commit { zxid: Zxid::new(1, counter) }
    }

    /// Takes the next item, which must be packets.
    async fn next_packets(queue: &LinkSendQueue) -> BytesMut {
        let Some(LinkSendQueueItem::Packets(packets)) = queue.next().await else { panic!("expected packets") };
        packets
    }

    #[tokio::test]
    async fn coalesces_adjacent_packets_and_preserves_order() {
        let queue = LinkSendQueue::default();
        let length = commit(1).to_bytes().len();
        (1..=3).for_each(|counter| queue.push(&commit(counter)));
        queue.push_snapshot(Box::new(NoopSnapshotSource));
        queue.push(&commit(4));
        queue.push_flush_marker();
        assert!(!queue.is_empty());
        assert_eq!(next_packets(&queue).await.len(), 3 * length);
        assert!(matches!(queue.next().await, Some(LinkSendQueueItem::Snapshot(_))));
        assert_eq!(next_packets(&queue).await, commit(4).to_bytes());
        assert!(matches!(queue.next().await, Some(LinkSendQueueItem::FlushMarker)) && queue.is_empty());
    }

    /// Regression test: ACKs were queued behind all of a learner's forwarded requests.
    #[tokio::test]
    async fn ack_waits_for_at_most_one_write() {
        let (queue, ack) = (LinkSendQueue::default(), ZabPacket::Ack { zxid: Zxid::new(1, 9) });
        for _ in 0..3 {
            queue.push(&ZabPacket::Proposal { zxid: Zxid::new(1, 1), payload: vec![0; MAX_BATCH_BYTES].into() });
        }
        assert!(next_packets(&queue).await.len() < 2 * MAX_BATCH_BYTES);
        queue.push(&ack);
        assert_eq!(next_packets(&queue).await, ack.to_bytes());
        assert!(next_packets(&queue).await.len() > MAX_BATCH_BYTES);
    }

    /// Regression test: the last packet was lost if it was pushed, and the queue closed, between the consumer's check
    /// for items and its check for the close.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn item_pushed_before_close_is_delivered() {
        for round in 0..20_000 {
            let queue = std::sync::Arc::new(LinkSendQueue::default());
            let taken = tokio::spawn({
                let queue = std::sync::Arc::clone(&queue);
                async move { queue.next().await.is_some() }
            });
            queue.push(&commit(1));
            queue.close();
            assert_eq!(taken.await.ok(), Some(true), "round {round}");
        }
    }
}
