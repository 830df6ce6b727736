//! Runs the servers, masters, workers and client of the test, injects faults into them, and restarts them.

use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::peer::TaskChaosProcessRole::{Client, Master, Worker};
use super::peer::{SESSION_TIMEOUT, TaskChaosProcessRole};
use crate::TestResult;
use crate::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::harness::process::{KillOnDrop, signal};
use crate::harness::software::ServerSoftware;
use crate::harness::wait;

const WORKERS: usize = 4;
const MASTERS: usize = 2;
/// How long a process is paused. Its session expires meanwhile, and a paused leader is replaced.
const PAUSE: Duration = SESSION_TIMEOUT.saturating_add(Duration::from_millis(1_500));
/// How long a killed server stays down.
const SERVER_DOWNTIME: Duration = Duration::from_secs(1);

/// The process that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TaskChaosFaultTarget {
    /// A random worker, the active master, or the client.
    Peer(TaskChaosProcessRole),
    LeadingServer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TaskChaosFaultKind {
    Kill,
    Pause,
}

/// All processes of the test. They are killed on drop.
#[derive(Debug)]
pub(super) struct TaskChaosCluster {
    peers: Vec<TaskChaosProcess>,
    pub(super) ensemble: ProcessEnsemble,
    /// The server that is down or paused, and the time at which that ends.
    server_fault: Option<(i64, TaskChaosFaultKind, Instant)>,
    folder: PathBuf,
    /// The arguments of every peer after its role.
    arguments: Vec<String>,
    /// Number of times that a task aborted its worker.
    pub(super) aborts: usize,
}

#[derive(Debug)]
struct TaskChaosProcess {
    role: TaskChaosProcessRole,
    child: KillOnDrop,
    paused_until: Option<Instant>,
}

impl TaskChaosCluster {
    /// Starts three servers and the peers, which run in `folder`.
    pub(super) fn start(software: &ServerSoftware, folder: &Path, mut arguments: Vec<String>) -> TestResult<Self> {
        let builder = ProcessEnsembleBuilder::three(software)?.set("syncLimit", "4").set("initLimit", "20");
        let ensemble = builder.set("znode.container.checkIntervalMs", "1000").start()?;
        arguments.extend(["--hosts".to_owned(), ensemble.connect_string()]);
        let (peers, folder) = (Vec::new(), folder.to_owned());
        let mut cluster = TaskChaosCluster { peers, ensemble, server_fault: None, folder, arguments, aborts: 0 };
        for (role, count) in [(Master, MASTERS), (Worker, WORKERS), (Client, 1)] {
            for _ in 0..count {
                let peer = cluster.spawn(role)?;
                cluster.peers.push(peer);
            }
        }
        Ok(cluster)
    }

    /// Ends the faults whose time is up, and replaces aborted workers. Fails if a peer has exited for another reason.
    pub(super) fn supervise(&mut self) -> TestResult {
        let now = Instant::now();
        match self.server_fault.take_if(|(_, _, until)| *until <= now) {
            Some((id, TaskChaosFaultKind::Kill, _)) => self.ensemble.member_mut(id).start()?,
            Some((id, TaskChaosFaultKind::Pause, _)) => self.ensemble.member(id).resume()?,
            None => {}
        }
        for index in 0..self.peers.len() {
            let peer = &mut self.peers[index];
            if let Some(status) = peer.child.try_wait()? {
                if peer.role != Worker || status.signal() != Some(Signal::ABORT.as_raw()) {
                    return Err(format!("{:?} {} exited with {status}", peer.role, peer.child.id()).into());
                }
                self.aborts += 1;
                self.peers[index] = self.spawn(Worker)?;
            } else if peer.paused_until.take_if(|until| *until <= now).is_some() {
                signal(peer.child.id(), "CONT")?;
            }
        }
        Ok(())
    }

    /// Returns true if no process is paused or down.
    pub(super) fn is_healthy(&self) -> bool {
        self.server_fault.is_none() && self.peers.iter().all(|peer| peer.paused_until.is_none())
    }

    /// Returns the index of a running peer or the id of the server that `target` currently refers to, or `None` if no
    /// such process can take a fault now. `master` is the process id of the last elected master.
    pub(super) fn find(
        &self,
        target: TaskChaosFaultTarget,
        master: Option<u32>,
        rng: &mut fastrand::Rng,
    ) -> Option<usize> {
        let TaskChaosFaultTarget::Peer(role) = target else {
            // A second server fault would stop the service, which tests nothing.
            let all_serve = self.server_fault.is_none() && self.ensemble.running().all(|it| it.health().is_some());
            return all_serve.then(|| self.ensemble.leader()).flatten().map(|id| id as usize);
        };
        let matches = |peer: &TaskChaosProcess| {
            let is_standby = role == Master && master != Some(peer.child.id());
            peer.role == role && peer.paused_until.is_none() && !is_standby
        };
        rng.choice((0..self.peers.len()).filter(|index| matches(&self.peers[*index])).collect::<Vec<_>>())
    }

    /// Injects a fault into the process that [`TaskChaosCluster::find`] returned for `target`.
    pub(super) fn inject(
        &mut self,
        target: TaskChaosFaultTarget,
        found: usize,
        action: TaskChaosFaultKind,
    ) -> TestResult {
        let now = Instant::now();
        match (target, action) {
            (TaskChaosFaultTarget::Peer(role), TaskChaosFaultKind::Kill) => {
                self.peers[found].child.kill()?;
                self.peers[found].child.wait()?;
                self.peers[found] = self.spawn(role)?;
            }
            (TaskChaosFaultTarget::Peer(_), TaskChaosFaultKind::Pause) => {
                signal(self.peers[found].child.id(), "STOP")?;
                self.peers[found].paused_until = Some(now + PAUSE);
            }
            (TaskChaosFaultTarget::LeadingServer, TaskChaosFaultKind::Kill) => {
                self.ensemble.member_mut(found as i64).kill9()?;
                self.server_fault = Some((found as i64, action, now + SERVER_DOWNTIME));
            }
            (TaskChaosFaultTarget::LeadingServer, TaskChaosFaultKind::Pause) => {
                self.ensemble.member(found as i64).pause()?;
                self.server_fault = Some((found as i64, action, now + PAUSE));
            }
        }
        Ok(())
    }

    /// Asks the peers with `role` to shut down by closing their input, and waits for their successful exit.
    pub(super) fn stop(&mut self, role: TaskChaosProcessRole, timeout: Duration) -> TestResult {
        let mut stopping: Vec<_> = self.peers.extract_if(.., |peer| peer.role == role).collect();
        for peer in &mut stopping {
            peer.child.stdin = None;
        }
        for mut peer in stopping {
            let status = wait::for_value(timeout, || peer.child.try_wait())?;
            if !status.is_some_and(|status| status.success()) {
                return Err(format!("{role:?} {} did not shut down cleanly: {status:?}", peer.child.id()).into());
            }
        }
        Ok(())
    }

    fn spawn(&self, role: TaskChaosProcessRole) -> TestResult<TaskChaosProcess> {
        let log = File::options().create(true).append(true).open(self.folder.join("peers.log"))?;
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("task-chaos-peer").arg(format!("{role:?}").to_lowercase()).args(&self.arguments);
        command.current_dir(&self.folder).stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log);
        Ok(TaskChaosProcess { role, child: KillOnDrop(command.spawn()?), paused_until: None })
    }
}
