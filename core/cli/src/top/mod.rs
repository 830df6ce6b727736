//! `menagerie top`: the load of a whole ensemble and the causes of its slowness, live or as JSON.

mod screen;
mod snapshot;
mod tables;

use std::io::{self, IsTerminal, Write};
use std::mem::DropGuard;
use std::time::Duration;

use ratatui::crossterm::event::{self, Event};
use tokio::sync::{mpsc, watch};
use tokio::time::{Interval, MissedTickBehavior};

use crate::members::{DOWN, EnsembleConnectOptions, EnsemblePoller, PolledMemberStatus, UNKNOWN};
use crate::signals::SignalReceiver;
use crate::text::positive;
use screen::TopViewState;
use snapshot::{EnsembleOverview, TrafficRankingPeriod};

/// The exit code if the terminal cannot be used, the output cannot be written, or a signal prevents the only output.
const EXIT_FAILURE: u8 = 1;
const EXIT_USAGE: u8 = 2;
const EXIT_NO_CONNECTION: u8 = 3;

/// The interval between polls of the members, which update their reports once per second.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

const AFTER_HELP: &str = "\
One member's address is enough to find the others. Without zoo.cfg or --server, uses the first available of: zoo.cfg \
in ZOO_CONF_DIR, MENAGERIE_CONNECT, 127.0.0.1:2181. If standard output is not a terminal, prints once and exits.

Exit codes: 0 success, with or without findings, 1 cannot write the output, or interrupted before printing once, \
2 bad arguments, 3 no server answered.";

/// The arguments of `menagerie top`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(crate) struct TopCommandOptions {
    #[command(flatten)]
    pub(crate) ensemble: EnsembleConnectOptions,

    /// Time limit for a server's response, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 2000, value_parser = positive::<u64>)]
    timeout: u64,

    /// Rank clients, identities and paths over this period
    #[arg(long, value_enum, default_value_t = TrafficRankingPeriod::Short)]
    window: TrafficRankingPeriod,

    /// Print one JSON document on one line, and exit
    #[arg(long)]
    json: bool,

    /// With --json, print a document every second until interrupted
    #[arg(long, requires = "json")]
    follow: bool,
}

/// Runs `menagerie top` and returns the exit code.
pub(crate) async fn run(options: &TopCommandOptions) -> u8 {
    let mut poller = match options.ensemble.poller() {
        Ok(poller) => poller,
        Err(error) => {
            note!("error: {error}");
            return EXIT_USAGE;
        }
    };
    let mut signals = SignalReceiver::install().unwrap_or_default();
    let is_live = !options.json && io::stdout().is_terminal();
    let show =
        async { if is_live { show_live(&mut poller, options).await } else { print(&mut poller, options).await } };
    let outcome = tokio::select! {
        outcome = show => outcome,
        // A signal is the normal end only for the modes that run until they are interrupted.
        _ = signals.recv() => Ok(if is_live || options.follow { 0 } else { EXIT_FAILURE }),
    };
    poller.close().await;
    match outcome {
        Ok(code) => code,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Err(error) => {
            note!("error: cannot use the terminal or write the output: {error}");
            EXIT_FAILURE
        }
    }
}

async fn print(poller: &mut EnsemblePoller, options: &TopCommandOptions) -> io::Result<u8> {
    let mut ticks = ticks();
    loop {
        ticks.tick().await;
        let members = poller.poll(Duration::from_millis(options.timeout)).await;
        let snapshot = EnsembleOverview::new(&members, options.window);
        let text = if options.json { serde_json::to_string(&snapshot)? + "\n" } else { tables::plain_text(&snapshot) };
        // A full pipe must not block this task, which also handles the signals.
        tokio::task::spawn_blocking(move || io::stdout().write_all(text.as_bytes())).await??;
        if !options.follow {
            let has_answer = members.iter().any(|member| member.role != DOWN && member.role != UNKNOWN);
            return Ok(if has_answer { 0 } else { EXIT_NO_CONNECTION });
        }
    }
}

async fn show_live(poller: &mut EnsemblePoller, options: &TopCommandOptions) -> io::Result<u8> {
    let mut terminal = DropGuard::new(ratatui::try_init().inspect_err(|_| ratatui::restore())?, |_terminal| {
        // During a panic, ratatui's panic hook has already restored the terminal.
        if !std::thread::panicking() {
            ratatui::restore();
        }
    });
    let (sender, mut updates) = watch::channel(Vec::<PolledMemberStatus>::new());
    poller.include_history();
    // Poll concurrently with the key handling, so that a member that hangs does not delay the keys.
    let poll = async {
        let mut ticks = ticks();
        loop {
            ticks.tick().await;
            if sender.send(poller.poll(Duration::from_millis(options.timeout)).await).is_err() {
                return;
            }
        }
    };
    let interact = async {
        let (mut screen, mut members, mut events) = (TopViewState::new(options.window), Vec::new(), read_events());
        loop {
            terminal.draw(|frame| screen.draw(frame, &members))?;
            tokio::select! {
                Ok(()) = updates.changed(), if !screen.is_paused => members.clone_from(&*updates.borrow_and_update()),
                event = events.recv() => match event.transpose()? {
                    Some(Event::Key(key)) if screen.handle_key(key).is_break() => return io::Result::Ok(0),
                    Some(_) => {}
                    None => return Ok(0),
                },
            }
        }
    };
    tokio::select! {
        outcome = interact => outcome,
        () = poll => Ok(0),
    }
}

/// Reads keys and size changes on a blocking thread, which ends with the process.
fn read_events() -> mpsc::Receiver<io::Result<Event>> {
    let (sender, events) = mpsc::channel(16);
    tokio::task::spawn_blocking(move || while sender.blocking_send(event::read()).is_ok() {});
    events
}

fn ticks() -> Interval {
    let mut ticks = tokio::time::interval(REFRESH_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
