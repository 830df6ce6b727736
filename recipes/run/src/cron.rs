//! The subcommand `cron`, which runs a command for each tick of a schedule.

use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use menagerie_recipes::schedule::{Schedule, ScheduleOverlapPolicy, ScheduleTick, TimeZone};
use menagerie_recipes::{Error, HandlerError};
use rustix::process::Signal;
use tokio::sync::{broadcast, watch};
use tokio::time::{Instant, sleep};

use crate::error::{MenagerieRunCliError, SubcommandResult, exit_code};
use crate::job::{
    ChildCommandLine, PATH_VARIABLE, PreparedChildCommand, RunningChildCommand, STOP_TIMEOUT, TOKEN_VARIABLE,
};
use crate::session::SyncHeartbeatSession;
use crate::signals::{ForwardedSignals, is_shutdown};
use crate::values;

/// The number of signals that can wait to be forwarded to a run.
const MAX_PENDING_SIGNALS: usize = 16;

/// The maximum number of times that one leader restarts a tick's command after outages, so that a command that stalls
/// its host cannot block the schedule.
const MAX_RESTARTS: u32 = 2;

/// The options of `cron`.
#[derive(Debug, clap::Args)]
pub(crate) struct CronCliOptions {
    /// The znode of the schedule
    #[arg(value_parser = values::znode_path)]
    path: String,

    /// The five fields of crontab in quotes, optionally after a field for seconds, or a name such as @daily
    #[arg(value_name = "EXPR", value_parser = expression)]
    expression: String,

    /// The time zone of the expression, such as Europe/Berlin; the default is UTC
    #[arg(long, value_name = "ZONE", value_parser = TimeZone::get)]
    time_zone: Option<TimeZone>,

    /// The policy for a tick that is due while an earlier run is active
    #[arg(long, value_enum, value_name = "POLICY", default_value_t = OverlapPolicyArg::Forbid)]
    overlap: OverlapPolicyArg,

    /// Record a tick as missed if it cannot start within this time
    #[arg(long, value_name = "DURATION", value_parser = values::positive_duration)]
    starting_deadline: Option<Duration>,

    /// Stop a run that takes longer than this, with SIGTERM and after ten seconds SIGKILL
    #[arg(long, value_name = "DURATION", value_parser = values::positive_duration)]
    timeout: Option<Duration>,

    /// Run a tick again after a crash, a lost leadership or an outage; a failed run is never repeated
    #[arg(long)]
    retry_interrupted: bool,

    #[command(flatten)]
    pub(crate) command: ChildCommandLine,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum OverlapPolicyArg {
    Forbid,
    Allow,
    Replace,
}

/// Validates a cron expression, so that a mistake is reported before connecting.
fn expression(text: &str) -> Result<String, Error> {
    Schedule::at("/schedule", text).map(|_| text.to_owned())
}

impl CronCliOptions {
    fn schedule(&self) -> Result<Schedule, Error> {
        let overlap = match self.overlap {
            OverlapPolicyArg::Forbid => ScheduleOverlapPolicy::Forbid,
            OverlapPolicyArg::Allow => ScheduleOverlapPolicy::Allow,
            OverlapPolicyArg::Replace => ScheduleOverlapPolicy::Replace,
        };
        let mut schedule = Schedule::at(&self.path, &self.expression)?
            .id(values::process_name())
            .time_zone(self.time_zone.clone().unwrap_or(TimeZone::UTC))
            .overlap(overlap)
            .stop_grace(STOP_TIMEOUT);
        if let Some(deadline) = self.starting_deadline {
            schedule = schedule.starting_deadline(deadline);
        }
        Ok(if self.retry_interrupted { schedule.retry_interrupted() } else { schedule })
    }
}

pub(crate) async fn cron(
    options: &CronCliOptions,
    session: &SyncHeartbeatSession,
    signals: &mut ForwardedSignals,
) -> SubcommandResult {
    let schedule = options.schedule()?.on(&session.client);
    let forwarded = broadcast::Sender::new(MAX_PENDING_SIGNALS);
    let (shutdown, mut requested) = watch::channel(());
    let requested = async move { requested.changed().await.unwrap_or(()) };
    let mut running =
        pin!(schedule.run_until(requested, |tick| run_tick(options, session, tick, forwarded.subscribe())));
    loop {
        tokio::select! {
            // Poll `signals` first. A pending signal is then queued before a command starts, so `run_tick` can
            // recognize it as older than that command.
            biased;
            signal = signals.recv() => {
                let is_idle = forwarded.send(signal).is_err();
                if is_shutdown(signal) || (is_idle && signal == Signal::HUP) {
                    shutdown.send_replace(());
                }
            }
            ended = &mut running => return ended.map(|()| 0).map_err(MenagerieRunCliError::from),
        }
    }
}

/// Runs the command for one tick.
///
/// The schedule restarts a run only in a new leadership. The leadership can survive an outage that stops the command,
/// so this function restarts the command in that case.
async fn run_tick(
    options: &CronCliOptions,
    session: &SyncHeartbeatSession,
    tick: ScheduleTick,
    mut signals: broadcast::Receiver<Signal>,
) -> Result<(), HandlerError> {
    let mut restarts_left = if options.retry_interrupted { MAX_RESTARTS } else { 0 };
    loop {
        let mut command = options.command.build();
        command.stdin(Stdio::null()).env(PATH_VARIABLE, &options.path);
        command.env("MENAGERIE_TICK", tick.scheduled().to_string());
        command.env(TOKEN_VARIABLE, tick.token().number().to_string());
        let prepared = PreparedChildCommand::new(command).await?;
        tokio::select! {
            biased;
            () = tick.stop_requested() => return Err("the run was stopped before the command started".into()),
            _ = tick.lost() => return Err("the leadership was lost before the command started".into()),
            // `signals` is subscribed only after the tick's start has been written to the server, so it lacks a
            // shutdown signal that arrived during that write. Check the schedule's shutdown state too.
            () = tick.shutdown_requested() => return Err("the runner shut down before the command started".into()),
            () = session.confirm() => {}
        }
        let mut job = prepared.spawn()?;
        // The queued signals arrived before this command started, and could kill it before it installs its handlers.
        // Only a shutdown still applies to it.
        while !signals.is_empty() {
            if let Ok(signal) = signals.try_recv()
                && is_shutdown(signal)
            {
                job.signal(signal);
            }
        }
        let doubt = tokio::select! {
            biased;
            doubt = session.doubt_or(tick.lost()) => doubt,
            result = wait_or_stop(&mut job, &tick, options.timeout, &mut signals) => return result,
        };
        if let Some(status) = job.status_if_finished(doubt.kill_at).await {
            return check_status(status);
        }
        // A command that was already being stopped, for example after its timeout, must not run again.
        let was_shutting_down = job.is_shutting_down();
        job.stop(doubt.kill_at).await;
        if restarts_left == 0 || was_shutting_down || tick.lost().loss().is_some() {
            return Err(format!("the command was stopped: {}", doubt.reason).into());
        }
        restarts_left -= 1;
        note!("stopped the command: {}; its tick will run again", doubt.reason);
    }
}

/// Forwards signals until the command exits, and fails unless its exit code is 0. Stops the command after `limit`, or
/// when the schedule asks the run to stop because the next tick replaces it or the leadership has ended.
async fn wait_or_stop(
    job: &mut RunningChildCommand,
    tick: &ScheduleTick,
    limit: Option<Duration>,
    signals: &mut broadcast::Receiver<Signal>,
) -> Result<(), HandlerError> {
    let mut timed_out = pin!(sleep(limit.unwrap_or_default()));
    let reason = loop {
        tokio::select! {
            biased;
            () = tick.stop_requested() => break "the command was stopped",
            Ok(signal) = signals.recv() => job.signal(signal),
            status = job.wait() => return check_status(status?),
            () = &mut timed_out, if limit.is_some() => break "the command timed out",
        }
    };
    if job.has_exited() {
        // Only the command's children remain, and `wait` kills them within seconds.
        return check_status(job.wait().await?);
    }
    job.stop(Instant::now() + STOP_TIMEOUT).await;
    job.wait().await?;
    Err(reason.into())
}

fn check_status(status: ExitStatus) -> Result<(), HandlerError> {
    match exit_code(status) {
        0 => Ok(()),
        code => Err(format!("the command exited with {code}").into()),
    }
}
