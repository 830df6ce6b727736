//! What a process costs, as Linux tells it, and signals to it.

use std::fs;
use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Sends `signal` (`TERM`, `STOP`, `CONT`) to the process `pid`. The standard library can only kill.
pub fn signal(pid: u32, signal: &str) -> io::Result<()> {
    // The shell's own: not every machine has a program of this name.
    let status = Command::new("sh").args(["-c", &format!("kill -{signal} {pid}")]).stdin(Stdio::null()).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("kill -{signal} {pid}: {status}"))) }
}

/// Runs a program to its end, and returns all that it has printed.
pub fn said(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Resident memory of a process in KiB.
pub fn rss_kib(pid: u32) -> io::Result<u64> {
    status_kib(pid, "VmRSS:")
}

/// The most that a process had since [`forget_peak`], in KiB.
pub fn peak_kib(pid: u32) -> io::Result<u64> {
    status_kib(pid, "VmHWM:")
}

/// From now on the most is what the process has now.
pub fn forget_peak(pid: u32) -> io::Result<()> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5")
}

fn status_kib(pid: u32, name: &str) -> io::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
    line.ok_or_else(|| io::Error::other("the process has ended"))
}

/// The CPU time of all its threads so far. Linux counts it in units of 10 ms.
pub fn cpu(pid: u32) -> io::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The name of the program, in parentheses, may itself hold spaces and parentheses.
    let fields = stat.rsplit_once(')').map(|(_, fields)| fields.split_whitespace());
    let mut ticks = fields.into_iter().flatten().skip(11).take(2).map(str::parse::<u32>);
    match (ticks.next(), ticks.next()) {
        (Some(Ok(user)), Some(Ok(system))) => Ok(Duration::from_millis(10) * (user + system)),
        _ => Err(io::Error::other("not what Linux writes")),
    }
}

/// Whether a signal has stopped it.
pub fn is_stopped(pid: u32) -> io::Result<bool> {
    Ok(fs::read_to_string(format!("/proc/{pid}/status"))?.contains("State:\tT"))
}

/// Its open files and sockets.
pub fn open_files(pid: u32) -> io::Result<usize> {
    Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count())
}

/// Whether one of its threads has this name, of which Linux keeps 15 characters.
pub fn has_thread(pid: u32, name: &str) -> io::Result<bool> {
    // A thread may end before it is looked at.
    let named = |thread: io::Result<fs::DirEntry>| {
        let found = thread.and_then(|thread| fs::read_to_string(thread.path().join("comm")));
        found.is_ok_and(|found| found.trim_end() == name)
    };
    Ok(fs::read_dir(format!("/proc/{pid}/task"))?.any(named))
}

/// The most files and sockets it may have open: its soft limit, which a program may raise for itself.
pub fn most_open_files(pid: u32) -> io::Result<u64> {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits"))?;
    let most = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
    most.and_then(|most| most.parse().ok()).ok_or_else(|| io::Error::other("not what Linux writes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_costs_something() {
        let pid = std::process::id();
        assert!(rss_kib(pid).is_ok_and(|kib| kib > 100));
        assert!(open_files(pid).is_ok_and(|files| files > 0));
        let named = std::thread::Builder::new().name("a long name".to_owned());
        let has_it = named.spawn(move || has_thread(pid, "a long name")).map(std::thread::JoinHandle::join);
        assert!(matches!(has_it, Ok(Ok(Ok(true)))) && has_thread(pid, "no such name").is_ok_and(|has_it| !has_it));
        assert!(most_open_files(pid).is_ok_and(|most| most > 0));
        assert!(rss_kib(u32::MAX).is_err());
        assert!(cpu(pid).is_ok() && cpu(u32::MAX).is_err());
    }
}
