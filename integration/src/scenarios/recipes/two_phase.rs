//! Two-phase commit: all parties learn the same decision, a commit needs a yes from every participant, and a vote stays
//! until its participant acknowledges the decision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use menagerie_recipes::two_phase::{
    TwoPhaseCommit, TwoPhaseCommitClient, TwoPhaseCoordinator, TwoPhaseDecision, TwoPhaseParticipant, TwoPhaseVote,
    TwoPhaseVoteOutcome, UnfinishedTwoPhaseTxn,
};

use super::prelude::*;
use crate::scenarios::check::votes;

const NAME: &str = "two-phase";
const PATH: &str = "/two-phase";
const PARTICIPANTS: [&str; 3] = ["bank", "mill", "shop"];
/// The history subject under which actors record a transaction's id and the full text of its decision.
const DECIDED: &str = "two-phase-decided";

/// The `two-phase` scenario: actors coordinate transactions and vote in them. All parties must learn the same decision,
/// and a commit needs a yes from every participant.
///
/// Each transaction has its own subject in the history. `Found` records a decision and `Done` a counted vote, with 1
/// for commit or yes. The facts `counted NAME` and `acknowledging NAME` track the progress of each participant.
/// `seen NAME ZXID` gives the last zxid that a participant had seen when it began to acknowledge.
#[derive(Debug)]
pub struct TwoPhaseScenario;

impl RecipeScenario for TwoPhaseScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let transactions = transactions(actor);
        if actor.one_in(4) {
            let mut participants = PARTICIPANTS.to_vec();
            participants.rotate_left(actor.random_below(PARTICIPANTS.len()));
            participants.truncate(1 + actor.random_below(PARTICIPANTS.len()));
            let mut request = transactions.coordinate(participants);
            if actor.one_in(2) {
                request = request.timeout(Duration::from_millis(50) + actor.random_duration(500));
            }
            return coordinate(actor, actor.maybe_cancel(80, request.begin()).await?).await;
        }
        let list = actor.cancel_within(200, unfinished(actor)).await?;
        let Some(UnfinishedTwoPhaseTxn { id, participants, .. }) = list.get(actor.random_below(list.len().max(1)))
        else {
            return Ok(());
        };
        if actor.one_in(3) {
            let resume = async { tolerate_no_node(transactions.resume(id).await) };
            return coordinate(actor, actor.cancel_within(200, resume).await?).await;
        }
        let participant = actor.cancel_within(200, open_participant(actor, id, &actor.choose(participants))).await?;
        actor.cancel_within(100, vote(actor, &participant)).await?;
        actor.cancel_within(700, acknowledge(actor, &participant)).await
    }

    /// Acts as the coordinator and as all participants of every unfinished transaction, until none is left.
    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        // After this round trip, a cancelled `begin` of this actor has either taken effect or never will.
        unfinished(actor).await?;
        loop {
            let (all_arrived, list) = (actor.arrive(NAME), unfinished(actor).await?);
            if all_arrived && list.is_empty() {
                return Ok(());
            }
            for transaction in &list {
                let (decided, served) =
                    tokio::join!(decide(actor, &transaction.id), act_as_participants(actor, transaction));
                tolerate(decided).and(tolerate(served))?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks that a transaction commits if all participants vote yes.
    async fn finish(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let (coordinator, mut participants) = (transactions(actor).coordinate(PARTICIPANTS).begin().await?, Vec::new());
        for name in PARTICIPANTS {
            let participant = transactions(actor).participant(coordinator.id(), name).await?;
            participant.vote(TwoPhaseVote::Yes, "").await?;
            participants.push(participant);
        }
        let decision = coordinator.decision().await?;
        ensure!(decision.is_committed(), "all sites voted yes, but the decision is {decision}");
        for participant in &participants {
            acknowledge(actor, participant).await?;
        }
        Ok(coordinator.finished().await?)
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        let (mut decisions, mut vetoed) = (BTreeMap::new(), BTreeSet::new());
        for line in history.lines.iter().filter(|line| line.subject.starts_with("two-phase/")) {
            match line.event {
                RecipeHistoryEvent::Done { value: 0, .. } => drop(vetoed.insert(&line.subject)),
                RecipeHistoryEvent::Found { value, .. }
                    if *decisions.entry(&line.subject).or_insert(value) != value =>
                {
                    return violated(line, "committed for some parties and aborted for others");
                }
                _ => {}
            }
            if vetoed.contains(&line.subject) && decisions.get(&line.subject) == Some(&1) {
                return violated(line, "committed although a site voted no");
            }
        }
        Ok(decisions.len())
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let mut states = BTreeMap::new();
        commits.replay(|tree| {
            let is_acknowledged = |id: &str, name: &str| may_have_acknowledged(history, id, name, tree.last_zxid().0);
            require(votes::check_step(tree, PATH, &mut states, is_acknowledged))
        })?;
        for (id, reported) in history.facts(DECIDED).filter_map(|fact| fact.split_once(' ')) {
            let stored = states.get(id).map(|transaction| &transaction.state);
            ensure!(stored == Some(&reported.replacen(": ", " ", 1)), "{id} is {stored:?}, but reported as {reported}");
        }
        Ok(())
    }
}

fn transactions(actor: &RecipeScenarioActor) -> TwoPhaseCommitClient {
    TwoPhaseCommit::at(PATH).on(&actor.client)
}

fn subject(id: &str) -> String {
    format!("{NAME}/{id}")
}

/// Returns whether any actor has recorded that the participant reached `stage` in transaction `id`.
fn has_reached(actor: &RecipeScenarioActor, stage: &str, id: &str, participant: &str) -> bool {
    actor.journal.has_fact(&subject(id), format!("{stage} {participant}"))
}

/// Returns whether the participant may have begun to acknowledge transaction `id` before `zxid` was committed.
fn may_have_acknowledged(history: &RecipeHistory, id: &str, participant: &str, zxid: i64) -> bool {
    let (subject, prefix) = (subject(id), format!("seen {participant} "));
    history.facts(&subject).filter_map(|fact| fact.strip_prefix(&prefix)?.parse::<i64>().ok()).any(|seen| seen < zxid)
}

/// Returns the vote of a participant. It depends only on the arguments, because several actors can act as the same
/// participant.
fn vote_of(id: &str, participant: &str) -> TwoPhaseVote {
    let sum: u32 = id.bytes().chain(participant.bytes()).map(u32::from).sum();
    if sum.is_multiple_of(5) { TwoPhaseVote::No } else { TwoPhaseVote::Yes }
}

/// Maps a `NoNode` error to a tolerated failure, because other actors may have finished and removed the transaction.
fn tolerate_no_node<T>(result: Result<T, Error>) -> ScenarioStepResult<T> {
    match result {
        Err(Error::Client(error)) if error.is_no_node() => Err(ScenarioStepError::Aborted(error.to_string())),
        result => Ok(result?),
    }
}

fn record_decision(actor: &RecipeScenarioActor, id: &str, decision: &TwoPhaseDecision) {
    actor
        .journal
        .record(&subject(id), RecipeHistoryEvent::Found { position: 0, value: i64::from(decision.is_committed()) });
    actor.journal.record_fact(DECIDED, format!("{id} {decision}"));
}

async fn unfinished(actor: &RecipeScenarioActor) -> ScenarioStepResult<Vec<UnfinishedTwoPhaseTxn>> {
    let list = transactions(actor).unfinished().await?;
    for UnfinishedTwoPhaseTxn { id, decision, .. } in &list {
        if let Some(decision) = decision {
            record_decision(actor, id, decision);
        }
    }
    Ok(list)
}

/// Aborts the transaction or waits for its decision, and then waits until it is finished. Both waits have a time limit.
async fn coordinate(actor: &RecipeScenarioActor, coordinator: TwoPhaseCoordinator) -> ScenarioStepResult {
    let decide = async {
        tolerate_no_node(if actor.one_in(6) {
            coordinator.abort("by choice").await
        } else {
            coordinator.decision().await
        })
    };
    record_decision(actor, coordinator.id(), &actor.cancel_within(900, decide).await?);
    actor.cancel_within(400, async { tolerate_no_node(coordinator.finished().await) }).await
}

/// Takes over as the coordinator and waits until the transaction is finished.
async fn decide(actor: &RecipeScenarioActor, id: &str) -> ScenarioStepResult {
    let coordinator = tolerate_no_node(transactions(actor).resume(id).await)?;
    record_decision(actor, id, &tolerate_no_node(coordinator.decision().await)?);
    tolerate_no_node(coordinator.finished().await)
}

/// Votes and acknowledges as every participant of the transaction.
async fn act_as_participants(actor: &RecipeScenarioActor, transaction: &UnfinishedTwoPhaseTxn) -> ScenarioStepResult {
    let participants = transaction.participants.iter().map(|name| async move {
        let participant = open_participant(actor, &transaction.id, name).await?;
        vote(actor, &participant).await?;
        acknowledge(actor, &participant).await
    });
    futures_util::future::join_all(participants).await.into_iter().try_for_each(|outcome| tolerate(outcome).map(drop))
}

/// Opens a participant's handle. If its earlier vote was counted, checks that the handle finds that vote, unless the
/// participant has begun to acknowledge the decision.
async fn open_participant(
    actor: &RecipeScenarioActor,
    id: &str,
    name: &str,
) -> ScenarioStepResult<TwoPhaseParticipant> {
    let was_counted = has_reached(actor, "counted", id, name);
    let participant = tolerate_no_node(transactions(actor).participant(id, name).await)?;
    let must_find_vote = was_counted && !has_reached(actor, "acknowledging", id, name);
    ensure!(!must_find_vote || participant.voted() == Some(vote_of(id, name)), "{name} lost its vote on {id}");
    Ok(participant)
}

async fn vote(actor: &RecipeScenarioActor, participant: &TwoPhaseParticipant) -> ScenarioStepResult {
    let (id, name) = (participant.id(), participant.name());
    let result = participant.vote(vote_of(id, name), name).await;
    // Another actor may have acted as the same participant and acknowledged in the meantime.
    let is_acknowledged = has_reached(actor, "acknowledging", id, name);
    if is_acknowledged && matches!(&result, Err(Error::Client(error)) if error.is_bad_version()) {
        return Err(ScenarioStepError::Aborted("the site has already acknowledged".to_owned()));
    }
    match tolerate_no_node(result)? {
        TwoPhaseVoteOutcome::Counted => {
            let value = i64::from(vote_of(id, name) == TwoPhaseVote::Yes);
            actor.journal.record(&subject(id), RecipeHistoryEvent::Done { id: actor.journal.id(), value });
            actor.journal.record_fact(&subject(id), format!("counted {name}"));
        }
        TwoPhaseVoteOutcome::TooLate(decision) => {
            record_decision(actor, id, &decision);
            ensure!(is_acknowledged || !decision.is_committed(), "{id} committed without the vote of {name}");
        }
    }
    Ok(())
}

/// Waits for the decision and acknowledges it.
async fn acknowledge(actor: &RecipeScenarioActor, participant: &TwoPhaseParticipant) -> ScenarioStepResult {
    let (id, name) = (participant.id(), participant.name());
    let result = participant.decision().await;
    if matches!(&result, Err(Error::Client(error)) if error.is_no_node()) {
        let is_waiting = has_reached(actor, "counted", id, name) && !has_reached(actor, "acknowledging", id, name);
        ensure!(!is_waiting, "{id} was removed before {name}, which had voted, learned the decision");
    }
    record_decision(actor, id, &tolerate_no_node(result)?);
    actor.journal.record_fact(&subject(id), format!("acknowledging {name}"));
    actor.journal.record_fact(&subject(id), format!("seen {name} {}", actor.client.last_zxid().0));
    tolerate_no_node(participant.done().await)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(lines: &str) -> Result<usize, RecipeViolation> {
        TwoPhaseScenario.check(&history_of(lines))
    }

    #[test]
    fn conflicting_decisions_are_found() {
        assert_eq!(check("a two-phase/x found 0 1, b two-phase/x found 0 1, b two-phase/y found 0 0"), Ok(2));
        assert!(check("a two-phase/x found 0 1, b two-phase/x found 0 0").is_err());
    }

    #[test]
    fn an_acknowledgement_does_not_allow_an_earlier_removal() {
        let history = history_of("a two-phase/x fact seen bank 5, b two-phase/x fact seen bank 9");
        assert!(may_have_acknowledged(&history, "x", "bank", 6));
        assert!(!may_have_acknowledged(&history, "x", "bank", 5));
        assert!(!may_have_acknowledged(&history, "x", "mill", 6));
    }

    #[test]
    fn a_commit_despite_a_no_vote_is_found() {
        assert!(check("a two-phase/x done 1 0, b two-phase/x found 0 1").is_err());
        assert_eq!(check("a two-phase/x done 1 0, b two-phase/x found 0 0"), Ok(1));
        assert_eq!(check("a two-phase/x done 1 1, b two-phase/x found 0 1"), Ok(1));
    }
}
