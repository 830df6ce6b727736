//! Locks: one holder at a time, with increasing tokens. Plain, leased, revocable, durable and multi-lock acquisitions
//! contend with each other.

use menagerie_recipes::lock::{LockGuard, MultiLockGuard};
use menagerie_recipes::{GuardLossPolicy, GuardLossReason, Lock};

use super::prelude::*;

/// The two locks, in the sorted order in which `acquire_all` returns their guards.
const NAMES: [&str; 2] = ["lock/one", "lock/other"];

/// The `lock` scenario: actors contend for two locks. Each lock must have at most one holder at a time, with increasing
/// fencing tokens.
#[derive(Debug)]
pub struct LockScenario;

/// How sure an actor is that it still owns the durable lock. The actor stashes this value until its next step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ActorLockOwnershipCertainty {
    /// An acquire or release was cancelled, or its outcome is unknown.
    Possible,
    /// The actor still owns the lock: it held the lock when its session ended, and a durable lock outlives a session.
    Certain,
}

fn lock_path(name: &str) -> String {
    format!("/{name}")
}

impl RecipeScenario for LockScenario {
    fn name(&self) -> &'static str {
        "lock"
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        // If this actor may own a durable lock (one that outlives its session) from an earlier step, reclaim it first.
        // Acquiring another lock could deadlock with the actors that wait for the durable one.
        if let Some(claim) = actor.unstash() {
            return reclaim(actor, Some(claim)).await;
        }
        let name = NAMES[usize::from(actor.one_in(4))];
        let lock = Lock::at(lock_path(name)).on(&actor.client);
        match actor.random_below(13) {
            0 | 1 => actor.concurrently(|_| hold_both(actor)).await,
            // A killed process would forget its durable lock and block the others for the rest of the run.
            2 | 3 if actor.journal.is_simulated() => acquire_durable(actor).await,
            4 => hold_until_revoked(actor, name).await,
            5 => actor.maybe_cancel(60, lock.request_revoke("please")).await.map(drop),
            6 => {
                let scoped = lock.with(async |guard| {
                    actor.hold(name, 1, guard).await;
                    Ok::<_, Error>(())
                });
                actor.maybe_cancel(800, scoped).await
            }
            _ => actor.concurrently(|_| hold_one(actor, name)).await,
        }
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        reclaim(actor, actor.unstash()).await?;
        hold_both(actor).await
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        NAMES.iter().try_for_each(|name| holders::check_writes(history, name))?;
        holders::check(history, 1, |subject| NAMES.contains(&subject))
    }

    fn required_paths(&self, _actors: usize) -> Vec<String> {
        NAMES.map(fence_path).into()
    }
}

async fn hold_one(actor: &RecipeScenarioActor, name: &str) -> ScenarioStepResult {
    let mut request = Lock::acquire(lock_path(name)).on(&actor.client);
    if actor.one_in(2) {
        request = request.revoke_after(actor.random_duration(100));
    }
    if actor.one_in(3) {
        request = request.lease(actor.random_duration(150));
    }
    if actor.simulated_one_in(2) {
        request = request.loss_policy(GuardLossPolicy::Expired);
    }
    let acquire = async {
        match actor.random_below(6) {
            0 => request.try_acquire().await,
            1 => request.timeout(actor.random_duration(1_500)).await.map(Some),
            2 => request.enqueue().await?.wait().await.map(Some),
            _ => request.await.map(Some),
        }
    };
    let Some(guard) = actor.maybe_cancel(800, acquire).await? else { return Ok(()) };
    actor.hold(name, 1, &guard).await;
    actor.fenced_write(name, guard.fenced(), &guard).await?;
    actor.release(guard, LockGuard::release).await
}

/// Acquires both locks, naming them in either order, which must not deadlock.
async fn hold_both(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let names = actor.choose(&[NAMES, [NAMES[1], NAMES[0]]]);
    let mut request = Lock::acquire_all(names.map(lock_path)).on(&actor.client);
    if !actor.is_settling && actor.one_in(4) {
        request = request.timeout(actor.random_duration(1_500));
    }
    let guards = actor.maybe_cancel(800, request.into_future()).await?;
    ensure!(guards.len() == 2, "acquire_all returned {} of 2 guards", guards.len());
    tokio::select! {
        biased;
        _both = async { tokio::join!(actor.hold(NAMES[0], 1, &guards[0]), actor.hold(NAMES[1], 1, &guards[1])) } => {}
        _loss = guards.lost() => {}
    }
    actor.release(guards, MultiLockGuard::release).await
}

/// Acquires a lock, requests its revocation, and waits until it is lost. If the guard misses the request, the run never
/// ends.
async fn hold_until_revoked(actor: &RecipeScenarioActor, name: &str) -> ScenarioStepResult {
    let lock = Lock::at(lock_path(name)).on(&actor.client);
    let guard = actor.maybe_cancel(800, lock.acquire().revoke_after(actor.random_duration(100)).into_future()).await?;
    actor.hold(name, 1, &guard).await;
    tolerate(lock.request_revoke("enough").await)?;
    let was_deleted = matches!(guard.lost().await, GuardLossReason::NodeDeleted);
    // Check this only in the simulation. With a real server, a session expiry can also look like `NodeDeleted`, because
    // the watch event for the lock's znode may arrive before the connection closes.
    ensure!(!was_deleted || !actor.journal.is_simulated(), "the lock was revoked without notifying its holder");
    Ok(())
}

async fn acquire_durable(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let request = Lock::acquire(lock_path(NAMES[0])).on(&actor.client).durable(actor.host());
    actor.stash(ActorLockOwnershipCertainty::Possible);
    let acquire = async { if actor.one_in(4) { request.try_acquire().await } else { request.await.map(Some) } };
    let Some(guard) = actor.maybe_cancel(800, acquire).await? else { return Ok(()) };
    hold_durable(actor, guard).await
}

/// Tries to reclaim the durable lock, which must exist if `claim` is `Certain` and must not exist if it is `None`.
/// Returns `Ok` only if there was no lock to reclaim.
async fn reclaim(actor: &RecipeScenarioActor, claim: Option<ActorLockOwnershipCertainty>) -> ScenarioStepResult {
    let lock = Lock::at(lock_path(NAMES[0])).on(&actor.client);
    let reclaimed = actor.maybe_cancel(800, lock.reclaim(actor.host())).await;
    // A failed or cancelled reclaim must leave the lock in place for the next attempt.
    if let Some(claim) = claim.filter(|_| reclaimed.is_err()) {
        actor.stash(claim);
    }
    let Some(guard) = reclaimed? else {
        ensure!(claim != Some(ActorLockOwnershipCertainty::Certain), "a durable lock disappeared with its session");
        return Ok(());
    };
    ensure!(claim.is_some(), "a durable lock still exists after its release");
    actor.journal.record_fact(NAMES[0], format!("reclaimed {}", guard.token().number()));
    hold_durable(actor, guard).await?;
    // Fail the step, so that the settle phase reclaims again and checks that the release was complete.
    Err(ScenarioStepError::Aborted("the durable lock had to be reclaimed".to_owned()))
}

/// Holds the durable lock, then either releases it or ends the session while holding it.
async fn hold_durable(actor: &RecipeScenarioActor, guard: LockGuard) -> ScenarioStepResult {
    actor.hold(NAMES[0], 1, &guard).await;
    if actor.one_in(3) {
        // The session ends locally even if the request fails.
        let _ = guard.client().close().await;
    }
    actor.unstash::<ActorLockOwnershipCertainty>();
    if guard.client().has_ended() {
        actor.stash(ActorLockOwnershipCertainty::Certain);
        return Ok(());
    }
    actor.maybe_cancel(60, guard.release()).await.inspect_err(|_| actor.stash(ActorLockOwnershipCertainty::Possible))
}
