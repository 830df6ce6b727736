//! One connection on the quorum port: writes the send queue, reads packets, and streams snapshots in between.
//!
//! Three packets are interpreted here: SNAP, because raw snapshot data follows it, and FOLLOWERINFO and OBSERVERINFO,
//! because a learner must be authorized before Zab registers it.

use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::authorization::InboundPeerIdentity;
use super::input::BoundedPeerInputSender;
use super::pipe::{self, PipeReader};
use super::queue::{LinkSendQueue, LinkSendQueueItem};
use super::security::{self, PeerStream, PeerWriter};
use super::snapshots::LearnerSnapshotSource;
use super::{QuorumTransportState, login};
use crate::server::capacity::slots::PortConnectionPermit;
use crate::wire::Zxid;
use crate::wire::jute::JuteBufMutExt;
use crate::wire::quorum::{SNAPSHOT_SIGNATURE, ZabPacket, missing_packet_bytes, take_packet};
use crate::zab::{QuorumLinkId, ServerId, ZabInput};

/// Minimum interval between liveness reports while a partial packet or snapshot arrives, or a long write progresses.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(100);

/// Packets that were read together are delivered as one batch, until the batch reaches this many bytes.
const MAX_BATCH_BYTES: usize = 64 * 1024;

/// Minimum size of a new read buffer, in bytes. One is allocated when less than `MIN_READ_SPACE` bytes are free.
const READ_CHUNK_BYTES: usize = 64 * 1024;
const MIN_READ_SPACE: usize = 4 * 1024;
/// Maximum bytes per write call.
const WRITE_CHUNK_BYTES: usize = 128 * 1024;

/// The state of one link that its task shares with the event loop: the send queue, and the signals to pause reads and
/// to close.
pub(super) struct QuorumLink {
    pub(super) id: QuorumLinkId,
    pub(super) queue: LinkSendQueue,
    /// Whether data has been queued since the writer was last woken.
    pub(super) needs_wake: AtomicBool,
    /// Whether this member has sent ACKEPOCH on this link. On an accepted link, that asks the learner for its history,
    /// and only then may the learner send a snapshot.
    pub(super) has_requested_history: AtomicBool,
    /// The id of the learner on an accepted link, once it is authorized.
    pub(super) learner: OnceLock<ServerId>,
    pub(super) closed: CancellationToken,
    /// Whether the link is read. False while backpressure has paused reads.
    pub(super) read_enabled: watch::Sender<bool>,
}

/// Packets that were read together.
struct ReceivedQuorumPackets {
    packets: Vec<ZabInput>,
    /// Total size in bytes.
    length: usize,
    /// The zxid of the snapshot that follows, if the last packet is SNAP.
    snapshot: Option<Zxid>,
}

/// Which side opened a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QuorumLinkInitiator {
    /// Opened by a learner, or by a peer that claims to be one.
    Accepted,
    /// Opened by this member, to its leader.
    Dialled,
}

/// Runs a link until it closes. `input` holds the bytes already read from `stream`. An accepted connection has a
/// `slot`, which is released when the learner has identified itself.
pub(super) async fn run(
    shared: &QuorumTransportState,
    link: &QuorumLink,
    stream: PeerStream,
    input: BytesMut,
    slot: Option<PortConnectionPermit>,
) -> io::Result<()> {
    let initiator = if slot.is_some() { QuorumLinkInitiator::Accepted } else { QuorumLinkInitiator::Dialled };
    let unidentified = slot.map(|slot| (InboundPeerIdentity::of(&stream), slot));
    let (read, mut write) = security::split(stream);
    let max_queued_bytes = u32::try_from(shared.settings.max_packet_bytes).unwrap_or(u32::MAX >> 3).min(u32::MAX >> 3);
    let mut reader = QuorumLinkReader {
        shared,
        link,
        read,
        input,
        sender: BoundedPeerInputSender::new(&shared.inputs, max_queued_bytes),
        last_liveness_report: Instant::now(),
        unidentified,
    };
    tokio::select! {
        ended = reader.run(initiator) => return ended,
        ended = write_all(shared, link, &mut write, initiator) => ended?,
    }
    // Closing a socket with unread input resets the connection, and the peer may then lose the last packets. So discard
    // the input until the peer closes too, or until the caller's linger timeout. An error means that the peer is gone.
    if write.shutdown().await.is_ok() {
        let _ = tokio::io::copy(&mut reader.read, &mut tokio::io::sink()).await;
    }
    Ok(())
}

async fn write_all(
    shared: &QuorumTransportState,
    link: &QuorumLink,
    write: &mut PeerWriter,
    initiator: QuorumLinkInitiator,
) -> io::Result<()> {
    while let Some(item) = link.queue.next().await {
        match item {
            LinkSendQueueItem::Packets(packets) => {
                write_packets(shared, link.id, &packets, write, initiator).await?;
                link.queue.recycle(packets);
            }
            LinkSendQueueItem::Snapshot(source) => write_snapshot(shared, link.id, source, write).await?,
            LinkSendQueueItem::FlushMarker => (shared.inputs)(ZabInput::Flushed { link: link.id }.into()),
        }
    }
    Ok(())
}

/// Writes encoded packets. On the leader, write progress is reported as liveness of the learner, however slow it is.
async fn write_packets(
    shared: &QuorumTransportState,
    link: QuorumLinkId,
    packets: &[u8],
    write: &mut PeerWriter,
    initiator: QuorumLinkInitiator,
) -> io::Result<()> {
    let mut last_report = Instant::now();
    for chunk in packets.chunks(WRITE_CHUNK_BYTES) {
        write.write_all(chunk).await?;
        if initiator == QuorumLinkInitiator::Accepted && last_report.elapsed() >= LIVENESS_INTERVAL {
            last_report = Instant::now();
            (shared.inputs)(ZabInput::LinkActivity { link }.into());
        }
    }
    write.flush().await
}

/// Streams a snapshot to a learner.
///
/// A learner sends nothing while it receives a snapshot, so write progress is reported as liveness. A final report
/// restarts the learner's timeout, which gives it the full period to persist the snapshot.
async fn write_snapshot(
    shared: &QuorumTransportState,
    link: QuorumLinkId,
    source: Box<dyn LearnerSnapshotSource>,
    write: &mut PeerWriter,
) -> io::Result<()> {
    let (mut pipe, mut chunks) = pipe::to_task();
    let work = move || {
        source.write_to(&mut pipe)?;
        pipe.flush()
    };
    let written = shared.tasks.spawn_blocking_on(work, shared.executor.runtime());
    let mut last_report = Instant::now();
    while let Some(chunk) = chunks.recv().await {
        write.write_all(&chunk).await?;
        if last_report.elapsed() >= LIVENESS_INTERVAL {
            last_report = Instant::now();
            (shared.inputs)(ZabInput::LinkActivity { link }.into());
        }
    }
    // Check the result first: a truncated snapshot must not be followed by the signature.
    written.await.map_err(io::Error::other)??;
    let mut signature = BytesMut::new();
    signature.put_str(SNAPSHOT_SIGNATURE);
    write.write_all(&signature).await?;
    write.flush().await?;
    (shared.inputs)(ZabInput::LinkActivity { link }.into());
    Ok(())
}

struct QuorumLinkReader<'a> {
    shared: &'a QuorumTransportState,
    link: &'a QuorumLink,
    read: security::PeerReader,
    input: BytesMut,
    sender: BoundedPeerInputSender,
    last_liveness_report: Instant,
    /// The credentials and the slot of an accepted peer that has not identified itself yet.
    unidentified: Option<(InboundPeerIdentity, PortConnectionPermit)>,
}

impl QuorumLinkReader<'_> {
    async fn run(&mut self, initiator: QuorumLinkInitiator) -> io::Result<()> {
        // The connecting side identifies itself immediately. The Zab state machine enforces all later timeouts.
        let first = tokio::time::timeout(self.shared.settings.init_timeout, self.packets()).await;
        let mut batch = first.map_err(|_| io::Error::other("no packet received within initLimit"))??;
        while let Some(ReceivedQuorumPackets { packets, length, snapshot }) = batch {
            if snapshot.is_some()
                && initiator == QuorumLinkInitiator::Accepted
                && !self.link.has_requested_history.load(Ordering::Acquire)
            {
                return Err(io::Error::other("a learner sent a snapshot"));
            }
            if self.unidentified.is_some() {
                let claimed: Vec<ServerId> = packets.iter().filter_map(claimed_id).collect();
                self.identify(claimed).await?;
            }
            self.sender.send(packets, length).await;
            if let Some(zxid) = snapshot {
                self.snapshot(zxid).await?;
            }
            self.wait_until_read_enabled().await;
            batch = self.packets().await?;
        }
        Ok(())
    }

    /// Authorizes the peer for each id that it has claimed. The link is then no longer evictable.
    async fn identify(&mut self, claimed: Vec<ServerId>) -> io::Result<()> {
        let Some(&first) = claimed.first() else { return Ok(()) };
        let Some((credentials, _slot)) = self.unidentified.take() else { return Ok(()) };
        for id in claimed {
            credentials.authorize(self.shared, id).await?;
        }
        self.link.learner.get_or_init(|| first);
        Ok(())
    }

    async fn wait_until_read_enabled(&self) {
        if !*self.link.read_enabled.borrow() {
            // Cannot fail: the sender lives as long as the link.
            let _ = self.link.read_enabled.subscribe().wait_for(|on| *on).await;
        }
    }

    /// Returns the buffered packets, reading until at least one is complete. Returns `None` at the end of the stream.
    async fn packets(&mut self) -> io::Result<Option<ReceivedQuorumPackets>> {
        loop {
            let batch = self.decode_packets()?;
            if !batch.packets.is_empty() {
                return Ok(Some(batch));
            }
            if !self.input.is_empty() {
                self.report_liveness().await;
            }
            reserve_for_read(&mut self.input, self.shared.settings.max_packet_bytes);
            if self.read.read_buf(&mut self.input).await? == 0 {
                return if self.input.is_empty() { Ok(None) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
            }
        }
    }

    /// Decodes the complete packets in the buffer, stopping after a SNAP packet.
    fn decode_packets(&mut self) -> io::Result<ReceivedQuorumPackets> {
        login::reject_unexpected_login(&self.input)?;
        security::reject_unexpected_tls(&self.input)?;
        let before = self.input.len();
        let (mut packets, mut snapshot) = (Vec::new(), None);
        while snapshot.is_none()
            && before - self.input.len() < MAX_BATCH_BYTES
            && let Some(raw) =
                take_packet(&mut self.input, self.shared.settings.max_packet_bytes).map_err(io::Error::other)?
        {
            let packet = ZabPacket::try_from(raw).map_err(io::Error::other)?;
            if let ZabPacket::Snap { zxid } = packet {
                snapshot = Some(zxid);
            }
            packets.push(ZabInput::Packet { link: self.link.id, packet });
        }
        Ok(ReceivedQuorumPackets { packets, length: before - self.input.len(), snapshot })
    }

    async fn report_liveness(&mut self) {
        if self.last_liveness_report.elapsed() >= LIVENESS_INTERVAL {
            self.last_liveness_report = Instant::now();
            self.sender.send(vec![ZabInput::LinkActivity { link: self.link.id }], 1).await;
        }
    }

    /// Streams the snapshot to the store and checks the signature. Bytes after the signature stay in the read buffer.
    async fn snapshot(&mut self, zxid: Zxid) -> io::Result<()> {
        let (chunks, reader) = pipe::to_thread();
        let (store, link) = (Arc::clone(&self.shared.snapshots), self.link.id);
        let work = move || {
            let mut reader = reader;
            store.receive(link, zxid, &mut reader)?;
            check_signature(&mut reader)?;
            Ok(reader)
        };
        let mut received = self.shared.tasks.spawn_blocking_on(work, self.shared.executor.runtime());
        if !self.input.is_empty() {
            // The pipe is empty, so this never waits. It fails only if the store has already failed.
            let _ = chunks.send(self.input.split().freeze()).await;
        }
        let rest = self.feed(chunks, &mut received).await?;
        self.input = rest.into_rest();
        self.sender.send(vec![ZabInput::SnapshotReceived { link }], 1).await;
        Ok(())
    }

    async fn feed(
        &mut self,
        chunks: mpsc::Sender<Bytes>,
        received: &mut JoinHandle<io::Result<PipeReader>>,
    ) -> io::Result<PipeReader> {
        loop {
            let read = async {
                match chunks.reserve().await {
                    Ok(permit) => {
                        reserve_for_read(&mut self.input, self.shared.settings.max_packet_bytes);
                        self.read.read_buf(&mut self.input).await.map(|read| (read, permit))
                    }
                    // The store has failed; the other `select!` branch returns its error.
                    Err(_) => std::future::pending().await,
                }
            };
            let (read, permit) = tokio::select! {
                biased;
                received = &mut *received => return received.map_err(io::Error::other)?,
                read = read => read?,
            };
            if read == 0 {
                let message = "the leader closed the connection in the middle of a snapshot";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, message));
            }
            permit.send(self.input.split().freeze());
            self.report_liveness().await;
        }
    }
}

/// Reserves space for the next read.
///
/// A packet keeps its whole buffer alive, so a new buffer is allocated only when the current one is nearly full. A
/// large packet gets a buffer of its own. That includes room for the fields after the payload, because growing a buffer
/// doubles its size.
pub(super) fn reserve_for_read(input: &mut BytesMut, max_packet_bytes: usize) {
    let missing = missing_packet_bytes(input, max_packet_bytes);
    if input.capacity() - input.len() < missing.max(MIN_READ_SPACE) {
        input.reserve((missing + MIN_READ_SPACE).max(READ_CHUNK_BYTES));
    }
}

/// Returns the server id in a FOLLOWERINFO or OBSERVERINFO packet.
fn claimed_id(input: &ZabInput) -> Option<ServerId> {
    match input {
        ZabInput::Packet {
            packet: ZabPacket::FollowerInfo { info, .. } | ZabPacket::ObserverInfo { info, .. },
            ..
        } => Some(info.server_id),
        _ => None,
    }
}

/// Reads and checks the signature, a jute string that follows the snapshot.
fn check_signature(reader: &mut PipeReader) -> io::Result<()> {
    let mut expected = BytesMut::new();
    expected.put_str(SNAPSHOT_SIGNATURE);
    let mut found = vec![0; expected.len()];
    reader.read_exact(&mut found)?;
    if found == expected[..] { Ok(()) } else { Err(io::Error::other("the snapshot does not end with its signature")) }
}
