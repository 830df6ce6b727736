//! Checks the state of two-phase transactions in the tree after each committed change.

use std::collections::BTreeMap;

use menagerie_core::state::tree::DataTree;

use super::commits::children;

/// The stored state of one two-phase transaction.
pub struct ObservedTwoPhaseTxn {
    /// The first line of the transaction's znode: `open`, or the decision.
    pub state: String,
    /// The vote of each participant that has a znode, by name. Empty if it has not voted.
    votes: BTreeMap<String, String>,
}

/// Compares the transactions below `directory` with `states`, their state before the last change, and updates `states`.
///
/// # Errors
/// A decision or a vote changed or was removed too early, a vote arrived after the decision, or a transaction committed
/// without a yes from every participant.
pub fn check_step(
    tree: &DataTree,
    directory: &str,
    states: &mut BTreeMap<String, ObservedTwoPhaseTxn>,
    is_acknowledged: impl Fn(&str, &str) -> bool,
) -> Result<(), String> {
    // Skip the `_r_` znodes, which are not transactions. A client creates one along with a write, to find out after a
    // lost reply whether the write was applied.
    for id in children(tree, directory).into_iter().filter(|name| !name.starts_with("_r_")) {
        let path = format!("{directory}/{id}");
        let record = text(tree, &path);
        let mut lines = record.lines().map(str::to_owned);
        let (state, participants) = (lines.next().unwrap_or_default(), lines.nth(1).unwrap_or_default());
        let vote = |name: String| (name.clone(), text(tree, &format!("{path}/{name}")));
        let now = ObservedTwoPhaseTxn { state, votes: children(tree, &path).into_iter().map(vote).collect() };
        if let Some(before) = states.get(&id) {
            now.check_transition(before, &participants, |participant| is_acknowledged(&id, participant))
                .map_err(|reason| format!("{id} {reason}"))?;
        }
        states.insert(id, now);
    }
    for (id, txn) in states.iter_mut().filter(|(id, _)| tree.node(&format!("{directory}/{id}")).is_none()) {
        let votes = std::mem::take(&mut txn.votes);
        if txn.state == "open" && votes.values().any(|vote| !vote.is_empty()) {
            return Err(format!("{id} was removed undecided, with the votes {votes:?}"));
        }
        check_votes_kept(&votes, &BTreeMap::new(), |participant| is_acknowledged(id, participant))
            .map_err(|reason| format!("{id} {reason}"))?;
    }
    Ok(())
}

impl ObservedTwoPhaseTxn {
    fn check_transition(
        &self,
        before: &ObservedTwoPhaseTxn,
        participants: &str,
        is_acknowledged: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        let ObservedTwoPhaseTxn { state, votes } = self;
        let was_decided = before.state != "open";
        if *state != before.state && was_decided {
            return Err(format!("changed its decision from {} to {state}", before.state));
        }
        let is_yes = |participant: &str| votes.get(participant).is_some_and(|vote| vote.starts_with("yes"));
        if !was_decided && state == "committed" && !participants.split('/').all(is_yes) {
            return Err(format!("committed with the votes {votes:?} of the participants {participants}"));
        }
        let is_new =
            |(participant, vote): (&String, &String)| !vote.is_empty() && before.votes.get(participant) != Some(vote);
        if was_decided && votes.iter().any(is_new) {
            return Err(format!("received a vote after the decision {}: {votes:?}", before.state));
        }
        check_votes_kept(&before.votes, votes, is_acknowledged)
    }
}

/// Checks that each vote stays unchanged until its participant acknowledges the decision.
fn check_votes_kept(
    before: &BTreeMap<String, String>,
    now: &BTreeMap<String, String>,
    is_acknowledged: impl Fn(&str) -> bool,
) -> Result<(), String> {
    let mut votes = before.iter().filter(|(_, vote)| !vote.is_empty());
    let lost = votes.find(|(participant, vote)| match now.get(*participant) {
        Some(now) => now != *vote,
        None => !is_acknowledged(participant),
    });
    lost.map_or(Ok(()), |(participant, vote)| {
        Err(format!("changed the vote of {participant} from {vote:?} to {:?}", now.get(participant)))
    })
}

fn text(tree: &DataTree, path: &str) -> String {
    let data = tree.node(path).and_then(|node| node.data().map(<[u8]>::to_vec));
    String::from_utf8_lossy(&data.unwrap_or_default()).into_owned()
}
