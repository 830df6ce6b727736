//! The faults that simulations inject, and their probabilities.
//!
//! Each public `draw_*` function returns a delay in milliseconds and the next fault.

use super::network::SimMemberIndex;

/// A fault that a simulation injects, or the repair of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimFault {
    /// Kills a member.
    Crash(SimMemberIndex),
    /// Shuts a member down gracefully.
    Resign(SimMemberIndex),
    /// Asks the leader to hand over to the member with this server id, or to any follower.
    MoveLeader(Option<i64>),
    /// Kills all members.
    CrashAll,
    /// Starts a member that is down.
    Start(SimMemberIndex),
    /// Starts all members that are down.
    StartAll,
    /// Drops all traffic from the first member to the second.
    CutOneWay(SimMemberIndex, SimMemberIndex),
    /// Partitions one member from all others.
    Isolate(SimMemberIndex),
    /// Partitions the leader from all others. Only its learners see their links close, so they elect a new leader
    /// while the old one still serves.
    DeposeLeader,
    /// Partitions the members below this index from the others.
    Split(SimMemberIndex),
    /// Blocks the quorum ports of all members except this one.
    BlockOtherQuorumPorts(SimMemberIndex),
    /// Makes each message on a peer link to this member take this many milliseconds.
    SlowLinks(SimMemberIndex, u64),
    /// Ends all partitions, and restores the speed of all links.
    Heal,
    /// Closes a member's peer links.
    BreakLinks(SimMemberIndex),
    /// Closes a member's client connections.
    BreakClients(SimMemberIndex),
    /// Sets the maximum duration of a member's fsync, in milliseconds.
    SetFsyncLatency(SimMemberIndex, u64),
    /// Suspends a member for this many milliseconds.
    Pause(SimMemberIndex, u64),
    /// Sets the offset of a member's wall clock, in milliseconds.
    SetClockOffset(SimMemberIndex, i64),
    /// Sets the percentage of election notifications that are lost.
    SetVoteLoss(u8),
}

/// Draws a fault for a storm run, in which members restart constantly. Returns the delay before the fault in
/// milliseconds, and the fault.
pub fn draw_storm_fault(rng: &mut fastrand::Rng, members: usize) -> (u64, SimFault) {
    let one = rng.usize(..members);
    let fault = match rng.u8(..100) {
        0..35 => SimFault::Crash(one),
        35..45 => SimFault::CrashAll,
        45..75 => SimFault::Start(one),
        75..88 => SimFault::StartAll,
        88..94 => SimFault::SetFsyncLatency(one, [2, 20, 60, 400][rng.usize(..4)]),
        94..97 => SimFault::Isolate(one),
        _ => SimFault::Heal,
    };
    (rng.u64(1..120), fault)
}

/// Draws a fault for the consensus simulation.
pub fn draw_consensus_fault(rng: &mut fastrand::Rng, members: usize) -> (u64, SimFault) {
    let (one, other) = draw_pair(rng, members);
    let fault = match rng.u8(..100) {
        0..20 => SimFault::Crash(one),
        20..24 => SimFault::Resign(one),
        24..28 => SimFault::CrashAll,
        28..48 => SimFault::Start(one),
        48..56 => SimFault::StartAll,
        56..61 => SimFault::CutOneWay(one, other),
        61..64 => SimFault::BlockOtherQuorumPorts(one),
        64..69 => SimFault::Isolate(one),
        69..72 => SimFault::Split(one),
        72..84 => SimFault::Heal,
        84..91 => SimFault::BreakLinks(one),
        91..97 => SimFault::SetFsyncLatency(one, [2, 10, 60, 400, 4000][rng.usize(..5)]),
        _ => SimFault::SetVoteLoss([0, 5, 30][rng.usize(..3)]),
    };
    (draw_delay(rng, 900), fault)
}

/// Draws a fault for the service simulation.
pub fn draw_service_fault(rng: &mut fastrand::Rng, members: usize) -> (u64, SimFault) {
    let (one, other) = draw_pair(rng, members);
    let fault = match rng.u8(..100) {
        0..14 => SimFault::Crash(one),
        14..18 => SimFault::Resign(one),
        18..21 => SimFault::CrashAll,
        21..40 => SimFault::Start(one),
        40..50 => SimFault::StartAll,
        50..53 => SimFault::CutOneWay(one, other),
        53..55 => SimFault::BlockOtherQuorumPorts(one),
        55..57 => SimFault::SlowLinks(one, [10, 30][rng.usize(..2)]),
        57..59 => SimFault::Isolate(one),
        59..63 => SimFault::DeposeLeader,
        63..65 => SimFault::Split(one),
        65..78 => SimFault::Heal,
        78..82 => SimFault::BreakLinks(one),
        82..86 => SimFault::BreakClients(one),
        86..91 => SimFault::SetFsyncLatency(one, [2, 10, 60, 300][rng.usize(..4)]),
        91..95 => SimFault::Pause(one, [50, 200, 700][rng.usize(..3)]),
        95..97 => SimFault::SetClockOffset(one, rng.i64(-5_000_000..5_000_000)),
        _ => SimFault::SetVoteLoss([0, 5, 30][rng.usize(..3)]),
    };
    (draw_delay(rng, 1_200), fault)
}

/// Draws a fault for a service run in which deposed leaders keep serving.
pub fn draw_partition_fault(rng: &mut fastrand::Rng) -> (u64, SimFault) {
    (rng.u64(200..500), if rng.bool() { SimFault::DeposeLeader } else { SimFault::Heal })
}

/// Draws a fault for a service run in which members often crash during an fsync.
pub fn draw_restart_fault(rng: &mut fastrand::Rng, members: usize) -> (u64, SimFault) {
    let one = rng.usize(..members);
    let fault = match rng.u8(..10) {
        0..4 => SimFault::Crash(one),
        4..9 => SimFault::StartAll,
        _ => SimFault::SetFsyncLatency(one, 60),
    };
    (rng.u64(20..200), fault)
}

/// Draws a request to transfer leadership. Its target may be unspecified, down, an observer, or the leader itself.
pub fn draw_move(rng: &mut fastrand::Rng, members: usize) -> (u64, SimFault) {
    let to = rng.i64(0..=members as i64);
    (draw_delay(rng, 900), SimFault::MoveLeader((to > 0).then_some(to)))
}

fn draw_pair(rng: &mut fastrand::Rng, members: usize) -> (SimMemberIndex, SimMemberIndex) {
    let one = rng.usize(..members);
    (one, (one + 1 + rng.usize(..members.max(2) - 1)) % members)
}

/// Draws the delay until the next fault. A third of the delays are short, to hit the recovery from the previous fault.
fn draw_delay(rng: &mut fastrand::Rng, max_ms: u64) -> u64 {
    if rng.u8(..3) == 0 { rng.u64(1..60) } else { rng.u64(50..max_ms) }
}
