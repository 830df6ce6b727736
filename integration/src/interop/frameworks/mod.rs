//! Runs programs that use Debian's Curator (Java) and Kazoo (Python). For each library, one program exercises the
//! recipes with two clients and prints results that must be the same on every compatible server.
//!
//! [`peers`] runs Curator and Menagerie processes that contend on one recipe. They write a [`journal`], which
//! [`invariants`] and [`registry`] check.

pub mod invariants;
pub mod journal;
pub mod peers;
pub mod registry;

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::{fs, io};

use crate::harness::requirement;
use crate::harness::zookeeper::{JAR_DIR, ZooKeeperInstall, output_lines};

/// The interpreter for which Debian installs its Python packages.
const PYTHON: &str = "/usr/bin/python3";

/// An installation of Curator 5.4.0 and ZooKeeper's Java client, with which tests run Curator programs.
#[derive(Clone, Debug)]
pub struct CuratorInstall(ZooKeeperInstall);

impl CuratorInstall {
    const REQUIREMENT: &str = "curator";
    const JARS: [&str; 8] = [
        "curator-recipes.jar",
        "curator-x-discovery.jar",
        "curator-framework.jar",
        "curator-client.jar",
        "guava.jar",
        "jackson-annotations.jar",
        "jackson-core.jar",
        "jackson-databind.jar",
    ];

    /// Locates ZooKeeper and Curator's jars. If either is missing, prints a skip notice and returns `None`, or fails if
    /// `MENAGERIE_REQUIRE` lists `curator`.
    pub fn find() -> io::Result<Option<Self>> {
        let Some(zookeeper) = ZooKeeperInstall::find()? else {
            return requirement::skip_or_fail(Self::REQUIREMENT, "ZooKeeper or the JDK is missing").map(|()| None);
        };
        match Self::JARS.iter().map(|name| Path::new(JAR_DIR).join(name)).find(|jar| !jar.exists()) {
            None => Ok(Some(CuratorInstall(zookeeper))),
            Some(jar) => {
                let packages = "libcurator-recipes-java, libcurator-discovery-java";
                let reason = format!("{} is missing (install the Debian packages {packages})", jar.display());
                requirement::skip_or_fail(Self::REQUIREMENT, &reason).map(|()| None)
            }
        }
    }

    /// Configures the JVM for benchmarks; see [`ZooKeeperInstall::for_benchmarks`].
    pub fn for_benchmarks(self) -> Self {
        CuratorInstall(self.0.for_benchmarks())
    }

    /// Runs two clients through locks, elections, counters, barriers, queues, caches and groups, and returns their
    /// output lines.
    pub fn run_recipes(&self, hosts: &str) -> io::Result<Vec<String>> {
        output_lines(self.program("CuratorSession", include_str!("CuratorSession.java"))?.arg(hosts))
    }

    /// Increments the number in `file` `rounds` times, each time under Curator's mutex at `lock`.
    pub fn count(&self, hosts: &str, lock: &str, file: &Path, rounds: usize) -> io::Result<()> {
        let mut command = self.program("CuratorCount", include_str!("CuratorCount.java"))?;
        output_lines(command.args([hosts, lock]).arg(file).arg(rounds.to_string())).map(drop)
    }

    /// Returns the command for Curator's side of the [`handover`](crate::bench::handover) benchmark. The caller adds
    /// the arguments.
    pub fn handover_contenders(&self) -> io::Result<Command> {
        self.program("CuratorCrowd", include_str!("CuratorCrowd.java"))
    }

    /// Returns the command for Curator's consumer in `harness queue-rate`. The caller adds the hosts.
    pub fn consumer(&self) -> io::Result<Command> {
        self.program("CuratorConsumer", include_str!("CuratorConsumer.java"))
    }

    /// Returns the command for a process that executes recipe commands from its standard input. The caller adds the
    /// hosts.
    pub fn interactive_peer(&self) -> io::Result<Command> {
        self.program("CuratorPartner", include_str!("CuratorPartner.java"))
    }

    /// Returns the command for a Java process of a [`peers`] group. The caller adds the arguments.
    fn peer(&self) -> io::Result<Command> {
        self.program("CuratorPeer", include_str!("CuratorPeer.java"))
    }

    fn program(&self, main: &str, source: &str) -> io::Result<Command> {
        self.0.program(main, source, &Self::JARS)
    }
}

/// The system's installation of Kazoo, with which tests run Kazoo programs. Its version is not checked.
#[derive(Clone, Copy, Debug)]
pub struct KazooInstall;

impl KazooInstall {
    const REQUIREMENT: &str = "kazoo";

    /// Checks that Python can import Kazoo. If not, reports the test as skipped and returns `None`, or fails if
    /// `MENAGERIE_REQUIRE` lists `kazoo`.
    pub fn find() -> io::Result<Option<Self>> {
        let mut import = Command::new(PYTHON);
        // Import a submodule: the folder `integration/kazoo` would satisfy a bare `import kazoo`.
        import.args(["-c", "import kazoo.client"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        if import.status().is_ok_and(|status| status.success()) {
            return Ok(Some(KazooInstall));
        }
        let reason = format!("{PYTHON} cannot import kazoo (install the Debian package python3-kazoo)");
        requirement::skip_or_fail(Self::REQUIREMENT, &reason).map(|()| None)
    }

    /// Runs two clients through locks, elections, barriers, queues, counters, parties and watches, and returns their
    /// output lines.
    pub fn run_recipes(&self, hosts: &str) -> io::Result<Vec<String>> {
        self.run_recipes_over_tls(hosts, &[])
    }

    /// Like `run_recipes`, but over TLS. `files` are the CA certificate, and the client's certificate with its key.
    pub fn run_recipes_over_tls(&self, hosts: &str, files: &[&Path]) -> io::Result<Vec<String>> {
        let folder = tempfile::tempdir()?;
        let source = folder.path().join("kazoo_session.py");
        fs::write(&source, include_str!("kazoo_session.py"))?;
        output_lines(Command::new(PYTHON).arg(&source).arg(hosts).args(files).stdin(Stdio::null()))
    }

    /// Runs `kazoo_latency.py`, over TLS if `files` are given as for `run_recipes_over_tls`. Returns one line per
    /// workload: its name, and its slowest call in milliseconds.
    pub fn latencies(&self, hosts: &str, files: &[&Path]) -> io::Result<Vec<String>> {
        let source = include_str!("kazoo_latency.py");
        output_lines(Command::new(PYTHON).args(["-c", source, hosts]).args(files).stdin(Stdio::null()))
    }

    /// Returns the command for Kazoo's consumer in `harness queue-rate`. `kind` selects the `locking` or the `plain`
    /// queue. The caller adds the hosts.
    pub fn consumer(&self, kind: &str) -> Command {
        let mut command = Command::new(PYTHON);
        command.args(["-c", include_str!("kazoo_consumer.py"), kind]);
        command
    }

    /// Starts a process that shares a queue and a lock with other clients, and increments the number in `file` under
    /// the lock. `kazoo_peer.py` lists the commands that it accepts.
    pub fn peer(&self, hosts: &str, queue: &str, lock: &str, file: &Path) -> io::Result<Child> {
        let mut command = Command::new(PYTHON);
        command.args(["-c", include_str!("kazoo_peer.py"), hosts, queue, lock]).arg(file);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()
    }
}
