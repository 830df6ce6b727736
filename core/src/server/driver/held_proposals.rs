//! The proposals that the leader delays for a group commit.
//!
//! A held proposal has reached neither the disk nor a follower, so it is not committed. Packets about earlier
//! transactions may overtake it, as if it had been proposed later. Every other output for the peers must follow it.

use crate::wire::Zxid;
use crate::wire::quorum::ZabPacket;
use crate::zab::ZabOutput;

/// Holds back the PROPOSAL packets of the transactions that the leader delays so that they share one fsync (a group
/// commit).
///
/// It also counts these proposals. Their log entries are buffered separately, by the event loop.
#[derive(Default)]
pub(crate) struct GroupCommitProposalBuffer {
    /// The zxid of the oldest held proposal.
    first: Option<Zxid>,
    count: usize,
    packets: Vec<ZabOutput>,
}

impl GroupCommitProposalBuffer {
    /// Starts holding the proposal `zxid`. Call this before its packets are passed to
    /// [`GroupCommitProposalBuffer::route`].
    pub(super) fn add(&mut self, zxid: Zxid) {
        self.first.get_or_insert(zxid);
        self.count += 1;
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Keeps `output` if it sends a held proposal. Otherwise returns the outputs to execute now, in order: `output`
    /// alone if it proposes or commits an earlier transaction, or else all held packets and then `output`, which ends
    /// the hold.
    pub(super) fn route(&mut self, output: ZabOutput) -> impl Iterator<Item = ZabOutput> + use<> {
        let (released, output) = match (&output, self.first) {
            (ZabOutput::Send { packet: ZabPacket::Proposal { zxid, .. }, .. }, Some(first)) if *zxid >= first => {
                self.packets.push(output);
                (Vec::new(), None)
            }
            (ZabOutput::Send { packet, .. }, Some(first)) if transaction(packet).is_some_and(|zxid| zxid < first) => {
                (Vec::new(), Some(output))
            }
            _ => (self.release(), Some(output)),
        };
        released.into_iter().chain(output)
    }

    /// Stops holding the proposals, and returns their packets.
    pub(super) fn release(&mut self) -> Vec<ZabOutput> {
        std::mem::take(self).packets
    }
}

/// Returns the zxid of a PROPOSAL, COMMIT or INFORM packet. Returns `None` for all others, including the commits that
/// activate a configuration.
fn transaction(packet: &ZabPacket) -> Option<Zxid> {
    match packet {
        ZabPacket::Proposal { zxid, .. } | ZabPacket::Commit { zxid } | ZabPacket::Inform { zxid, .. } => Some(*zxid),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn proposal(counter: u32) -> ZabOutput {
        ZabOutput::Send { link: 1, packet: ZabPacket::Proposal { zxid: Zxid::new(1, counter), payload: Bytes::new() } }
    }

    fn commit(counter: u32) -> ZabOutput {
        ZabOutput::Send { link: 1, packet: ZabPacket::Commit { zxid: Zxid::new(1, counter) } }
    }

    fn holding_five_and_six() -> GroupCommitProposalBuffer {
        let mut held = GroupCommitProposalBuffer::default();
        for counter in [5, 6] {
            held.add(Zxid::new(1, counter));
            assert_eq!(held.route(proposal(counter)).count(), 0);
        }
        held
    }

    #[test]
    fn packets_about_earlier_transactions_overtake_held_proposals() {
        let mut held = holding_five_and_six();
        for earlier in [proposal(4), commit(4)] {
            assert_eq!(held.route(earlier.clone()).collect::<Vec<_>>(), [earlier]);
        }
        assert_eq!((held.count(), held.release()), (2, vec![proposal(5), proposal(6)]));
    }

    #[test]
    fn any_other_output_follows_the_held_proposals_and_ends_the_hold() {
        let sync = ZabOutput::Send { link: 1, packet: ZabPacket::Sync };
        for other in [commit(5), sync, ZabOutput::Flush { link: 1 }, ZabOutput::Disconnect { link: 1 }] {
            let mut held = holding_five_and_six();
            assert_eq!(held.route(other.clone()).collect::<Vec<_>>(), [proposal(5), proposal(6), other]);
            assert_eq!(held.count(), 0);
            assert_eq!(held.route(proposal(7)).collect::<Vec<_>>(), [proposal(7)]);
        }
    }
}
