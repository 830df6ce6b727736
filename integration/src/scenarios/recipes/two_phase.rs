//! Two-phase commit: all parties learn the same decision, a commit needs a yes from every site, and a vote stays
//! until its site acknowledges the decision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use menagerie_recipes::two_phase::{
    BoundTwoPhaseTxn, Coordinator, Decision, Participant, TwoPhaseTxn, UnfinishedTxn, Vote, VoteOutcome,
};

use super::prelude::*;
use crate::scenarios::check::votes;

const NAME: &str = "two-phase";
const PATH: &str = "/two-phase";
const SITES: [&str; 3] = ["bank", "mill", "shop"];
/// The subject of the facts that give a transaction's id and its decision in full.
const DECIDED: &str = "two-phase-decided";

/// The `two-phase` scenario.
///
/// Each transaction has its own subject in the history. `Found` records a decision and `Done` a counted vote, with 1
/// for commit or yes. The facts `counted SITE` and `acknowledging SITE` track the progress of each site.
#[derive(Debug)]
pub struct TwoPhaseCommits;

#[async_trait]
impl Scenario for TwoPhaseCommits {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &Actor) -> Outcome {
        let transactions = transactions(actor);
        if actor.one_in(4) {
            let mut sites = SITES.to_vec();
            sites.rotate_left(actor.below(SITES.len()));
            sites.truncate(1 + actor.below(SITES.len()));
            let mut request = transactions.coordinate(sites);
            if actor.one_in(2) {
                request = request.timeout(Duration::from_millis(50) + actor.up_to(500));
            }
            return coordinate(actor, actor.maybe_cancel(80, request.begin()).await?).await;
        }
        let list = actor.cancel_within(200, unfinished(actor)).await?;
        let Some(UnfinishedTxn { id, participants: sites, .. }) = list.get(actor.below(list.len().max(1))) else {
            return Ok(());
        };
        if actor.one_in(3) {
            let resume = async { unless_gone(transactions.resume(id).await) };
            return coordinate(actor, actor.cancel_within(200, resume).await?).await;
        }
        let site = actor.cancel_within(200, open_site(actor, id, &actor.choose(sites))).await?;
        actor.cancel_within(100, vote(actor, &site)).await?;
        actor.cancel_within(700, acknowledge(actor, &site)).await
    }

    /// Acts as the coordinator and as all sites of every unfinished transaction, until none is left.
    async fn settle(&self, actor: &Actor) -> Outcome {
        // After this round trip, a cancelled `begin` of this actor has either taken effect or never will.
        unfinished(actor).await?;
        loop {
            let (all_arrived, list) = (actor.arrive(NAME), unfinished(actor).await?);
            if all_arrived && list.is_empty() {
                return Ok(());
            }
            for transaction in &list {
                let (decided, served) = tokio::join!(decide(actor, &transaction.id), serve(actor, transaction));
                tolerate(decided).and(tolerate(served))?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks that a transaction commits if all sites vote yes.
    async fn finish(&self, actor: &Actor) -> Outcome {
        let (coordinator, mut sites) = (transactions(actor).coordinate(SITES).begin().await?, Vec::new());
        for name in SITES {
            let site = transactions(actor).participant(coordinator.id(), name).await?;
            site.vote(Vote::Yes, "").await?;
            sites.push(site);
        }
        let decision = coordinator.decision().await?;
        ensure!(decision.is_committed(), "all sites voted yes, but the decision is {decision}");
        for site in &sites {
            acknowledge(actor, site).await?;
        }
        Ok(coordinator.finished().await?)
    }

    fn check(&self, history: &History) -> Result<usize, Violation> {
        let (mut decisions, mut vetoed) = (BTreeMap::new(), BTreeSet::new());
        for line in history.lines.iter().filter(|line| line.subject.starts_with("two-phase/")) {
            match line.event {
                Event::Done { value: 0, .. } => drop(vetoed.insert(&line.subject)),
                Event::Found { value, .. } if *decisions.entry(&line.subject).or_insert(value) != value => {
                    return Err(Violation::at(line, "committed for some parties and aborted for others"));
                }
                _ => {}
            }
            if vetoed.contains(&line.subject) && decisions.get(&line.subject) == Some(&1) {
                return Err(Violation::at(line, "committed although a site voted no"));
            }
        }
        Ok(decisions.len())
    }

    fn check_commits(&self, history: &History, commits: &Commits<'_>) -> Outcome {
        let mut states = BTreeMap::new();
        let is_acknowledged = |id: &str, site: &str| {
            history.facts(&subject(id)).any(|fact| fact.strip_prefix("acknowledging ") == Some(site))
        };
        commits.replay(|tree| require(votes::check_step(tree, PATH, &mut states, is_acknowledged)))?;
        for (id, reported) in history.facts(DECIDED).filter_map(|fact| fact.split_once(' ')) {
            let stored = states.get(id).map(|transaction| &transaction.state);
            ensure!(stored == Some(&reported.replacen(": ", " ", 1)), "{id} is {stored:?}, but reported as {reported}");
        }
        Ok(())
    }
}

fn transactions(actor: &Actor) -> BoundTwoPhaseTxn {
    TwoPhaseTxn::at(PATH).on(&actor.client)
}

fn subject(id: &str) -> String {
    format!("{NAME}/{id}")
}

/// Returns whether any actor has recorded that the site reached `stage` in the transaction.
fn has_reached(actor: &Actor, stage: &str, id: &str, site: &str) -> bool {
    actor.journal.has_fact(&subject(id), format!("{stage} {site}"))
}

/// Returns the vote of a site. It depends only on the arguments, because several actors can be the same site.
fn vote_of(id: &str, site: &str) -> Vote {
    let sum: u32 = id.bytes().chain(site.bytes()).map(u32::from).sum();
    if sum.is_multiple_of(5) { Vote::No } else { Vote::Yes }
}

/// Tolerates that other actors have finished and removed the transaction.
fn unless_gone<T>(result: Result<T, Error>) -> Outcome<T> {
    match result {
        Err(Error::Client(error)) if error.is_no_node() => Err(Failure::Aborted(error.to_string())),
        result => Ok(result?),
    }
}

fn record_decision(actor: &Actor, id: &str, decision: &Decision) {
    actor.journal.record(&subject(id), Event::Found { position: 0, value: i64::from(decision.is_committed()) });
    actor.journal.record_fact(DECIDED, format!("{id} {decision}"));
}

async fn unfinished(actor: &Actor) -> Outcome<Vec<UnfinishedTxn>> {
    let list = transactions(actor).unfinished().await?;
    for UnfinishedTxn { id, decision, .. } in &list {
        if let Some(decision) = decision {
            record_decision(actor, id, decision);
        }
    }
    Ok(list)
}

/// Aborts the transaction or waits for its votes, for a limited time.
async fn coordinate(actor: &Actor, coordinator: Coordinator) -> Outcome {
    let decide = async {
        unless_gone(if actor.one_in(6) { coordinator.abort("by choice").await } else { coordinator.decision().await })
    };
    record_decision(actor, coordinator.id(), &actor.cancel_within(900, decide).await?);
    actor.cancel_within(400, async { unless_gone(coordinator.finished().await) }).await
}

/// Takes over as the coordinator and waits until the transaction is finished.
async fn decide(actor: &Actor, id: &str) -> Outcome {
    let coordinator = unless_gone(transactions(actor).resume(id).await)?;
    record_decision(actor, id, &unless_gone(coordinator.decision().await)?);
    unless_gone(coordinator.finished().await)
}

/// Votes and acknowledges as every site of the transaction.
async fn serve(actor: &Actor, transaction: &UnfinishedTxn) -> Outcome {
    let sites = transaction.participants.iter().map(|name| async move {
        let site = open_site(actor, &transaction.id, name).await?;
        vote(actor, &site).await?;
        acknowledge(actor, &site).await
    });
    futures_util::future::join_all(sites).await.into_iter().try_for_each(|outcome| tolerate(outcome).map(drop))
}

/// Opens a site, which must find its earlier vote.
async fn open_site(actor: &Actor, id: &str, name: &str) -> Outcome<Participant> {
    let was_counted = has_reached(actor, "counted", id, name);
    let site = unless_gone(transactions(actor).participant(id, name).await)?;
    let must_find_vote = was_counted && !has_reached(actor, "acknowledging", id, name);
    ensure!(!must_find_vote || site.voted() == Some(vote_of(id, name)), "{name} lost its vote on {id}");
    Ok(site)
}

async fn vote(actor: &Actor, site: &Participant) -> Outcome {
    let (id, name) = (site.id(), site.name());
    let result = site.vote(vote_of(id, name), name).await;
    // Another actor may have acted as the same site and acknowledged in the meantime.
    let is_acknowledged = has_reached(actor, "acknowledging", id, name);
    if is_acknowledged && matches!(&result, Err(Error::Client(error)) if error.is_bad_version()) {
        return Err(Failure::Aborted("the site has already acknowledged".to_owned()));
    }
    match unless_gone(result)? {
        VoteOutcome::Counted => {
            let value = i64::from(vote_of(id, name) == Vote::Yes);
            actor.journal.record(&subject(id), Event::Done { id: actor.journal.id(), value });
            actor.journal.record_fact(&subject(id), format!("counted {name}"));
        }
        VoteOutcome::TooLate(decision) => {
            record_decision(actor, id, &decision);
            ensure!(is_acknowledged || !decision.is_committed(), "{id} committed without the vote of {name}");
        }
    }
    Ok(())
}

/// Waits for the decision and acknowledges it.
async fn acknowledge(actor: &Actor, site: &Participant) -> Outcome {
    let (id, name) = (site.id(), site.name());
    let result = site.decision().await;
    if matches!(&result, Err(Error::Client(error)) if error.is_no_node()) {
        let is_waiting = has_reached(actor, "counted", id, name) && !has_reached(actor, "acknowledging", id, name);
        ensure!(!is_waiting, "{id} was removed before {name}, which had voted, learned the decision");
    }
    record_decision(actor, id, &unless_gone(result)?);
    actor.journal.record_fact(&subject(id), format!("acknowledging {name}"));
    unless_gone(site.done().await)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(lines: &str) -> Result<usize, Violation> {
        TwoPhaseCommits.check(&history_of(lines))
    }

    #[test]
    fn conflicting_decisions_are_found() {
        assert_eq!(check("a two-phase/x found 0 1, b two-phase/x found 0 1, b two-phase/y found 0 0"), Ok(2));
        assert!(check("a two-phase/x found 0 1, b two-phase/x found 0 0").is_err());
    }

    #[test]
    fn a_commit_despite_a_no_vote_is_found() {
        assert!(check("a two-phase/x done 1 0, b two-phase/x found 0 1").is_err());
        assert_eq!(check("a two-phase/x done 1 0, b two-phase/x found 0 0"), Ok(1));
        assert_eq!(check("a two-phase/x done 1 1, b two-phase/x found 0 1"), Ok(1));
    }
}
