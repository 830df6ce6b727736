//! `harness task-chaos`: runs master-worker as separate processes, and kills and pauses them and the leading server.

use menagerie_integration::TestResult;
use menagerie_integration::faults::tasks::run::{self, TaskChaosOptions};
use menagerie_integration::harness::binary::{CargoProfile, binary};
use menagerie_integration::harness::software::ServerSoftware;

pub(crate) fn run(options: &TaskChaosOptions) -> TestResult {
    // Build the server with the same profile as this program.
    let profile = if cfg!(debug_assertions) { CargoProfile::Dev } else { CargoProfile::Release };
    let software = if options.zookeeper {
        ServerSoftware::zookeeper()?
    } else {
        Some(ServerSoftware::Menagerie(binary(profile)?))
    };
    software.map_or(Ok(()), |software| run::run(&software, options))
}
