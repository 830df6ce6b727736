//! The other members as the event loop deals with them: it carries out what consensus wants said, and keeps the snapshots that
//! come from a leader until they are wanted. Of packets it knows only which one ends the history of a learner.

use std::collections::BTreeMap;
use std::io::{self, Read, Write as IoWrite};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use super::directories::disk;
use super::disk_writer::Change;
use super::event::Event;
use super::history::{HistoryReaders, Wanted};
use super::mailbox::{Mailbox, Stopped};
use super::member_files::MemberFiles;
use super::quorum::{Quorum, SnapshotSource, SnapshotStore};
use crate::replica::Shared;
use crate::storage::{self, ReceivedSnapshot, RecoverOptions, snapshot};
use crate::tree::{CONFIG_PATH, DataTree, SnapshotCursor};
use crate::wire::ensemble::Ensemble;
use crate::wire::quorum::Packet;
use crate::wire::{HostPort, Zxid};
use crate::zab::{self, LinkId, ServerId, Write};

/// This server among the members.
pub(super) struct Own {
    pub(super) id: Option<ServerId>,
    /// None without a configuration file, or when members cannot change.
    pub(super) files: Option<MemberFiles>,
    /// Where the members say that its clients connect.
    pub(super) client_port: watch::Sender<Option<HostPort>>,
}

/// The other members.
pub(super) struct Peers {
    quorum: Arc<Quorum>,
    received: Arc<ReceivedSnapshots>,
    history: HistoryReaders,
    /// `snapshotSizeFactor`.
    history_per_snapshot: f64,
    own: Own,
}

impl Peers {
    pub(super) fn new(
        quorum: Arc<Quorum>,
        received: Arc<ReceivedSnapshots>,
        (history, history_per_snapshot): (HistoryReaders, f64),
        own: Own,
    ) -> Self {
        Peers { quorum, received, history, history_per_snapshot, own }
    }

    /// The sockets.
    pub(super) fn quorum(&self) -> Arc<Quorum> {
        Arc::clone(&self.quorum)
    }

    /// Lets go what [`Peers::carry_out`] was told to send.
    pub(super) fn wake(&self) {
        self.quorum.wake();
    }

    /// Before the member is told of it: for a link that is gone nothing is read any more, and of it no snapshot is wanted.
    pub(super) fn note(&mut self, input: &zab::Input) {
        match input {
            zab::Input::Connected { link, .. } => self.received.open(*link),
            zab::Input::LinkClosed { link } => {
                self.history.forget(*link);
                self.received.close(*link);
            }
            _ => {}
        }
    }

    pub(super) fn carry_out(&mut self, output: zab::Output, shared: &Arc<Shared>) -> Result<(), Stopped> {
        match output {
            zab::Output::Notify { to, notification } => self.quorum.notify(to, &notification),
            zab::Output::Connect { leader } => self.quorum.connect(leader),
            zab::Output::Send { link, packet } => {
                if matches!(packet, Packet::NewLeader { .. }) {
                    // Should it fall behind again, somebody else reads for it.
                    self.history.forget(link);
                }
                self.quorum.send(link, &packet);
            }
            zab::Output::SendSnapshot { link, zxid } => {
                tracing::info!(link, %zxid, "sending a snapshot to a learner that is too far behind");
                self.quorum.send_snapshot(link, zxid, Box::new(Image::of(shared)));
            }
            zab::Output::TellWhenSent { link } => self.quorum.tell_when_sent(link),
            zab::Output::Listen { link, on } => self.quorum.listen(link, on),
            zab::Output::ReadHistory { link, after, through, begun } => {
                // What a snapshot would be about now. The newest on disk may be long out of date.
                let snapshot_bytes = || shared.tree().approximate_data_size() as f64;
                let bytes_at_most = (!begun).then(|| (snapshot_bytes() * self.history_per_snapshot) as u64);
                self.history.read(link, Wanted { after, through, bytes_at_most });
            }
            zab::Output::Disconnect { link } => self.quorum.disconnect(link),
            zab::Output::MembersProposed(next) => {
                self.write(|files| files.propose(&next))?;
            }
            zab::Output::Reachable(members) => self.quorum.set_members(&members),
            zab::Output::Activated(members) => {
                let text = members.to_string();
                // The last line is the version.
                let list: Vec<&str> = text.lines().filter(|line| !line.starts_with("version=")).collect();
                let version = format_args!("{:x}", members.version);
                tracing::info!(version, members = list.join(" "), "these members are in force");
                self.write(|files| files.activate(&members))?;
                self.move_client_port(&members);
            }
            // The replica keeps the others to itself.
            other => tracing::warn!(output = ?other, "nothing is known to be done about it"),
        }
        Ok(())
    }

    /// A list that does not say where this server's clients connect leaves them where they are.
    fn move_client_port(&self, members: &Ensemble) {
        let own = self.own.id.and_then(|id| members.members.get(&id));
        if let Some(client) = own.and_then(|own| own.client.as_ref()) {
            self.own.client_port.send_replace(Some(client.clone()));
        }
    }

    /// A member that forgets who the members are could agree with others who did the same.
    fn write(&self, write: impl FnOnce(&MemberFiles) -> io::Result<()>) -> Result<(), Stopped> {
        let Some(files) = &self.own.files else { return Ok(()) };
        write(files).map_err(|error| {
            tracing::error!(%error, ?files, "cannot write who the members are; the server stops");
            Stopped
        })
    }

    /// What a change means for the disk.
    pub(super) fn change(&self, write: &Write) -> Result<Change, Stopped> {
        match *write {
            Write::AcceptedEpoch(epoch) => Ok(Change::AcceptedEpoch(epoch)),
            Write::CurrentEpoch(epoch) => Ok(Change::CurrentEpoch(epoch)),
            Write::Truncate { to } => Ok(Change::Truncate { to }),
            Write::InstallSnapshot { link, zxid } => {
                let received = self.received.take(link).filter(|snapshot| snapshot.zxid() == zxid);
                received.map(|snapshot| Change::Install(Box::new(snapshot))).ok_or_else(|| {
                    tracing::error!(link, %zxid, "the snapshot that was to be installed is not there; the server stops");
                    Stopped
                })
            }
            Write::Append { .. } => {
                tracing::error!("an entry of the log came as another change; the server stops");
                Err(Stopped)
            }
        }
    }
}

/// The members that a state shows; none that a standalone server wrote.
pub(super) fn members_shown(tree: &DataTree) -> Option<Ensemble> {
    Ensemble::listed_in(tree.node(CONFIG_PATH)?.data()?)
}

/// The state as of now, for a learner. Like a snapshot on disk it is walked while the tree goes on: what a learner is sent
/// behind it makes it whole.
struct Image {
    shared: Arc<Shared>,
    cursor: SnapshotCursor,
    sessions: BTreeMap<i64, i32>,
}

impl Image {
    fn of(shared: &Arc<Shared>) -> Self {
        // Commits hold the tree while they open and close sessions: under its lock both are of one moment.
        let tree = shared.tree();
        Image { cursor: SnapshotCursor::new(&tree), sessions: shared.sessions(), shared: Arc::clone(shared) }
    }
}

impl SnapshotSource for Image {
    fn write_to(self: Box<Self>, mut out: &mut dyn IoWrite) -> io::Result<()> {
        let Image { shared, cursor, sessions } = *self;
        let look = |see: &mut dyn FnMut(&DataTree)| see(&shared.tree());
        snapshot::write_stream(&mut out, cursor, &sessions, look).map_err(io::Error::other)
    }
}

/// Snapshots that came from a leader, by the link they came on. Only links that are open have a place here.
pub(super) struct ReceivedSnapshots {
    snapshot_dir: PathBuf,
    options: RecoverOptions,
    events: Mailbox,
    waiting: Mutex<BTreeMap<LinkId, Option<ReceivedSnapshot>>>,
}

impl ReceivedSnapshots {
    pub(super) fn new(snapshot_dir: PathBuf, options: RecoverOptions, events: Mailbox) -> Self {
        ReceivedSnapshots { snapshot_dir, options, events, waiting: Mutex::default() }
    }

    /// From now on a snapshot may come on this link.
    fn open(&self, link: LinkId) {
        self.waiting().insert(link, None);
    }

    /// The link has ended: of what came on it, and of what is still being written down, nothing is kept.
    fn close(&self, link: LinkId) {
        let ended = self.waiting().remove(&link);
        if let Some(Some(snapshot)) = ended {
            snapshot.discard();
        }
    }

    fn take(&self, link: LinkId) -> Option<ReceivedSnapshot> {
        self.waiting().get_mut(&link)?.take()
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<LinkId, Option<ReceivedSnapshot>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SnapshotStore for ReceivedSnapshots {
    fn receive(&self, link: LinkId, zxid: Zxid, image: &mut dyn Read) -> io::Result<()> {
        tracing::info!(link, %zxid, "receiving the leader's snapshot");
        let received = storage::receive_snapshot(&disk(), &self.snapshot_dir, link, zxid, image, &self.options);
        let received = received.map_err(io::Error::other)?;
        if let Some(members) = members_shown(received.tree()) {
            // Who sends to a thread that has ended is stopped itself.
            let _ = self.events.send(Event::Peer(zab::Input::SnapshotMembers { link, members }.into()));
        }
        if let Some(place) = self.waiting().get_mut(&link) {
            *place = Some(received);
            return Ok(());
        }
        received.discard();
        Err(io::Error::other("the link ended while the snapshot was written down"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const LINK: LinkId = 7;

    /// An image whose link ends while it is read. All of it has come already, so it is whole.
    struct Last<'a> {
        image: &'a [u8],
        store: &'a ReceivedSnapshots,
    }

    impl Read for Last<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            self.store.close(LINK);
            self.image.read(into)
        }
    }

    fn image(tree: &DataTree) -> Vec<u8> {
        let (mut image, look) = (Vec::new(), |see: &mut dyn FnMut(&DataTree)| see(tree));
        snapshot::write_stream(&mut image, SnapshotCursor::new(tree), &BTreeMap::new(), look).unwrap();
        image
    }

    /// The leader was lost while its snapshot was being synced to disk: the snapshot was kept for a link that nobody would ever
    /// name again, with all of its tree in memory and its file on disk, until the server was started anew.
    #[test]
    fn a_snapshot_whose_link_has_ended_is_not_kept() {
        let image = image(&DataTree::new());
        let directory = tempfile::tempdir().unwrap();
        let (events, _taken) = crate::server::mailbox::open();
        let store = ReceivedSnapshots::new(directory.path().to_owned(), RecoverOptions::default(), events);

        store.open(LINK);
        store.receive(LINK, Zxid::new(1, 5), &mut &image[..]).unwrap();
        let kept = store.take(LINK).unwrap();
        assert_eq!(kept.zxid(), Zxid::new(1, 5));
        kept.discard();

        let ended = store.receive(LINK, Zxid::new(1, 5), &mut Last { image: &image, store: &store });
        assert!(ended.is_err() && store.take(LINK).is_none());
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "its file is gone");
    }
}
