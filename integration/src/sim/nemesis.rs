//! The faults that simulations inject, and their probabilities.
//!
//! Each `draw_*` function takes the number of members. It returns a delay in milliseconds and the next fault.

use super::network::MemberIndex;

/// A fault, or the repair of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Kills a member.
    Crash(MemberIndex),
    /// Shuts a member down gracefully.
    Resign(MemberIndex),
    /// Kills all members.
    CrashAll,
    /// Starts a member that is down.
    Start(MemberIndex),
    /// Starts all members that are down.
    StartAll,
    /// Drops all traffic from the first member to the second.
    CutOneWay(MemberIndex, MemberIndex),
    /// Partitions one member from all others.
    Isolate(MemberIndex),
    /// Partitions the members below this index from the others.
    Split(MemberIndex),
    /// Ends all partitions.
    Heal,
    /// Closes a member's peer links.
    BreakLinks(MemberIndex),
    /// Closes a member's client connections.
    BreakClients(MemberIndex),
    /// Sets the maximum duration of a member's fsync, in milliseconds.
    SetFsyncLatency(MemberIndex, u64),
    /// Suspends a member for this many milliseconds.
    Pause(MemberIndex, u64),
    /// Sets the offset of a member's wall clock, in milliseconds.
    SetClockOffset(MemberIndex, i64),
    /// Sets the percentage of election notifications that are lost.
    SetVoteLoss(u8),
}

/// Draws a fault for a storm run, in which members restart constantly.
pub fn draw_storm_fault(rng: &mut fastrand::Rng, members: usize) -> (u64, Fault) {
    let one = rng.usize(..members);
    let fault = match rng.u8(..100) {
        0..35 => Fault::Crash(one),
        35..45 => Fault::CrashAll,
        45..75 => Fault::Start(one),
        75..88 => Fault::StartAll,
        88..94 => Fault::SetFsyncLatency(one, [2, 20, 60, 400][rng.usize(..4)]),
        94..97 => Fault::Isolate(one),
        _ => Fault::Heal,
    };
    (rng.u64(1..120), fault)
}

/// Draws a fault for the consensus simulation.
pub fn draw_consensus_fault(rng: &mut fastrand::Rng, members: usize) -> (u64, Fault) {
    let (one, other) = draw_pair(rng, members);
    let fault = match rng.u8(..100) {
        0..20 => Fault::Crash(one),
        20..24 => Fault::Resign(one),
        24..28 => Fault::CrashAll,
        28..48 => Fault::Start(one),
        48..56 => Fault::StartAll,
        56..64 => Fault::CutOneWay(one, other),
        64..69 => Fault::Isolate(one),
        69..72 => Fault::Split(one),
        72..84 => Fault::Heal,
        84..91 => Fault::BreakLinks(one),
        91..97 => Fault::SetFsyncLatency(one, [2, 10, 60, 400, 4000][rng.usize(..5)]),
        _ => Fault::SetVoteLoss([0, 5, 30][rng.usize(..3)]),
    };
    (draw_delay(rng, 900), fault)
}

/// Draws a fault for the service simulation.
pub fn draw_service_fault(rng: &mut fastrand::Rng, members: usize) -> (u64, Fault) {
    let (one, other) = draw_pair(rng, members);
    let fault = match rng.u8(..100) {
        0..14 => Fault::Crash(one),
        14..18 => Fault::Resign(one),
        18..21 => Fault::CrashAll,
        21..40 => Fault::Start(one),
        40..50 => Fault::StartAll,
        50..57 => Fault::CutOneWay(one, other),
        57..62 => Fault::Isolate(one),
        62..65 => Fault::Split(one),
        65..78 => Fault::Heal,
        78..82 => Fault::BreakLinks(one),
        82..86 => Fault::BreakClients(one),
        86..91 => Fault::SetFsyncLatency(one, [2, 10, 60, 300][rng.usize(..4)]),
        91..95 => Fault::Pause(one, [50, 200, 700][rng.usize(..3)]),
        95..97 => Fault::SetClockOffset(one, rng.i64(-5_000_000..5_000_000)),
        _ => Fault::SetVoteLoss([0, 5, 30][rng.usize(..3)]),
    };
    (draw_delay(rng, 1_200), fault)
}

fn draw_pair(rng: &mut fastrand::Rng, members: usize) -> (MemberIndex, MemberIndex) {
    let one = rng.usize(..members);
    (one, (one + 1 + rng.usize(..members.max(2) - 1)) % members)
}

/// Draws the delay until the next fault. A third of the delays are short, to hit the recovery from the previous fault.
fn draw_delay(rng: &mut fastrand::Rng, max_ms: u64) -> u64 {
    if rng.u8(..3) == 0 { rng.u64(1..60) } else { rng.u64(50..max_ms) }
}
