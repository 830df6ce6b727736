//! `harness run-chaos`: increments a file under `menagerie-run lock` while servers and runners fail. A runner is one
//! `menagerie-run` process, which runs a shell command while it holds the lock.
//!
//! Every command appends its fencing token to a log, repeatedly. Two commands have overlapped if a token follows a
//! higher one. Each fault hits a holder whose command keeps logging for longer than the session timeout.
//!
//! A busy machine can pause a runner too. The harness logs such a stall, and treats that runner like a paused one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::chaos::MEMBERS;
use menagerie_integration::harness::ensemble::network::{self, TestNetworkNamespaces};
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder, WAIT_TIMEOUT};
use menagerie_integration::harness::process::{self, KillOnDrop};
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::{binary, wait};

use self::LockCommandChaosFault::{KillRunner, KillServer, PartitionServer, PauseRunner, PauseServer};

const SESSION_TIMEOUT: &str = "4s";
/// Long enough for the holder's session to expire and for other commands to run.
const FAULT_DURATION: Duration = Duration::from_secs(7);
/// How long a `menagerie-run` process may go without the CPU before it counts as paused. After a shorter stall, it
/// still kills its command before the next holder's command starts.
const MAX_STALL: Duration = Duration::from_millis(600);

/// The shell command that runs under the lock. It increments the file `counter`. If the file `hold` exists, the first
/// command to create the file `holder` then keeps logging until the harness removes `holder`.
const SCRIPT: &str = r#"
log() { echo "$MENAGERIE_TOKEN $PPID $1" >>log; }
log start
count=$(cat counter)
sleep 0.01
echo $((count + 1)) >counter.new && mv counter.new counter && log incremented
if [ -e hold ] && echo "$PPID $MEMBER" >holder.$$ && ln holder.$$ holder; then
    trap '' TERM
    while [ -e holder ]; do log working; sleep 0.05; done
fi
"#;

#[derive(clap::Args)]
pub(crate) struct LockCommandChaosArgs {
    /// The minimum duration; each kind of fault is injected at least once
    #[arg(long, default_value_t = 120)]
    seconds: u64,
    /// The number of competing processes
    #[arg(long, default_value_t = 20)]
    runners: u8,
    /// Test Apache ZooKeeper instead of Menagerie
    #[arg(long)]
    zookeeper: bool,
    /// Set by `TestNetworkNamespaces::rerun_inside`.
    #[arg(long, hide = true)]
    inside: Option<String>,
}

#[derive(Clone, Copy, Debug)]
enum LockCommandChaosFault {
    KillRunner,
    PauseRunner,
    KillServer,
    PauseServer,
    PartitionServer,
}

const FAULTS: [LockCommandChaosFault; 5] = [KillRunner, PauseRunner, KillServer, PauseServer, PartitionServer];

pub(crate) fn run(args: &LockCommandChaosArgs) -> TestResult {
    let software = if args.zookeeper { ServerSoftware::zookeeper()? } else { Some(ServerSoftware::menagerie()?) };
    let Some(software) = software else { return Ok(()) };
    let program = binary::menagerie_run()?;
    let Some(prefix) = &args.inside else {
        return Ok(TestNetworkNamespaces::create(MEMBERS)?.map_or(Ok(()), |network| network.rerun_inside())?);
    };
    // A `syncLimit` of eight ticks equals the session timeout. A partitioned follower therefore keeps answering a
    // client's pings until the leader is about to expire that client's session.
    let mut ensemble = ProcessEnsembleBuilder::three(&software)?.in_network(prefix).set("syncLimit", "8").start()?;
    let directory = tempfile::tempdir()?;
    let home = directory.path();
    fs::write(home.join("counter"), "0")?;
    let mut commands = Vec::new();
    for runner in 0..args.runners {
        // Most runners know only one server, so that a fault of that server partitions them too.
        let member = i64::from(runner % MEMBERS) + 1;
        let hosts = if runner % 4 == 3 { ensemble.connect_string() } else { ensemble.connect_string_of(&[member]) };
        let mut command = Command::new(&program);
        command.args(["--server", &hosts, "--session-timeout", SESSION_TIMEOUT, "lock", "/counter", "--"]);
        command.args(["sh", "-c", SCRIPT]).env("MEMBER", member.to_string()).current_dir(home);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        commands.push(command);
    }
    let stop = &AtomicBool::new(false);
    let (paused, exits) = thread::scope(|scope| {
        let threads: Vec<_> =
            commands.iter_mut().map(|command| scope.spawn(move || repeat(command, home, stop))).collect();
        let paused = inject_faults(&mut ensemble, home, Duration::from_secs(args.seconds));
        stop.store(true, Ordering::Relaxed);
        (paused, threads.into_iter().map(thread::ScopedJoinHandle::join).collect::<Vec<_>>())
    });
    let mut counts = BTreeMap::<String, usize>::new();
    for codes in exits {
        for code in codes.map_err(|_| "a runner's thread panicked")?? {
            *counts.entry(code.map_or_else(|| "killed".to_owned(), |code| code.to_string())).or_default() += 1;
        }
    }
    println!("{} runners on {}; exit codes: {counts:?}", args.runners, software.name());
    check(home, &paused?)
}

/// Runs `command` repeatedly until `stop` is set, and returns the exit codes.
fn repeat(command: &mut Command, home: &Path, stop: &AtomicBool) -> io::Result<Vec<Option<i32>>> {
    let mut codes = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let mut runner = KillOnDrop(command.spawn()?);
        let mut last_idle = Instant::now();
        while !stop.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_millis(100));
            // A healthy runner is nearly always asleep, so one that is not seen asleep for `MAX_STALL` has stalled.
            // This also detects a stall of the whole machine, which delays this thread too.
            let state = fs::read_to_string(format!("/proc/{}/status", runner.id())).unwrap_or_default();
            let (exit, now) = (runner.try_wait()?, Instant::now());
            if now.duration_since(last_idle) > MAX_STALL {
                let mut log = fs::OpenOptions::new().create(true).append(true).open(home.join("log"))?;
                let line = format!("0 {} stalled\n", runner.id());
                log.write_all(line.as_bytes())?;
            }
            if state.contains("State:\tS") {
                last_idle = now;
            }
            if let Some(status) = exit {
                codes.push(status.code());
                break;
            }
        }
    }
    Ok(codes)
}

/// Injects the faults in turn, and returns the process ids of the runners that were paused.
fn inject_faults(ensemble: &mut ProcessEnsemble, home: &Path, duration: Duration) -> TestResult<BTreeSet<u32>> {
    let (started, mut paused) = (Instant::now(), BTreeSet::new());
    for (step, fault) in FAULTS.into_iter().cycle().enumerate() {
        if step >= FAULTS.len() && started.elapsed() >= duration {
            break;
        }
        fs::write(home.join("hold"), "")?;
        if !wait::until(WAIT_TIMEOUT, || home.join("holder").exists()) {
            return Err(format!("no command has run since step {step}\n{}", ensemble.log_tails()).into());
        }
        fs::remove_file(home.join("hold"))?;
        let holder = fs::read_to_string(home.join("holder"))?;
        let (runner, member) = holder.trim().split_once(' ').ok_or("the file `holder` is malformed")?;
        let (runner, member): (u32, u8) = (runner.parse()?, member.parse()?);
        println!("{:>4} s: {fault:?}, runner {runner} on member {member}", started.elapsed().as_secs());
        let id = i64::from(member);
        match fault {
            // Ignore signal errors: on a slow machine, `menagerie-run` may already have lost the lock and exited.
            KillRunner => drop(process::signal(runner, "KILL")),
            PauseRunner => paused.extend(process::signal(runner, "STOP").ok().map(|()| runner)),
            KillServer => ensemble.member_mut(id).kill9()?,
            PauseServer => ensemble.member(id).pause()?,
            PartitionServer => network::isolate(member, MEMBERS)?,
        }
        thread::sleep(FAULT_DURATION);
        match fault {
            KillRunner => {}
            PauseRunner => drop(process::signal(runner, "CONT")),
            KillServer => ensemble.member_mut(id).start()?,
            PauseServer => ensemble.member(id).resume()?,
            PartitionServer => network::heal()?,
        }
        fs::remove_file(home.join("holder"))?;
        ensemble.wait_until_all_serve()?;
        thread::sleep(Duration::from_secs(1));
    }
    Ok(paused)
}

/// A line of the log: the fencing token, the runner's process id, and the event.
type FencingTokenLogLine<'a> = (i64, u32, &'a str);

fn parse_entry(line: &str) -> TestResult<FencingTokenLogLine<'_>> {
    let words: Vec<&str> = line.split(' ').collect();
    let [token, runner, event] = words[..] else { return Err(format!("malformed log line {line:?}").into()) };
    Ok((token.parse()?, runner.parse()?, event))
}

/// Returns the ids of the `menagerie-run` processes that a CPU stall may have kept from stopping their command in time.
///
/// A process counts if it stalled after its command had started. It also counts if it stalled earlier, and its command
/// then started after a command with a higher fencing token.
fn stalled_holders(log: &[FencingTokenLogLine<'_>]) -> BTreeSet<u32> {
    let (mut started, mut stalled_early, mut stalled) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let mut newest = 0_i64;
    for &(token, runner, event) in log {
        let runners = match event {
            "stalled" if started.contains(&runner) => &mut stalled,
            "stalled" => &mut stalled_early,
            "start" if token < newest && stalled_early.contains(&runner) => &mut stalled,
            _ => &mut started,
        };
        runners.insert(runner);
        newest = newest.max(token);
    }
    stalled
}

/// Fails if a command overlapped a later one although its runner was neither `paused` nor stalled. Also fails if the
/// counter exceeds the number of commands, or if an increment was lost although no holder stalled.
fn check(home: &Path, paused: &BTreeSet<u32>) -> TestResult {
    // The last command may still be running, so read the counter both before and after the log.
    let read_counter = || -> TestResult<u64> { Ok(fs::read_to_string(home.join("counter"))?.trim().parse()?) };
    let earlier = read_counter()?;
    let text = fs::read_to_string(home.join("log"))?;
    let log = text.lines().map(parse_entry).collect::<TestResult<Vec<_>>>()?;
    let stalled = &stalled_holders(&log) - paused;
    let (mut newest, mut starts, mut increments, mut late) = (0_i64, 0_u64, 0_u64, 0_u64);
    for (token, runner, event) in log.into_iter().filter(|entry| entry.2 != "stalled") {
        if token < newest && !paused.contains(&runner) && !stalled.contains(&runner) {
            return Err(format!("runner {runner} logged {event:?} with token {token} after token {newest}").into());
        }
        late += u64::from(token < newest);
        starts += u64::from(event == "start");
        increments += u64::from(event == "incremented");
        newest = newest.max(token);
    }
    let counter = read_counter()?;
    // Tolerate lost increments if a lock holder stalled, because its command may have read the counter before the stall
    // and written it afterwards. Injected pauses need no exception: they begin after the increment.
    if (counter < increments && stalled.is_empty()) || earlier > starts {
        return Err(format!("the counter is {counter} after {starts} commands and {increments} increments").into());
    }
    println!("{counter} increments; the token exposed {late} late writes under {} paused runners", paused.len());
    println!("{} more runners were stalled by the machine", stalled.len());
    println!("no other overlap found");
    Ok(())
}
