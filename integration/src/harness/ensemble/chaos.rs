//! The chaos test: kills, terminates, pauses or partitions one member per step while many clients keep working. At the
//! end, the clients' histories are checked against the transactions in the members' logs.

use std::time::Duration;
use std::{io, thread};

use menagerie_core::wire::txn::TxnRecord;

use super::logs::MergedEnsembleTxnLog;
use super::workload::RandomWorkload;
use super::{ProcessEnsemble, ProcessEnsembleBuilder, network};
use crate::TestResult;
use crate::check::{self, CheckedHistoryOpCounts, ClientHistory, ConsistencyCheckHistory, ExpectedSyncGuarantee};
use crate::harness::software::ServerSoftware;

/// Number of members.
pub const MEMBERS: u8 = 3;

/// A fault that the chaos test injects into one member.
#[derive(Clone, Copy, Debug)]
enum ChaosFault {
    /// `SIGKILL`.
    Kill,
    /// `SIGTERM`.
    Terminate,
    /// `SIGSTOP`.
    Pause,
    /// Packets between the member and its peers are dropped in both directions.
    Isolate,
    /// Packets from the peers to the member are dropped.
    DropInbound,
    /// Packets from the member to its peers are dropped.
    DropOutbound,
}

const FAULTS: [ChaosFault; 6] = [
    ChaosFault::Kill,
    ChaosFault::Terminate,
    ChaosFault::Pause,
    ChaosFault::Isolate,
    ChaosFault::DropInbound,
    ChaosFault::DropOutbound,
];

/// Runs the chaos test with `steps` faults chosen by `seed`. This process must run in the hub namespace of the test
/// network whose namespace names start with `prefix`.
///
/// # Errors
/// Fails if the ensemble does not recover, if too few requests complete, or with the first consistency violation found.
pub fn run(
    software: &ServerSoftware,
    prefix: &str,
    clients: usize,
    steps: usize,
    seed: u64,
) -> TestResult<CheckedHistoryOpCounts> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut ensemble = ensemble_builder(software, prefix)?.start()?;
    let servers = ensemble.members().iter().map(|member| member.spec().client_address()).collect();
    let workload = RandomWorkload::start(clients, servers, 10..50, seed);
    let mut logs = MergedEnsembleTxnLog::default();
    for step in 1..=steps {
        thread::sleep(Duration::from_millis(rng.u64(300..1_000)));
        let leader = ensemble.wait_for_leader()?;
        let target = if rng.bool() { leader } else { rng.i64(1..=i64::from(MEMBERS)) };
        // Inject every kind of fault once before repeating any.
        let mut kinds = FAULTS;
        fastrand::Rng::with_seed(seed.wrapping_add((step as u64 - 1) / 6)).shuffle(&mut kinds);
        let fault = kinds[(step - 1) % kinds.len()];
        let before = workload.write_replies();
        inject(&mut ensemble, target, fault)?;
        thread::sleep(Duration::from_millis(rng.u64(1_000..4_000)));
        let during = workload.write_replies() - before;
        heal(&mut ensemble, target)?;
        let next = ensemble.wait_until_all_serve()?;
        let healed = workload.write_replies();
        ensemble.wait_until("writes did not resume", |_| workload.write_replies() > healed + 30)?;
        println!(
            "step {step:>2}: {fault:?} on member {target}; leader {leader} -> {next}; {during} write replies meanwhile"
        );
        logs.read_new(&ensemble)?;
    }
    // A restart clears a member's digest history, so wait for a digest that all members can compare.
    ensemble.wait_for_new_digests()?;
    let clients = workload.stop()?;
    ensemble.wait_until_latest_digests_match()?;
    let snapshots = ensemble.members().iter().filter(|member| member.log().contains("plan=Snap")).count();
    println!("{snapshots} members sent a snapshot to a learner");
    let committed = logs.finish(&mut ensemble)?;
    let guarantee = match software {
        ServerSoftware::Menagerie(_) => ExpectedSyncGuarantee::Linearizable,
        ServerSoftware::ZooKeeper(_) => ExpectedSyncGuarantee::WithinEpoch,
    };
    check_history(clients, committed, guarantee)
}

fn ensemble_builder(software: &ServerSoftware, prefix: &str) -> TestResult<ProcessEnsembleBuilder> {
    let builder = ProcessEnsembleBuilder::new(&vec![software.clone(); usize::from(MEMBERS)])?.in_network(prefix);
    Ok(builder.set("syncLimit", "4").set("initLimit", "20"))
}

fn inject(ensemble: &mut ProcessEnsemble, target: i64, fault: ChaosFault) -> io::Result<()> {
    let member = u8::try_from(target).map_err(io::Error::other)?;
    let others = (1..=MEMBERS).filter(|other| *other != member);
    match fault {
        ChaosFault::Kill => ensemble.member_mut(target).kill9(),
        ChaosFault::Terminate => ensemble.member_mut(target).terminate().map(drop),
        ChaosFault::Pause => ensemble.member(target).pause(),
        ChaosFault::DropInbound => others.into_iter().try_for_each(|other| network::cut(other, member)),
        ChaosFault::DropOutbound => others.into_iter().try_for_each(|other| network::cut(member, other)),
        ChaosFault::Isolate => network::isolate(member, MEMBERS),
    }
}

fn heal(ensemble: &mut ProcessEnsemble, target: i64) -> io::Result<()> {
    network::heal()?;
    ensemble.member(target).resume()?;
    ensemble.start_all()
}

fn check_history(
    clients: Vec<ClientHistory>,
    committed: Vec<TxnRecord>,
    guarantee: ExpectedSyncGuarantee,
) -> TestResult<CheckedHistoryOpCounts> {
    let history = ConsistencyCheckHistory { clients, committed, has_local_sessions: false };
    let summary = check::check_with(&history, guarantee)?;
    println!("{} transactions, {summary:?}: no violation found", history.committed.len());
    if summary.writes < 100 || summary.reads < 100 || summary.syncs < 10 {
        return Err(format!("too few requests completed for a meaningful check: {summary:?}").into());
    }
    Ok(summary)
}
