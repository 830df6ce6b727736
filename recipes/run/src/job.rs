//! Runs the user's command in its own process group, and stops that group.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use menagerie_core::security::kerberos::KerberosEnvVars;
use menagerie_recipes::Bytes;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::MenagerieRunCliError;
use crate::processes::{ProcfsProcessList, kill_groups};
use crate::session::CommandStopDeadline;
use crate::signals::{ForwardedSignals, is_shutdown};
use crate::watchdog::{ProcessGroupWatchdog, pid_of};

/// The time between SIGTERM and SIGKILL for a command that is replaced, is cancelled or has timed out.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the command's children may outlive it after a shutdown signal. A shell script exits at once on SIGTERM,
/// while the programs that it started are still cleaning up.
const CHILDREN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the command's children may outlive it if there was no shutdown signal. After `exec > >(tee log)` in a
/// script, `tee` may still be writing the script's output.
pub(crate) const OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);
/// The age below which a command's processes are searched for only among recent process ids. It is too short for the
/// ids to go through a whole cycle.
const MAX_SHORT_RUN: Duration = Duration::from_millis(250);
const CHILDREN_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The environment variable that gives the command its fencing token.
pub(crate) const TOKEN_VARIABLE: &str = "MENAGERIE_TOKEN";
/// The environment variable that gives the command the znode path from the command line.
pub(crate) const PATH_VARIABLE: &str = "MENAGERIE_PATH";

/// The user's command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ChildCommandLine {
    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    words: Vec<OsString>,
}

impl ChildCommandLine {
    pub(crate) fn build(&self) -> Command {
        let mut command = Command::new(self.words.first().cloned().unwrap_or_default());
        command.args(self.words.iter().skip(1));
        KerberosEnvVars::restore_for(command.as_std_mut());
        // The command is not in the foreground process group, so reading the terminal would suspend it.
        if io::stdin().is_terminal() {
            command.stdin(Stdio::null());
        }
        command
    }

    /// Fails if the program is missing or not executable, without running it.
    pub(crate) fn check_executable(&self) -> Result<(), MenagerieRunCliError> {
        let name = self.words.first().cloned().unwrap_or_default();
        let program = name.to_string_lossy().into_owned();
        let files: Vec<PathBuf> = if program.contains('/') {
            vec![PathBuf::from(name)]
        } else {
            // Without `PATH`, the C library searches its own default directories, so skip the check.
            let Some(directories) = std::env::var_os("PATH") else { return Ok(()) };
            std::env::split_paths(&directories).map(|directory| directory.join(&name)).collect()
        };
        if files.iter().any(|file| file.is_file() && access(file.as_path(), Access::EXEC_OK).is_ok()) {
            return Ok(());
        }
        let errno = if files.iter().any(|file| file.exists()) { Errno::ACCESS } else { Errno::NOENT };
        Err(MenagerieRunCliError::Spawn { program, source: errno.into() })
    }
}

/// A running command. Dropping it kills the command and its process group.
pub(crate) struct RunningChildCommand {
    child: Child,
    pid: Pid,
    watchdog: ProcessGroupWatchdog,
    started: Instant,
    /// The process groups that the command's descendants have created. Updated only when the job ends or is stopped.
    nested: Vec<Pid>,
    /// The time at which the remaining processes are killed. Set when the command has exited.
    children_deadline: Option<Instant>,
    is_shutting_down: bool,
    is_killed: bool,
}

/// A command that has not started yet, and its running watchdog.
///
/// Starting the watchdog takes time, so a caller checks its lock and its session between `new` and `spawn`.
pub(crate) struct PreparedChildCommand {
    command: Command,
    watchdog: ProcessGroupWatchdog,
    /// The time just before the watchdog started.
    started: Instant,
}

impl PreparedChildCommand {
    pub(crate) async fn new(command: Command) -> Result<Self, MenagerieRunCliError> {
        let started = Instant::now();
        let watchdog =
            ProcessGroupWatchdog::start().await.map_err(MenagerieRunCliError::io("start the watchdog process"))?;
        Ok(PreparedChildCommand { command, watchdog, started })
    }

    pub(crate) fn spawn(self) -> Result<RunningChildCommand, MenagerieRunCliError> {
        let PreparedChildCommand { mut command, watchdog, started } = self;
        let program = command.as_std().get_program().to_string_lossy().into_owned();
        let child = watchdog.spawn(&mut command).map_err(|source| MenagerieRunCliError::Spawn { program, source })?;
        let pid = pid_of(&child).map_err(MenagerieRunCliError::io("find the command's process"))?;
        watchdog.add(&[pid]);
        Ok(RunningChildCommand {
            child,
            pid,
            watchdog,
            started,
            nested: Vec::new(),
            children_deadline: None,
            is_shutting_down: false,
            is_killed: false,
        })
    }
}

impl RunningChildCommand {
    /// Starts a command that does not depend on a lock or on the session.
    ///
    /// A signal that has already arrived is not forwarded, because the command has had no time to install a handler.
    pub(crate) async fn start(command: Command, signals: &mut ForwardedSignals) -> Result<Self, MenagerieRunCliError> {
        let prepared = PreparedChildCommand::new(command).await?;
        // Yield, so that the runtime dispatches the pending signals.
        signals.unless_interrupted(tokio::task::yield_now()).await?;
        prepared.spawn()
    }

    /// Returns a future that writes `input` to the command's piped standard input, and closes it.
    pub(crate) fn feed(&mut self, input: Bytes) -> impl Future<Output = ()> + Send + use<> {
        let pipe = self.child.stdin.take();
        async move {
            if let Some(mut pipe) = pipe {
                // A command need not read its input.
                let _ = pipe.write_all(&input).await;
            }
        }
    }

    pub(crate) fn take_stdout(&mut self) -> Option<ChildStdout> {
        self.child.stdout.take()
    }

    /// Returns `true` if the command has been sent a signal that asks it to exit.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.is_shutting_down
    }

    /// Returns `true` if [`wait`](RunningChildCommand::wait) saw the command exit before this runner sent SIGKILL. The
    /// command's children may still be running.
    pub(crate) fn has_exited(&self) -> bool {
        self.children_deadline.is_some()
    }

    /// Returns the watchdog's process group, in which the command starts, and the command's own group. The second
    /// exists only if the command has created it, as `timeout(1)` does.
    fn groups(&self) -> [Pid; 2] {
        [self.watchdog.pid, self.pid]
    }

    /// Returns a list that includes all processes of the job.
    fn processes(&self) -> ProcfsProcessList {
        if self.started.elapsed() < MAX_SHORT_RUN {
            ProcfsProcessList::since(self.watchdog.pid, &self.watchdog.marker)
        } else {
            ProcfsProcessList::all(&self.watchdog.marker)
        }
    }

    /// Sends `signal` to the command's process groups. Only SIGKILL also goes to the groups that its descendants have
    /// created. Does nothing once SIGKILL has been sent.
    pub(crate) fn signal(&mut self, signal: Signal) {
        // After the kill, the group ids may be reused.
        if self.is_killed {
            return;
        }
        self.is_shutting_down |= is_shutdown(signal);
        self.is_killed = signal == Signal::KILL;
        if self.is_killed {
            // If the runner dies during the kill, a group that the watchdog cannot find would stay suspended.
            let report = |nested: &[Pid]| self.watchdog.add(nested);
            kill_groups(|| self.processes(), report, &self.groups(), &self.nested, self.watchdog.pid);
        } else if is_shutdown(signal) {
            // Some nested groups can be found only through their parents, which the signal may end. So list them first.
            self.nested = self.processes().nested_groups(&self.groups(), &self.nested);
        }
        signal_groups(&self.groups(), signal);
    }

    /// Waits for the command to exit, gives its remaining processes a few seconds to exit too, and then kills them.
    /// Cancel safe.
    pub(crate) async fn wait(&mut self) -> Result<ExitStatus, MenagerieRunCliError> {
        let status = self.child.wait().await.map_err(MenagerieRunCliError::io("wait for the command"))?;
        if self.is_killed {
            return Ok(status);
        }
        let mut processes = self.processes();
        self.nested = processes.nested_groups(&self.groups(), &self.nested);
        if self.children_deadline.is_none() && self.is_shutting_down {
            // The nested groups were not signalled while the command ran, so that it could stop them in its own order.
            signal_groups(&self.nested, Signal::TERM);
        }
        let limit = if self.is_shutting_down { CHILDREN_TIMEOUT } else { OUTPUT_TIMEOUT };
        let deadline = *self.children_deadline.get_or_insert(Instant::now() + limit);
        while Instant::now() < deadline
            && processes.has_members(&[&self.groups()[..], &self.nested].concat(), self.watchdog.pid)
        {
            sleep(CHILDREN_POLL_INTERVAL).await;
            processes = self.processes();
            self.nested = processes.nested_groups(&self.groups(), &self.nested);
        }
        self.signal(Signal::KILL);
        Ok(status)
    }

    /// If the command has already exited without a shutdown signal, waits for its remaining processes, which may be
    /// writing its output, and returns its status. Returns `None` otherwise, or if the wait passes `deadline`.
    pub(crate) async fn status_if_finished(&mut self, deadline: Instant) -> Option<ExitStatus> {
        if self.is_shutting_down || !matches!(self.child.try_wait(), Ok(Some(_))) {
            return None;
        }
        timeout_at(deadline, self.wait()).await.ok()?.ok()
    }

    /// Sends SIGTERM, and SIGKILL at `deadline` unless all processes have exited by then.
    pub(crate) async fn stop(&mut self, deadline: Instant) {
        self.signal(Signal::TERM);
        let _ = timeout_at(deadline, self.wait()).await;
        self.signal(Signal::KILL);
    }

    /// Forwards signals until the command exits. Cancel safe.
    pub(crate) async fn forward_signals(
        &mut self,
        signals: &mut ForwardedSignals,
    ) -> Result<ExitStatus, MenagerieRunCliError> {
        loop {
            tokio::select! {
                biased;
                signal = signals.recv() => self.signal(signal),
                status = self.wait() => return status,
            }
        }
    }

    /// Forwards signals until the command exits. Stops the command if `doubt` resolves first, which means that the
    /// session may be about to expire or the lock is lost. A command that has already exited keeps its status if its
    /// remaining processes end before the session can expire.
    pub(crate) async fn supervise(
        &mut self,
        signals: &mut ForwardedSignals,
        doubt: impl Future<Output = CommandStopDeadline>,
    ) -> Result<ChildCommandOutcome, MenagerieRunCliError> {
        let doubt = tokio::select! {
            biased;
            doubt = doubt => doubt,
            status = self.forward_signals(signals) => return status.map(ChildCommandOutcome::Exited),
        };
        // The session cannot expire before `kill_at`. If this process was paused beyond that time, the command may have
        // exited after another holder had started.
        if let Some(status) = self.status_if_finished(doubt.kill_at).await
            && Instant::now() < doubt.kill_at
        {
            return Ok(ChildCommandOutcome::Exited(status));
        }
        let was_shutting_down = self.is_shutting_down;
        self.stop(doubt.kill_at).await;
        Ok(ChildCommandOutcome::Stopped { reason: doubt.reason, was_shutting_down })
    }
}

impl Drop for RunningChildCommand {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

pub(crate) enum ChildCommandOutcome {
    Exited(ExitStatus),
    /// The runner stopped the command, or did not start it, because the lock or leadership was or might be lost.
    /// `was_shutting_down` is true if the runner had already forwarded a shutdown signal.
    Stopped {
        reason: String,
        was_shutting_down: bool,
    },
}

/// Runs `input`, a future from [`RunningChildCommand::feed`], until `exited` resolves.
///
/// The write may never finish, because a daemon that the command started can keep the pipe open without reading it.
pub(crate) async fn feed_until<T>(input: impl Future<Output = ()>, exited: impl Future<Output = T>) -> T {
    let mut exited = std::pin::pin!(exited);
    tokio::select! {
        outcome = &mut exited => outcome,
        () = input => exited.await,
    }
}

fn signal_groups(groups: &[Pid], signal: Signal) {
    for &group in groups {
        let _ = kill_process_group(group, signal);
        if is_shutdown(signal) {
            // A suspended process cannot handle the signal.
            let _ = kill_process_group(group, Signal::CONT);
        }
    }
}
