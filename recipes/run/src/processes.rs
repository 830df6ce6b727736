//! Finds a command's processes in Linux's `/proc`. On other systems, it finds none.

use rustix::process::Pid;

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
        self.0.iter().any(|process| process.pid != watchdog.as_raw_pid() && process.is_in(groups))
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
