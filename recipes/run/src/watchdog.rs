//! The watchdog: a second process that kills the command if the runner dies, even by SIGKILL.
//!
//! The watchdog starts first and leads the process group that the command then joins, so it supervises the command
//! from the start. Its standard input is a pipe from the runner, which the kernel closes when the runner dies. Linux's
//! parent-death signal cannot replace it, because that signal does not reach the command's own children.
//!
//! The command may move to a process group of its own, so the runner sends its id through the pipe. The runner can die
//! before that, so on Linux the watchdog then finds the command by a marker in its environment. Reporting the id from
//! `pre_exec` would make the standard library use `execvp`, which runs an empty or invalid program as a script.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::process::Stdio;

use rustix::process::{self, Pid, Signal};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};

use crate::error::{MenagerieRunCliError, SubcommandResult};
use crate::processes::{MARKER_VARIABLE, ProcfsProcessList, kill_groups};
use crate::signals::ForwardedSignals;

/// The first argument of a watchdog process.
pub(crate) const ARGUMENT: &str = "--watchdog";
/// Limits the size of `MARKER_VARIABLE` for a job that keeps rescheduling itself with its environment, as with `at(1)`.
const MAX_MARKERS: usize = 64;

/// The runner's handle to a watchdog process. Dropping it makes the watchdog kill the process group.
pub(crate) struct ProcessGroupWatchdog {
    process: Child,
    /// The id of the watchdog and of its process group.
    pub(crate) pid: Pid,
    /// The command's marker. It is random, because a process id could be that of an earlier watchdog.
    pub(crate) marker: String,
}

impl ProcessGroupWatchdog {
    /// Starts a watchdog, and waits until signals to its process group no longer end it.
    pub(crate) async fn start() -> io::Result<Self> {
        // Unlike the program's path, this link stays valid after an upgrade has replaced the file.
        let link = PathBuf::from("/proc/self/exe");
        let mut command = Command::new(if link.exists() { link } else { std::env::current_exe()? });
        // Use a different process name, or `pkill -9 -f menagerie-run` would kill the watchdog together with the runner
        // and leave the command running.
        command.arg0("run-watchdog").arg(ARGUMENT).process_group(0);
        let marker = format!("{:016x}", RandomState::new().hash_one(0));
        command.env(MARKER_VARIABLE, with_inherited_markers(&marker));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let pid = pid_of(&process)?;
        process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?.read_u8().await?;
        Ok(ProcessGroupWatchdog { process, pid, marker })
    }

    /// Starts `command` in the watchdog's process group.
    pub(crate) fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        command.env(MARKER_VARIABLE, with_inherited_markers(&self.marker)).process_group(self.pid.as_raw_pid()).spawn()
    }

    /// Makes the watchdog also kill `groups`. The first id that it receives must be the command's; the later ones are
    /// nested groups.
    pub(crate) fn add(&self, groups: &[Pid]) {
        let Some(pipe) = &self.process.stdin else { return };
        for group in groups {
            // A write this short is atomic, and the pipe is non-blocking. The write fails only if the pipe is full or
            // the watchdog is dead, for example because the command has killed its process group.
            let _ = rustix::io::write(pipe, format!("{}\n", group.as_raw_pid()).as_bytes());
        }
    }
}

/// Returns the value of `MARKER_VARIABLE` for a command: `marker`, followed by the markers that this process inherited.
///
/// If another `menagerie-run` started this one, it may kill this process and its watchdog together. It then needs its
/// own marker in the environment of the command's processes to find them. Only the first `MAX_MARKERS` markers are
/// kept.
fn with_inherited_markers(marker: &str) -> String {
    let inherited = std::env::var(MARKER_VARIABLE).unwrap_or_default();
    std::iter::once(marker).chain(inherited.split_terminator(',')).take(MAX_MARKERS).collect::<Vec<_>>().join(",")
}

pub(crate) fn pid_of(child: &Child) -> io::Result<Pid> {
    child.id().and_then(|id| Pid::from_raw(id as i32)).ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Runs the watchdog process. Must be called inside a runtime.
pub(crate) fn run() -> SubcommandResult {
    if process::getpgrp() != process::getpid() {
        return Err(MenagerieRunCliError::usage(format_args!("{ARGUMENT} is for internal use")));
    }
    let _forwarded = ForwardedSignals::install()?;
    io::stdout().write_all(b"\n").map_err(MenagerieRunCliError::io("notify the runner"))?;
    let mut input = String::new();
    // Block until the runner closes the pipe or dies. A read error is treated in the same way.
    let _ = io::stdin().read_to_string(&mut input);
    let mut ids = input.lines().filter_map(|line| Pid::from_raw(line.parse::<i32>().ok().filter(|pid| *pid > 1)?));
    let (watchdog, markers) = (process::getpid(), std::env::var(MARKER_VARIABLE).unwrap_or_default());
    let list = || ProcfsProcessList::all(markers.split(',').next().unwrap_or_default());
    let commands = ids.next().map_or_else(|| list().possible_commands(watchdog), |command| vec![command]);
    kill_groups(list, |_| (), &[vec![watchdog], commands].concat(), &ids.collect::<Vec<_>>(), watchdog);
    process::kill_current_process_group(Signal::KILL)
        .map_err(|error| MenagerieRunCliError::io("kill the command")(error.into()))?;
    Ok(0)
}
