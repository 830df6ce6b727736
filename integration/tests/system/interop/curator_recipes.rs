//! Two Curator 5.4.0 processes and two Menagerie processes contend for one recipe on one server. Processes are killed
//! with SIGKILL, either while holding or at an arbitrary moment, and restarted.
//!
//! Each process appends its actions to a shared journal, one line per append. The tests check the recipe's guarantees
//! against that journal.
//!
//! A normal test run is short. `just curator` runs the long version, which takes minutes. `MENAGERIE_HANDOVERS` sets
//! its number of handovers between the two libraries: 60 if unset, and 1,000 by default in `just curator`.
//! `MENAGERIE_TEST_CONNECT=host:port` selects a running server instead of starting Menagerie.

use std::path::Path;

use menagerie_core::client::Client;
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::interop::frameworks::invariants::{self, InteropResourceHolder};
use menagerie_integration::interop::frameworks::journal::{InteropJournalEvent, InteropJournalLine};
use menagerie_integration::interop::frameworks::peers::InteropClientProcesses;
use menagerie_integration::interop::frameworks::{CuratorInstall, registry};
use menagerie_recipes::Counter;

/// Number of permits that the Curator and Menagerie processes configure for their semaphore.
const PERMITS: usize = 2;

/// The number of handovers and process kills in a contention run.
#[derive(Clone, Copy)]
struct CuratorContentionConfig {
    /// Required number of handovers between a Curator process and a Menagerie process.
    handovers: usize,
    /// Number of processes to kill. The first half are killed while they hold the recipe, the rest at an arbitrary
    /// moment.
    kills: usize,
    /// Number of processes killed back to back.
    kills_per_batch: usize,
}

impl CuratorContentionConfig {
    /// A short run, which kills a Curator process while it holds the recipe and then a Menagerie process.
    const SHORT: CuratorContentionConfig = CuratorContentionConfig { handovers: 20, kills: 2, kills_per_batch: 2 };

    /// Returns the settings of a long run, which kills each process once while it holds the recipe and once at an
    /// arbitrary moment.
    fn long() -> TestResult<CuratorContentionConfig> {
        let handovers = std::env::var("MENAGERIE_HANDOVERS").map_or(Ok(60), |number| number.parse())?;
        Ok(CuratorContentionConfig { handovers, kills: 8, kills_per_batch: 1 })
    }
}

async fn lock(config: CuratorContentionConfig) -> TestResult {
    let Some(run) = contend("lock", config, invariants::handovers, |_| true).await? else { return Ok(()) };
    invariants::check_tokens(&run.lines, |_| false)?;
    run.check_holders(|held| held.len() <= 1)?;
    let client = Client::connect(&run.hosts).await?;
    let sum = Counter::at("/count").on(&client).get().await?;
    invariants::check_sum(&run.lines, sum)?;
    println!("the counter is {sum}");
    client.close().await?;
    Ok(())
}

async fn rw_lock(config: CuratorContentionConfig) -> TestResult {
    let Some(run) = contend("rw", config, invariants::handovers, |_| true).await? else { return Ok(()) };
    invariants::check_tokens(&run.lines, |mode| mode == "read")?;
    run.check_holders(|held| held.len() <= 1 || held.iter().all(|holding| holding.subject == "read"))
}

async fn semaphore(config: CuratorContentionConfig) -> TestResult {
    let Some(run) = contend("semaphore", config, invariants::handovers, |_| true).await? else { return Ok(()) };
    // An unparsable permit count must fail the check.
    let permits = |holding: &InteropResourceHolder| holding.subject.parse().unwrap_or(PERMITS + 1);
    run.check_holders(|held| held.iter().map(permits).sum::<usize>() <= PERMITS)
}

async fn election(config: CuratorContentionConfig) -> TestResult {
    let Some(run) = contend("election", config, invariants::handovers, |_| true).await? else { return Ok(()) };
    invariants::check_tokens(&run.lines, |_| false)?;
    run.check_holders(|held| held.len() <= 1)
}

async fn queue(config: CuratorContentionConfig) -> TestResult {
    let Some(run) = contend("queue", config, invariants::cross_deliveries, |_| true).await? else { return Ok(()) };
    // Several items may be held at once, but each by only one process.
    run.check_holders(|held| {
        held.split_last().is_none_or(|(last, rest)| rest.iter().all(|one| one.subject != last.subject))
    })?;
    let (items, redeliveries) = invariants::check_items(&run.lines)?;
    println!("{items} items, {redeliveries} redeliveries");
    Ok(())
}

async fn discovery(config: CuratorContentionConfig) -> TestResult {
    let settled = registry::dead_instances_are_gone;
    let Some(run) = contend("registry", config, invariants::cross_observations, settled).await? else { return Ok(()) };
    run.check_holders(|_| true)?;
    let (generations, removals) = registry::check(&run.lines)?;
    println!("{generations} generations of instances; {removals} removals observed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_exclusive_and_counter_loses_no_increment() -> TestResult {
    lock(CuratorContentionConfig::SHORT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rw_lock_never_has_a_reader_and_a_writer() -> TestResult {
    rw_lock(CuratorContentionConfig::SHORT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn semaphore_never_exceeds_its_permits() -> TestResult {
    semaphore(CuratorContentionConfig::SHORT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn election_has_one_leader_at_a_time() -> TestResult {
    election(CuratorContentionConfig::SHORT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queue_loses_no_item_and_redelivers_none_after_ack() -> TestResult {
    queue(CuratorContentionConfig::SHORT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn discovery_lists_instances_until_they_unregister_or_die() -> TestResult {
    discovery(CuratorContentionConfig::SHORT).await
}

/// Long versions of the contention tests. `MENAGERIE_HANDOVERS` sets their number of handovers.
mod long_runs {
    use super::{CuratorContentionConfig, TestResult};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; \
                run it with `just curator`"]
    async fn lock() -> TestResult {
        super::lock(CuratorContentionConfig::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; \
                run it with `just curator`"]
    async fn rw_lock() -> TestResult {
        super::rw_lock(CuratorContentionConfig::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; \
                run it with `just curator`"]
    async fn semaphore() -> TestResult {
        super::semaphore(CuratorContentionConfig::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; \
                run it with `just curator`"]
    async fn election() -> TestResult {
        super::election(CuratorContentionConfig::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; \
                run it with `just curator`"]
    async fn queue() -> TestResult {
        super::queue(CuratorContentionConfig::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; \
                run it with `just curator`"]
    async fn discovery() -> TestResult {
        super::discovery(CuratorContentionConfig::long()?).await
    }
}

/// A function that counts the handovers in a journal. It returns the total, and the number between a Curator process
/// and a Menagerie process.
type CountLockOrLeaderHandoversFn = fn(&[InteropJournalLine]) -> (usize, usize);

/// A finished contention run: its server and its journal.
struct FinishedCuratorContentionRun {
    /// The server that the test started, if any. Dropping it would stop the server.
    _server: Option<ServerProcess>,
    hosts: String,
    lines: Vec<InteropJournalLine>,
    handovers: CountLockOrLeaderHandoversFn,
    config: CuratorContentionConfig,
}

impl FinishedCuratorContentionRun {
    /// Checks that every set of simultaneous holders satisfies the predicate, and that the planned kills took place.
    fn check_holders(&self, is_allowed: impl Fn(&[InteropResourceHolder]) -> bool) -> TestResult {
        let died_holding = invariants::check_holders(&self.lines, is_allowed)?;
        let (all, crossing) = (self.handovers)(&self.lines);
        let dead = self.lines.iter().filter(|line| line.event == InteropJournalEvent::Dead).count();
        println!(
            "{all} handovers, {crossing} between the libraries; {dead} killed, {died_holding} of them while holding"
        );
        assert_eq!(dead, self.config.kills);
        assert!(died_holding >= self.config.kills / 2, "{died_holding}");
        Ok(())
    }
}

/// Runs the contending processes until there have been enough handovers between the libraries and the journal satisfies
/// `has_settled`. Returns `None` if Curator is not installed.
async fn contend(
    recipe: &'static str,
    config: CuratorContentionConfig,
    handovers: CountLockOrLeaderHandoversFn,
    has_settled: fn(&[InteropJournalLine]) -> bool,
) -> TestResult<Option<FinishedCuratorContentionRun>> {
    let Some(curator) = CuratorInstall::find()? else { return Ok(None) };
    let (server, hosts) = server().await?;
    let peer = Path::new(env!("CARGO_BIN_EXE_harness"));
    let mut peers = InteropClientProcesses::start(&curator, peer, recipe, hosts.clone())?;
    peers.wait_for_all()?;
    for first in (0..config.kills).step_by(config.kills_per_batch) {
        let goal = config.handovers * (first + 1) / (config.kills + 1);
        peers.wait_until("enough handovers", |lines| handovers(lines).1 >= goal)?;
        for kill in first..first + config.kills_per_batch {
            peers.kill(kill % peers.size(), kill < config.kills / 2)?;
        }
        peers.wait_for_all()?;
    }
    peers.wait_until("enough handovers", |lines| handovers(lines).1 >= config.handovers)?;
    peers.wait_until("the journal has settled", has_settled)?;
    Ok(Some(FinishedCuratorContentionRun { _server: server, hosts, lines: peers.finish()?, handovers, config }))
}

/// Starts a Menagerie server, or creates a fresh chroot on the server in `MENAGERIE_TEST_CONNECT`. Returns the started
/// server, if any, and the connect string.
async fn server() -> TestResult<(Option<ServerProcess>, String)> {
    let Ok(hosts) = std::env::var("MENAGERIE_TEST_CONNECT") else {
        let server = ServerProcess::menagerie(&[("maxSessionTimeout", "60000")])?;
        let hosts = server.connect_string();
        return Ok((Some(server), hosts));
    };
    let client = Client::connect(&hosts).await?;
    let root = client.create("/curator-recipes-", "", CreateMode::PersistentSequential).await?.path;
    client.close().await?;
    Ok((None, format!("{hosts}{root}")))
}
