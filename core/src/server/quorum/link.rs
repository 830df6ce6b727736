//! One connection of the quorum port: a queue that is written, packets that are read, and snapshots in between
//! (protocol §5.4, §5.5). It never knows what a packet means, but for SNAP, which changes what follows.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Shared;
use super::arrival::Inbox;
use super::login;
use super::pipe::{self, PipeReader};
use super::queue::Item;
use super::queue::SendQueue;
use super::security::{self, Stream, Writer};
use super::snapshots::SnapshotSource;
use crate::jute::Put;
use crate::wire::Zxid;
use crate::wire::quorum::{Packet, SNAPSHOT_SIGNATURE, missing_of_packet, take_packet};
use crate::zab::{Input, LinkId};

/// How often it is told that bytes come which are no whole packet, or that those of an image go, at most.
const HEARD_EVERY: Duration = Duration::from_millis(100);

/// Packets that came in one piece are handed on together, as long as they are not longer than this, in bytes.
const TOGETHER_BYTES: usize = 64 * 1024;

/// What is read from the socket at once, at most, and the room below which another buffer is taken, in bytes.
const READ_CHUNK: usize = 64 * 1024;
const LEAST_ROOM: usize = 4 * 1024;
/// What is written at once, at most, in bytes.
const WRITE_CHUNK: usize = 128 * 1024;

/// The sending side of one link.
pub(super) struct Link {
    pub(super) id: LinkId,
    pub(super) queue: SendQueue,
    /// Whether its writer is to be told that there is something in the queue.
    pub(super) unwritten: AtomicBool,
    pub(super) closed: CancellationToken,
    /// Whether it is read from.
    pub(super) listens: watch::Sender<bool>,
}

/// Packets that came together.
struct Came {
    packets: Vec<Input>,
    /// In bytes.
    length: usize,
    /// Whether the last of them says that a snapshot follows, and of which state.
    snapshot: Option<Zxid>,
}

/// Who dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    /// A learner, or somebody who pretends to be one.
    Accepted,
    /// This member: only a leader that was dialled may send a snapshot.
    Dialled,
}

/// Serves a link until it ends. `input` is what was read of it already.
pub(super) async fn run(
    shared: &Shared,
    link: &Link,
    stream: Stream,
    input: BytesMut,
    direction: Direction,
) -> io::Result<()> {
    let (read, write) = security::split(stream);
    let waiting = u32::try_from(shared.settings.max_packet_bytes).unwrap_or(u32::MAX >> 3).min(u32::MAX >> 3);
    let reader =
        Reader { shared, link, read, input, inbox: Inbox::new(&shared.inputs, waiting), heard: Instant::now() };
    tokio::select! {
        ended = reader.run(direction) => ended,
        ended = write_all(shared, link, write, direction) => ended,
    }
}

async fn write_all(shared: &Shared, link: &Link, mut write: Writer, direction: Direction) -> io::Result<()> {
    while let Some(item) = link.queue.next().await {
        match item {
            Item::Packets(packets) => {
                write_packets(shared, link.id, &packets, &mut write, direction).await?;
                link.queue.give_back(packets);
            }
            Item::Snapshot(source) => write_snapshot(shared, link.id, source, &mut write).await?,
            Item::Mark => (shared.inputs)(Input::HasLeft { link: link.id }.into()),
        }
    }
    Ok(())
}

/// That a learner takes what it is sent, however slowly, is heard of it as well.
async fn write_packets(
    shared: &Shared,
    link: LinkId,
    packets: &[u8],
    write: &mut Writer,
    direction: Direction,
) -> io::Result<()> {
    let mut heard = Instant::now();
    for chunk in packets.chunks(WRITE_CHUNK) {
        write.write_all(chunk).await?;
        if direction == Direction::Accepted && heard.elapsed() >= HEARD_EVERY {
            heard = Instant::now();
            (shared.inputs)(Input::Heard { link }.into());
        }
    }
    write.flush().await
}

/// A learner says nothing while it takes an image: that it takes it is what is heard of it, and from the end on it has its whole
/// time again to keep what came.
async fn write_snapshot(
    shared: &Shared,
    link: LinkId,
    source: Box<dyn SnapshotSource>,
    write: &mut Writer,
) -> io::Result<()> {
    let (mut pipe, mut chunks) = pipe::to_task();
    let work = move || {
        source.write_to(&mut pipe)?;
        pipe.flush()
    };
    let written = shared.tasks.spawn_blocking_on(work, &shared.runtime);
    let mut heard = Instant::now();
    while let Some(chunk) = chunks.recv().await {
        write.write_all(&chunk).await?;
        if heard.elapsed() >= HEARD_EVERY {
            heard = Instant::now();
            (shared.inputs)(Input::Heard { link }.into());
        }
    }
    // An image that is cut short must not be signed.
    written.await.map_err(io::Error::other)??;
    let mut signature = BytesMut::new();
    signature.put_str(SNAPSHOT_SIGNATURE);
    write.write_all(&signature).await?;
    write.flush().await?;
    (shared.inputs)(Input::Heard { link }.into());
    Ok(())
}

struct Reader<'a> {
    shared: &'a Shared,
    link: &'a Link,
    read: security::Reader,
    input: BytesMut,
    inbox: Inbox,
    heard: Instant,
}

impl Reader<'_> {
    async fn run(mut self, direction: Direction) -> io::Result<()> {
        // Whoever dials says at once who it is; the machine has its own limits for everything later.
        let first = tokio::time::timeout(self.shared.settings.init_timeout, self.packets()).await;
        let mut came = first.map_err(|_| io::Error::other("no packet came within initLimit"))??;
        while let Some(Came { packets, length, snapshot }) = came {
            if snapshot.is_some() && direction == Direction::Accepted {
                return Err(io::Error::other("a learner sent a snapshot"));
            }
            self.inbox.put(packets, length).await;
            if let Some(zxid) = snapshot {
                self.snapshot(zxid).await?;
            }
            self.wait_until_it_listens().await;
            came = self.packets().await?;
        }
        Ok(())
    }

    async fn wait_until_it_listens(&self) {
        if !*self.link.listens.borrow() {
            // The sender lives as long as the link.
            let _ = self.link.listens.subscribe().wait_for(|on| *on).await;
        }
    }

    /// The next packets: those that are here, or the next one. `None` at the end of the stream.
    async fn packets(&mut self) -> io::Result<Option<Came>> {
        loop {
            let came = self.whole_packets()?;
            if !came.packets.is_empty() {
                return Ok(Some(came));
            }
            if !self.input.is_empty() {
                self.heard().await;
            }
            self.make_room();
            if self.read.read_buf(&mut self.input).await? == 0 {
                return if self.input.is_empty() { Ok(None) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
            }
        }
    }

    /// Room for many packets: what stands in a buffer keeps all of it, so that a new one is not taken before the last is full. A long one has
    /// a buffer that is no longer than it.
    fn make_room(&mut self) {
        let missing = missing_of_packet(&self.input, self.shared.settings.max_packet_bytes);
        if self.input.capacity() - self.input.len() < missing.max(LEAST_ROOM) {
            self.input.reserve(missing.max(READ_CHUNK));
        }
    }

    /// The packets that are here, up to one that a snapshot follows.
    fn whole_packets(&mut self) -> io::Result<Came> {
        login::refuse(&self.input)?;
        security::refuse_tls(&self.input)?;
        let before = self.input.len();
        let (mut packets, mut snapshot) = (Vec::new(), None);
        while snapshot.is_none()
            && before - self.input.len() < TOGETHER_BYTES
            && let Some(raw) =
                take_packet(&mut self.input, self.shared.settings.max_packet_bytes).map_err(io::Error::other)?
        {
            let packet = Packet::try_from(raw).map_err(io::Error::other)?;
            if let Packet::Snap { zxid } = packet {
                snapshot = Some(zxid);
            }
            packets.push(Input::Packet { link: self.link.id, packet });
        }
        Ok(Came { packets, length: before - self.input.len(), snapshot })
    }

    async fn heard(&mut self) {
        if self.heard.elapsed() >= HEARD_EVERY {
            self.heard = Instant::now();
            self.inbox.put(vec![Input::Heard { link: self.link.id }], 1).await;
        }
    }

    /// Hands the image to the store, checks the signature, and goes on with what came behind it.
    async fn snapshot(&mut self, zxid: Zxid) -> io::Result<()> {
        let (chunks, reader) = pipe::to_thread();
        let (store, link) = (Arc::clone(&self.shared.snapshots), self.link.id);
        let work = move || {
            let mut reader = reader;
            store.receive(link, zxid, &mut reader)?;
            check_signature(&mut reader)?;
            Ok(reader)
        };
        let mut received = self.shared.tasks.spawn_blocking_on(work, &self.shared.runtime);
        if !self.input.is_empty() {
            // The pipe is empty: this never waits, and fails only when the store has given up already.
            let _ = chunks.send(self.input.split().freeze()).await;
        }
        let rest = self.feed(chunks, &mut received).await?;
        self.input = rest.into_rest();
        self.inbox.put(vec![Input::SnapshotReceived { link }], 1).await;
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
                    Ok(place) => {
                        self.make_room();
                        self.read.read_buf(&mut self.input).await.map(|read| (read, place))
                    }
                    // The store has given up, and is about to say why.
                    Err(_) => std::future::pending().await,
                }
            };
            let (read, place) = tokio::select! {
                biased;
                received = &mut *received => return received.map_err(io::Error::other)?,
                read = read => read?,
            };
            if read == 0 {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the leader is gone in the middle of a snapshot",
                ));
            }
            place.send(self.input.split().freeze());
            self.heard().await;
        }
    }
}

/// The jute string that stands behind an image.
fn check_signature(reader: &mut PipeReader) -> io::Result<()> {
    let mut expected = BytesMut::new();
    expected.put_str(SNAPSHOT_SIGNATURE);
    let mut found = vec![0; expected.len()];
    reader.read_exact(&mut found)?;
    if found == expected[..] { Ok(()) } else { Err(io::Error::other("the snapshot does not end with its signature")) }
}
