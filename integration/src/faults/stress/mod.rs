//! Overload and stall scenarios on three member processes. They are measurements, run by hand with `harness stress`.
//! Properties that must hold on any machine are covered by tests that do not depend on timing.
//!
//! Each scenario is a module and a variant of [`StressScenario`]. It starts its ensemble with
//! [`StressedServerSoftware::ensemble`] or `StressedServerSoftware::builder`, applies its load or fault, and returns a
//! [`StressReport`].

pub mod canary;
pub mod disk;
pub mod idle_sessions;
pub mod large_writes;
pub mod memory;
pub mod pause;
pub mod report;
pub mod sessions;
pub mod slow_sync;
pub mod stuck_disk;

use std::io;

use crate::TestResult;
use crate::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::harness::software::ServerSoftware;

pub use report::StressReport;

/// A scenario and its options.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum StressScenario {
    /// Many sessions with ephemeral znodes end at once
    Sessions(sessions::MassSessionEndOptions),
    /// One client tries to exhaust the servers' memory, then disconnects
    Memory(memory::MemoryStressOptions),
    /// All disks hang for longer than the session timeout while 300 clients write and ping (needs root)
    SlowSync,
    /// The leader is paused for longer than the session timeout while clients ping
    Pause(pause::LeaderPauseOptions),
    /// Many clients write large values at once (Menagerie only)
    LargeWrites(large_writes::LargeWritesOptions),
    /// The leader's disk hangs for 25 s (needs root)
    StuckDisk,
}

/// The server software under test. `harness stress` runs Menagerie with jemalloc, as the book's systemd unit does.
#[derive(Clone, Debug)]
pub struct StressedServerSoftware(pub ServerSoftware);

impl StressedServerSoftware {
    /// Returns true if the software under test is ZooKeeper.
    pub fn is_zookeeper(&self) -> bool {
        matches!(self.0, ServerSoftware::ZooKeeper(_))
    }

    /// Returns a builder for three members with the tick settings of ZooKeeper's sample configuration.
    pub fn builder(&self) -> io::Result<ProcessEnsembleBuilder> {
        Ok(ProcessEnsembleBuilder::three(&self.0)?.default_ticks())
    }

    /// Starts three members and waits until they serve.
    pub fn ensemble(&self) -> io::Result<ProcessEnsemble> {
        tokio::task::block_in_place(|| self.builder()?.start())
    }
}

/// Runs a scenario.
///
/// # Errors
/// Fails if the ensemble is unusable. A missed target is recorded in the report and is not an error.
pub async fn run(scenario: &StressScenario, target: &StressedServerSoftware) -> TestResult<StressReport> {
    match scenario {
        StressScenario::Sessions(options) => sessions::run(target, options).await,
        StressScenario::Memory(options) => tokio::task::block_in_place(|| memory::run(target, options)),
        StressScenario::SlowSync => slow_sync::run(target).await,
        StressScenario::Pause(options) => pause::run(target, options),
        StressScenario::LargeWrites(options) => large_writes::run(target, options).await,
        StressScenario::StuckDisk => stuck_disk::run(target).await,
    }
}
