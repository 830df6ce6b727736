//! `menagerie bench compare`: the same loads on two servers in turn, round after round, and how they compare. What disturbs a machine for a
//! while disturbs both; each round gives one ratio, and the spread of the ratios says how much there is to believe.

mod group;
mod loads;
mod server;
mod subject;
mod table;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use super::interrupt::Interrupt;
use super::options::Options as Load;
use super::report::Report;
use super::{Failure, exit_code, measure};
use loads::Named;
use server::Server;
use subject::Subject;
use table::{SIDES, Table};

/// What to compare, and how often.
#[derive(Debug, Clone, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct Options {
    /// The first: a command that starts a server in the foreground, with {port} and {data} or {config} in it, or the address of a running
    /// one
    #[arg(long, value_name = "CMD|HOSTS")]
    pub(super) a: String,

    /// The second; ratios are b to a
    #[arg(long, value_name = "CMD|HOSTS")]
    pub(super) b: String,

    /// A third that takes its turn in every round; its figures are shown beside the others
    #[arg(long, value_name = "CMD|HOSTS")]
    pub(super) c: Option<String>,

    /// How many members are started; the command of an ensemble has {config} in it, where the zoo.cfg of each member belongs
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(super) members: u16,

    /// How often each load runs on each
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) rounds: u32,

    /// Where the servers that are started have their data: on the disk that is to be measured [default: the system's directory for
    /// temporary files]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are for the reader of --help")]
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) dir: Option<PathBuf>,

    /// Print the comparison as one line of JSON, with the figures of every round
    #[arg(long)]
    pub(super) json: bool,

    /// What to run, as after `menagerie bench`: several loads one after the other, and before the first the options of all
    #[arg(last = true, required = true, value_name = "LOAD")]
    pub(super) loads: Vec<String>,
}

const AFTER_HELP: &str = "\
Every load has a new server with an empty directory for itself, which is killed afterwards; the other does not run then.
With --znodes it is started once more on what it has written, and the time until it answers is told.

  menagerie bench compare --a 'old/menagerie server {port} {data}' --b 'new/menagerie server {port} {data}' \\
      -- --seconds 5  get  set --connections 1 --depth 1  mixed --ratio 9:1  --znodes 100000

With --members 3 both are ensembles, whose members get a zoo.cfg each: --a 'menagerie server {config}'.
There `set --kill-leader` kills the leader in the middle, and tells how long nothing was answered.
Running servers are told by their addresses: --a 127.0.0.1:2181 --b 127.0.0.1:2182.
Exit codes: those of `menagerie bench`.";

/// Runs the rounds and prints the table; the result is the exit code of the process.
pub(super) async fn run(options: &Options) -> u8 {
    let mut interrupt = Interrupt::listen();
    match compare(options, &mut interrupt).await {
        Ok(table) => {
            let text = if options.json { table.json().to_string() } else { table.text() };
            super::print(&text);
            match (interrupt.is_pressed(), table.has_errors()) {
                (true, _) => exit_code::INTERRUPTED,
                (false, true) => exit_code::ERRORS,
                (false, false) => exit_code::OK,
            }
        }
        Err(failure) => failure.tell(),
    }
}

/// The table of all rounds that were completed; an interrupt ends them early.
async fn compare(options: &Options, interrupt: &mut Interrupt) -> Result<Table, Failure> {
    let loads = loads::parse(&options.loads)?;
    let given: Vec<&String> = [&options.a, &options.b].into_iter().chain(&options.c).collect();
    let parse = |(text, side): (&&String, &str)| Subject::parse(text, &format!("--{side}"), options.members);
    let subjects = given.iter().zip(SIDES).map(parse).collect::<Result<Vec<_>, _>>()?;
    let directory = options.dir.clone().unwrap_or_else(std::env::temp_dir);
    let mut table = Table::new(&given, &loads);
    for round in 0..options.rounds {
        for (number, load) in loads.iter().enumerate() {
            let mut reports = BTreeMap::new();
            // Who comes first changes, so that it is nobody's advantage.
            for side in (0..subjects.len()).map(|nth| if round % 2 == 0 { nth } else { subjects.len() - 1 - nth }) {
                match one(&subjects[side], options.members, load, &directory, interrupt).await {
                    Ok(report) if !interrupt.is_pressed() => {
                        note!("round {} {} {}: {:.0} operations/s", round + 1, SIDES[side], load.name, report.rate());
                        reports.insert(side, report);
                    }
                    Ok(_) | Err(Failure::Interrupted) if !table.is_empty() => return Ok(table),
                    Ok(_) => return Err(Failure::Interrupted),
                    Err(failure) => return Err(failure),
                }
            }
            table.add(number, &reports.into_values().collect::<Vec<_>>());
        }
    }
    Ok(table)
}

/// One load on one of the two.
async fn one(
    subject: &Subject,
    members: u16,
    load: &Named,
    directory: &Path,
    interrupt: &mut Interrupt,
) -> Result<Report, Failure> {
    let command = match subject {
        Subject::Running(hosts) if load.options.kill_leader => {
            let why =
                format!("--kill-leader: {hosts} runs already; it is for members that are started here, by a command");
            return Err(Failure::Usage(why));
        }
        Subject::Running(hosts) => {
            return measure(&Load { connect: hosts.clone(), ..load.options.clone() }, interrupt).await;
        }
        Subject::Command(command) => command,
    };
    let mut server = interrupt.or(Server::start(command, members, directory)).await?;
    let (connect, server_pid, began) = (server.hosts(), server.pids(), Arc::default());
    let options = Load { connect, server_pid, leaves_all: true, began, ..load.options.clone() };
    let mut report = if options.kill_leader {
        measure_without_leader(&mut server, &options, interrupt).await?
    } else {
        measure(&options, interrupt).await.map_err(|failure| server.explain(failure))?
    };
    if options.znodes.is_some() && !interrupt.is_pressed() {
        report.restart = Some(interrupt.or(server.restart()).await?);
    }
    Ok(report)
}

/// Measures while the leader is killed in the middle.
async fn measure_without_leader(
    server: &mut Server,
    options: &Load,
    interrupt: &mut Interrupt,
) -> Result<Report, Failure> {
    let half = async {
        options.began.notified().await;
        tokio::time::sleep(Duration::from_secs(options.seconds) / 2).await;
    };
    let mut measured = pin!(measure(options, interrupt));
    tokio::select! {
        // It ends before the middle when it fails or is interrupted.
        report = &mut measured => return report,
        killed = server.kill_leader_after(half) => killed?,
    }
    measured.await
}
