//! Starts and signals processes, and reads their resource usage from Linux's `/proc`.

use std::fs::{self, File};
use std::io;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use super::{requirement, wait};

/// A child process that is killed on drop.
#[derive(Debug)]
pub struct KillOnDrop(pub Child);

impl Deref for KillOnDrop {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for KillOnDrop {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // The process may have exited already. SIGKILL also ends a paused process.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A restartable background process whose output is appended to `server.log` in its working directory. It is killed on
/// drop.
#[derive(Debug)]
pub(crate) struct RestartableProcess {
    home: PathBuf,
    child: Option<KillOnDrop>,
}

impl RestartableProcess {
    pub(crate) fn new(home: PathBuf) -> Self {
        RestartableProcess { home, child: None }
    }

    pub(crate) fn start(&mut self, mut command: Command) -> io::Result<()> {
        let log = File::options().create(true).append(true).open(self.home.join("server.log"))?;
        command.current_dir(&self.home).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.child = Some(KillOnDrop(command.spawn()?));
        Ok(())
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.as_deref().map(Child::id)
    }

    /// Returns true if Menagerie's log thread is running or waiting for the disk. It sleeps once its queue is empty.
    fn is_writing_log(&self) -> bool {
        let Some(Ok(threads)) = self.pid().map(thread_dirs) else { return false };
        let mut stats = threads.iter().filter_map(|thread| fs::read_to_string(thread.join("stat")).ok());
        stats.any(|stat| stat.contains("(menagerie-log) R") || stat.contains("(menagerie-log) D"))
    }

    /// Returns the output so far, after a short wait for any log lines that the process has queued.
    pub(crate) fn log(&self) -> String {
        let _ = wait::until(Duration::from_secs(2), || !self.is_writing_log());
        String::from_utf8_lossy(&fs::read(self.home.join("server.log")).unwrap_or_default()).into_owned()
    }

    pub(crate) fn log_tail(&self, lines: usize) -> String {
        let log = self.log();
        let all: Vec<&str> = log.lines().collect();
        all[all.len().saturating_sub(lines)..].join("\n")
    }

    pub(crate) fn kill(&mut self) -> io::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Sends SIGTERM and waits for the exit. Returns `None` if the process was not running.
    pub(crate) fn terminate(&mut self, timeout: Duration) -> io::Result<Option<ExitStatus>> {
        let Some(pid) = self.pid() else { return Ok(None) };
        signal(pid, "TERM")?;
        self.wait(timeout).map(Some)
    }

    /// Waits for the exit. After `timeout`, kills the process and fails with `TimedOut`.
    fn wait(&mut self, timeout: Duration) -> io::Result<ExitStatus> {
        if let Some(status) = wait::for_value(timeout, || self.try_wait())? {
            return Ok(status);
        }
        self.kill()?;
        Err(io::Error::new(io::ErrorKind::TimedOut, format!("the server in {} did not exit", self.home.display())))
    }

    /// Returns the exit status if the process has exited since the last call.
    pub(crate) fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        let status = self.child.as_deref_mut().map_or(Ok(None), Child::try_wait)?;
        self.child.take_if(|_| status.is_some());
        Ok(status)
    }
}

/// Sends a signal to the process `pid`. `signal` is a name without the `SIG` prefix, such as `TERM` or `STOP`.
///
/// The standard library can only send `SIGKILL`, and only to a child process.
pub fn signal(pid: u32, signal: &str) -> io::Result<()> {
    // Use the shell builtin, because not every machine has a `kill` executable.
    let status = Command::new("sh").args(["-c", &format!("kill -{signal} {pid}")]).stdin(Stdio::null()).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("kill -{signal} {pid}: {status}"))) }
}

/// Sends `SIGSTOP`, and waits until every thread has stopped. On a busy machine, threads run on for a moment.
pub fn pause(pid: u32) -> io::Result<()> {
    signal(pid, "STOP")?;
    let is_running = |thread: &PathBuf| {
        let status = fs::read_to_string(thread.join("status")).unwrap_or_default();
        ["State:\tR", "State:\tS", "State:\tD"].iter().any(|state| status.contains(state))
    };
    let any_runs = || thread_dirs(pid).is_ok_and(|threads| threads.iter().any(is_running));
    if wait::until(Duration::from_mins(1), || !any_runs()) {
        return Ok(());
    }
    Err(io::Error::other(format!("process {pid} did not stop")))
}

/// Delays every `fdatasync` of process `pid` until the result is dropped. Returns `None`, after reporting the missing
/// requirement, if strace is not installed or may not attach.
pub fn delay_fsyncs(pid: u32, delay: Duration) -> io::Result<Option<KillOnDrop>> {
    let inject = format!("inject=fdatasync:delay_enter={}ms", delay.as_millis());
    let mut strace = Command::new("strace");
    strace.args(["-fq", "-e", "trace=fdatasync", "-e", &inject, "-p", &pid.to_string()]);
    let Ok(mut strace) = strace.stdin(Stdio::null()).stderr(Stdio::null()).spawn().map(KillOnDrop) else {
        return requirement::skip_or_fail("strace", "strace is not installed").map(|()| None);
    };
    let is_traced = |thread: &PathBuf| {
        fs::read_to_string(thread.join("status")).is_ok_and(|status| !status.contains("TracerPid:\t0"))
    };
    while !thread_dirs(pid)?.iter().all(is_traced) {
        if strace.try_wait()?.is_some() {
            return requirement::skip_or_fail("strace", "strace may not attach to a process").map(|()| None);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(Some(strace))
}

/// Runs a command to completion, and returns its standard output. If it fails, the error contains all its output.
pub fn run(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    if !output.status.success() {
        let (program, printed) = (command.get_program().display(), output_text(&output));
        return Err(io::Error::other(format!("{program} failed with {}: {}", output.status, printed.trim_end())));
    }
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

/// Runs a command to completion, and returns its standard output followed by its standard error.
pub fn combined_output(command: &mut Command) -> io::Result<String> {
    Ok(output_text(&command.output()?))
}

/// Returns the standard output of a finished process, followed by its standard error.
pub fn output_text(output: &Output) -> String {
    String::from_utf8_lossy(&[output.stdout.as_slice(), &output.stderr].concat()).into_owned()
}

/// Returns the resident memory of a process in KiB.
pub fn rss_kib(pid: u32) -> io::Result<u64> {
    status_kib(pid, "VmRSS:")
}

/// Returns the peak resident memory of a process since its start or the last [`reset_peak`], in KiB.
pub fn peak_kib(pid: u32) -> io::Result<u64> {
    status_kib(pid, "VmHWM:")
}

/// Resets the peak resident memory of a process to the current value.
pub fn reset_peak(pid: u32) -> io::Result<()> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5")
}

fn status_kib(pid: u32, name: &str) -> io::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
    line.ok_or_else(|| io::Error::other("the process has exited"))
}

/// Returns the user and system CPU time of a process. The resolution is 10 ms.
pub fn cpu_time(pid: u32) -> io::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The program name is in parentheses, and may itself contain spaces and parentheses.
    let fields = stat.rsplit_once(')').map(|(_, fields)| fields.split_whitespace());
    let mut ticks = fields.into_iter().flatten().skip(11).take(2).map(str::parse::<u32>);
    match (ticks.next(), ticks.next()) {
        (Some(Ok(user)), Some(Ok(system))) => Ok(Duration::from_millis(10) * (user + system)),
        _ => Err(io::Error::other("unexpected format of /proc/PID/stat")),
    }
}

/// Returns true if the process has been stopped by a signal.
pub fn is_stopped(pid: u32) -> io::Result<bool> {
    Ok(fs::read_to_string(format!("/proc/{pid}/status"))?.contains("State:\tT"))
}

/// Returns the number of open file descriptors of a process.
pub fn open_files(pid: u32) -> io::Result<usize> {
    Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count())
}

/// Returns true if the process has a thread called `name`. Linux truncates thread names to 15 bytes.
pub fn has_thread(pid: u32, name: &str) -> io::Result<bool> {
    // A thread may exit before its name is read.
    let named = |thread: &PathBuf| fs::read_to_string(thread.join("comm")).is_ok_and(|found| found.trim_end() == name);
    Ok(thread_dirs(pid)?.iter().any(named))
}

/// Returns the `/proc` directories of a process's threads.
///
/// If a thread exits during a listing, Linux can omit other threads from it. So this lists until two results are equal.
fn thread_dirs(pid: u32) -> io::Result<Vec<PathBuf>> {
    let mut previous = None;
    loop {
        let threads: Vec<_> = fs::read_dir(format!("/proc/{pid}/task"))?.flatten().map(|entry| entry.path()).collect();
        if previous.as_ref() == Some(&threads) {
            return Ok(threads);
        }
        previous = Some(threads);
    }
}

/// Returns a process's soft limit on open file descriptors. The process may have raised it itself.
pub fn max_open_files(pid: u32) -> io::Result<u64> {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits"))?;
    let limit = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
    limit.and_then(|limit| limit.parse().ok()).ok_or_else(|| io::Error::other("unexpected format of /proc/PID/limits"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_resource_usage_of_this_process() {
        let pid = std::process::id();
        assert!(rss_kib(pid).is_ok_and(|kib| kib > 100));
        assert!(open_files(pid).is_ok_and(|files| files > 0));
        let named = std::thread::Builder::new().name("a long name".to_owned());
        let has_it = named.spawn(move || has_thread(pid, "a long name")).map(std::thread::JoinHandle::join);
        assert!(matches!(has_it, Ok(Ok(Ok(true)))) && has_thread(pid, "no such name").is_ok_and(|has_it| !has_it));
        assert!(max_open_files(pid).is_ok_and(|limit| limit > 0));
        assert!(rss_kib(u32::MAX).is_err());
        assert!(cpu_time(pid).is_ok() && cpu_time(u32::MAX).is_err());
    }
}
