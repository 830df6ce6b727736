//! Starts and stops the standalone server or ensemble that `harness compare` measures.
//!
//! Each member runs in its own process group, so that Ctrl-C does not reach it and it can be killed together with its
//! descendants.

use std::fmt::Write;
use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use menagerie::bench::BenchError;
use menagerie_core::client::Client;
use menagerie_core::embedded::port;
use menagerie_core::four_letter::FourLetterClient;
use menagerie_core::wire::HostPort;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::target::ServerCommandTemplate;
use crate::harness::software::remove_empty_logs;

/// Time limit from starting a server until it accepts its first session.
const START_TIMEOUT: Duration = Duration::from_mins(2);

/// Time limit from the end of a workload that killed the leader until the ensemble accepts a session.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(1);

/// Interval between checks of whether the server is listening.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Timeout of one attempt to open the first session, and of one query for the leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between attempts to open the first session. Attempts overlap, but are spaced out so that they do not slow
/// the server's startup.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(100);

/// Number of log lines shown when a server fails.
const LOG_TAIL_LINES: usize = 5;

/// A standalone server or an ensemble, started for one workload. Dropping it kills all members and removes their
/// data.
pub(super) struct BenchServerProcesses {
    members: Vec<BenchMemberProcess>,
    /// Declared after `members`, so that the directory is removed only after they have been killed.
    _directory: TempDir,
}

impl BenchServerProcesses {
    /// Starts the members in empty directories under `parent` and waits until each accepts a session. Dropping the
    /// future kills them.
    pub(super) async fn start(
        template: &ServerCommandTemplate,
        members: u16,
        parent: &Path,
    ) -> Result<Self, BenchError> {
        let directory = tempfile::Builder::new().prefix("menagerie-compare-").tempdir_in(parent)?;
        let home = directory.path().to_string_lossy();
        // The path is inserted into a shell command without quoting, so it must not contain special characters.
        if !home.chars().all(|letter| letter.is_alphanumeric() || "/._-+".contains(letter)) {
            return Err(BenchError::Usage(format!(
                "{home}: the path must not contain spaces or special characters; see --dir"
            )));
        }
        let member_configs =
            (1..=members).map(|id| BenchMemberDirAndPorts::new(id, directory.path())).collect::<Result<Vec<_>, _>>()?;
        for member_config in &member_configs {
            member_config.write(&member_configs)?;
        }
        let members = member_configs.iter().map(|member| BenchMemberProcess::start(template, member));
        let members = members.collect::<Result<Vec<_>, _>>()?;
        let mut server = Self { members, _directory: directory };
        server.wait_until_ready().await?;
        Ok(server)
    }

    /// Returns a connect string that lists all members.
    pub(super) fn hosts(&self) -> String {
        self.members.iter().map(BenchMemberProcess::host).collect::<Vec<_>>().join(",")
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process.pid()).collect()
    }

    /// Kills all members with SIGKILL and restarts them on the same data. Returns the time from the restart until every
    /// member has accepted a session.
    pub(super) async fn restart(&mut self) -> Result<Duration, BenchError> {
        // Apply the workaround for ZOOKEEPER-2332 only if `srvr` answers and the server is not Menagerie, which must
        // recover without that help.
        let needs_cleanup = self.members[0].srvr(START_TIMEOUT).await.is_some_and(|text| !text.contains("-menagerie-"));
        for member in &mut self.members {
            member.process.kill();
            if needs_cleanup {
                remove_empty_logs(&member.data)?;
            }
        }
        let began = Instant::now();
        for member in &mut self.members {
            member.process = ProcessGroupGuard::start(&member.command, &member.log)?;
        }
        self.wait_until_ready().await?;
        Ok(began.elapsed())
    }

    /// Waits for `moment`, then kills the leader with SIGKILL.
    pub(super) async fn kill_leader_after(&mut self, moment: impl Future<Output = ()>) -> Result<(), BenchError> {
        moment.await;
        for member in &mut self.members {
            if member.srvr(ATTEMPT_TIMEOUT).await.is_some_and(|text| text.contains("Mode: leader")) {
                member.process.kill();
                return Ok(());
            }
        }
        Err(BenchError::Usage("--kill-leader: no member is the leader; use `--members 3` or more".to_owned()))
    }

    /// Waits until the surviving members accept a session, which requires a leader with a quorum.
    pub(super) async fn wait_until_recovered(&self) -> Result<(), BenchError> {
        let session = tokio::time::timeout(RECOVERY_TIMEOUT, wait_for_session(self.hosts())).await;
        session.map_err(|_| BenchError::Start("--kill-leader: the ensemble did not recover".to_owned()))
    }

    async fn wait_until_ready(&mut self) -> Result<(), BenchError> {
        for member in &mut self.members {
            member.wait_until_ready().await?;
        }
        Ok(())
    }

    /// Returns an error with the exit status and log tail of a member that has exited, which explains more than
    /// `failure`. Returns `failure` if all members are still running.
    pub(super) fn exit_error_or(&mut self, failure: BenchError) -> BenchError {
        self.members.iter_mut().find_map(BenchMemberProcess::exit_error).unwrap_or(failure)
    }
}

/// The id, directory and ports assigned to a member before it starts.
struct BenchMemberDirAndPorts {
    id: u16,
    home: PathBuf,
    port: u16,
    /// The quorum port and the election port.
    peer_ports: [u16; 2],
}

impl BenchMemberDirAndPorts {
    fn new(id: u16, parent: &Path) -> io::Result<Self> {
        let home = parent.join(id.to_string());
        Ok(Self { id, home, port: port::free()?, peer_ports: [port::free()?, port::free()?] })
    }

    fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    fn config(&self) -> PathBuf {
        self.home.join("zoo.cfg")
    }

    /// Creates the member's data directory and `zoo.cfg`, with the values of ZooKeeper's sample configuration and no
    /// connection limit.
    fn write(&self, all: &[Self]) -> io::Result<()> {
        let (data, port) = (self.data(), self.port);
        fs::create_dir_all(&data)?;
        let mut config = format!(
            "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={}\nclientPort={port}\nmaxClientCnxns=0\n\
             admin.enableServer=false\n",
            data.display()
        );
        if all.len() > 1 {
            fs::write(data.join("myid"), self.id.to_string())?;
            for Self { id, peer_ports: [quorum_port, election_port], .. } in all {
                let _ = writeln!(config, "server.{id}={}:{quorum_port}:{election_port}", Ipv4Addr::LOCALHOST);
            }
        }
        fs::write(self.config(), config)
    }
}

/// A member process started by `harness compare`.
struct BenchMemberProcess {
    process: ProcessGroupGuard,
    command: String,
    port: u16,
    data: PathBuf,
    log: PathBuf,
}

impl BenchMemberProcess {
    fn start(template: &ServerCommandTemplate, member_config: &BenchMemberDirAndPorts) -> io::Result<Self> {
        let (data, log) = (member_config.data(), member_config.home.join("log"));
        let command = template.fill(member_config.port, &data, &member_config.config());
        Ok(Self { process: ProcessGroupGuard::start(&command, &log)?, command, port: member_config.port, data, log })
    }

    fn host(&self) -> String {
        format!("{}:{}", Ipv4Addr::LOCALHOST, self.port)
    }

    /// Returns the member's response to `srvr`, or `None` if the query fails or times out.
    async fn srvr(&self, timeout: Duration) -> Option<String> {
        let address = HostPort { host: Ipv4Addr::LOCALHOST.to_string(), port: self.port };
        FourLetterClient::Plain.query(&address, "srvr", timeout).await.ok()
    }

    /// Waits until the member accepts a session.
    async fn wait_until_ready(&mut self) -> Result<(), BenchError> {
        let began = Instant::now();
        while TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await.is_err() {
            if let Some(exit_error) = self.exit_error() {
                return Err(exit_error);
            }
            if began.elapsed() > START_TIMEOUT {
                return Err(self.start_error("the server did not start listening in time"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let time_left = START_TIMEOUT.saturating_sub(began.elapsed());
        let session = tokio::time::timeout(time_left, wait_for_session(self.host()));
        session.await.map_err(|_| self.start_error("the server did not accept a session in time"))
    }

    /// Returns an error if the member's process has exited.
    fn exit_error(&mut self) -> Option<BenchError> {
        let status = self.process.exit_status()?;
        Some(self.start_error(&format!("the server exited: {status}")))
    }

    fn start_error(&self, reason: &str) -> BenchError {
        let log = fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.trim_end().lines().collect();
        let last = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n  ");
        BenchError::Start(format!("{reason}\n  {}\n  {last}", self.command))
    }
}

/// Waits until the server at `host` accepts a session.
///
/// A server that listens before it has loaded its data may ignore the connections made meanwhile (ZooKeeper 3.8 does,
/// for ten seconds), so new attempts start without waiting for earlier ones.
async fn wait_for_session(host: String) {
    let mut attempts = JoinSet::new();
    loop {
        attempts.spawn(Client::builder().hosts(&host).connect_timeout(ATTEMPT_TIMEOUT).connect());
        let next = tokio::time::sleep(ATTEMPT_INTERVAL);
        tokio::pin!(next);
        loop {
            tokio::select! {
                Some(attempt) = attempts.join_next() => if let Ok(Ok(client)) = attempt {
                    // The server is ready; a failure to close the session does not matter.
                    let _ = client.close().await;
                    return;
                },
                () = &mut next => break,
            }
        }
    }
}

/// A child process and its descendants. Dropping this value kills the whole process group, unless the child has already
/// exited.
struct ProcessGroupGuard(Child);

impl ProcessGroupGuard {
    /// Starts a shell command, appending its standard output and standard error to the file `log`.
    fn start(command: &str, log: &Path) -> io::Result<Self> {
        let log = File::options().create(true).append(true).open(log)?;
        let mut shell = Command::new("sh");
        // `exec` replaces the shell, so the child's memory and CPU time are the server's.
        shell.arg("-c").arg(format!("exec {command}")).process_group(0);
        let child = shell.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        Ok(Self(child))
    }

    /// Returns the pid of the direct child.
    fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Returns the child's exit status, or `None` if it is still running.
    fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }

    fn kill(&mut self) {
        // Skip a child that has already exited. Otherwise its pid is safe to use: a pid is not reused until the process
        // is reaped.
        if matches!(self.0.try_wait(), Ok(None)) {
            let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
            let _ = self.0.wait();
        }
    }
}

impl Drop for ProcessGroupGuard {
    fn drop(&mut self) {
        self.kill();
    }
}
