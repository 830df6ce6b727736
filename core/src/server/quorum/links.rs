//! The quorum port: links to learners and to the leader, each with a number that is never used again (protocol §5.4). It never
//! looks into a packet.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::link::Link;
use super::link::{self, Direction};
use super::queue::SendQueue;
use super::security::{Stream, in_words};
use super::snapshots::SnapshotSource;
use super::{Shared, dial};
use crate::wire::Zxid;
use crate::wire::quorum::Packet;
use crate::zab::{Input, LinkId, ServerId};

/// Links that may be open at once; each can make this member hold some memory.
const LINKS_AT_MOST: usize = 256;
/// Connections that may be open without having logged in, where members do.
const ARRIVING_AT_MOST: usize = 128;
/// How long the other side may take to read what was sent before a link is closed.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// All links of this member.
pub(super) struct Links {
    shared: Arc<Shared>,
    table: Mutex<BTreeMap<LinkId, Arc<Link>>>,
    numbers: AtomicU64,
    /// Ends the dial that is under way.
    dialling: Mutex<CancellationToken>,
    arriving: Arc<Semaphore>,
}

impl Links {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let arriving = Arc::new(Semaphore::new(ARRIVING_AT_MOST));
        Links { shared, table: Mutex::default(), numbers: AtomicU64::new(1), dialling: Mutex::default(), arriving }
    }

    pub(super) fn send(&self, link: LinkId, packet: &Packet) {
        let table = self.table();
        let Some(link) = table.get(&link) else { return };
        link.queue.push(packet);
        link.unwritten.store(true, Ordering::Relaxed);
    }

    pub(super) fn tell_when_sent(&self, link: LinkId) {
        if let Some(link) = self.get(link) {
            link.queue.push_mark();
            link.unwritten.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn listen(&self, link: LinkId, on: bool) {
        if let Some(link) = self.get(link) {
            link.listens.send_replace(on);
        }
    }

    pub(super) fn send_snapshot(&self, link: LinkId, zxid: Zxid, source: Box<dyn SnapshotSource>) {
        self.send(link, &Packet::Snap { zxid });
        if let Some(link) = self.get(link) {
            link.queue.push_snapshot(source);
            link.unwritten.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn wake(&self) {
        for link in self.table().values().filter(|link| link.unwritten.swap(false, Ordering::Relaxed)) {
            link.queue.wake();
        }
    }

    /// The last that was sent may say who leads next: it is written first.
    pub(super) fn disconnect(&self, link: LinkId) {
        let Some(link) = self.get(link) else { return };
        link.queue.end();
        self.shared.spawn(async move {
            tokio::time::sleep(LAST_WORDS).await;
            link.closed.cancel();
        });
    }

    /// Somebody has dialled.
    pub(super) fn accepted(self: &Arc<Self>, stream: Stream) {
        if self.table().len() >= LINKS_AT_MOST {
            tracing::warn!("too many links of the quorum port are open; closing another");
            return;
        }
        let accepted = |link| Input::Accepted { link };
        let Some(logins) = self.shared.settings.logins.clone() else {
            return self.open(stream, BytesMut::new(), Direction::Accepted, accepted);
        };
        let Ok(place) = Arc::clone(&self.arriving).try_acquire_owned() else {
            tracing::warn!("too many connections of the quorum port have not logged in; closing another");
            return;
        };
        let links = Arc::clone(self);
        self.shared.spawn(async move {
            let (_place, mut stream, mut input) = (place, stream, BytesMut::new());
            match logins
                .admit(&mut stream, &mut input, links.shared.settings.init_timeout, &links.shared.book.hosts())
                .await
            {
                Ok(()) => links.open(stream, input, Direction::Accepted, accepted),
                Err(error) => tracing::warn!(%error, "closing a connection of the quorum port"),
            }
        });
    }

    pub(super) fn connect(self: &Arc<Self>, leader: ServerId) {
        let superseded = CancellationToken::new();
        let earlier =
            std::mem::replace(&mut *self.dialling.lock().unwrap_or_else(PoisonError::into_inner), superseded.clone());
        earlier.cancel();
        let links = Arc::clone(self);
        self.shared.spawn(async move {
            let dialled = tokio::select! {
                dialled = links.dial(leader) => dialled,
                () = superseded.cancelled() => return,
            };
            match dialled {
                Ok((stream, input)) => {
                    links.open(stream, input, Direction::Dialled, |link| Input::Connected { link, leader });
                }
                Err(error) => {
                    tracing::warn!(leader, %error, "the quorum port of the leader cannot be reached");
                    (links.shared.inputs)(Input::ConnectFailed { leader }.into());
                }
            }
        });
    }

    /// Once: when to try again, consensus knows.
    async fn dial(&self, leader: ServerId) -> io::Result<(Stream, BytesMut)> {
        let patience = self.shared.settings.leader_timeout;
        let (mut stream, host) = dial::first(self.shared.book.quorum(leader), patience, &self.shared.security).await?;
        let input = match &self.shared.settings.logins {
            Some(logins) => tokio::time::timeout(patience, logins.log_in(&mut stream, &host)).await??,
            None => BytesMut::new(),
        };
        Ok((stream, input))
    }

    /// `input` is what was read already.
    fn open(
        self: &Arc<Self>,
        stream: Stream,
        input: BytesMut,
        direction: Direction,
        opened: impl FnOnce(LinkId) -> Input,
    ) {
        let id = self.numbers.fetch_add(1, Ordering::Relaxed);
        let link = Arc::new(Link {
            id,
            queue: SendQueue::default(),
            unwritten: AtomicBool::new(false),
            closed: CancellationToken::new(),
            listens: watch::Sender::new(true),
        });
        self.table().insert(id, Arc::clone(&link));
        (self.shared.inputs)(opened(id).into());
        let links = Arc::clone(self);
        self.shared.spawn(async move {
            let ended = tokio::select! {
                // On a slow machine both may be due at once: what can still be written goes first.
                biased;
                ended = link::run(&links.shared, &link, stream, input, direction) => ended,
                () = link.closed.cancelled() => Ok(()),
            };
            if let Err(error) = ended {
                tracing::warn!(link = id, error = %in_words(&error), "a link of the quorum port ended");
            }
            links.table().remove(&id);
            (links.shared.inputs)(Input::LinkClosed { link: id }.into());
        });
    }

    /// Whether everything that was sent has been taken by its socket.
    pub(super) fn are_written(&self) -> bool {
        self.table().values().all(|link| link.queue.is_empty())
    }

    fn get(&self, link: LinkId) -> Option<Arc<Link>> {
        self.table().get(&link).map(Arc::clone)
    }

    fn table(&self) -> MutexGuard<'_, BTreeMap<LinkId, Arc<Link>>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
