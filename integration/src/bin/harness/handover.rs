//! `harness handover`: measures how long a lock takes to pass to the next contender, and how many watch events and
//! requests that costs. Compares Menagerie's `Lock`, the `zookeeper-client` crate and Curator's `InterProcessMutex` on
//! one Menagerie server.

use std::path::PathBuf;
use std::process::Command;

use menagerie_core::client::Client;
use menagerie_integration::bench::handover::contenders::{self, LockBenchClient, SESSION_TIMEOUT};
use menagerie_integration::bench::handover::driver::LockBenchContendersProcess;
use menagerie_integration::bench::handover::stats::LockHandoverStats;
use menagerie_integration::harness::binary::{CargoProfile, binary};
use menagerie_integration::harness::cargo;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::interop::frameworks::CuratorInstall;
use menagerie_integration::{TestResult, workspace};
use menagerie_recipes::Lock;
use menagerie_recipes::lock::LockGuard;

/// Number of unmeasured rounds that let the JVM compile its hot paths.
const WARM_UP_ROUNDS: usize = 5;

#[derive(clap::Args)]
pub(crate) struct LockHandoverArgs {
    /// The number of measured rounds
    #[arg(long, default_value_t = 10)]
    rounds: usize,
    /// The number of contenders, each with its own session
    #[arg(long, default_value_t = 200)]
    contenders: usize,
}

pub(crate) fn run(&LockHandoverArgs { rounds, contenders }: &LockHandoverArgs) -> TestResult {
    let server =
        ServerProcess::start_with(ServerSoftware::Menagerie(binary(CargoProfile::Release)?), &[("tickTime", "10000")])?;
    let hosts = server.connect_string();
    let mut menagerie = Command::new(std::env::current_exe()?);
    menagerie.arg("lock-contenders");
    // Every contender except the first watches its predecessor. Menagerie's contenders also watch their own znode.
    let predecessor_watches = contenders - 1;
    let mut programs = vec![
        ("menagerie", menagerie, predecessor_watches + contenders),
        ("zookeeper-client", Command::new(build_zookeeper_client()?), predecessor_watches),
    ];
    if let Some(curator) = CuratorInstall::find()?.map(CuratorInstall::for_benchmarks) {
        programs.push(("Curator", curator.handover_contenders()?, predecessor_watches));
    }
    let mut libraries = Vec::new();
    for (name, program, watches) in programs {
        let library = LockBenchContendersProcess::start(name, program, &hosts, contenders, watches)?;
        libraries.push((library, LockHandoverStats::default()));
    }

    println!("{:<28} {:>9} {:>9} {:>9} {:>9} {:>9}", "", "min", "median", "max", "events", "requests");
    for round in 0..WARM_UP_ROUNDS + rounds {
        // Rotate the order: the library that ran first in one round runs last in the next.
        libraries.rotate_left(1);
        for (library, sum) in &mut libraries {
            let stats = library.round(&server, &format!("/{}-{round}", library.name()))?;
            if round >= WARM_UP_ROUNDS {
                println!("round {:<3} {:<18} {stats}", round - WARM_UP_ROUNDS + 1, library.name());
                sum.add(&stats);
            }
        }
    }
    println!("\nmilliseconds between consecutive acquisitions; events and requests per handover");
    libraries.sort_by_key(|(library, _)| library.name().to_lowercase());
    for (library, sum) in &libraries {
        println!("all       {:<18} {sum}   {} handovers", library.name(), sum.times.len());
    }
    Ok(())
}

/// Builds the contender program for the `zookeeper-client` crate. It has its own workspace, which keeps its
/// dependencies out of this one.
fn build_zookeeper_client() -> TestResult<PathBuf> {
    let manifest = workspace::root().join("integration/rival/Cargo.toml");
    let built = cargo::executables(&["build", "--release", "--manifest-path", &manifest.to_string_lossy()])?.pop();
    Ok(built.ok_or("`cargo build` produced no executable")?.path)
}

struct MenagerieLockBenchClient(Client);

impl LockBenchClient for MenagerieLockBenchClient {
    type Held = LockGuard;

    async fn acquire(&self, path: &str) -> TestResult<LockGuard> {
        Ok(Lock::acquire(path).on(&self.0).await?)
    }

    async fn release(&self, held: LockGuard) -> TestResult {
        Ok(held.release().await?)
    }

    async fn count(&self, path: &str) -> TestResult<usize> {
        Ok(self.0.get_children(path).await?.len())
    }
}

/// Runs the contenders that use Menagerie's `Lock`. Like the other libraries, they run in a child process.
#[tokio::main(worker_threads = 2)]
pub(crate) async fn contend(hosts: &str, contenders: usize) -> TestResult {
    let mut sessions = Vec::new();
    for _ in 0..contenders {
        let client = Client::builder().hosts(hosts).session_timeout(SESSION_TIMEOUT).connect().await?;
        sessions.push(MenagerieLockBenchClient(client));
    }
    contenders::serve(sessions).await
}
