//! Partitions: each item has one holder at a time, with increasing tokens, and the items end up evenly assigned.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use menagerie_core::nonpoison::Mutex;
use menagerie_recipes::partition::{PartitionJoinBuilder, PartitionShareGuard, PartitionShareStream};
use menagerie_recipes::{GuardLossPolicy, NodeConflictPolicy, Partitioner};
use tokio::time::Instant;

use super::prelude::*;

const NAME: &str = "partition";

/// The `partition` scenario: actors join and leave a group that divides items among its members. Each item must have at
/// most one holder at a time, and the final assignment must be even.
#[derive(Debug)]
pub struct PartitionRecipeScenario;

/// One future for each item that the actor holds. Each returns the name of its item after releasing it.
type PartitionItemReleaseFutures<'a> = FuturesUnordered<BoxFuture<'a, ScenarioStepResult<String>>>;

fn items(actors: usize) -> Vec<String> {
    (0..actors.max(6)).map(|item| format!("item-{item}")).collect()
}

fn join(actor: &RecipeScenarioActor, host: usize) -> PartitionJoinBuilder {
    Partitioner::join("/partition", format!("host-{host}"), items(actor.actors)).on(&actor.client)
}

impl RecipeScenario for PartitionRecipeScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        // The name is random, so that actors compete for it.
        let join = join(actor, actor.random_below(actor.actors))
            .weight(actor.random_below(3) as u32)
            .timeout(actor.random_duration(800));
        let join = join
            .on_conflict(actor.choose(&[NodeConflictPolicy::Replace, NodeConflictPolicy::Wait]))
            .rebalance_delay(actor.random_duration(100));
        let join = join.release_within(actor.one_in(2).then(|| actor.random_duration(200)));
        let is_simulated = actor.journal.is_simulated();
        let join = if is_simulated && actor.one_in(2) { join.loss_policy(GuardLossPolicy::Expired) } else { join };
        let mut shares = actor.maybe_cancel(500, join.into_future()).await?;
        if is_simulated && actor.one_in(3) {
            return run_with_changing_items(actor, shares).await;
        }
        let end = Instant::now() + actor.random_duration(2_500);
        let mut holds = hold_shares(actor, &mut shares, |_| Instant::now() >= end || actor.faults_are_over()).await?;
        if actor.one_in(3) {
            // Leave the group by dropping the stream, and wait until this actor has released or lost all its items.
            drop(shares);
            while let Some(released) = holds.next().await {
                released?;
            }
            return Ok(());
        }
        drop(holds);
        actor.maybe_cancel(50, shares.leave()).await
    }

    /// Stays in the group until every actor has seen an even assignment while holding exactly its own assigned items.
    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let join = join(actor, actor.number).rebalance_delay(Duration::from_millis(50)).release_within(None);
        let mut shares = require(join.await)?;
        let (assignment, mut published, mut has_arrived) = (shares.assignment(), None, false);
        let is_done = |held: &[String]| {
            if published.as_deref() != Some(held) {
                actor.journal.record_fact(&format!("partition-held/{}", actor.number), held.join(" "));
                published = Some(held.to_vec());
            }
            has_arrived |= assignment.borrow().items == held.iter().cloned().collect() && is_even(actor);
            has_arrived && actor.arrive(NAME)
        };
        drop(require(hold_shares(actor, &mut shares, is_done).await)?);
        require(shares.leave().await)
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        history.subjects("partition/").into_iter().try_for_each(|item| holders::check_writes(history, item))?;
        holders::check(history, 1, |subject| subject.starts_with("partition/"))
    }

    /// Checks the order of all fenced writes, including writes whose reply was lost.
    fn check_commits(&self, _history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        for name in children(commits.tree, "/").iter().filter(|name| name.starts_with("fence-")) {
            let tokens = commits.values(&format!("/{name}"), decimal)?;
            ensure!(tokens.is_sorted(), "/{name} was written with the tokens {tokens:?}");
        }
        Ok(())
    }

    fn required_paths(&self, actors: usize) -> Vec<String> {
        items(actors).iter().map(|item| fence_path(&format!("{NAME}/{item}"))).collect()
    }
}

/// Runs a member that keeps changing its items, so that the members disagree about them, and then leaves gracefully.
async fn run_with_changing_items(actor: &RecipeScenarioActor, shares: PartitionShareStream) -> ScenarioStepResult {
    let (member, outcomes) = (shares.handle(), &Mutex::new(Vec::<ScenarioStepResult>::new()));
    let change_items = async {
        while !actor.faults_are_over() && !actor.one_in(6) {
            let subset = items(actor.actors).into_iter().filter(|_| !actor.one_in(3)).collect::<Vec<_>>();
            outcomes.lock().push(require(member.set_items(subset)));
            actor.idle(300).await;
        }
    };
    let work = move |share: PartitionShareGuard| async move {
        let outcome = tolerate(hold(actor, share).await);
        outcomes.lock().push(outcome.map(drop));
    };
    let left = actor.maybe_cancel(2_000, shares.run_until(change_items, work)).await;
    outcomes.lock().drain(..).collect::<ScenarioStepResult>()?;
    left
}

/// Returns whether the actors hold every item exactly once, and their loads differ by at most one.
fn is_even(actor: &RecipeScenarioActor) -> bool {
    let (count, mut all_held) = (items(actor.actors).len(), Vec::new());
    for number in 0..actor.actors {
        let Some(held) = actor.journal.facts(&format!("partition-held/{number}")).pop() else { return false };
        if !(count / actor.actors..=count.div_ceil(actor.actors)).contains(&held.split_whitespace().count()) {
            return false;
        }
        all_held.extend(held.split_whitespace().map(str::to_owned));
    }
    all_held.len() == count && all_held.iter().collect::<BTreeSet<_>>().len() == count
}

/// Takes each item that is assigned to this actor, until `is_done` returns true for the list of held items. Returns one
/// future for each item that is still held. The future releases the item and returns its name.
async fn hold_shares<'a>(
    actor: &'a RecipeScenarioActor,
    shares: &mut PartitionShareStream,
    mut is_done: impl FnMut(&[String]) -> bool,
) -> ScenarioStepResult<PartitionItemReleaseFutures<'a>> {
    let (mut holds, mut held) = (PartitionItemReleaseFutures::new(), Vec::new());
    while !is_done(&held) {
        tokio::select! {
            biased;
            Some(released) = holds.next() => {
                let released = released?;
                if let Some(index) = held.iter().position(|item| *item == released) {
                    held.remove(index);
                }
            }
            next = shares.next() => {
                let share = next.ok_or_else(|| ScenarioStepError::Aborted("the stream of shares ended".to_owned()))??;
                ensure!(items(actor.actors).iter().any(|item| item == share.item()), "unknown item {}", share.item());
                held.push(share.item().to_owned());
                holds.push(Box::pin(hold(actor, share)));
            }
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
    Ok(holds)
}

/// Makes fenced writes under `share`, the guard of one assigned item, then releases it and returns the item's name.
///
/// The writes end when the guard is lost, or shortly after the recipe asks for its release. During the fault phase,
/// they sometimes end without either.
async fn hold(actor: &RecipeScenarioActor, share: PartitionShareGuard) -> ScenarioStepResult<String> {
    let (item, resource) = (share.item().to_owned(), format!("{NAME}/{}", share.item()));
    let work = async {
        loop {
            actor.idle(100).await;
            actor.fenced_write(&resource, share.fenced(), &share).await?;
            let releases = if share.is_recalled() { !actor.one_in(4) } else { !actor.is_settling && actor.one_in(10) };
            if releases {
                return Ok::<_, ScenarioStepError>(());
            }
        }
    };
    match record_hold(&actor.journal, &resource, 1, &*share, work).await {
        Some(outcome) => outcome?,
        // The share is lost. A fenced write with it must not succeed after a write of the next holder.
        None => actor.fenced_write(&resource, share.fenced(), &share).await?,
    }
    actor.release(share, PartitionShareGuard::release).await?;
    Ok(item)
}
