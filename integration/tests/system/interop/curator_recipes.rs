//! Two Curator 5.4.0 processes and two Menagerie processes contend for one recipe on one server. Processes are killed
//! with SIGKILL, either while holding or at an arbitrary moment, and restarted.
//!
//! Each process appends its actions to a shared journal, one line per append. The tests check the recipe's guarantees
//! against that journal.
//!
//! A normal test run is short. `just curator` runs the long version, which takes minutes; `MENAGERIE_HANDOVERS` sets
//! its number of handovers between the two libraries (default 60). `MENAGERIE_TEST_CONNECT=host:port` selects a running
//! server instead of starting Menagerie.

use std::path::Path;

use menagerie_core::client::Client;
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::server::Server;
use menagerie_integration::harness::software::Software;
use menagerie_integration::interop::frameworks::invariants::{self, JournalHold};
use menagerie_integration::interop::frameworks::journal::{JournalEvent, JournalLine};
use menagerie_integration::interop::frameworks::peers::PeerGroup;
use menagerie_integration::interop::frameworks::{Curator, registry};
use menagerie_recipes::Counter;

/// Number of permits that the Curator and Menagerie processes configure for their semaphore.
const PERMITS: usize = 2;

/// The length of a contention run.
#[derive(Clone, Copy)]
struct RunLength {
    /// Required number of handovers between a Curator process and a Menagerie process.
    handovers: usize,
    /// Number of processes to kill. The first half are killed while holding, the rest at an arbitrary moment.
    kills: usize,
    /// Number of processes killed back to back.
    kills_per_batch: usize,
}

impl RunLength {
    /// Kills one process of each library, the first of them while it holds.
    const BRIEF: RunLength = RunLength { handovers: 20, kills: 2, kills_per_batch: 2 };

    /// Returns the length of a long run, which kills each process once while it holds and once at an arbitrary moment.
    fn long() -> TestResult<RunLength> {
        let handovers = std::env::var("MENAGERIE_HANDOVERS").map_or(Ok(60), |number| number.parse())?;
        Ok(RunLength { handovers, kills: 8, kills_per_batch: 1 })
    }
}

async fn lock(length: RunLength) -> TestResult {
    let Some(run) = contend("lock", length, invariants::handovers, |_| true).await? else { return Ok(()) };
    invariants::check_tokens(&run.lines, |_| false)?;
    run.check_holders(|held| held.len() <= 1)?;
    let client = Client::connect(&run.hosts).await?;
    let sum = Counter::at("/count").on(&client).get().await?;
    invariants::check_sum(&run.lines, sum)?;
    println!("the counter is {sum}");
    client.close().await?;
    Ok(())
}

async fn rw_lock(length: RunLength) -> TestResult {
    let Some(run) = contend("rw", length, invariants::handovers, |_| true).await? else { return Ok(()) };
    invariants::check_tokens(&run.lines, |mode| mode == "read")?;
    run.check_holders(|held| held.len() <= 1 || held.iter().all(|holding| holding.subject == "read"))
}

async fn semaphore(length: RunLength) -> TestResult {
    let Some(run) = contend("semaphore", length, invariants::handovers, |_| true).await? else { return Ok(()) };
    // An unparsable permit count must fail the check.
    let permits = |holding: &JournalHold| holding.subject.parse().unwrap_or(PERMITS + 1);
    run.check_holders(|held| held.iter().map(permits).sum::<usize>() <= PERMITS)
}

async fn election(length: RunLength) -> TestResult {
    let Some(run) = contend("election", length, invariants::handovers, |_| true).await? else { return Ok(()) };
    invariants::check_tokens(&run.lines, |_| false)?;
    run.check_holders(|held| held.len() <= 1)
}

async fn queue(length: RunLength) -> TestResult {
    let Some(run) = contend("queue", length, invariants::cross_deliveries, |_| true).await? else { return Ok(()) };
    // Several items may be held at once, but each by only one process.
    run.check_holders(|held| {
        held.split_last().is_none_or(|(last, rest)| rest.iter().all(|one| one.subject != last.subject))
    })?;
    let (items, redeliveries) = invariants::check_items(&run.lines)?;
    println!("{items} items, {redeliveries} redeliveries");
    Ok(())
}

async fn discovery(length: RunLength) -> TestResult {
    let settled = registry::dead_instances_are_gone;
    let Some(run) = contend("registry", length, invariants::cross_observations, settled).await? else { return Ok(()) };
    run.check_holders(|_| true)?;
    let (generations, removals) = registry::check(&run.lines)?;
    println!("{generations} generations of instances; {removals} removals observed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_exclusive_and_counter_loses_no_increment() -> TestResult {
    lock(RunLength::BRIEF).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rw_lock_never_has_a_reader_and_a_writer() -> TestResult {
    rw_lock(RunLength::BRIEF).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn semaphore_never_exceeds_its_permits() -> TestResult {
    semaphore(RunLength::BRIEF).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn election_has_one_leader_at_a_time() -> TestResult {
    election(RunLength::BRIEF).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queue_loses_no_item_and_redelivers_none_after_ack() -> TestResult {
    queue(RunLength::BRIEF).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn discovery_lists_instances_until_they_unregister_or_die() -> TestResult {
    discovery(RunLength::BRIEF).await
}

/// Long versions of the tests above. `MENAGERIE_HANDOVERS` sets their length.
mod at_length {
    use super::{RunLength, TestResult};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; run it with `just curator`"]
    async fn lock() -> TestResult {
        super::lock(RunLength::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; run it with `just curator`"]
    async fn rw_lock() -> TestResult {
        super::rw_lock(RunLength::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; run it with `just curator`"]
    async fn semaphore() -> TestResult {
        super::semaphore(RunLength::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; run it with `just curator`"]
    async fn election() -> TestResult {
        super::election(RunLength::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; run it with `just curator`"]
    async fn queue() -> TestResult {
        super::queue(RunLength::long()?).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes minutes, because it waits for each killed process's session to expire; run it with `just curator`"]
    async fn discovery() -> TestResult {
        super::discovery(RunLength::long()?).await
    }
}

/// Counts the handovers in a journal: all of them, and the ones between a Curator process and a Menagerie process.
type CountHandovers = fn(&[JournalLine]) -> (usize, usize);

/// A finished contention run: its server and its journal.
struct ContentionRun {
    /// Keeps the server running.
    _server: Option<Server>,
    hosts: String,
    lines: Vec<JournalLine>,
    handovers: CountHandovers,
    length: RunLength,
}

impl ContentionRun {
    /// Checks that every set of simultaneous holders satisfies the predicate, and that the planned kills took place.
    fn check_holders(&self, is_allowed: impl Fn(&[JournalHold]) -> bool) -> TestResult {
        let died_holding = invariants::check_holders(&self.lines, is_allowed)?;
        let (all, crossing) = (self.handovers)(&self.lines);
        let dead = self.lines.iter().filter(|line| line.event == JournalEvent::Dead).count();
        println!(
            "{all} handovers, {crossing} between the libraries; {dead} killed, {died_holding} of them while holding"
        );
        assert_eq!(dead, self.length.kills);
        assert!(died_holding >= self.length.kills / 2, "{died_holding}");
        Ok(())
    }
}

/// Runs the contending processes until there have been enough handovers between the libraries and the journal satisfies
/// `has_settled`. Returns `None` if Curator is not installed.
async fn contend(
    recipe: &'static str,
    length: RunLength,
    handovers: CountHandovers,
    has_settled: fn(&[JournalLine]) -> bool,
) -> TestResult<Option<ContentionRun>> {
    let Some(curator) = Curator::find()? else { return Ok(None) };
    let (server, hosts) = server().await?;
    let peer = Path::new(env!("CARGO_BIN_EXE_harness"));
    let mut peers = PeerGroup::start(&curator, peer, recipe, hosts.clone())?;
    peers.wait_for_all()?;
    for first in (0..length.kills).step_by(length.kills_per_batch) {
        let goal = length.handovers * (first + 1) / (length.kills + 1);
        peers.wait_until("enough handovers", |lines| handovers(lines).1 >= goal)?;
        for kill in first..first + length.kills_per_batch {
            peers.kill(kill % peers.size(), kill < length.kills / 2)?;
        }
        peers.wait_for_all()?;
    }
    peers.wait_until("enough handovers", |lines| handovers(lines).1 >= length.handovers)?;
    peers.wait_until("the journal has settled", has_settled)?;
    Ok(Some(ContentionRun { _server: server, hosts, lines: peers.finish()?, handovers, length }))
}

/// Starts a Menagerie server, or creates a fresh chroot on the server in `MENAGERIE_TEST_CONNECT`. Returns the started
/// server, if any, and the connect string.
async fn server() -> TestResult<(Option<Server>, String)> {
    let Ok(hosts) = std::env::var("MENAGERIE_TEST_CONNECT") else {
        let server = Server::start_with(Software::menagerie()?, &[("maxSessionTimeout", "60000")])?;
        let hosts = server.connect_string();
        return Ok((Some(server), hosts));
    };
    let client = Client::connect(&hosts).await?;
    let root = client.create("/curator-recipes-", "", CreateMode::PersistentSequential).await?.path;
    client.close().await?;
    Ok((None, format!("{hosts}{root}")))
}
