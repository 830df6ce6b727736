//! Starts, signals and replaces the storm test's client processes.

use std::io;
use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::client::RecipeWorkloadProcessConfig;
use crate::harness::process::{self, KillOnDrop};
use crate::harness::wait;

/// Number of clients per process.
const CLIENTS_PER_PROCESS: usize = 4;

/// The storm test's client processes. They are killed on drop.
#[derive(Debug)]
pub struct StormClientChildProcesses {
    /// The parameters shared by all processes. `process` is incremented for each new one.
    config: RecipeWorkloadProcessConfig,
    /// Comma-separated names of the recipes to run, or `None` for all.
    recipes: Option<String>,
    all: Vec<RecipeWorkloadProcess>,
}

#[derive(Debug)]
struct RecipeWorkloadProcess {
    child: KillOnDrop,
    numbers: Range<usize>,
}

impl RecipeWorkloadProcess {
    /// Returns an error that names this process.
    fn error(&self, problem: &str) -> io::Error {
        io::Error::other(format!("the process of clients {:?} {problem}", self.numbers))
    }
}

impl StormClientChildProcesses {
    /// Starts enough processes to run `config.actors` clients.
    pub fn start(config: RecipeWorkloadProcessConfig, recipes: Option<String>) -> io::Result<Self> {
        let actors = config.actors;
        let mut processes = StormClientChildProcesses { config, recipes, all: Vec::new() };
        for from in (0..actors).step_by(CLIENTS_PER_PROCESS) {
            let numbers = from..actors.min(from + CLIENTS_PER_PROCESS);
            let child = processes.spawn(&numbers)?;
            processes.all.push(RecipeWorkloadProcess { child, numbers });
        }
        Ok(processes)
    }

    /// Returns the number of processes.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Kills process `index` with `SIGKILL` and starts a new one with the same client numbers.
    pub fn replace(&mut self, index: usize) -> io::Result<()> {
        let process = &mut self.all[index];
        process.child.kill()?;
        process.child.wait()?;
        let numbers = process.numbers.clone();
        self.all[index].child = self.spawn(&numbers)?;
        Ok(())
    }

    /// Sends `signal` (`STOP` or `CONT`) to process `index`.
    pub fn signal(&self, index: usize, signal: &str) -> io::Result<()> {
        process::signal(self.all[index].child.id(), signal)
    }

    /// Fails if any process has exited.
    pub fn check(&mut self) -> io::Result<()> {
        for process in &mut self.all {
            if let Some(status) = process.child.try_wait()? {
                return Err(process.error(&format!("exited unexpectedly with {status}")));
            }
        }
        Ok(())
    }

    /// Waits until all processes have exited successfully. Returns false if some are still running after `timeout`.
    pub fn wait(&mut self, timeout: Duration) -> io::Result<bool> {
        let deadline = Instant::now() + timeout;
        for process in &mut self.all {
            let left = deadline.saturating_duration_since(Instant::now());
            let Some(status) = wait::for_value(left, || process.child.try_wait())? else { return Ok(false) };
            if !status.success() {
                return Err(process.error(&format!("failed with {status}")));
            }
        }
        Ok(true)
    }

    fn spawn(&mut self, numbers: &Range<usize>) -> io::Result<KillOnDrop> {
        self.config.process += 1;
        let RecipeWorkloadProcessConfig { hosts, folder, process, actors, seed, .. } = &self.config;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--clients", &actors.to_string(), "--seed", &seed.to_string()]);
        command.args(["--hosts", hosts, "--process", &process.to_string()]).arg("--folder").arg(folder);
        command.args(["--from", &numbers.start.to_string(), "--to", &numbers.end.to_string()]);
        if let Some(recipes) = &self.recipes {
            command.args(["--recipes", recipes]);
        }
        command.stdin(Stdio::null()).spawn().map(KillOnDrop)
    }
}
