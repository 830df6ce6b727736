//! The queue of Zab outputs that depend on the replicated state and must be processed in order.
//!
//! Packets, votes and disk writes normally bypass the queue, because other members wait for them.

use std::collections::{BTreeMap, VecDeque};

use crate::wire::quorum::ZabPacket;
use crate::zab::{self, QuorumLinkId};

/// Backlog size limits, in entries and in payload bytes. Above either limit, the caller should stop feeding new inputs.
const MAX_ENTRIES: usize = 10_000;
const MAX_BYTES: usize = 16 << 20;

/// Zab outputs waiting to be processed, oldest first.
#[derive(Debug, Default)]
pub(super) struct ZabOutputBacklog {
    entries: VecDeque<zab::ZabOutput>,
    bytes: usize,
    /// Twice the number of entries and of bytes that do not count towards the limits.
    ///
    /// A sync queues all its commits at once. The member must keep taking packets while it applies them, or it and its
    /// leader would time each other out. The exemption starts as the size of the queue when a role begins, and shrinks
    /// by half of each processed entry, so that the queue drains even under sustained writes.
    twice_exempt: (usize, usize),
    /// Number of queued entries per link. A link is listed from the time a snapshot for it is queued until all its
    /// entries are processed, so that later packets cannot overtake the snapshot.
    queued_per_link: BTreeMap<QuorumLinkId, usize>,
    /// Number of queued role changes.
    role_changes: usize,
    /// An output that runs only after all queued entries, and that holds back all later outputs.
    barrier: Option<zab::ZabOutput>,
}

impl ZabOutputBacklog {
    /// Returns whether `output` must be queued instead of executed immediately.
    pub(super) fn must_queue(&self, output: &zab::ZabOutput) -> bool {
        match output {
            zab::ZabOutput::Committed { .. }
            | zab::ZabOutput::SendSnapshot { .. }
            | zab::ZabOutput::RoleChanged(_)
            | zab::ZabOutput::ForwardedRequest { .. }
            | zab::ZabOutput::RevalidateSession { .. }
            | zab::ZabOutput::SessionRevalidated { .. }
            | zab::ZabOutput::Synced
            | zab::ZabOutput::DigestRequested { .. }
            | zab::ZabOutput::ProbeAnswered
            | zab::ZabOutput::Resigned => true,
            zab::ZabOutput::Send { link, .. }
            | zab::ZabOutput::Flush { link }
            | zab::ZabOutput::Disconnect { link } => self.queued_per_link.contains_key(link),
            _ => false,
        }
    }

    #[inline]
    pub(super) fn push(&mut self, output: zab::ZabOutput) {
        self.bytes += payload_bytes(&output);
        self.role_changes += usize::from(matches!(output, zab::ZabOutput::RoleChanged(_)));
        if let zab::ZabOutput::RoleChanged(role) = output {
            // Without a role, nothing is exempt. The queue would otherwise grow with each sync of a slow member.
            let has_role = role != zab::ZabRole::Looking;
            self.twice_exempt = if has_role { (2 * self.entries.len(), 2 * self.bytes) } else { (0, 0) };
        }
        if let Some(link) = link_of(&output) {
            *self.queued_per_link.entry(link).or_default() += 1;
        }
        self.entries.push_back(output);
    }

    pub(super) fn pop(&mut self) -> Option<zab::ZabOutput> {
        self.pop_if(|_| true)
    }

    /// Removes and returns the oldest entry if it satisfies `predicate`.
    #[inline]
    pub(super) fn pop_if(&mut self, predicate: impl FnOnce(&zab::ZabOutput) -> bool) -> Option<zab::ZabOutput> {
        let output = self.entries.pop_front_if(|output| predicate(output))?;
        let (popped_bytes, (entries, bytes)) = (payload_bytes(&output), self.twice_exempt);
        self.bytes -= popped_bytes;
        self.twice_exempt = (
            entries.saturating_sub(1).min(2 * self.entries.len()),
            bytes.saturating_sub(popped_bytes).min(2 * self.bytes),
        );
        self.role_changes -= usize::from(matches!(output, zab::ZabOutput::RoleChanged(_)));
        if let Some(link) = link_of(&output)
            && let Some(waiting) = self.queued_per_link.get_mut(&link)
        {
            *waiting -= 1;
            if *waiting == 0 {
                self.queued_per_link.remove(&link);
            }
        }
        Some(output)
    }

    /// Defers `output` until all queued Zab outputs have been processed. No further outputs are accepted until
    /// [`Self::take_barrier`] has returned this one.
    pub(super) fn set_barrier(&mut self, output: zab::ZabOutput) {
        self.barrier = Some(output);
    }

    /// Returns whether a barrier is holding back further outputs.
    pub(super) fn has_barrier(&self) -> bool {
        self.barrier.is_some()
    }

    /// Removes and returns the barrier, but only once the queue is empty.
    pub(super) fn take_barrier(&mut self) -> Option<zab::ZabOutput> {
        if self.entries.is_empty() { self.barrier.take() } else { None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns whether a role change is queued, which means that the replica's current role is out of date.
    pub(super) fn has_role_change(&self) -> bool {
        self.role_changes > 0
    }

    /// Returns whether the backlog exceeds `MAX_ENTRIES` or `MAX_BYTES`, apart from the exempt entries.
    pub(super) fn is_over_limit(&self) -> bool {
        self.entries.len() > self.twice_exempt.0 / 2 + MAX_ENTRIES || self.bytes > self.twice_exempt.1 / 2 + MAX_BYTES
    }
}

fn payload_bytes(output: &zab::ZabOutput) -> usize {
    match output {
        zab::ZabOutput::Committed { payload, .. }
        | zab::ZabOutput::Send { packet: ZabPacket::Proposal { payload, .. }, .. } => payload.len(),
        zab::ZabOutput::ForwardedRequest { request, .. } => request.body.len(),
        _ => 0,
    }
}

/// Returns the link that `output` applies to, if any.
fn link_of(output: &zab::ZabOutput) -> Option<QuorumLinkId> {
    match output {
        zab::ZabOutput::SendSnapshot { link, .. }
        | zab::ZabOutput::Send { link, .. }
        | zab::ZabOutput::Flush { link }
        | zab::ZabOutput::Disconnect { link } => Some(*link),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Zxid;

    fn send(link: QuorumLinkId) -> zab::ZabOutput {
        zab::ZabOutput::Send { link, packet: ZabPacket::UpToDate }
    }

    #[test]
    fn packets_are_queued_only_behind_a_snapshot_on_the_same_link() {
        let mut backlog = ZabOutputBacklog::default();
        assert!(!backlog.must_queue(&send(1)));
        backlog.push(zab::ZabOutput::SendSnapshot { link: 1, zxid: Zxid(7) });
        assert!(backlog.must_queue(&send(1)) && !backlog.must_queue(&send(2)));
        backlog.push(send(1));
        backlog.pop();
        assert!(backlog.must_queue(&send(1)), "a packet is still queued for link 1");
        backlog.pop();
        assert!(backlog.is_empty() && !backlog.must_queue(&send(1)));
    }

    #[test]
    fn barrier_is_released_when_the_queue_is_empty() {
        let mut backlog = ZabOutputBacklog::default();
        backlog.push(zab::ZabOutput::Synced);
        backlog.set_barrier(zab::ZabOutput::Resigned);
        assert!(backlog.has_barrier() && backlog.take_barrier().is_none());
        backlog.pop();
        assert_eq!((backlog.take_barrier(), backlog.has_barrier()), (Some(zab::ZabOutput::Resigned), false));
    }

    #[test]
    fn exemption_of_a_sync_ends_with_an_empty_queue_or_with_the_role() {
        let fill =
            |backlog: &mut ZabOutputBacklog| (0..=MAX_ENTRIES).for_each(|_| backlog.push(zab::ZabOutput::Synced));
        for is_applied in [true, false] {
            let mut backlog = ZabOutputBacklog::default();
            fill(&mut backlog);
            backlog.push(zab::ZabOutput::RoleChanged(zab::ZabRole::Following { leader: 1, epoch: 1 }));
            assert!(!backlog.is_over_limit());
            if is_applied {
                while backlog.pop().is_some() {}
                fill(&mut backlog);
            } else {
                backlog.push(zab::ZabOutput::RoleChanged(zab::ZabRole::Looking));
            }
            assert!(backlog.is_over_limit(), "{is_applied}");
        }
    }

    /// Regression test: under sustained writes, later commits inherited the exemption, so the queue never got shorter.
    #[test]
    fn queue_drains_after_a_sync_even_if_inputs_are_always_waiting() {
        let mut backlog = ZabOutputBacklog::default();
        (0..3 * MAX_ENTRIES).for_each(|_| backlog.push(zab::ZabOutput::Synced));
        backlog.push(zab::ZabOutput::RoleChanged(zab::ZabRole::Following { leader: 1, epoch: 1 }));
        let mut taken = 0;
        for _ in 0..6 * MAX_ENTRIES {
            backlog.pop();
            while !backlog.is_over_limit() {
                backlog.push(zab::ZabOutput::Synced);
                taken += 1;
            }
        }
        assert_eq!(backlog.entries.len(), MAX_ENTRIES + 1);
        assert!(taken >= 3 * MAX_ENTRIES, "only {taken} inputs were taken meanwhile");
    }
}
