//! The subcommands `master` and `worker`.

use std::future::pending;
use std::num::NonZeroUsize;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use menagerie_recipes::master_worker::{Master, TaskContext, Worker};
use menagerie_recipes::{Bytes, Error, HandlerError};
use tokio::io::AsyncReadExt;
use tokio::process::ChildStdout;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep};

use crate::error::{MenagerieRunCliError, SubcommandResult, exit_code};
use crate::job::{
    ChildCommandLine, OUTPUT_TIMEOUT, PreparedChildCommand, RunningChildCommand, STOP_TIMEOUT, TOKEN_VARIABLE,
    feed_until,
};
use crate::session::SyncHeartbeatSession;
use crate::signals::ForwardedSignals;
use crate::tasks::MasterWorkerRootCliOptions;
use crate::values;

/// The maximum size of a command's output, which is about the default size limit of a znode. The worker also rejects a
/// smaller output if the task's result record does not fit into one request.
const MAX_OUTPUT_BYTES: usize = 1 << 20;
/// The exit code with which a command fails its task without a retry: `EX_DATAERR` in `sysexits.h`.
const EXIT_PERMANENT_FAILURE: u8 = 65;

/// The options of `worker`.
#[derive(Debug, clap::Args)]
pub(crate) struct TaskWorkerCliOptions {
    /// The kind of task to execute
    #[arg(value_parser = values::word)]
    kind: String,

    /// The number of commands to run at a time
    #[arg(short = 'j', long, value_name = "N", default_value = "1", value_parser = values::positive::<NonZeroUsize>)]
    concurrency: NonZeroUsize,

    /// The worker's name; the default consists of the host name, the process id and a random suffix
    #[arg(long, value_parser = values::word)]
    name: Option<String>,

    /// How long running commands may take to finish after a shutdown signal
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = values::duration)]
    grace_period: Duration,

    #[command(flatten)]
    cluster: MasterWorkerRootCliOptions,

    #[command(flatten)]
    pub(crate) command: ChildCommandLine,
}

pub(crate) async fn master(
    cluster: &MasterWorkerRootCliOptions,
    session: &SyncHeartbeatSession,
    signals: &mut ForwardedSignals,
) -> SubcommandResult {
    let (shutdown, requested) = oneshot::channel();
    let master = Master::new().on(&session.client).root(&cluster.root);
    run_until_signal(master.run_until(requested).boxed_local(), shutdown, signals).await
}

pub(crate) async fn worker(
    options: &TaskWorkerCliOptions,
    session: &SyncHeartbeatSession,
    signals: &mut ForwardedSignals,
) -> SubcommandResult {
    let mut worker = Worker::new().on(&session.client).root(&options.cluster.root);
    if let Some(name) = &options.name {
        worker = worker.name(name);
    }
    let (failures, mut failed) = mpsc::channel(1);
    let stop = Arc::new(Notify::new());
    let executor = TaskCommandRunner {
        command: options.command.clone(),
        session: session.clone(),
        failures,
        stop: Arc::clone(&stop),
    };
    let worker = worker
        .concurrency(options.concurrency.get())
        .grace_period(options.grace_period)
        .handle_raw(&options.kind, move |input, context| executor.execute(input, context));
    let (shutdown, requested) = oneshot::channel();
    let requested = async move {
        tokio::select! {
            _ = requested => {}
            () = stop.notified() => {}
        }
    };
    let mut outcome = run_until_signal(worker.run_until(requested).boxed_local(), shutdown, signals).await;
    if matches!(outcome, Err(MenagerieRunCliError::Interrupted(_))) {
        return outcome;
    }
    // Wait even after an error, because exiting kills the commands. The channel closes when the last one has ended.
    while let Some(error) = signals.unless_interrupted(failed.recv()).await? {
        outcome = outcome.and(Err(error));
    }
    outcome
}

/// Runs `service`. The first SIGINT, SIGQUIT, SIGTERM or SIGHUP requests a graceful `shutdown`, and the second cancels
/// the service.
async fn run_until_signal(
    mut service: LocalBoxFuture<'_, Result<(), Error>>,
    shutdown: oneshot::Sender<()>,
    signals: &mut ForwardedSignals,
) -> SubcommandResult {
    if let Ok(ended) = signals.unless_interrupted(&mut service).await {
        ended?;
    } else {
        let _ = shutdown.send(());
        signals.unless_interrupted(service).await??;
    }
    Ok(0)
}

/// The task handler of the `worker` subcommand. It runs the user's command as a child process for each task attempt,
/// with the task's input on standard input, and returns the standard output as the result.
#[derive(Clone)]
struct TaskCommandRunner {
    command: ChildCommandLine,
    session: SyncHeartbeatSession,
    /// Reports that the command cannot be started. Each running command keeps a clone of this sender, so the channel
    /// stays open until the last command has ended.
    failures: mpsc::Sender<MenagerieRunCliError>,
    /// Requests the shutdown of the worker.
    stop: Arc<Notify>,
}

impl TaskCommandRunner {
    /// Runs one attempt. The command is stopped if the session might be about to expire. If the session survives, the
    /// command runs again within the same attempt, so that the outage does not count as a failure.
    async fn execute(self, input: Bytes, context: TaskContext) -> Result<Bytes, HandlerError> {
        // If the session expires, the worker cancels the attempt.
        while !context.is_cancelled() {
            if let Some(output) = self.clone().run_command(input.clone(), &context).await? {
                return Ok(output);
            }
        }
        Err("the attempt was cancelled".into())
    }

    /// Runs the command once. Returns `None` if the attempt was cancelled before the command started, or if the command
    /// was stopped because the session might be about to expire.
    ///
    /// The worker cancels an attempt by dropping this future. The command is therefore supervised in a spawned task,
    /// which outlives the future and can stop the command gracefully.
    #[expect(clippy::disallowed_methods, reason = "`worker` waits until the task has dropped `failures`")]
    async fn run_command(self, input: Bytes, context: &TaskContext) -> Result<Option<Bytes>, HandlerError> {
        let mut command = self.command.build();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).env(TOKEN_VARIABLE, context.token().number().to_string());
        command.env("MENAGERIE_TASK", context.task()).env("MENAGERIE_ATTEMPT", context.attempt().to_string());
        let prepared = PreparedChildCommand::new(command).await;
        self.session.confirm().await;
        if context.is_cancelled() {
            return Ok(None);
        }
        let job = match prepared.and_then(PreparedChildCommand::spawn) {
            Ok(job) => job,
            Err(error) => {
                // A command that cannot start is this worker's fault, not the task's. Shut the worker down, which
                // returns the task to the master without using up an attempt. `mark_unstarted` makes that happen
                // without waiting for the grace period, during which the task could time out.
                context.mark_unstarted();
                let _ = self.failures.try_send(error);
                self.stop.notify_one();
                return pending().await;
            }
        };
        // If the worker drops this future, `_attempt` is dropped too, which makes the spawned task stop the command.
        let (_attempt, cancelled) = watch::channel(());
        tokio::spawn(self.supervise(job, input, cancelled)).await?
    }

    async fn supervise(
        self,
        job: RunningChildCommand,
        input: Bytes,
        mut cancelled: watch::Receiver<()>,
    ) -> Result<Option<Bytes>, HandlerError> {
        let finished = Box::pin(run_job(job, input, &self.session, cancelled.clone()));
        // Even SIGKILL may not end the command, for example if it runs as another user.
        let abandoned = async {
            let _ = cancelled.changed().await;
            sleep(STOP_TIMEOUT).await;
        };
        tokio::select! {
            result = finished => result,
            () = abandoned => Err("the attempt was cancelled".into()),
        }
    }
}

/// Waits for the command to exit. Stops it once the sender of `cancelled` is dropped.
async fn wait_or_stop(
    job: &mut RunningChildCommand,
    mut cancelled: watch::Receiver<()>,
) -> Result<ExitStatus, MenagerieRunCliError> {
    tokio::select! {
        biased;
        _ = cancelled.changed() => {}
        status = job.wait() => return status,
    }
    job.stop(Instant::now() + STOP_TIMEOUT).await;
    job.wait().await
}

/// Passes `input` to the command, and returns its output. Stops it and returns `None` if the session is in doubt.
async fn run_job(
    mut job: RunningChildCommand,
    input: Bytes,
    session: &SyncHeartbeatSession,
    cancelled: watch::Receiver<()>,
) -> Result<Option<Bytes>, HandlerError> {
    let (running, ended) = oneshot::channel();
    let (input, output) = (job.feed(input), read_output(job.take_stdout(), ended));
    let exited = async {
        let _running = running;
        let doubt = tokio::select! {
            biased;
            doubt = session.doubt() => doubt,
            status = wait_or_stop(&mut job, cancelled) => return Some(status),
        };
        if let Some(status) = job.status_if_finished(doubt.kill_at).await {
            return Some(Ok(status));
        }
        job.stop(doubt.kill_at).await;
        note!("stopped a command: {}; its task will run again unless it was cancelled", doubt.reason);
        None
    };
    let (output, status) = tokio::join!(output, feed_until(input, exited));
    let Some(status) = status else { return Ok(None) };
    let output = output?;
    match exit_code(status?) {
        0 => Ok(Some(output)),
        code @ EXIT_PERMANENT_FAILURE => Err(HandlerError::permanent(format!("the command exited with {code}"))),
        code => Err(format!("the command exited with {code}").into()),
    }
}

/// Reads the command's output. Closes the pipe if the output is too large, so that the command gets SIGPIPE.
///
/// The sender of `ended` is dropped when the command has ended. Reading stops `OUTPUT_TIMEOUT` later, because a daemon
/// that the command has started can keep the pipe open indefinitely.
async fn read_output(pipe: Option<ChildStdout>, ended: oneshot::Receiver<()>) -> Result<Bytes, HandlerError> {
    let mut output = Vec::new();
    if let Some(pipe) = pipe {
        let mut pipe = pipe.take(MAX_OUTPUT_BYTES as u64 + 1);
        let timed_out = async {
            let _ = ended.await;
            sleep(OUTPUT_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            read = pipe.read_to_end(&mut output) => {
                read?;
            }
            () = timed_out => note!("a daemon keeps the command's standard output open; redirect the daemon's output"),
        }
    }
    if output.len() > MAX_OUTPUT_BYTES {
        return Err(HandlerError::permanent("the output exceeds 1 MiB; store it elsewhere and print its location"));
    }
    Ok(output.into())
}
