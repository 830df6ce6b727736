//! Finds a command's processes in Linux's `/proc`, and kills them. On other systems, it finds none.
//!
//! A process is *marked* if its [`MARKER_VARIABLE`] contains the command's marker. In this module, a session
//! is a POSIX session, as created by `setsid(2)`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// The environment variable with the comma-separated markers of all enclosing commands, innermost first.
pub(crate) const MARKER_VARIABLE: &str = "MENAGERIE_WATCHDOG";
/// How many times one search may pause for processes that are in `exec`. This limits the delay of a kill.
const MAX_EXEC_POLLS: usize = 50;
const EXEC_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The size of the first read of an environment. An `exec` between two reads would truncate the result.
const ENVIRONMENT_READ_BYTES: usize = 128 * 1024;
/// The number that `proc_pid_stat(5)` gives to the process state, the first field after the program's name.
const FIRST_STAT_FIELD: usize = 3;
/// The most times that the processes are listed before a kill. Another user's process cannot be suspended, so it could
/// keep adding processes forever.
const MAX_LISTINGS: usize = 8;

/// Kills `groups` and their [nested groups](ProcfsProcessList::nested_groups), of which `known` were found earlier.
/// In the group of `watchdog`, it kills only the other processes that `list` shows; the caller must kill that group.
///
/// A group created after the last listing would survive, so the processes are suspended until a listing shows no new
/// ones. Killing them instead would erase the parent ids by which nested groups are found.
/// `before_suspend` receives the nested groups of each listing.
pub(crate) fn kill_groups(
    mut list: impl FnMut() -> ProcfsProcessList,
    before_suspend: impl Fn(&[Pid]),
    groups: &[Pid],
    known: &[Pid],
    watchdog: Pid,
) {
    let (mut nested, mut suspended) = (known.to_vec(), BTreeSet::new());
    for _ in 0..MAX_LISTINGS {
        let (processes, count) = (list(), suspended.len());
        nested = processes.nested_groups(groups, &nested);
        before_suspend(&nested);
        // Suspend the outer groups first, because a shell with job control continues its script when a job stops.
        for pid in processes.members(groups, watchdog).chain(processes.members(&nested, watchdog)) {
            suspended.insert(pid.as_raw_pid());
            let _ = kill_process(pid, Signal::STOP);
        }
        if suspended.len() == count {
            break;
        }
    }
    // Kill the inner groups first, because the kernel resumes a suspended group when its parent process dies.
    for &group in groups.iter().chain(&nested).rev().filter(|group| **group != watchdog) {
        let _ = kill_process_group(group, Signal::KILL);
    }
    for pid in suspended.into_iter().rev().filter_map(Pid::from_raw) {
        let _ = kill_process(pid, Signal::KILL);
    }
}

struct ProcfsProcess {
    pid: i32,
    parent: i32,
    group: i32,
    session: i32,
    /// The start time, in clock ticks since boot.
    started: u64,
    is_zombie: bool,
}

/// A list of processes.
pub(crate) struct ProcfsProcessList {
    /// The live processes.
    processes: Vec<ProcfsProcess>,
    /// The processes that have exited but have not been reaped. After a SIGKILL to the command's group, the watchdog's
    /// zombie still shows the group's session and age.
    zombies: Vec<ProcfsProcess>,
    marker: String,
}

impl ProcfsProcessList {
    /// Lists all processes. `marker` is the command's entry in [`MARKER_VARIABLE`].
    pub(crate) fn all(marker: &str) -> Self {
        Self::read(0, marker)
    }

    /// Lists at least `oldest` and the processes that started after it, which is faster than listing all.
    ///
    /// `oldest` must be so young that the process ids cannot have gone through a whole cycle since it started.
    #[expect(clippy::disallowed_methods, reason = "reads from procfs")]
    pub(crate) fn since(oldest: Pid, marker: &str) -> Self {
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let newest: i32 = load.split_whitespace().nth(4).and_then(|pid| pid.parse().ok()).unwrap_or(0);
        Self::read(if newest >= oldest.as_raw_pid() { oldest.as_raw_pid() } else { 0 }, marker)
    }

    #[expect(clippy::disallowed_methods, reason = "reads from procfs")]
    fn read(min_pid: i32, marker: &str) -> Self {
        let parse = |entry: std::fs::DirEntry| {
            let pid = entry.file_name().to_str()?.parse::<i32>().ok().filter(|pid| *pid >= min_pid)?;
            let stat = read_stat(pid)?;
            let field = |number: usize| stat.split_whitespace().nth(number - FIRST_STAT_FIELD);
            let id = |number| field(number)?.parse::<i32>().ok();
            Some(ProcfsProcess {
                pid,
                parent: id(4)?,
                group: id(5)?,
                session: id(6)?,
                started: field(22)?.parse().ok()?,
                is_zombie: is_zombie(&stat),
            })
        };
        let listed = std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(parse);
        let (zombies, processes) = listed.partition(|process| process.is_zombie);
        ProcfsProcessList { processes, zombies, marker: marker.to_owned() }
    }

    /// Returns `true` if `groups` contain a process other than `watchdog`.
    pub(crate) fn has_members(&self, groups: &[Pid], watchdog: Pid) -> bool {
        self.members(groups, watchdog).next().is_some()
    }

    fn members(&self, groups: &[Pid], watchdog: Pid) -> impl Iterator<Item = Pid> {
        self.in_groups(groups).filter_map(|process| Pid::from_raw(process.pid)).filter(move |pid| *pid != watchdog)
    }

    /// Returns the processes that may be the command: the members of `watchdog`'s group, and the marked group leaders
    /// of all sessions.
    pub(crate) fn possible_commands(&self, watchdog: Pid) -> Vec<Pid> {
        let mut leaders = self.started_since(&[watchdog]);
        leaders.retain(|process| process.pid == process.group);
        let marked = self.marked(leaders).into_iter().filter_map(Pid::from_raw);
        self.members(&[watchdog], watchdog).chain(marked).collect()
    }

    /// Returns the process groups that descendants of `groups` have created, as `timeout(1)` does in a script.
    ///
    /// A descendant whose parent has exited is found only if it is marked, or if its group is `known` from an earlier
    /// call. Daemons are not included, because they have a session of their own.
    pub(crate) fn nested_groups(&self, groups: &[Pid], known: &[Pid]) -> Vec<Pid> {
        let sessions: BTreeSet<i32> = self.in_groups_with_zombies(groups).map(|process| process.session).collect();
        // If the command called `setsid`, its process id is also the id of a POSIX session. That session can still have
        // processes when the command's group is empty, so `sessions` may not include it.
        let is_in_session = |process: &ProcfsProcess| {
            sessions.contains(&process.session) || groups.iter().any(|group| group.as_raw_pid() == process.session)
        };
        let mut candidates = self.started_since(groups);
        candidates.retain(|process| is_in_session(process) && !process.is_in(groups));
        let marked = self.marked(candidates.clone());
        let is_candidate = |process: &ProcfsProcess| candidates.iter().any(|candidate| candidate.pid == process.pid);
        let mut nested = known.to_vec();
        nested.retain(|group| self.in_groups(&[*group]).any(is_in_session));
        loop {
            let members: BTreeSet<i32> =
                self.in_groups(groups).chain(self.in_groups(&nested)).map(|process| process.pid).collect();
            let is_descendant =
                |process: &ProcfsProcess| marked.contains(&process.pid) || members.contains(&process.parent);
            let new_group = |process: &&ProcfsProcess| {
                let group =
                    Pid::from_raw(process.group).filter(|group| !nested.contains(group) && is_descendant(process))?;
                // A descendant may have joined an unrelated process group. Skip a group that has a member older than
                // all processes in `groups`, because the command did not create it.
                self.in_groups(&[group]).all(is_candidate).then_some(group)
            };
            let Some(group) = candidates.iter().find_map(new_group) else { return nested };
            nested.push(group);
        }
    }

    fn in_groups(&self, groups: &[Pid]) -> impl Iterator<Item = &ProcfsProcess> {
        self.processes.iter().filter(|process| process.is_in(groups))
    }

    fn in_groups_with_zombies(&self, groups: &[Pid]) -> impl Iterator<Item = &ProcfsProcess> {
        self.processes.iter().chain(&self.zombies).filter(|process| process.is_in(groups))
    }

    /// Returns the processes that are not older than the oldest member of `groups`.
    fn started_since(&self, groups: &[Pid]) -> Vec<&ProcfsProcess> {
        let oldest = self.in_groups_with_zombies(groups).map(|process| process.started).min().unwrap_or(u64::MAX);
        self.processes.iter().filter(|process| process.started >= oldest).collect()
    }

    /// Returns the ids of the `processes` that have the command's marker. Blocks briefly if one of them is in `exec`.
    #[expect(clippy::disallowed_methods, reason = "also runs in `Drop`, and the delay is bounded")]
    fn marked(&self, mut processes: Vec<&ProcfsProcess>) -> BTreeSet<i32> {
        let mut marked = BTreeSet::new();
        for _ in 0..MAX_EXEC_POLLS {
            processes.retain(|process| {
                let Ok(environment) = process.environment() else { return false };
                let text = String::from_utf8_lossy(&environment);
                let value = text.split('\0').find_map(|entry| entry.strip_prefix(MARKER_VARIABLE)?.strip_prefix('='));
                if value.is_some_and(|list| list.split(',').any(|id| id == self.marker)) {
                    marked.insert(process.pid);
                }
                environment.is_empty() && process.was_in_exec()
            });
            if processes.is_empty() {
                break;
            }
            std::thread::sleep(EXEC_POLL_INTERVAL);
        }
        marked
    }
}

impl ProcfsProcess {
    /// Returns the environment's entries, each followed by a NUL byte. The result is empty during `exec`.
    #[expect(clippy::disallowed_methods, reason = "reads from procfs")]
    fn environment(&self) -> io::Result<Vec<u8>> {
        let mut file = File::open(format!("/proc/{}/environ", self.pid))?;
        let mut environment = vec![0; ENVIRONMENT_READ_BYTES];
        let length = file.read(&mut environment)?;
        environment.truncate(length);
        if length == ENVIRONMENT_READ_BYTES {
            file.read_to_end(&mut environment)?;
        }
        Ok(environment)
    }

    /// Returns `true` if the environment read as empty because the process was in `exec`, so that the read should be
    /// retried. Returns `false` if the process has exited or has no variables.
    fn was_in_exec(&self) -> bool {
        let Some(stat) = read_stat(self.pid).filter(|stat| !is_zombie(stat)) else { return false };
        // Fields 50 and 51 are the environment's start and end addresses, which are 0 until `exec` sets them.
        let mut addresses = stat.split_whitespace().skip(50 - FIRST_STAT_FIELD);
        let (start, end) = (addresses.next(), addresses.next());
        start != end || end == Some("0")
    }

    fn is_in(&self, groups: &[Pid]) -> bool {
        groups.iter().any(|group| group.as_raw_pid() == self.group)
    }
}

/// Returns the fields of `/proc/PID/stat` from `FIRST_STAT_FIELD` on, or `None` if the process has been reaped.
#[expect(clippy::disallowed_methods, reason = "reads from procfs")]
fn read_stat(pid: i32) -> Option<String> {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The kernel truncates the program's name to 15 bytes, which can split a UTF-8 character.
    let stat = String::from_utf8_lossy(&stat);
    // The fields follow the program's name, which may contain spaces and parentheses.
    Some(stat.rsplit_once(") ")?.1.to_owned())
}

fn is_zombie(stat: &str) -> bool {
    stat.starts_with('Z')
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::assert_matches;
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    use rustix::process::{WaitId, WaitIdOptions, waitid};

    use super::*;

    /// Regression test: the processes were listed only once before the kill, so a group that a script created just
    /// afterwards kept running without the lock.
    #[test]
    fn group_created_after_the_first_listing_is_killed() -> io::Result<()> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "read line; timeout 200 sh -c 'echo; sleep 100; echo survived'; echo continued"]);
        let mut child = command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let (mut stdin, mut stdout) = (child.stdin.take(), child.stdout.take().unwrap());
        let list = || {
            let processes = ProcfsProcessList::all("unused");
            // Closing the input makes the script start `timeout`, which creates a process group.
            if stdin.take().is_some() {
                stdout.read_exact(&mut [0]).unwrap();
            }
            processes
        };
        kill_groups(list, |_| (), &[Pid::from_child(&child)], &[], rustix::process::getpid());
        child.wait()?;
        assert_eq!(io::read_to_string(stdout)?, "");
        Ok(())
    }

    /// Regression test: once a group had only zombies, its POSIX session and its age were unknown, so its marked
    /// descendants were not found.
    #[test]
    fn nested_group_is_found_after_its_outer_group_was_killed() -> io::Result<()> {
        let marker = format!("test-{}", std::process::id());
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "timeout 200 sh -c 'echo; exec sleep 200'; true"]).env(MARKER_VARIABLE, &marker);
        let mut child = command.process_group(0).stdout(Stdio::piped()).spawn()?;
        let (groups, own) = ([Pid::from_child(&child)], rustix::process::getpid());
        child.stdout.take().unwrap().read_exact(&mut [0])?;
        let before = ProcfsProcessList::all(&marker).nested_groups(&groups, &[]);
        child.kill()?;
        waitid(WaitId::Pid(groups[0]), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT)?;
        let after = ProcfsProcessList::all(&marker).nested_groups(&groups, &[]);
        kill_groups(|| ProcfsProcessList::all(&marker), |_| (), &before, &[], own);
        child.wait()?;
        assert_eq!((before.len(), after), (1, before));
        Ok(())
    }

    /// Regression test: Linux truncates a program's name to 15 bytes, even within a character. Such a process was not
    /// listed, so the process groups that it had created outlived the lock.
    #[test]
    fn process_whose_name_is_not_utf8_is_listed() -> io::Result<()> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", r"printf 'a\320' > /proc/$$/comm && echo && read line"]).process_group(0);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let renamed = child.stdout.take().map(|mut stdout| stdout.read_exact(&mut [0]));
        let is_listed =
            ProcfsProcessList::all("unused").has_members(&[Pid::from_child(&child)], rustix::process::getpid());
        // `wait` closes the standard input, which ends the shell.
        child.wait()?;
        assert_matches!(renamed, Some(Ok(())));
        assert!(is_listed);
        Ok(())
    }
}
