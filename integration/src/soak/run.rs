//! One run: start members and clients, inject faults on schedule, stop, and check.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::mpsc::{self, Sender};
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::cluster::{Cluster, MEMBERS};
use super::fault::{Fault, Incident};
use super::plant::Plant;
use super::record::Record;
use super::report::{MARKDOWN, Report, SVG};
use super::timeline::Timeline;
use super::{holders, progress};
use crate::ensemble::crowd::Crowd;
use crate::ours::Binary;
use crate::storm::history::{Journal, Reader};
use crate::{TestResult, check, process, storm};

/// When the first fault begins, and the time from each to the next, in seconds.
const FIRST_FAULT: u64 = 5;
const PERIOD: usize = 20;
/// The raw clients and their pauses: about 80 requests a second together.
const RAW_CLIENTS: usize = 6;
const PAUSE_MS: Range<u64> = 120..240;
/// The ensemble has recovered when all members serve and it has answered this many more writes.
const RECOVERY_WRITES: u64 = 20;

/// What a run is made of.
#[derive(Clone, Debug)]
pub struct Options {
    /// The server.
    pub binary: Binary,
    /// How long the load lasts.
    pub length: Duration,
    /// Decides the faults and the requests, but not their timing.
    pub seed: u64,
    /// The prefix of the network in whose hub this process runs, if there is one.
    pub network: Option<String>,
    /// A violation to plant before the check.
    pub plant: Option<Plant>,
    /// The folder for the report and the logs.
    pub out: PathBuf,
}

/// Runs a soak test and saves its report.
///
/// # Errors
/// A member exits unexpectedly, the ensemble does not recover, or its members disagree. The folder then has their logs and no report.
pub fn run(options: &Options) -> TestResult<Report> {
    fs::create_dir_all(&options.out)?;
    let earlier = [MARKDOWN, SVG].map(|name| options.out.join(name));
    earlier.iter().filter(|file| file.exists()).try_for_each(fs::remove_file)?;
    let mut cluster = Cluster::start(&options.binary, options.network.as_deref())?;
    let mut notes = describe(options, &cluster)?;
    eprintln!("{}", notes.join("\n"));
    let outcome = drive(options, &mut cluster, &mut notes);
    cluster.save_output(&options.out)?;
    let (mut record, incidents) = outcome?;

    let timeline = Timeline::of(&record.service.clients);
    let began = Instant::now();
    let mut verdict = record.check();
    let (took, mib) = (began.elapsed().as_secs_f64(), process::peak_kib(std::process::id())? / 1024);
    notes.push(format!("The check took {took:.1} s. Clients and checker used at most {mib} MiB."));
    // A planted violation must not hide a real one.
    if let Some(plant) = options.plant.filter(|_| verdict.violations.is_empty()) {
        plant.apply(&mut record).ok_or("the history has no place for this violation; run for longer")?;
        verdict = record.check();
        notes.push(format!("The history passed. Then `{plant:?}` was **planted** in it, and it was checked again."));
    }
    let report = Report { length: options.length, notes, incidents, timeline, verdict };
    report.save(&options.out)?;
    Ok(report)
}

fn describe(options: &Options, cluster: &Cluster) -> TestResult<Vec<String>> {
    let version = process::said(options.binary.command().arg("--version"))?;
    let (cores, contenders) = (thread::available_parallelism()?, holders::scenarios().len() * holders::CONTENDERS);
    let mut notes = vec![
        format!(
            "{MEMBERS} members of {} on one machine with {cores} cores, `--seed {}`.",
            version.trim(),
            options.seed
        ),
        format!("{RAW_CLIENTS} raw clients, and {contenders} clients that use recipes."),
    ];
    let left_out = |fault: Fault| Some(format!("Left out: {}. It needs {}.", fault.name(), fault.missing(cluster)?));
    notes.extend(Fault::ALL.into_iter().filter_map(left_out));
    Ok(notes)
}

/// Runs the clients through the faults, then stops them and the members.
fn drive(options: &Options, cluster: &mut Cluster, notes: &mut Vec<String>) -> TestResult<(Record, Vec<Incident>)> {
    let mut rng = fastrand::Rng::with_seed(options.seed);
    let folder = tempfile::tempdir()?;
    let journal = Journal::open(folder.path(), "soak", 0)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut contenders = runtime.block_on(holders::start(&cluster.ensemble.connect_string(), &journal, &mut rng))?;
    let servers = cluster.ensemble.members().iter().map(|member| member.place().client_address()).collect();
    let crowd = Crowd::start(RAW_CLIENTS, servers, PAUSE_MS, options.seed);

    let (incidents, stalls) = thread::scope(|threads| {
        let (crowd, (states, shown)) = (&crowd, mpsc::channel());
        let progress = threads.spawn(move || progress::show(crowd, options.length, &shown));
        let incidents = inject_faults(cluster, crowd, options.length, &mut rng, &states);
        drop(states);
        (incidents, progress.join())
    });
    let clients = crowd.stop()?;
    let (incidents, stalls) = (incidents?, stalls.map_err(|_| "the progress thread panicked")?);
    // Only a panic ends one of these tasks.
    contenders.try_join_next().transpose()?;
    runtime.block_on(contenders.shutdown());
    cluster.ensemble.wait_until_they_agree_in_the_end()?;
    notes.push("The members ended with the same last transaction, and the digests of their trees agree.".to_owned());

    let committed = std::mem::take(&mut cluster.logs).finish(&mut cluster.ensemble)?;
    let recipes = storm::check::History { lines: Reader::open(folder.path())?.next_lines()? };
    let mut record = Record { service: check::History { clients, committed }, recipes };
    for stall in &stalls {
        record.note_stall(stall);
        let seconds = Duration::from_nanos(stall.end.abs_diff(stall.start)).as_secs();
        notes.push(format!("The machine stalled for {seconds} s. Only fenced writes check the holders of that time."));
    }
    Ok((record, incidents))
}

fn inject_faults(
    cluster: &mut Cluster,
    crowd: &Crowd,
    length: Duration,
    rng: &mut fastrand::Rng,
    states: &Sender<String>,
) -> TestResult<Vec<Incident>> {
    let now = || crowd.began().elapsed();
    let (mut incidents, mut deck) = (Vec::new(), Vec::new());
    for due in (FIRST_FAULT..length.as_secs()).step_by(PERIOD).map(Duration::from_secs) {
        // A slow recovery costs the next fault its turn.
        let Some(wait) = due.checked_sub(now()) else { continue };
        thread::sleep(wait);
        // Each kind comes once before any comes again.
        if deck.is_empty() {
            deck.extend(Fault::ALL.into_iter().filter(|fault| fault.missing(cluster).is_none()));
            rng.shuffle(&mut deck);
        }
        let fault = deck.pop().ok_or("no fault is possible")?;
        let leader = cluster.settle()?;
        let member = if fault == Fault::Clock || rng.bool() { leader } else { rng.i64(1..=MEMBERS.into()) };
        let (number, began) = (incidents.len() + 1, now());
        states.send(format!("fault {number}: {}, member {member}", fault.name()))?;
        let evidence = fault.inject(cluster, member, rng)?;
        let ended = now();
        let next = cluster.settle()?;
        let enough = crowd.answered() + RECOVERY_WRITES;
        cluster.ensemble.wait("no write is answered", |_| (crowd.answered() >= enough).then_some(()))?;
        incidents.push(Incident { fault, member, leaders: (leader, next), began, ended, recovered: now(), evidence });
        states.send(format!("recovered from fault {number}, member {next} leads"))?;
        cluster.read_logs()?;
    }
    thread::sleep(length.saturating_sub(now()));
    states.send("comparing the members".to_owned())?;
    cluster.ensemble.wait_until_all_remember_a_digest()?;
    Ok(incidents)
}
