//! The algorithm that assigns items to members: rendezvous hashing with bounded loads.
//!
//! Each (item, member) pair gets a score from a hash. Pairs are visited from the highest score down, and the item goes
//! to the member if the item is unassigned and the member has capacity left. A joining member therefore takes the items
//! for which it has a higher score, and returns them when it leaves.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::fnv::FnvHasher;

/// The latest assignment, as computed by this member. Other members may see it slightly earlier or later.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Partitioner;
/// let shares = Partitioner::join("/shards", "host-7", ["red", "blue"]).on(&client).await?;
/// let mut updates = shares.assignment();
/// let assignment = updates.wait_for(|assignment| assignment.round > 0 && !assignment.members.is_empty()).await?;
/// assert_eq!(assignment.members, ["host-7"]);
/// assert!(assignment.items.iter().eq(["blue", "red"]));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct MemberPartitionAssignment {
    /// The number of assignments that this member has computed. It is 0 before the first one.
    pub round: u64,
    /// The IDs of the members that the items were divided among, sorted.
    pub members: Vec<String>,
    /// The items assigned to this member. It holds an item only after the previous holder has released it.
    /// Empty once the member has begun to leave, or has failed.
    pub items: BTreeSet<String>,
}

/// A member of the partition, as read from its znode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartitionMemberInfo {
    pub(super) id: String,
    /// The member's relative weight. A member with weight 0 gets no items.
    pub(super) weight: u32,
    /// The session that owns the member's znode.
    pub(super) session: i64,
}

/// The number of items that a member can still take.
struct RemainingPartitionCapacity {
    remaining: usize,
    /// Whether the member's proportional number of items has a fractional part, which allows it one extra item.
    may_round_up: bool,
}

/// Maps each item to the ID of its assigned member. The map is empty if the total weight is 0.
///
/// The members must have distinct IDs and must always be passed in the same order.
pub(super) fn assign_items<'a>(
    items: &'a BTreeSet<String>,
    members: &'a [PartitionMemberInfo],
) -> BTreeMap<&'a str, &'a str> {
    let (mut capacities, mut spare) = capacities(items.len(), members);
    let mut pairs: Vec<_> = items
        .iter()
        .flat_map(|item| members.iter().enumerate().map(move |(index, member)| (score(item, &member.id), item, index)))
        .collect();
    pairs.sort_unstable_by(|one, other| other.cmp(one));
    let mut assigned = BTreeMap::new();
    for (_, item, index) in pairs {
        if assigned.contains_key(item.as_str()) {
            continue;
        }
        let capacity = &mut capacities[index];
        if capacity.remaining > 0 {
            capacity.remaining -= 1;
        } else if capacity.may_round_up && spare > 0 {
            (capacity.may_round_up, spare) = (false, spare - 1);
        } else {
            continue;
        }
        assigned.insert(item.as_str(), members[index].id.as_str());
    }
    assigned
}

/// Returns each member's number of items in proportion to its weight, rounded down, and the number of items left over
/// by the rounding.
fn capacities(items: usize, members: &[PartitionMemberInfo]) -> (Vec<RemainingPartitionCapacity>, usize) {
    let all: u128 = members.iter().map(|member| u128::from(member.weight)).sum();
    let mut spare = items;
    let capacities = members.iter().map(|member| {
        let part = items as u128 * u128::from(member.weight);
        // The cast is lossless because the quotient is at most `items`. If the total weight is 0, no member gets an
        // item.
        let remaining = part.checked_div(all).unwrap_or(0) as usize;
        spare -= remaining;
        RemainingPartitionCapacity { remaining, may_round_up: part.checked_rem(all).unwrap_or(0) > 0 }
    });
    (capacities.collect(), spare)
}

/// Hashes an (item, member) pair. The function must never change, because members running different releases have to
/// compute the same assignment.
fn score(item: &str, member: &str) -> u64 {
    let mut sum = FnvHasher::new();
    // Names cannot contain a slash, so different pairs never produce the same input.
    for part in [item, "/", member] {
        sum.add(part.as_bytes());
    }
    let FnvHasher(hash) = sum;
    // FNV's high bits depend only weakly on the last bytes, so mix them with the `MurmurHash3` finalizer.
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ (hash >> 33)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(count: usize) -> BTreeSet<String> {
        (0..count).map(|number| format!("shard-{number}")).collect()
    }

    fn members(weights: &[u32]) -> Vec<PartitionMemberInfo> {
        let member = |(number, weight)| PartitionMemberInfo { id: format!("host-{number:02}"), weight, session: 0 };
        weights.iter().copied().enumerate().map(member).collect()
    }

    fn loads(items: &BTreeSet<String>, members: &[PartitionMemberInfo]) -> Vec<usize> {
        let assigned = assign_items(items, members);
        members.iter().map(|member| assigned.values().filter(|id| **id == member.id).count()).collect()
    }

    fn moves<'a>(before: &BTreeMap<&'a str, &'a str>, after: &BTreeMap<&'a str, &'a str>) -> usize {
        after.iter().filter(|(item, member)| before.get(*item) != Some(*member)).count()
    }

    #[test]
    fn each_item_is_assigned_once_and_loads_are_fair() {
        for count in [0, 1, 2, 7, 64, 100] {
            for member_count in 1..12 {
                let (items, members) = (items(count), members(&vec![1; member_count]));
                let loads = loads(&items, &members);
                assert_eq!(loads.iter().sum::<usize>(), count);
                let fair = [count / member_count, count.div_ceil(member_count)];
                assert!(loads.iter().all(|load| fair.contains(load)), "{count} items: {loads:?}");
            }
        }
    }

    #[test]
    fn loads_are_proportional_to_weights() {
        assert_eq!(loads(&items(12), &members(&[1, 2, 3])), [2, 4, 6]);
        assert_eq!(loads(&items(10), &members(&[0, 1, 1])), [0, 5, 5]);
        assert_eq!(loads(&items(10), &members(&[0, 0])), [0, 0]);
        assert_eq!(loads(&items(3), &members(&[u32::MAX, u32::MAX, u32::MAX])), [1, 1, 1]);
        assert!(assign_items(&items(3), &[]).is_empty());
        let uneven = loads(&items(10), &members(&[1, 2]));
        assert!(uneven == [3, 7] || uneven == [4, 6], "{uneven:?}");
    }

    #[test]
    fn membership_change_moves_few_items() {
        for (count, member_count, percent) in [(1000, 10, 125), (100, 10, 150), (60, 10, 150), (300, 50, 215)] {
            let (items, all) = (items(count), members(&vec![1; member_count + 1]));
            let (whole, mut total) = (assign_items(&items, &all), 0);
            for gone in 0..=member_count {
                let mut others = all.clone();
                others.remove(gone);
                let moved = moves(&assign_items(&items, &others), &whole);
                assert!(moved >= count / (member_count + 1));
                total += moved;
            }
            // Summed over the departure of each member, the optimum is to move every item once.
            assert!(100 * total <= percent * count, "{count} items among {member_count} members: {total} moves");
        }
    }

    #[test]
    fn zero_weight_member_or_new_session_moves_nothing() {
        let (items, before) = (items(50), members(&[1, 1, 1]));
        let mut after = members(&[1, 1, 1, 0]);
        after[0].session = 7;
        assert_eq!(moves(&assign_items(&items, &before), &assign_items(&items, &after)), 0);
    }

    #[test]
    fn assignment_is_stable_across_releases() {
        // The expected values were computed by an independent implementation.
        assert_eq!(score("shard-1", "host-1"), 2_271_698_349_599_906_274);
        let (items, members) = (items(6), members(&[1, 1, 1]));
        let assigned: Vec<_> = assign_items(&items, &members).into_values().collect();
        assert_eq!(assigned, ["host-01", "host-00", "host-02", "host-02", "host-00", "host-01"]);
    }
}
