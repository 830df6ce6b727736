//! Runs the user's command in its own process group, and stops that group.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use menagerie_recipes::Bytes;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::error::RunError;
use crate::session::Doubt;
use crate::signals::{Signals, is_shutdown};
use crate::watchdog::{Watchdog, pid_of};

/// How long the command's children may outlive it after a shutdown signal.
const CHILDREN_TIMEOUT: Duration = Duration::from_secs(10);
const CHILDREN_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The environment variables for the fencing token, and for the path that was given on the command line.
pub(crate) const TOKEN_VARIABLE: &str = "MENAGERIE_TOKEN";
pub(crate) const PATH_VARIABLE: &str = "MENAGERIE_PATH";

/// The user's command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct CommandLine {
    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    words: Vec<OsString>,
}

impl CommandLine {
    pub(crate) fn build(&self) -> Command {
        let mut command = Command::new(self.words.first().cloned().unwrap_or_default());
        command.args(self.words.iter().skip(1));
        // The command is not in the foreground process group, so reading the terminal would suspend it.
        if io::stdin().is_terminal() {
            command.stdin(Stdio::null());
        }
        command
    }
}

/// A running command. Dropping it kills the command and its process group.
pub(crate) struct Job {
    child: Child,
    pid: Pid,
    watchdog: Watchdog,
    is_shutting_down: bool,
    is_killed: bool,
}

impl Job {
    pub(crate) async fn start(mut command: Command) -> Result<Self, RunError> {
        let watchdog = Watchdog::start().await.map_err(RunError::io("start the watchdog process"))?;
        let program = command.as_std().get_program().to_string_lossy().into_owned();
        let spawned = command.process_group(watchdog.pid.as_raw_pid()).spawn();
        let child = spawned.map_err(|source| RunError::Spawn { program, source })?;
        let pid = pid_of(&child).map_err(RunError::io("find the command's process"))?;
        let mut job = Job { child, pid, watchdog, is_shutting_down: false, is_killed: false };
        job.watchdog.add(pid).await;
        Ok(job)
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

    /// Returns the process groups of the job. The second exists only if the command has created it, as `timeout(1)`
    /// does.
    fn groups(&self) -> [Pid; 2] {
        [self.watchdog.pid, self.pid]
    }

    /// Sends `signal` to the command and its children.
    pub(crate) fn signal(&mut self, signal: Signal) {
        // After the kill, the group ids may be reused.
        if self.is_killed {
            return;
        }
        for group in self.groups() {
            let _ = kill_process_group(group, signal);
            if is_shutdown(signal) {
                // A suspended process cannot handle the signal.
                let _ = kill_process_group(group, Signal::CONT);
            }
        }
        self.is_shutting_down |= is_shutdown(signal);
        self.is_killed = signal == Signal::KILL;
    }

    /// Waits for the command to exit, and kills the processes that it leaves behind. Cancel safe.
    pub(crate) async fn wait(&mut self) -> Result<ExitStatus, RunError> {
        let status = self.child.wait().await.map_err(RunError::io("wait for the command"))?;
        if self.is_shutting_down {
            // A shell script exits at once on SIGTERM, while the programs that it started are still cleaning up.
            let (groups, watchdog) = (self.groups(), self.watchdog.pid);
            let children = async move {
                while has_processes(groups, watchdog) {
                    sleep(CHILDREN_POLL_INTERVAL).await;
                }
            };
            let _ = timeout(CHILDREN_TIMEOUT, children).await;
        }
        self.signal(Signal::KILL);
        Ok(status)
    }

    /// Sends SIGTERM, and SIGKILL at `deadline` unless all processes have exited by then.
    pub(crate) async fn stop(&mut self, deadline: Instant) {
        self.signal(Signal::TERM);
        let _ = timeout_at(deadline, self.wait()).await;
        self.signal(Signal::KILL);
    }

    /// Forwards signals until the command exits. Cancel safe.
    pub(crate) async fn forward_signals(&mut self, signals: &mut Signals) -> Result<ExitStatus, RunError> {
        loop {
            tokio::select! {
                biased;
                signal = signals.recv() => self.signal(signal),
                status = self.wait() => return status,
            }
        }
    }

    /// Forwards signals until the command exits. If `doubt` resolves first, stops the command.
    pub(crate) async fn supervise(
        &mut self,
        signals: &mut Signals,
        doubt: impl Future<Output = Doubt>,
    ) -> Result<JobEnd, RunError> {
        let doubt = tokio::select! {
            biased;
            doubt = doubt => doubt,
            status = self.forward_signals(signals) => return status.map(JobEnd::Exited),
        };
        let was_shutting_down = self.is_shutting_down;
        self.stop(doubt.kill_at).await;
        Ok(JobEnd::Stopped { reason: doubt.reason, was_shutting_down })
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

pub(crate) enum JobEnd {
    Exited(ExitStatus),
    /// The runner stopped the command. `was_shutting_down` is true if it had forwarded a shutdown signal before.
    Stopped {
        reason: String,
        was_shutting_down: bool,
    },
}

/// Returns `true` if `groups` contain a live process other than `watchdog`. Returns `false` without Linux's `/proc`.
#[expect(clippy::disallowed_methods, reason = "reads from procfs")]
fn has_processes(groups: [Pid; 2], watchdog: Pid) -> bool {
    let is_member = |entry: std::fs::DirEntry| {
        let pid: i32 = entry.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        // The state, the parent and the group follow the program's name, which may contain spaces and parentheses.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let state = fields.next()?;
        let group: i32 = fields.nth(1)?.parse().ok()?;
        Some(state != "Z" && pid != watchdog.as_raw_pid() && groups.map(Pid::as_raw_pid).contains(&group))
    };
    std::fs::read_dir("/proc").is_ok_and(|entries| entries.flatten().any(|entry| is_member(entry) == Some(true)))
}
