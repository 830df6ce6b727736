//! Tests the campaign delays of `ElectionJoinJitter` over many elections: candidates that start together win in
//! proportion to their weights.
//!
//! The tests advance the clock manually, so they do not depend on the speed of the machine.

use std::time::Duration;

use crate::support::{PausedClockGuard, TestResult, TestService, create_znode, soon};
use menagerie_core::client::Client;
use menagerie_core::wire::CreateMode;
use menagerie_recipes::Election;
use menagerie_recipes::election::ElectionJoinJitter;
use tokio::task::JoinSet;

const ELECTIONS: usize = 200;
const UNIT: Duration = Duration::from_secs(1);

/// Runs `ELECTIONS` elections between two candidates that start together, and returns the number that the first
/// candidate wins. `longest` is the maximum campaign delay. No candidate enqueues until the clock advances.
async fn count_first_candidate_wins(jitters: [ElectionJoinJitter; 2], longest: Duration) -> TestResult<usize> {
    let service = TestService::server().await?;
    let client = service.client().await?;
    create_znode(&service, "elections").await?;
    let mut campaigns = JoinSet::new();
    let clock = PausedClockGuard::stop()?;
    for number in 0..ELECTIONS {
        let path = service.path(&format!("elections/{number}"));
        // Create the parent first, so that the queue order is the order of two creates in one session.
        client.create(&path, "", CreateMode::Persistent).await?;
        let election = Election::at(path).on(&client);
        for (id, jitter) in ["first", "second"].into_iter().zip(jitters) {
            campaigns.spawn(election.campaign(id).jitter(jitter).into_future());
        }
    }
    client.sync("/").await?;
    assert_eq!(counts(&service, &client).await?.0, 0, "a candidate enqueued without a delay");
    let (steps, mut before) = (100, 0);
    for step in 1..=steps {
        clock.advance(longest / steps).await;
        // Replies arrive in order, so all requests sent at this instant complete before the `sync` does.
        client.sync("/").await?;
        if step % 50 == 0 {
            let queued = counts(&service, &client).await?.0;
            assert!(queued >= before);
            before = queued;
        }
    }
    // Timers round up to whole milliseconds, so the longest delay can exceed `longest` slightly.
    clock.advance(Duration::from_millis(2)).await;
    client.sync("/").await?;
    let (queued, wins) = counts(&service, &client).await?;
    assert_eq!(queued, 2 * ELECTIONS);
    drop(clock);
    // Keep every leadership guard, so that no losing candidate takes over.
    let mut leaders = Vec::new();
    while leaders.len() < ELECTIONS {
        leaders.push(soon("a leader is elected", campaigns.join_next()).await?.ok_or("no candidate is left")???);
    }
    assert_eq!(leaders.iter().filter(|leader| leader.id() == "first").count(), wins, "the queue head must lead");
    Ok(wins)
}

/// Returns the total number of queued candidates, and the number of queues that the first candidate heads.
async fn counts(service: &TestService, client: &Client) -> TestResult<(usize, usize)> {
    let (mut queued, mut wins) = (0, 0);
    for number in 0..ELECTIONS {
        let queue = Election::at(service.path(&format!("elections/{number}"))).on(client).candidates().await?;
        queued += queue.len();
        wins += usize::from(queue.first().is_some_and(|one| one.payload == "first"));
    }
    Ok((queued, wins))
}

/// A candidate with weight 3 must win about three quarters of the elections against one with weight 1. A correct
/// implementation falls outside the accepted range less than once in ten million runs.
#[tokio::test]
async fn candidates_win_in_proportion_to_their_weights() -> TestResult {
    let weight = |weight| ElectionJoinJitter::Weight { weight, unit: UNIT };
    let wins = count_first_candidate_wins([weight(3), weight(1)], 10 * UNIT).await?;
    assert!((115..=183).contains(&wins), "won {wins} of {ELECTIONS} at weight 3:1; expected about 150");
    Ok(())
}

#[tokio::test]
async fn random_delays_split_elections_evenly() -> TestResult {
    let wins = count_first_candidate_wins([ElectionJoinJitter::Random(UNIT); 2], UNIT).await?;
    assert!((60..=140).contains(&wins), "won {wins} of {ELECTIONS}; expected about 100");
    Ok(())
}
