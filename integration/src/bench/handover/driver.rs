//! The parent side of the handover benchmark, which drives one child process.

use std::io;
use std::process::Command;

use super::counters::MntrCounterSample;
use super::stats::LockHandoverStats;
use crate::TestResult;
use crate::harness::interactive::InteractiveProcess;
use crate::harness::server::ServerProcess;

/// A child process that runs the lock contenders of one client library.
#[derive(Debug)]
pub struct LockBenchContendersProcess {
    name: &'static str,
    contenders: usize,
    watches: usize,
    process: InteractiveProcess,
}

impl LockBenchContendersProcess {
    /// Starts `program HOSTS CONTENDERS`. `watches` is the number of watches that are set once all contenders have
    /// queued.
    pub fn start(
        name: &'static str,
        mut program: Command,
        hosts: &str,
        contenders: usize,
        watches: usize,
    ) -> io::Result<Self> {
        program.arg(hosts).arg(contenders.to_string());
        Ok(LockBenchContendersProcess { name, contenders, watches, process: InteractiveProcess::start(program)? })
    }

    /// Returns the name used in reports.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Passes the lock at `path` once through all contenders. No other client may use the server meanwhile.
    pub fn round(&mut self, server: &ServerProcess, path: &str) -> TestResult<LockHandoverStats> {
        let baseline_watches = MntrCounterSample::read(server.port())?.watches;
        self.process.send_and_expect(&format!("round {path}"), "queued\n")?;
        let before = MntrCounterSample::wait_for_watches(server.port(), baseline_watches + self.watches)?;
        self.process.send_and_expect("go", "times ")?;
        let times = self.process.expect("\n")?;
        let after = MntrCounterSample::read(server.port())?;
        let times = times.split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        if times.len() != self.contenders - 1 {
            return Err(
                format!("unexpected number of handovers: {} for {} contenders", times.len(), self.contenders).into()
            );
        }
        // Subtract the `mntr` command that read `after`, which the server counts as a request.
        let requests = after.requests - before.requests - 1;
        Ok(LockHandoverStats { times, events: after.events - before.events, requests })
    }
}
