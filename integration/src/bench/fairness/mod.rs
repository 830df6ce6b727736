//! Measures how well a server isolates a polite client, which sends one write at a time, from greedy clients that send
//! as much as they can. Also measures pipelining through a follower that is far from the leader.

pub mod clients;
mod cpu_limit;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::stats::min_median_max;
use crate::TestResult;
use crate::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::harness::peer_proxy::QuorumPortProxy;
use crate::harness::raw::RawConnection;
use crate::harness::software::ServerSoftware;
use clients::{GetChildrenBurst, GreedyClientKind, PoliteClientLatencies, SESSION_TIMEOUT_MS};
use cpu_limit::ServerCpuLimitGuard;

/// The target for a polite client's p99 latency beside a greedy client, as a multiple of its p99 latency alone.
const MAX_P99_RATIO: f64 = 10.0;
/// The target for the slowest write while many clients list the large directory, in milliseconds.
const MAX_WRITE_MS: f64 = 1_000.0;
/// The target for the time that `PAIRS` pipelined pairs of write and read take, in round trips to the leader.
const MAX_ROUND_TRIPS: f64 = 2.5;
const PAIRS: i32 = 200;
/// The round-trip time between the distant follower and the leader.
const ROUND_TRIP: Duration = Duration::from_millis(50);
/// The time for which the clients run before a measurement starts.
const WARM_UP: Duration = Duration::from_millis(500);

/// A part of the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClientFairnessBenchScenario {
    /// A polite writer on the leader, beside one greedy client at a time
    Greedy,
    /// Many clients list a large directory on a leader that has half a core
    Herd,
    /// Pipelined pairs of write and read through a follower 50 ms from the leader
    Distant,
}

/// The options of the fairness benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct FairnessBenchOptions {
    /// The scenarios to run; all by default
    #[arg(value_name = "SCENARIO")]
    scenarios: Vec<ClientFairnessBenchScenario>,
    /// Run only this greedy client; may be repeated
    #[arg(long)]
    load: Vec<GreedyClientKind>,
    /// Connect the greedy client to a follower instead of the leader
    #[arg(long)]
    greedy_on_follower: bool,
    /// The number of rounds for each server
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The duration of one measurement of the polite client, in milliseconds
    #[arg(long, default_value_t = 2_500)]
    measure_ms: u64,
    /// The polite client's pause between two writes, in milliseconds
    #[arg(long, default_value_t = 1)]
    think_ms: u64,
    /// The number of clients in the herd
    #[arg(long, default_value_t = 3_000)]
    readers: usize,
    /// The number of children of the large directory
    #[arg(long, default_value_t = 100_000)]
    children: usize,
}

/// The value of one metric in one round of the fairness benchmark.
struct FairnessBenchMetric {
    name: String,
    value: f64,
    /// The highest acceptable median over all rounds, or `None` if the metric is only reported.
    target: Option<f64>,
}

fn figure(name: impl Into<String>, value: f64, target: Option<f64>) -> FairnessBenchMetric {
    FairnessBenchMetric { name: name.into(), value, target }
}

/// Runs each scenario on `servers` in alternating rounds, and prints the medians and ranges. Returns true if the
/// medians of the first server meet all targets.
pub fn run(options: &FairnessBenchOptions, servers: &[(&str, ServerSoftware)]) -> TestResult<bool> {
    let open_files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: open_files.maximum, ..open_files })?;
    let mut all_met = true;
    for scenario in selected(&options.scenarios) {
        let mut fixtures = Vec::new();
        for (_, software) in servers {
            fixtures.push((NoisyNeighborBenchEnsemble::start(software, scenario, options)?, Vec::new()));
        }
        for _ in 0..options.rounds {
            for (fixture, rounds) in &mut fixtures {
                rounds.push(match scenario {
                    ClientFairnessBenchScenario::Greedy => fixture.greedy_round(options)?,
                    ClientFairnessBenchScenario::Herd => fixture.herd_round(options)?,
                    ClientFairnessBenchScenario::Distant => fixture.distant_round()?,
                });
            }
        }
        for (index, ((name, _), (_, rounds))) in servers.iter().zip(&fixtures).enumerate() {
            println!("\n{scenario:?}, {name}: median (minimum to maximum) of {} rounds", rounds.len());
            all_met &= print_figures(rounds) || index > 0;
        }
    }
    Ok(all_met)
}

/// Returns `chosen`, or all values if it is empty.
fn selected<T: ValueEnum>(chosen: &[T]) -> Vec<T> {
    if chosen.is_empty() { T::value_variants() } else { chosen }.to_vec()
}

/// Prints one line per figure. Returns true if all medians meet their targets.
fn print_figures(rounds: &[Vec<FairnessBenchMetric>]) -> bool {
    let mut all_met = true;
    for (index, FairnessBenchMetric { name, target, .. }) in rounds.first().into_iter().flatten().enumerate() {
        let [min, median, max] = min_median_max(rounds.iter().map(|round| round[index].value));
        let is_met = target.is_none_or(|target| median <= target);
        let verdict = target.map(|target| format!("  at most {target}: {}", if is_met { "met" } else { "MISSED" }));
        println!("  {name:<58} {median:>10.2} ({min:.2} to {max:.2}){}", verdict.unwrap_or_default());
        all_met &= is_met;
    }
    all_met
}

/// Restarts a follower so that it reaches the leader through a proxy, and delays each direction by half of
/// `round_trip`. Returns the follower's client port and the proxy.
pub fn add_distance(ensemble: &mut ProcessEnsemble, round_trip: Duration) -> TestResult<(u16, QuorumPortProxy)> {
    let (leader, follower) = (ensemble.wait_for_leader()?, ensemble.follower()?);
    ensemble.member_mut(follower).kill9()?;
    let proxy = QuorumPortProxy::insert(ensemble, follower, leader)?;
    if ensemble.rejoin(follower)? != leader {
        return Err("the leader changed while the follower restarted".into());
    }
    proxy.set_delay(round_trip / 2);
    Ok((ensemble.member(follower).spec().client, proxy))
}

/// A running ensemble of three members, in which the benchmark's znodes have been created.
struct NoisyNeighborBenchEnsemble {
    ensemble: ProcessEnsemble,
    distant: Option<(u16, QuorumPortProxy)>,
}

impl NoisyNeighborBenchEnsemble {
    fn start(
        software: &ServerSoftware,
        scenario: ClientFairnessBenchScenario,
        options: &FairnessBenchOptions,
    ) -> TestResult<Self> {
        let builder = ProcessEnsembleBuilder::three(software)?.default_ticks();
        let mut ensemble = builder.set("maxSessionTimeout", &SESSION_TIMEOUT_MS.to_string()).start()?;
        let is_distant = scenario == ClientFairnessBenchScenario::Distant;
        clients::create_znodes(ensemble.member(1).spec().client, if is_distant { 0 } else { options.children })?;
        let distant = is_distant.then(|| add_distance(&mut ensemble, ROUND_TRIP)).transpose()?;
        Ok(NoisyNeighborBenchEnsemble { ensemble, distant })
    }

    /// Returns the client ports of the leader and of a follower.
    fn ports(&mut self) -> TestResult<(u16, u16)> {
        let (leader, follower) = (self.ensemble.wait_until_all_serve()?, self.ensemble.follower()?);
        Ok((self.ensemble.member(leader).spec().client, self.ensemble.member(follower).spec().client))
    }

    fn greedy_round(&mut self, options: &FairnessBenchOptions) -> TestResult<Vec<FairnessBenchMetric>> {
        let (leader, follower) = self.ports()?;
        let greedy_port = if options.greedy_on_follower { follower } else { leader };
        let duration = Duration::from_millis(options.measure_ms);
        let write_for = |duration| -> TestResult<PoliteClientLatencies> {
            let began = Instant::now();
            let think_time = Duration::from_millis(options.think_ms);
            let writes = PoliteClientLatencies::measure(leader, think_time, || began.elapsed() >= duration)?;
            if writes.has_failed { Err("a write of the polite client failed".into()) } else { Ok(writes) }
        };
        let alone_ms = write_for(duration)?.percentile_ms(99);
        let mut figures = vec![figure("alone: p99, ms", alone_ms, None)];
        for load in selected(&options.load) {
            let (batches, stop, answered) = (load.batches(), AtomicBool::new(false), AtomicU64::new(0));
            let (writes, replies) = thread::scope(|scope| -> TestResult<_> {
                let greedy = scope.spawn(|| load.run(greedy_port, &batches, &stop, &answered));
                let before = write_for(WARM_UP).map(|_| answered.load(Ordering::Relaxed));
                let (writes, after) = (write_for(duration), answered.load(Ordering::Relaxed));
                stop.store(true, Ordering::Relaxed);
                greedy.join().map_err(|_| "the greedy client panicked")??;
                Ok((writes?, after - before?))
            })?;
            figures.extend([
                figure(format!("{load:?}: p99 / p99 alone"), writes.percentile_ms(99) / alone_ms, Some(MAX_P99_RATIO)),
                figure("  p99, ms", writes.percentile_ms(99), None),
                figure("  slowest write, ms", writes.percentile_ms(100), None),
                figure("  greedy requests per second", replies as f64 / duration.as_secs_f64(), None),
            ]);
        }
        Ok(figures)
    }

    fn herd_round(&mut self, options: &FairnessBenchOptions) -> TestResult<Vec<FairnessBenchMetric>> {
        let (ports, epoch) = (self.ports()?, self.ensemble.latest_epoch());
        let herd = GetChildrenBurst::connect(ports.0, options.readers)?;
        let leader = self.ensemble.wait_for_leader()?;
        let limit = ServerCpuLimitGuard::apply(self.ensemble.member(leader).pid().ok_or("the leader has exited")?)?;
        let (is_done, think_time) = (AtomicBool::new(false), Duration::from_millis(options.think_ms));
        let write = |port| PoliteClientLatencies::measure(port, think_time, || is_done.load(Ordering::Relaxed));
        let (on_leader, on_follower, listed, took) = thread::scope(|scope| {
            let (on_leader, on_follower) = (scope.spawn(|| write(ports.0)), scope.spawn(|| write(ports.1)));
            thread::sleep(WARM_UP);
            let began = Instant::now();
            let (listed, took) = (herd.list(), began.elapsed());
            is_done.store(true, Ordering::Relaxed);
            (on_leader.join(), on_follower.join(), listed, took)
        });
        let (Ok(on_leader), Ok(on_follower)) = (on_leader, on_follower) else { return Err("a writer panicked".into()) };
        let (on_leader, on_follower, mechanism) = (on_leader?, on_follower?, limit.name());
        drop(limit);
        self.ensemble.wait_until_all_serve()?;
        let lost =
            options.readers - listed?.len() + usize::from(on_leader.has_failed) + usize::from(on_follower.has_failed);
        Ok(vec![
            figure("elections", f64::from(self.ensemble.latest_epoch() - epoch), Some(0.0)),
            figure("lost connections", lost as f64, Some(0.0)),
            figure("slowest write on the leader, ms", on_leader.percentile_ms(100), Some(MAX_WRITE_MS)),
            figure("slowest write on a follower, ms", on_follower.percentile_ms(100), Some(MAX_WRITE_MS)),
            figure(format!("all listings, s (half a core by {mechanism})"), took.as_secs_f64(), None),
        ])
    }

    fn distant_round(&self) -> TestResult<Vec<FairnessBenchMetric>> {
        let (port, _) = self.distant.as_ref().ok_or("no follower is distant")?;
        let mut connection = RawConnection::with_session(*port, SESSION_TIMEOUT_MS)?;
        let mut round_trips = |pairs| -> TestResult<f64> {
            let began = Instant::now();
            clients::pipeline_pairs(&mut connection, pairs)?;
            Ok(began.elapsed().div_duration_f64(ROUND_TRIP))
        };
        Ok(vec![
            figure("1 pair, round trips", round_trips(1)?, None),
            figure(format!("{PAIRS} pairs, round trips"), round_trips(PAIRS)?, Some(MAX_ROUND_TRIPS)),
        ])
    }
}
