//! One member of a test ensemble: a directory with its configuration, data and output, and the server process if it is
//! running.

use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::Duration;
use std::{fs, io};

use super::WAIT_TIMEOUT;
use super::member_spec::TestMemberSpec;
use crate::harness::four_letter::{self, SrvrStatus};
use crate::harness::process;
use crate::harness::software::ServerSoftware;

/// Time allowed for a running member to answer a four-letter word.
const FOUR_LETTER_TIMEOUT: Duration = Duration::from_secs(5);

/// A member of a test ensemble. Its process is killed on drop.
#[derive(Debug)]
pub struct MemberProcess {
    software: ServerSoftware,
    spec: TestMemberSpec,
    home: PathBuf,
    process: process::RestartableProcess,
}

impl MemberProcess {
    /// Creates the directory `home` and writes `zoo.cfg` and `myid`. Does not start the member.
    pub(super) fn new(
        software: ServerSoftware,
        spec: TestMemberSpec,
        home: PathBuf,
        zoo_cfg: &str,
    ) -> io::Result<Self> {
        let member = MemberProcess { software, spec, process: process::RestartableProcess::new(home.clone()), home };
        fs::create_dir_all(member.data_dir())?;
        fs::write(member.data_dir().join("myid"), format!("{}\n", member.spec.id))?;
        fs::write(member.config_path(), zoo_cfg)?;
        Ok(member)
    }

    /// Returns the member's id, addresses and role.
    pub fn spec(&self) -> &TestMemberSpec {
        &self.spec
    }

    /// Returns the software that the member runs, or will run when started.
    pub fn software(&self) -> &ServerSoftware {
        &self.software
    }

    /// Returns the client address as `host:port`.
    pub fn connect_string(&self) -> String {
        self.spec.client_address().to_string()
    }

    /// Returns the process id, or `None` if the member is stopped. A process that exits by itself keeps its id until
    /// `try_wait` observes the exit.
    pub fn pid(&self) -> Option<u32> {
        self.process.pid()
    }

    /// Returns the directory that contains all of the member's files.
    pub fn home(&self) -> &PathBuf {
        &self.home
    }

    /// Returns the member's `dataDir`.
    pub fn data_dir(&self) -> PathBuf {
        self.home.join("data")
    }

    /// Returns the `version-2` directory, which contains the transaction logs and snapshots.
    pub fn version_dir(&self) -> PathBuf {
        self.data_dir().join("version-2")
    }

    /// Returns the path of the member's `zoo.cfg`.
    pub fn config_path(&self) -> PathBuf {
        self.home.join("zoo.cfg")
    }

    /// Adds or replaces keys in the member's `zoo.cfg`. The change takes effect at the next start.
    pub fn set(&self, settings: &[(String, String)]) -> io::Result<()> {
        let text = fs::read_to_string(self.config_path())?;
        let key_of = |line: &str| line.split_once('=').map(|(key, _)| key.to_owned());
        let is_set = |line: &&str| settings.iter().any(|(key, _)| key_of(line).as_ref() == Some(key));
        let mut lines: Vec<String> = text.lines().filter(|line| !is_set(line)).map(str::to_owned).collect();
        lines.extend(settings.iter().map(|(key, value)| format!("{key}={value}")));
        fs::write(self.config_path(), lines.join("\n") + "\n")
    }

    /// Gives the winner of an election 20 s instead of 2 s to become leader, before this Menagerie member competes with
    /// it in a fallback election. ZooKeeper can need more than 2 s on a busy machine. Takes effect at the next start.
    pub fn delay_fallback_elections(&self) -> io::Result<()> {
        self.set(&[("fastleader.minNotificationInterval".to_owned(), "2000".to_owned())])
    }

    /// Returns the standard output and error of all runs of this member.
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Returns the last `lines` lines of [`MemberProcess::log`].
    pub fn log_tail(&self, lines: usize) -> String {
        self.process.log_tail(lines)
    }

    /// Starts the process without waiting for it to serve. Does nothing if it is already running.
    pub fn start(&mut self) -> io::Result<()> {
        if self.pid().is_some() {
            return Ok(());
        }
        let serve = self.software.server_command(&self.config_path())?;
        self.process.start(match &self.spec.namespace {
            Some(namespace) => in_namespace(namespace, &serve),
            None => serve,
        })
    }

    /// Kills the process with `SIGKILL` if it is running. For ZooKeeper, then removes any empty log files.
    pub fn kill9(&mut self) -> io::Result<()> {
        self.process.kill()?;
        self.software.clean_up_after_stop(&self.data_dir())
    }

    /// Sends `SIGTERM` and returns the exit status, or `None` if the member was not running.
    pub fn terminate(&mut self) -> io::Result<Option<ExitStatus>> {
        let status = self.process.terminate(WAIT_TIMEOUT)?;
        self.software.clean_up_after_stop(&self.data_dir())?;
        Ok(status)
    }

    /// Stops the process with `SIGTERM` and starts it again, without waiting for it to serve.
    pub fn restart(&mut self) -> io::Result<()> {
        self.terminate()?;
        self.start()
    }

    /// Kills the process with `SIGKILL` and starts it again, without waiting for it to serve.
    pub fn kill_and_restart(&mut self) -> io::Result<()> {
        self.kill9()?;
        self.start()
    }

    /// Returns the exit status if the process has exited since the last call.
    pub fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        self.process.try_wait()
    }

    /// Pauses the process with `SIGSTOP`. Its connections stay open, but it does not respond.
    pub fn pause(&self) -> io::Result<()> {
        self.pid().map_or(Ok(()), process::pause)
    }

    /// Resumes the process with `SIGCONT`.
    pub fn resume(&self) -> io::Result<()> {
        self.pid().map_or(Ok(()), |pid| process::signal(pid, "CONT"))
    }

    /// Deletes the transaction logs, snapshots and epoch files, but not `myid`. Stop the member first.
    pub fn wipe(&self) -> io::Result<()> {
        match fs::remove_dir_all(self.version_dir()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Sets the software to run from the next start on. Stop the member first.
    pub fn set_software(&mut self, software: ServerSoftware) {
        self.software = software;
    }

    /// Sends a four-letter word and returns the response.
    pub fn four_letter_word(&self, word: &str) -> io::Result<String> {
        four_letter::send_to(self.spec.client_address(), word, FOUR_LETTER_TIMEOUT)
    }

    /// Returns the state reported by `srvr`, or `None` if the member does not respond or is not serving.
    pub fn health(&self) -> Option<SrvrStatus> {
        self.pid()?;
        SrvrStatus::parse(&self.four_letter_word("srvr").ok()?)
    }

    /// Returns true if the member reports itself as the leader.
    pub fn is_leader(&self) -> bool {
        self.health().is_some_and(|health| health.mode == "leader")
    }

    /// Returns the recent tree digests reported by `hash`, as pairs of zxid and digest.
    pub fn digests(&self) -> io::Result<Vec<(String, String)>> {
        let answer = self.four_letter_word("hash")?;
        Ok(answer.lines().filter_map(|line| line.split_once(": ")).map(|(z, d)| (z.to_owned(), d.to_owned())).collect())
    }

    /// Returns the integer `zk_NAME` in `mntr`, or `None` if the member does not respond or does not report it.
    pub fn counter(&self, name: &str) -> Option<u64> {
        self.metric(name).ok()??.parse().ok()
    }

    /// Returns the value of `zk_NAME` in `mntr`.
    pub fn metric(&self, name: &str) -> io::Result<Option<String>> {
        Ok(four_letter::metric(&self.four_letter_word("mntr")?, name).map(str::to_owned))
    }
}

/// Wraps `command` so that it runs in a network namespace.
pub(super) fn in_namespace(namespace: &str, command: &Command) -> Command {
    let mut wrapped = Command::new("ip");
    // `ip netns exec` replaces itself with the program, so the child's pid is the program's pid.
    wrapped.args(["netns", "exec", namespace]).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => wrapped.env(name, value),
            None => wrapped.env_remove(name),
        };
    }
    wrapped
}
