//! `harness chaos`: runs three servers in separate network namespaces, and kills, pauses or partitions one per step.

use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::chaos::{self, MEMBERS};
use menagerie_integration::harness::ensemble::network::TestNetworkNamespaces;
use menagerie_integration::harness::software::ServerSoftware;

#[derive(clap::Args)]
pub(crate) struct ChaosArgs {
    /// The number of faults
    #[arg(long, default_value_t = 24)]
    steps: usize,
    /// The number of clients
    #[arg(long, default_value_t = 30)]
    clients: usize,
    /// Determines the faults and the requests; random by default
    #[arg(long)]
    seed: Option<u64>,
    /// Test Apache ZooKeeper instead of Menagerie
    #[arg(long)]
    zookeeper: bool,
    /// Set by `TestNetworkNamespaces::rerun_inside`.
    #[arg(long, hide = true)]
    inside: Option<String>,
}

pub(crate) fn run(args: &ChaosArgs) -> TestResult {
    let software = if args.zookeeper { ServerSoftware::zookeeper()? } else { Some(ServerSoftware::menagerie()?) };
    let Some(software) = software else { return Ok(()) };
    let Some(prefix) = &args.inside else {
        return Ok(TestNetworkNamespaces::create(MEMBERS)?.map_or(Ok(()), |network| network.rerun_inside())?);
    };
    let seed = args.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    println!("{} steps, {} clients, --seed {seed}, {}", args.steps, args.clients, software.name());
    chaos::run(&software, prefix, args.clients, args.steps, seed)
        .map_err(|error| format!("{error}\nrepeat with --seed {seed}"))?;
    Ok(())
}
