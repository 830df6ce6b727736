//! Finds a command's processes in Linux's `/proc`, and kills them. On other systems, it finds none.

use std::collections::BTreeSet;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// The most times that the processes are listed before a kill. Another user's process cannot be suspended, so it could
/// keep adding processes forever.
const MAX_LISTINGS: usize = 8;

/// Kills `groups` and their [nested groups](ProcfsProcessList::nested_groups), of which `known` were found earlier.
/// In the group of `watchdog`, it kills only the other processes that `list` shows; the caller must kill that group.
///
/// A group created after the last listing would survive, so the processes are suspended until a listing shows no new
/// ones. Killing them instead would erase the parent ids by which nested groups are found.
pub(crate) fn kill_groups(mut list: impl FnMut() -> ProcfsProcessList, groups: &[Pid], known: &[Pid], watchdog: Pid) {
    let (mut nested, mut suspended) = (known.to_vec(), BTreeSet::new());
    for _ in 0..MAX_LISTINGS {
        let (processes, count) = (list(), suspended.len());
        nested = processes.nested_groups(groups, &nested);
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
}

/// A list of live processes.
pub(crate) struct ProcfsProcessList(Vec<ProcfsProcess>);

impl ProcfsProcessList {
    pub(crate) fn all() -> Self {
        Self::read(0)
    }

    /// Lists at least `oldest` and the processes that started after it, which is faster than listing all.
    ///
    /// `oldest` must be so young that the process ids cannot have gone through a whole cycle since it started.
    #[expect(clippy::disallowed_methods, reason = "reads from procfs")]
    pub(crate) fn since(oldest: Pid) -> Self {
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let newest: i32 = load.split_whitespace().nth(4).and_then(|pid| pid.parse().ok()).unwrap_or(0);
        Self::read(if newest >= oldest.as_raw_pid() { oldest.as_raw_pid() } else { 0 })
    }

    #[expect(clippy::disallowed_methods, reason = "reads from procfs")]
    fn read(min_pid: i32) -> Self {
        let parse = |entry: std::fs::DirEntry| {
            let pid = entry.file_name().to_str()?.parse::<i32>().ok().filter(|pid| *pid >= min_pid)?;
            let stat = std::fs::read(entry.path().join("stat")).ok()?;
            // The kernel truncates the program's name to 15 bytes, which can split a UTF-8 character.
            let stat = String::from_utf8_lossy(&stat);
            // The fields follow the program's name, which may contain spaces and parentheses.
            let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
            let state = fields.next()?;
            let mut number = || fields.next()?.parse::<i32>().ok();
            let process = ProcfsProcess { pid, parent: number()?, group: number()?, session: number()? };
            (state != "Z").then_some(process)
        };
        ProcfsProcessList(std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(parse).collect())
    }

    /// Returns `true` if `groups` contain a process other than `watchdog`.
    pub(crate) fn has_members(&self, groups: &[Pid], watchdog: Pid) -> bool {
        self.members(groups, watchdog).next().is_some()
    }

    fn members(&self, groups: &[Pid], watchdog: Pid) -> impl Iterator<Item = Pid> {
        let members = self.0.iter().filter(|process| process.is_in(groups));
        members.filter_map(|process| Pid::from_raw(process.pid)).filter(move |pid| *pid != watchdog)
    }

    /// Returns the process groups whose leader has the entry `marker` in its environment, and the groups that the
    /// members of `watchdog`'s group may still create. `spare_daemons` limits the search to the session of `watchdog`.
    #[expect(clippy::disallowed_methods, reason = "reads from procfs")]
    pub(crate) fn marked_groups(&self, marker: &str, watchdog: Pid, spare_daemons: bool) -> Vec<Pid> {
        let session = self.0.iter().find(|process| process.is_in(&[watchdog])).map(|process| process.session);
        let is_marked = |process: &&ProcfsProcess| {
            let environment = std::fs::read(format!("/proc/{}/environ", process.pid)).unwrap_or_default();
            environment.split(|byte| *byte == 0).any(|entry| entry == marker.as_bytes())
        };
        let leaders = self.0.iter().filter(|process| process.pid == process.group);
        let marked = leaders.filter(|process| !spare_daemons || Some(process.session) == session).filter(is_marked);
        marked.filter_map(|process| Pid::from_raw(process.pid)).chain(self.members(&[watchdog], watchdog)).collect()
    }

    /// Returns the process groups that descendants of `groups` have created, as `timeout(1)` does in a script.
    ///
    /// A descendant whose parent has exited is found only if its group is `known` from an earlier call. Daemons are not
    /// included, because they have a session of their own.
    pub(crate) fn nested_groups(&self, groups: &[Pid], known: &[Pid]) -> Vec<Pid> {
        let Some(session) = self.0.iter().find(|process| process.is_in(groups)).map(|process| process.session) else {
            return Vec::new();
        };
        let candidates: Vec<&ProcfsProcess> = self.0.iter().filter(|process| process.session == session).collect();
        let mut nested = known.to_vec();
        nested.retain(|group| candidates.iter().any(|process| process.group == group.as_raw_pid()));
        loop {
            let is_member = |process: &ProcfsProcess| process.is_in(groups) || process.is_in(&nested);
            let is_new_leader = |process: &ProcfsProcess| {
                process.pid == process.group
                    && !is_member(process)
                    && candidates.iter().any(|parent| parent.pid == process.parent && is_member(parent))
            };
            let leader = candidates.iter().find(|process| is_new_leader(process));
            let Some(group) = leader.and_then(|process| Pid::from_raw(process.pid)) else { return nested };
            nested.push(group);
        }
    }
}

impl ProcfsProcess {
    fn is_in(&self, groups: &[Pid]) -> bool {
        groups.iter().any(|group| group.as_raw_pid() == self.group)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::{self, Read};
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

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
            let processes = ProcfsProcessList::all();
            // Closing the input makes the script start `timeout`, which creates a process group.
            if stdin.take().is_some() {
                stdout.read_exact(&mut [0]).unwrap();
            }
            processes
        };
        kill_groups(list, &[Pid::from_child(&child)], &[], rustix::process::getpid());
        child.wait()?;
        assert_eq!(io::read_to_string(stdout)?, "");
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
        let is_listed = ProcfsProcessList::all().has_members(&[Pid::from_child(&child)], rustix::process::getpid());
        // `wait` closes the standard input, which ends the shell.
        child.wait()?;
        assert!(matches!(renamed, Some(Ok(()))), "{renamed:?}");
        assert!(is_listed);
        Ok(())
    }
}
