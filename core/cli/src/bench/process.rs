//! Reads the CPU time and memory use of processes from Linux's `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::iter::Sum;
use std::time::Duration;

/// A set of local processes, such as the members of the ensemble under test.
#[derive(Debug, Clone)]
pub(super) struct MonitoredProcesses {
    pids: Vec<u32>,
}

/// The CPU time so far and the memory use of one or more processes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ResourceUsage {
    /// CPU time of all threads, in user and kernel mode.
    pub(super) cpu: Duration,
    /// CPU time of the threads that are still alive, summed by thread name.
    pub(super) threads: ThreadCpuTimes,
    /// Resident memory, in KiB.
    pub(super) rss_kib: u64,
    /// Peak resident memory, in KiB.
    pub(super) peak_rss_kib: u64,
}

/// CPU time by thread name. Linux truncates thread names to 15 bytes.
type ThreadCpuTimes = BTreeMap<String, Duration>;

/// The unit of CPU time in `/proc/<pid>/stat` (`USER_HZ`), which is 1/100 s.
const TICK: Duration = Duration::from_millis(10);

impl MonitoredProcesses {
    pub(super) fn new(pids: Vec<u32>) -> Self {
        Self { pids }
    }

    /// Returns the set that contains only the current process.
    pub(super) fn current() -> Self {
        Self::new(vec![std::process::id()])
    }

    /// Returns the lowest open-file limit among the processes, or `None` if every limit is unknown or unlimited.
    pub(super) fn open_files_limit(&self) -> Option<u64> {
        let limits = self.pids.iter().filter_map(|pid| fs::read_to_string(format!("/proc/{pid}/limits")).ok());
        limits.filter_map(|limits| parse_limit(&limits)).min()
    }

    /// Returns the total resource use of the processes.
    ///
    /// # Errors
    /// Fails if one of the processes does not exist, or if there is no `/proc`.
    pub(super) fn usage(&self) -> io::Result<ResourceUsage> {
        self.pids.iter().map(|pid| usage(*pid)).sum()
    }
}

impl ResourceUsage {
    /// Samples the server's resource use. Returns `None` without `--server-pid`, or if a server process has exited.
    pub(super) fn sample(server: Option<&MonitoredProcesses>) -> Option<Self> {
        server?.usage().ok()
    }

    /// Takes another sample. Returns the CPU time used since this one, with the current memory use.
    pub(super) fn until_now(self, server: Option<&MonitoredProcesses>) -> Option<Self> {
        let mut now = Self::sample(server)?;
        now.cpu = now.cpu.saturating_sub(self.cpu);
        for (name, cpu) in &mut now.threads {
            *cpu = cpu.saturating_sub(self.threads.get(name).copied().unwrap_or_default());
        }
        Some(now)
    }
}

impl Sum for ResourceUsage {
    fn sum<I: Iterator<Item = Self>>(usages: I) -> Self {
        usages.fold(Self::default(), |mut sum, usage| {
            for (name, cpu) in usage.threads {
                *sum.threads.entry(name).or_default() += cpu;
            }
            sum.cpu += usage.cpu;
            sum.rss_kib += usage.rss_kib;
            sum.peak_rss_kib += usage.peak_rss_kib;
            sum
        })
    }
}

fn usage(pid: u32) -> io::Result<ResourceUsage> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let usage =
        parse(&stat, &status).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "unexpected file format"))?;
    Ok(ResourceUsage { threads: threads(pid), ..usage })
}

/// Returns the CPU time of the threads of `pid`, summed by thread name. Skips threads that exit while the list is being
/// read.
fn threads(pid: u32) -> ThreadCpuTimes {
    let mut threads = ThreadCpuTimes::new();
    for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
        let read = |file: &str| fs::read_to_string(thread.path().join(file)).ok();
        // The first field of `schedstat` is the time spent on a CPU, in nanoseconds.
        let cpu = read("schedstat").and_then(|times| times.split_whitespace().next()?.parse().ok());
        if let (Some(name), Some(cpu)) = (read("comm"), cpu) {
            *threads.entry(name.trim_end().to_owned()).or_default() += Duration::from_nanos(cpu);
        }
    }
    threads
}

fn parse(stat: &str, status: &str) -> Option<ResourceUsage> {
    // The command name is in parentheses and may itself contain spaces and parentheses.
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_whitespace();
    let user: u32 = fields.nth(11)?.parse().ok()?;
    let system: u32 = fields.next()?.parse().ok()?;
    let kib = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim().strip_suffix("kB")?.trim().parse().ok()
    };
    Some(ResourceUsage {
        cpu: TICK * (user + system),
        threads: ThreadCpuTimes::new(),
        rss_kib: kib("VmRSS:")?,
        peak_rss_kib: kib("VmHWM:")?,
    })
}

fn parse_limit(limits: &str) -> Option<u64> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    #[test]
    fn parses_proc_stat_and_status() {
        let stat = "7 (a (b) c) S 1 7 7 0 -1 4194304 100 0 0 0 150 50 0 0 20 0 9 0 100 1 2";
        let status = "Name:\ta\nVmHWM:\t    2048 kB\nVmRSS:\t    1024 kB\n";
        let usage = ResourceUsage {
            cpu: Duration::from_secs(2),
            rss_kib: 1024,
            peak_rss_kib: 2048,
            ..ResourceUsage::default()
        };
        assert_eq!(parse(stat, status), Some(usage));
        assert_eq!(parse("7", status), None);
    }

    #[test]
    fn parses_the_open_file_limit() {
        let limits = "Limit   Soft Limit  Hard Limit  Units\nMax open files            1024    524288   files\n";
        assert_eq!(parse_limit(limits), Some(1024));
        assert_eq!(parse_limit("Max open files            unlimited    unlimited   files\n"), None);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn reads_usage_of_the_current_process() {
        let this = MonitoredProcesses::current().usage().unwrap();
        assert!(this.rss_kib > 100);
        assert!(this.threads.values().any(|cpu| !cpu.is_zero()), "{:?}", this.threads);
    }

    /// Measures an idle child, because the kernel's peak value is approximate, and can fall when another test unmaps
    /// memory.
    #[test]
    #[cfg(target_os = "linux")]
    fn sums_the_usage_of_several_processes() {
        use std::io::{Read, Write};
        use std::process::{Command, Stdio};

        let mut idle = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        // The echo shows that the child has finished its startup.
        idle.stdin.as_mut().unwrap().write_all(b"x").unwrap();
        idle.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let [once, twice] = [1, 2].map(|count| MonitoredProcesses::new(vec![idle.id(); count]).usage().unwrap());
        // `wait` closes the child's input, which ends it.
        idle.wait().unwrap();
        assert!(once.peak_rss_kib > 0 && twice.peak_rss_kib >= 2 * once.peak_rss_kib, "{once:?} {twice:?}");
    }
}
