//! Runs Curator processes and Menagerie processes that contend on one recipe and write to a shared
//! [`InteropJournalWriter`].
//!
//! Any process can be killed and restarted. Dropping the group kills all of its processes.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::CuratorInstall;
use super::journal::{InteropJournalEvent, InteropJournalLine, InteropJournalReader, InteropJournalWriter};
use crate::harness::process::KillOnDrop;
use crate::harness::wait;

/// The number of processes per implementation.
const PEERS_PER_SIDE: usize = 2;

/// The longest wait for a new journal line. It must cover a session expiry and a JVM start on a loaded machine.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(90);

/// A group of contending Java and Rust processes, with their shared folder and journal.
#[derive(Debug)]
pub struct InteropClientProcesses {
    /// Declared before `folder`, so that the processes are killed before it is removed.
    peers: Vec<InteropClientProcess>,
    curator: CuratorInstall,
    /// The path of the `harness` binary.
    harness_binary: PathBuf,
    recipe: &'static str,
    hosts: String,
    folder: TempDir,
    journal: InteropJournalWriter,
    reader: InteropJournalReader,
}

#[derive(Debug)]
struct InteropClientProcess {
    is_java: bool,
    number: usize,
    incarnation: usize,
    child: KillOnDrop,
}

impl InteropClientProcess {
    fn name(&self) -> String {
        name(self.is_java, self.number, self.incarnation)
    }
}

fn name(is_java: bool, number: usize, incarnation: usize) -> String {
    format!("{}-{number}.{incarnation}", if is_java { "java" } else { "rust" })
}

impl InteropClientProcesses {
    /// Starts two Curator processes and two Menagerie processes.
    pub fn start(
        curator: &CuratorInstall,
        harness_binary: &Path,
        recipe: &'static str,
        hosts: String,
    ) -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        let journal = InteropJournalWriter::open(folder.path())?;
        let reader = InteropJournalReader::open(folder.path())?;
        let (curator, harness_binary) = (curator.clone(), harness_binary.to_owned());
        let mut group = Self { peers: Vec::new(), curator, harness_binary, recipe, hosts, folder, journal, reader };
        for number in 0..2 * PEERS_PER_SIDE {
            let (is_java, number) = (number.is_multiple_of(2), number / 2);
            let child = group.spawn(is_java, &name(is_java, number, 0))?;
            group.peers.push(InteropClientProcess { is_java, number, incarnation: 0, child });
        }
        Ok(group)
    }

    /// Returns the number of processes.
    pub fn size(&self) -> usize {
        self.peers.len()
    }

    /// Waits until the journal satisfies `condition`. Fails if a process exits or the journal stops growing.
    pub fn wait_until(
        &mut self,
        description: &str,
        condition: impl Fn(&[InteropJournalLine]) -> bool,
    ) -> io::Result<()> {
        let mut seen = (0, Instant::now());
        loop {
            let lines = self.reader.lines()?;
            if condition(lines) {
                return Ok(());
            }
            if lines.len() > seen.0 {
                seen = (lines.len(), Instant::now());
            } else if seen.1.elapsed() > PROGRESS_TIMEOUT {
                let last = format!("{:#?}", lines.get(lines.len().saturating_sub(20)..).unwrap_or_default());
                return Err(
                    self.error(&format!("no progress while waiting until {description}; last journal lines: {last}"))
                );
            }
            for peer in &mut self.peers {
                if let Some(status) = peer.child.try_wait()? {
                    let name = peer.name();
                    return Err(self.error(&format!("{name} exited with {status} while waiting until {description}")));
                }
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until every process has held the resource since its last restart.
    pub fn wait_for_all(&mut self) -> io::Result<()> {
        let names: Vec<String> = self.peers.iter().map(InteropClientProcess::name).collect();
        self.wait_until("every process has held the resource", |lines| {
            let has_held = |name: &String| {
                lines.iter().any(|line| line.event == InteropJournalEvent::Begin && line.process == *name)
            };
            names.iter().all(has_held)
        })
    }

    /// Kills a process with `SIGKILL` and restarts it. If `is_holding` is set, first makes it freeze while it holds the
    /// resource.
    pub fn kill(&mut self, index: usize, is_holding: bool) -> io::Result<()> {
        let name = self.peers[index].name();
        let freeze = self.folder.path().join(format!("freeze-{name}"));
        if is_holding {
            File::create(&freeze)?;
            self.wait_until("the process freezes as the holder", |lines| {
                lines.iter().any(|line| line.process == name && line.event == InteropJournalEvent::Frozen)
            })?;
        }
        let peer = &mut self.peers[index];
        peer.child.kill()?;
        peer.child.wait()?;
        self.journal.write(InteropJournalEvent::Dead, &name, "-", 0)?;
        peer.incarnation += 1;
        let (is_java, next) = (peer.is_java, peer.name());
        self.peers[index].child = self.spawn(is_java, &next)?;
        Ok(())
    }

    /// Asks all processes to stop, waits for them to exit, and returns the journal's lines.
    pub fn finish(mut self) -> io::Result<Vec<InteropJournalLine>> {
        File::create(self.folder.path().join("stop"))?;
        for index in 0..self.peers.len() {
            let name = self.peers[index].name();
            match wait::for_value(PROGRESS_TIMEOUT, || self.peers[index].child.try_wait())? {
                Some(status) if status.success() => {}
                Some(status) => return Err(self.error(&format!("{name} exited with {status}"))),
                None => return Err(self.error(&format!("timed out waiting for {name} to exit"))),
            }
        }
        Ok(self.reader.lines()?.to_vec())
    }

    fn spawn(&self, is_java: bool, name: &str) -> io::Result<KillOnDrop> {
        let folder = self.folder.path();
        let mut command = if is_java { self.curator.peer()? } else { Command::new(&self.harness_binary) };
        command.args((!is_java).then_some("recipe-peer"));
        command.arg(self.recipe).arg(&self.hosts).arg(folder).arg(name);
        let output = File::create(folder.join(format!("output-{name}")))?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).spawn().map(KillOnDrop)
    }

    /// Builds an error that includes the output of every process.
    fn error(&self, reason: &str) -> io::Error {
        let output =
            |name: &str| fs::read_to_string(self.folder.path().join(format!("output-{name}"))).unwrap_or_default();
        let all = self.peers.iter().map(InteropClientProcess::name).map(|name| (output(&name), name));
        let output: Vec<String> = all.map(|(output, name)| format!("\n--- output of {name}:\n{output}")).collect();
        io::Error::other(format!("{reason}{}", output.concat()))
    }
}
