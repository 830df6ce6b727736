//! Traits through which the transport sends a snapshot to a learner and stores one received from a leader. Both are
//! called on threads that may block.

use std::io::{self, Read, Write};

use crate::wire::Zxid;
use crate::zab::QuorumLinkId;

/// State that can be serialized as a snapshot for a learner.
pub(crate) trait LearnerSnapshotSource: Send + 'static {
    /// Writes the sessions, ACLs and znodes, up to the terminating `/`. Writes no file header, checksum or signature.
    ///
    /// # Errors
    /// Writing to `out` failed, for example because the learner disconnected, or the state cannot be serialized. Either
    /// error closes the link.
    fn write_to(self: Box<Self>, out: &mut dyn Write) -> io::Result<()>;
}

/// Stores received snapshots, keyed by the link they arrived on.
pub(crate) trait ReceivedSnapshotStore: Send + Sync + 'static {
    /// Reads the snapshot at `zxid` from `image` and keeps it for
    /// [`ZabDiskWrite::InstallSnapshot`](crate::zab::ZabDiskWrite::InstallSnapshot).
    ///
    /// Must not read past the end of the snapshot, because the signature and further packets follow. `image` is
    /// buffered, so small reads are cheap. If the leader disconnects, `image` ends early, like a truncated file.
    ///
    /// The stored snapshot is valid only after [`ZabInput::SnapshotReceived`](crate::zab::ZabInput::SnapshotReceived)
    /// for the link. It can be discarded after [`ZabInput::LinkClosed`](crate::zab::ZabInput::LinkClosed), once Zab's
    /// earlier outputs have been executed.
    ///
    /// # Errors
    /// The data is not a valid snapshot, or it cannot be written. The link is then closed. If the error wraps a
    /// [`crate::storage::Error::Io`], a learner backs off before it retries.
    fn receive(&self, link: QuorumLinkId, zxid: Zxid, image: &mut dyn Read) -> io::Result<()>;
}
