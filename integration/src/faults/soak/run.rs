//! Runs a soak test: starts the members and clients, injects faults on schedule, stops everything and checks the
//! histories.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::mpsc::{self, Sender};
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::cluster::{MEMBERS, SoakCluster};
use super::fault::{SoakFault, SoakFaultRecord};
use super::history::SoakHistory;
use super::plant::InjectedHistoryViolation;
use super::report::{CHART_FILE, REPORT_FILE, SoakReport};
use super::timeline::SoakLatencySamples;
use super::{progress, recipe_clients};
use crate::harness::binary::MenagerieBinary;
use crate::harness::ensemble::workload::RandomWorkload;
use crate::harness::process;
use crate::scenarios::history::{RecipeHistoryFileReader, RecipeHistoryRecorder};
use crate::{TestResult, check, scenarios};

/// Time of the first fault and interval between faults, in seconds.
const FIRST_FAULT_SECONDS: u64 = 5;
const FAULT_INTERVAL_SECONDS: usize = 20;
/// The number of raw clients and their pause between batches, which give about 80 requests per second in total.
const RAW_CLIENTS: usize = 6;
const PAUSE_MS: Range<u64> = 120..240;
/// The ensemble counts as recovered once all members serve and it has replied to this many further writes.
const RECOVERY_WRITES: u64 = 20;

/// The parameters of a soak test.
#[derive(Clone, Debug)]
pub struct SoakOptions {
    /// The server binary to test.
    pub binary: MenagerieBinary,
    /// How long the load lasts.
    pub length: Duration,
    /// Determines the faults and the requests, but not their timing.
    pub seed: u64,
    /// The name prefix of the members' network namespaces, or `None` to run on loopback. If it is set, this process
    /// must run in the hub namespace that routes between them.
    pub network: Option<String>,
    /// A violation to plant before the check.
    pub plant: Option<InjectedHistoryViolation>,
    /// The output directory for the report and the members' logs.
    pub out: PathBuf,
}

/// Runs a soak test and saves its report.
///
/// # Errors
/// Fails if a member exits unexpectedly, the ensemble does not recover, or the members disagree. The output directory
/// then contains the members' logs but no report.
pub fn run(options: &SoakOptions) -> TestResult<SoakReport> {
    fs::create_dir_all(&options.out)?;
    let earlier = [REPORT_FILE, CHART_FILE].map(|name| options.out.join(name));
    earlier.iter().filter(|file| file.exists()).try_for_each(fs::remove_file)?;
    let mut cluster = SoakCluster::start(&options.binary, options.network.as_deref())?;
    let mut notes = describe(options, &cluster)?;
    eprintln!("{}", notes.join("\n"));
    let outcome = run_with_faults(options, &mut cluster, &mut notes);
    cluster.save_output(&options.out)?;
    let (mut history, fault_records) = outcome?;

    let timeline = SoakLatencySamples::from_logs(&history.service.clients);
    let began = Instant::now();
    let mut verdict = history.check();
    let (took, mib) = (began.elapsed().as_secs_f64(), process::peak_kib(std::process::id())? / 1024);
    notes.push(format!("The check took {took:.1} s. Clients and checker used at most {mib} MiB."));
    // A planted violation must not hide a real one.
    if let Some(plant) = options.plant.filter(|_| verdict.violations.is_empty()) {
        plant.apply(&mut history).ok_or("the history is too short to plant this violation; run for longer")?;
        verdict = history.check();
        notes.push(format!("The history passed. Then `{plant:?}` was **planted** in it, and it was checked again."));
    }
    let report = SoakReport { length: options.length, notes, fault_records, timeline, verdict };
    report.save(&options.out)?;
    Ok(report)
}

fn describe(options: &SoakOptions, cluster: &SoakCluster) -> TestResult<Vec<String>> {
    let version = process::combined_output(options.binary.command().arg("--version"))?;
    let (cores, contenders) =
        (thread::available_parallelism()?, recipe_clients::scenarios().len() * recipe_clients::CONTENDERS);
    let mut notes = vec![
        format!(
            "{MEMBERS} members of {} on one machine with {cores} cores, `--seed {}`.",
            version.trim(),
            options.seed
        ),
        format!("{RAW_CLIENTS} raw clients, and {contenders} clients that use recipes."),
    ];
    let left_out = |fault: SoakFault| {
        Some(format!("Left out: {}. It needs {}.", fault.name(), fault.missing_prerequisite(cluster)?))
    };
    notes.extend(SoakFault::ALL.into_iter().filter_map(left_out));
    Ok(notes)
}

/// Runs the clients while injecting faults, then stops the clients and the members.
fn run_with_faults(
    options: &SoakOptions,
    cluster: &mut SoakCluster,
    notes: &mut Vec<String>,
) -> TestResult<(SoakHistory, Vec<SoakFaultRecord>)> {
    let mut rng = fastrand::Rng::with_seed(options.seed);
    let folder = tempfile::tempdir()?;
    let journal = RecipeHistoryRecorder::open(folder.path(), "soak", 0)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut contenders =
        runtime.block_on(recipe_clients::start(&cluster.ensemble.connect_string(), &journal, &mut rng))?;
    let servers = cluster.ensemble.members().iter().map(|member| member.spec().client_address()).collect();
    let workload = RandomWorkload::start(RAW_CLIENTS, servers, PAUSE_MS, options.seed);

    let (fault_records, stalls) = thread::scope(|threads| {
        let (workload, (states, state_receiver)) = (&workload, mpsc::channel());
        let progress = threads.spawn(move || progress::show(workload, options.length, &state_receiver));
        let fault_records = inject_faults(cluster, workload, options.length, &mut rng, &states);
        drop(states);
        (fault_records, progress.join())
    });
    let clients = workload.stop()?;
    let (fault_records, stalls) = (fault_records?, stalls.map_err(|_| "the progress thread panicked")?);
    // These tasks end only by panicking; propagate such a panic.
    contenders.try_join_next().transpose()?;
    runtime.block_on(contenders.shutdown());
    cluster.ensemble.wait_until_latest_digests_match()?;
    notes.push("The members ended with the same last transaction, and the digests of their trees agree.".to_owned());

    let committed = std::mem::take(&mut cluster.logs).finish(&mut cluster.ensemble)?;
    let recipes =
        scenarios::check::RecipeHistory { lines: RecipeHistoryFileReader::open(folder.path())?.next_lines()? };
    let service = check::ConsistencyCheckHistory { clients, committed, has_local_sessions: false };
    let mut history = SoakHistory { service, recipes };
    for stall in &stalls {
        history.record_stall(stall);
        let seconds = Duration::from_nanos(stall.end.abs_diff(stall.start)).as_secs();
        notes.push(format!(
            "The machine stalled for {seconds} s. Only fenced writes verify mutual exclusion in that time."
        ));
    }
    Ok((history, fault_records))
}

fn inject_faults(
    cluster: &mut SoakCluster,
    workload: &RandomWorkload,
    length: Duration,
    rng: &mut fastrand::Rng,
    states: &Sender<String>,
) -> TestResult<Vec<SoakFaultRecord>> {
    let now = || workload.started().elapsed();
    let (mut fault_records, mut remaining_faults) = (Vec::new(), Vec::new());
    for due in (FIRST_FAULT_SECONDS..length.as_secs()).step_by(FAULT_INTERVAL_SECONDS).map(Duration::from_secs) {
        // Skip a fault whose start time has passed because of a slow recovery.
        let Some(wait) = due.checked_sub(now()) else { continue };
        thread::sleep(wait);
        // Inject every kind of fault once before repeating any.
        if remaining_faults.is_empty() {
            remaining_faults
                .extend(SoakFault::ALL.into_iter().filter(|fault| fault.missing_prerequisite(cluster).is_none()));
            rng.shuffle(&mut remaining_faults);
        }
        let fault = remaining_faults.pop().ok_or("no fault can be injected on this machine")?;
        let leader = cluster.wait_for_stable_leader()?;
        let member = if fault == SoakFault::Clock || rng.bool() { leader } else { rng.i64(1..=MEMBERS.into()) };
        let (number, began) = (fault_records.len() + 1, now());
        states.send(format!("fault {number}: {}, member {member}", fault.name()))?;
        let evidence = fault.inject(cluster, member, rng)?;
        let ended = now();
        let next = cluster.wait_for_stable_leader()?;
        let target_count = workload.write_replies() + RECOVERY_WRITES;
        cluster.ensemble.wait("writes did not resume", |_| (workload.write_replies() >= target_count).then_some(()))?;
        let (leaders, recovered) = ((leader, next), now());
        fault_records.push(SoakFaultRecord { fault, member, leaders, began, ended, recovered, evidence });
        states.send(format!("recovered from fault {number}, member {next} leads"))?;
        cluster.read_logs()?;
    }
    thread::sleep(length.saturating_sub(now()));
    states.send("comparing the members".to_owned())?;
    cluster.ensemble.wait_for_new_digests()?;
    Ok(fault_records)
}
