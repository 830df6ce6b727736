//! What the event loop is told.

use std::collections::BTreeMap;
use std::sync::mpsc::Receiver;

use tokio::sync::oneshot;

use super::quorum::Arrival;
use crate::replica::{ConnId, Request};
use crate::tree::DataTree;
use crate::wire::proto::ConnectRequest;
use crate::zab::{self, Ticket};

/// What happens to the member.
#[derive(Debug)]
pub(super) enum Event {
    /// A client's first record.
    Connect { conn: ConnId, request: ConnectRequest },
    /// Requests of one connection, in their order, and the monotonic millisecond in which they were sent.
    Requests { requests: Vec<Request>, sent_ms: u64 },
    /// A connection is gone.
    Disconnected(ConnId),
    /// Something came from another member.
    Peer(Arrival),
    /// Everything up to this ticket is on disk.
    Persisted(Ticket),
    /// The state that the disk has as of this ticket, with the timeouts of its sessions in milliseconds.
    Reloaded { through: Ticket, tree: Box<DataTree>, sessions: BTreeMap<i64, i32> },
    /// Tell when the sessions expire, by monotonic milliseconds.
    Sessions(oneshot::Sender<Vec<(u64, Vec<i64>)>>),
    /// Tell where the learners stand, if this member leads.
    Standing(oneshot::Sender<Option<zab::Standing>>),
    /// Hand over, if this member leads, and say when that is done.
    Resign(oneshot::Sender<()>),
    /// Do nothing until the other end is gone.
    Hold(Receiver<()>),
    /// Look again when the next turn is due.
    Wake,
    /// End the thread.
    Stop,
}
