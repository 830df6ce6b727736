//! Checks for leaked znodes, watches and sessions at the end of the storm test.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{io, thread};

use menagerie_core::client::Client;
use menagerie_core::wire::path;

use crate::TestResult;
use crate::harness::ensemble::ProcessEnsemble;
use crate::scenarios::check::commits::{is_session_scoped, may_remain};
use crate::scenarios::scenario::DynRecipeScenario;

/// Time allowed for sessions to expire and containers to be deleted, even on a slow machine.
const CLEANUP_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Name of the `mntr` metric that counts watches.
pub const WATCH_COUNT: &str = "watch_count";
/// The `mntr` metrics that must be 0 at the end: the numbers of watches, ephemeral znodes and sessions.
pub const LEAK_METRICS: [&str; 3] = [WATCH_COUNT, "ephemerals_count", "global_sessions"];

/// Waits until only the znodes that the scenarios expect remain. Returns the unexpected znodes that still exist after
/// the timeout.
pub async fn znodes(
    client: &Client,
    scenarios: &[Box<dyn DynRecipeScenario>],
    actors: usize,
) -> TestResult<BTreeSet<String>> {
    let patterns = scenarios.iter().flat_map(|scenario| scenario.lasting_paths());
    let expected: Vec<String> =
        scenarios.iter().flat_map(|scenario| scenario.required_paths(actors)).chain(patterns).collect();
    let deadline = Instant::now() + CLEANUP_TIMEOUT;
    loop {
        client.sync("/").await?;
        let leaked: BTreeSet<String> =
            all_znodes(client).await?.into_iter().filter(|path| !may_remain(path, &expected)).collect();
        if leaked.is_empty() || Instant::now() > deadline {
            return Ok(leaked);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Lists all znodes outside `/zookeeper`. Tolerates concurrent deletions.
pub async fn all_znodes(client: &Client) -> TestResult<Vec<String>> {
    let (mut found, mut unvisited) = (Vec::new(), vec!["/".to_owned()]);
    while let Some(parent) = unvisited.pop() {
        let names = match client.get_children(&parent).await {
            Err(error) if error.is_no_node() => continue,
            names => names?,
        };
        for name in names.into_iter().map(|name| path::join(&parent, &name)).filter(|path| path != "/zookeeper") {
            unvisited.push(name.clone());
            found.push(name);
        }
    }
    Ok(found)
}

/// Waits until all ephemeral znodes are gone, except ones that are meant to last as long as their session. Returns the
/// znodes that still exist after the timeout.
pub async fn ephemerals(client: &Client) -> TestResult<Vec<String>> {
    let deadline = Instant::now() + CLEANUP_TIMEOUT;
    loop {
        client.sync("/").await?;
        let mut leaked = Vec::new();
        for path in all_znodes(client).await?.into_iter().filter(|path| !is_session_scoped(path)) {
            let owner = client.exists(&path).await?.map_or(0, |stat| stat.ephemeral_owner);
            // Servers report an `ephemeral_owner` of 0 for persistent, container and TTL znodes.
            if owner > 0 {
                leaked.push(format!("{path}, owned by session 0x{owner:x}"));
            }
        }
        if leaked.is_empty() || Instant::now() > deadline {
            return Ok(leaked);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the given `mntr` metrics are 0 on every member. Returns a description of each one that is not 0 after
/// the timeout.
pub fn nonzero_metrics(ensemble: &ProcessEnsemble, metrics: &[&str]) -> io::Result<Vec<String>> {
    let deadline = Instant::now() + CLEANUP_TIMEOUT;
    loop {
        let mut leaked = Vec::new();
        for member in ensemble.members() {
            for name in metrics {
                let count = member.metric(name)?;
                if count.as_deref() != Some("0") {
                    leaked.push(format!("{name} of member {} is {count:?}", member.spec().id));
                }
            }
        }
        if leaked.is_empty() || Instant::now() > deadline {
            return Ok(leaked);
        }
        thread::sleep(POLL_INTERVAL);
    }
}
