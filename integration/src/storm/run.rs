//! One storm from its first client to its last znode.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::PoisonError;
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use menagerie_core::client::Client;
use menagerie_core::wire::CreateMode;

use super::actor::Actor;
use super::check::{Broken, History};
use super::client::{CALM, REST, RESTING, Setting};
use super::faults::{self, End};
use super::history::{Event, Journal, Line, Reader};
use super::processes::Processes;
use super::scenario::Scenario;
use super::{ROOT, recipes, remains};
use crate::ensemble::{Ensemble, Plan};
use crate::software::Software;
use crate::{LONG_SESSION, TestResult};

/// Between two lines of progress.
const GLANCE: Duration = Duration::from_secs(5);
/// Sessions of clients that were killed last have expired after this.
const EXPIRED: Duration = Duration::from_secs(8);
/// How long the calm may take. A machine may be slow.
const PATIENCE: Duration = Duration::from_mins(3);
/// So many broken promises and errors are told.
const TOLD: usize = 10;

/// What a storm is made of.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long faults happen.
    pub time: Duration,
    /// How many clients there are.
    pub clients: usize,
    /// What dice follow from. What happens does not: it is up to the machine too.
    pub seed: u64,
    /// The recipes' names, separated by commas; all without any.
    pub recipes: Option<String>,
}

/// Three members with short ticks, which remove empty containers soon.
fn plan(software: &Software) -> TestResult<Plan> {
    let plan = Plan::of(&vec![software.clone(); 3])?.set("syncLimit", "4").set("initLimit", "20");
    let plan = plan.set("znode.container.checkIntervalMs", "1000").set("extendedTypesEnabled", "true");
    Ok(plan.set("znode.container.maxNeverUsedIntervalMs", "5000"))
}

/// Runs one. False when a promise was broken, or something was left; both are told on standard output.
///
/// # Errors
/// Members or processes that cannot be had, or do not come back.
pub fn run(software: &Software, options: &Options) -> TestResult<bool> {
    let scenarios = recipes::named(options.recipes.as_deref())?;
    let mut ensemble = plan(software)?.start()?;
    let folder = tempfile::Builder::new().prefix("menagerie-storm-").tempdir()?;
    let journal = Journal::open(folder.path(), "storm", 0)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let (hosts, actors) = (ensemble.connect_string(), options.clients);
    runtime.block_on(prepare(&hosts, &scenarios, actors))?;

    let first = Setting {
        hosts: hosts.clone(),
        folder: folder.path().to_owned(),
        process: 0,
        numbers: 0..0,
        actors,
        seed: options.seed,
    };
    let mut processes = Processes::start(first, options.recipes.clone())?;
    let mut progress = Progress::new(Reader::open(folder.path())?);
    rage(options, &mut ensemble, &mut processes, &journal, &mut progress)?;

    println!("the storm is over: {actors} clients come to rest");
    thread::sleep(EXPIRED);
    File::create(folder.path().join(CALM))?;
    let mut wrong = runtime.block_on(lull(&hosts, &ensemble))?;
    File::create(folder.path().join(REST))?;
    if processes.wait(PATIENCE)? {
        wrong.extend(runtime.block_on(conclude(&hosts, &scenarios, actors, &journal))?);
        wrong.extend(remains::counts(&ensemble, &remains::COUNTED)?.into_iter().map(|left| format!("left: {left}")));
        ensemble.wait_until_they_agree_in_the_end()?;
    } else {
        progress.read()?;
        wrong.extend(progress.stuck());
    }
    drop(processes);
    progress.read()?;
    let is_right = report(&scenarios, &progress.history, wrong);
    if !is_right {
        println!("the whole history: {}", folder.keep().join("history").display());
    }
    Ok(is_right)
}

/// Makes what the application needs.
pub(crate) async fn prepare(hosts: &str, scenarios: &[Box<dyn Scenario>], actors: usize) -> TestResult {
    let client = Client::builder().hosts(hosts).session_timeout(LONG_SESSION).connect().await?;
    let needed = scenarios.iter().flat_map(|scenario| scenario.needs(actors));
    for path in [ROOT.to_owned(), format!("{ROOT}/marks")].into_iter().chain(needed) {
        client.create(&path, "", CreateMode::Persistent).await?;
    }
    Ok(client.close().await?)
}

/// Strikes members and clients side by side, and tells how it goes.
fn rage(
    options: &Options,
    ensemble: &mut Ensemble,
    processes: &mut Processes,
    journal: &Journal,
    progress: &mut Progress,
) -> TestResult {
    let (end, mut rng) = (End::default(), fastrand::Rng::with_seed(options.seed));
    let (for_members, for_clients) = (rng.fork(), rng.fork());
    let begun = Instant::now();
    let (done, ended) = mpsc::channel();
    let outcomes = Mutex::new(Vec::new());
    let keep = |outcome: std::io::Result<usize>| {
        outcomes.lock().unwrap_or_else(PoisonError::into_inner).push(outcome);
        // Nobody listens any more at the end.
        let _ = done.send(());
    };
    thread::scope(|threads| {
        let (keep, end) = (&keep, &end);
        threads.spawn(move || keep(faults::strike_members(ensemble, journal, for_members, end)));
        threads.spawn(move || keep(faults::strike_clients(processes, journal, for_clients, end)));
        let mut told = Ok(());
        while begun.elapsed() < options.time && told.is_ok() {
            // Whoever ends before the time has failed.
            if ended.recv_timeout(GLANCE.min(options.time.saturating_sub(begun.elapsed()))).is_ok() {
                break;
            }
            told = progress.read().map(|()| progress.tell(begun.elapsed()));
        }
        end.call();
        told
    })?;
    for outcome in outcomes.into_inner().unwrap_or_else(PoisonError::into_inner) {
        outcome?;
    }
    Ok(())
}

/// Looks for what clients have left whose sessions live on: all that they asked for and held was dropped. Returns what is wrong.
async fn lull(hosts: &str, ensemble: &Ensemble) -> TestResult<Vec<String>> {
    let client = Client::builder().hosts(hosts).session_timeout(LONG_SESSION).connect().await?;
    let left = remains::ephemerals(&client).await?.into_iter().take(TOLD);
    client.close().await?;
    let watches = remains::counts(ensemble, &[remains::WATCHES])?;
    Ok(left.chain(watches).map(|left| format!("left in sessions that live: {left}")).collect())
}

/// Does what is left to be done, and looks for what is left that should not be. Returns what is wrong.
async fn conclude(
    hosts: &str,
    scenarios: &[Box<dyn Scenario>],
    actors: usize,
    journal: &Journal,
) -> TestResult<Vec<String>> {
    let client = Client::builder().hosts(hosts).session_timeout(LONG_SESSION).connect().await?;
    let journal = journal.of("last".to_owned());
    let mut actor = Actor { number: actors, actors, client, rng: fastrand::Rng::with_seed(0), journal };
    let mut wrong = Vec::new();
    for scenario in scenarios {
        match tokio::time::timeout(PATIENCE, scenario.conclude(&mut actor)).await {
            Ok(Ok(())) => {}
            Ok(Err(why)) => wrong.push(format!("{}, in the end: {why}", scenario.name())),
            Err(_) => wrong.push(format!("{} does not come to an end", scenario.name())),
        }
    }
    let left = remains::znodes(&actor.client, scenarios, actors).await?;
    wrong.extend(left.iter().take(TOLD).map(|path| format!("left: {path}")));
    if left.len() > TOLD {
        wrong.push(format!("left: {} more znodes", left.len() - TOLD));
    }
    actor.client.close().await?;
    Ok(wrong)
}

/// What was written down so far.
struct Progress {
    reader: Reader,
    history: History,
}

impl Progress {
    fn new(reader: Reader) -> Self {
        Progress { reader, history: History::default() }
    }

    fn read(&mut self) -> std::io::Result<()> {
        self.history.lines.extend(self.reader.next_lines()?);
        Ok(())
    }

    fn tell(&self, since: Duration) {
        let count = |wanted: fn(&Event) -> bool| self.history.lines.iter().filter(|line| wanted(&line.event)).count();
        println!(
            "{:>4} s: {} uses, {} actions done, {} holds, {} faults, {} errors",
            since.as_secs(),
            count(|event| *event == Event::Begins),
            count(|event| matches!(event, Event::Done { .. })),
            count(|event| matches!(event, Event::Held { .. })),
            count(|event| matches!(event, Event::Note(_) | Event::Paused)),
            count(|event| matches!(event, Event::Wrong(_))),
        );
    }

    /// What clients do that have not come to rest.
    fn stuck(&self) -> Vec<String> {
        let mut last: BTreeMap<&str, &Line> = BTreeMap::new();
        for line in self.history.lines.iter().filter(|line| line.who.ends_with(RESTING)) {
            if matches!(line.event, Event::Begins | Event::Note(_)) {
                last.insert(&line.who, line);
            }
        }
        let stuck = last.values().filter(|line| line.event == Event::Begins);
        stuck.map(|line| format!("{} does not come to rest: {}", line.who, line.what)).collect()
    }
}

/// Judges everything, and says so.
fn report(scenarios: &[Box<dyn Scenario>], history: &History, mut wrong: Vec<String>) -> bool {
    for line in &history.lines {
        if let Event::Wrong(why) = &line.event {
            wrong.push(format!("{} of {} at {}: {why}", line.what, line.who, line.at));
        }
    }
    println!("\n{:<16} {:>8} {:>8}   promises", "recipe", "uses", "done");
    let mut broken: Vec<Broken> = Vec::new();
    for scenario in scenarios {
        let uses = history.about(scenario.name()).filter(|line| line.event == Event::Begins).count();
        match scenario.judge(history) {
            Ok(done) => println!("{:<16} {uses:>8} {done:>8}   kept", scenario.name()),
            Err(why) => {
                println!("{:<16} {uses:>8} {:>8}   BROKEN: {why}", scenario.name(), "");
                broken.push(why);
            }
        }
    }
    for broken in broken.iter().take(TOLD) {
        println!("\n{broken}");
        history.excerpt(broken).iter().for_each(|line| println!("  {line}"));
    }
    for why in wrong.iter().take(TOLD) {
        println!("{why}");
    }
    if wrong.len() > TOLD {
        println!("and {} more", wrong.len() - TOLD);
    }
    broken.is_empty() && wrong.is_empty()
}
