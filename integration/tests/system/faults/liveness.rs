//! Slow links, partial partitions and slow disks: members that lag stop serving, and a healthy quorum has a leader.

use std::io;
use std::time::{Duration, Instant};

use menagerie_core::wire::OpCode;
use menagerie_core::wire::jute::{Decode, Encode};
use menagerie_core::wire::proto::{PathOnlyMessage, StatResponse};
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder, TestMemberSpec};
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::peer_proxy::QuorumPortProxy;
use menagerie_integration::harness::raw::{self, RawConnection, read_request};
use menagerie_integration::harness::{http, process, wait};
use menagerie_integration::{TestResult, port};

/// `syncLimit` in the tests of slow links, in ticks and as a duration.
const SYNC_LIMIT: (&str, Duration) = ("8", Duration::from_secs(4));
/// `initLimit` of the test ensembles.
const INIT_LIMIT: Duration = Duration::from_secs(30);

pub(super) fn three() -> io::Result<ProcessEnsembleBuilder> {
    ProcessEnsembleBuilder::menagerie(3)
}

/// Starts members 2 and 3 so that member 3 leads. Member 2 can win on a slow machine, so this tries up to five times.
fn elect_3(ensemble: &mut ProcessEnsemble) -> TestResult {
    for _ in 0..5 {
        if ensemble.start_and_wait(&[2, 3])? == 3 {
            return Ok(());
        }
        ensemble.kill_members(&[2, 3])?;
    }
    Err("member 3 was never elected".into())
}

fn start_with_leader_3(ensemble: &mut ProcessEnsemble) -> TestResult {
    elect_3(ensemble)?;
    assert_eq!(ensemble.start_all_and_wait()?, 3);
    Ok(())
}

fn session(ensemble: &ProcessEnsemble, id: i64) -> io::Result<RawConnection> {
    RawConnection::with_session(ensemble.member(id).spec().client, 60_000)
}

fn call(client: &mut RawConnection, op: OpCode, body: &impl Encode) -> io::Result<bytes::Bytes> {
    let (header, body) = client.request(1, op, body)?;
    if header.err == 0 { Ok(body) } else { Err(io::Error::other(format!("{op:?} failed with {}", header.err))) }
}

fn create(client: &mut RawConnection) -> io::Result<()> {
    call(client, OpCode::Create, &raw::create_request("/n", "")).map(drop)
}

fn write(client: &mut RawConnection, bytes: usize) -> io::Result<()> {
    call(client, OpCode::SetData, &raw::set_data_request("/n", vec![7; bytes])).map(drop)
}

fn sync(client: &mut RawConnection) -> io::Result<()> {
    call(client, OpCode::Sync, &PathOnlyMessage { path: "/n".into() }).map(drop)
}

fn read_version(client: &mut RawConnection) -> io::Result<usize> {
    let reply = call(client, OpCode::Exists, &read_request("/n"))?;
    Ok(StatResponse::from_bytes(&reply).map_err(raw::invalid)?.stat.version as usize)
}

/// Waits at most `initLimit` until one of the members `ids` leads, and returns its id.
fn leader_among(ensemble: &ProcessEnsemble, ids: &[i64]) -> TestResult<i64> {
    let find = || Ok::<_, io::Error>(ids.iter().copied().find(|id| ensemble.member(*id).is_leader()));
    Ok(wait::for_value(INIT_LIMIT, find)?.ok_or_else(|| format!("no leader\n{}", ensemble.log_tails()))?)
}

/// Writes faster than the slowed link to `learner` allows, until that member closes its client's connection. Returns
/// the number of writes. Fails if a read on `learner` misses a write that was acknowledged more than `syncLimit`
/// earlier.
fn outrun(ensemble: &ProcessEnsemble, learner: i64, proxy: &QuorumPortProxy) -> TestResult<usize> {
    let (mut writer, mut reader) = (session(ensemble, 3)?, session(ensemble, learner)?);
    create(&mut writer)?;
    sync(&mut reader)?;
    proxy.set_slow(true);
    let mut acknowledged = Vec::new();
    loop {
        write(&mut writer, 20_000)?;
        acknowledged.push(Instant::now());
        std::thread::sleep(Duration::from_millis(50));
        let asked = Instant::now();
        let Ok(version) = read_version(&mut reader) else { return Ok(acknowledged.len()) };
        let lag = acknowledged.get(version).map_or_default(|missed| asked - *missed);
        if lag > SYNC_LIMIT.1 {
            return Err(format!("member {learner} served a read that was {lag:?} behind").into());
        }
    }
}

/// Checks that a lagging learner stops serving, and serves the latest data once its link is fast again.
fn check_bounded_staleness(builder: ProcessEnsembleBuilder, learner: i64, stopped: impl Fn()) -> TestResult {
    let mut ensemble = builder.set("syncLimit", SYNC_LIMIT.0).prepare()?;
    let proxy = QuorumPortProxy::insert(&ensemble, learner, 3)?;
    start_with_leader_3(&mut ensemble)?;
    let writes = outrun(&ensemble, learner, &proxy).map_err(|error| format!("{error}\n{}", ensemble.log_tails()))?;
    assert!(ensemble.member(learner).health().is_none() && session(&ensemble, learner).is_err());
    stopped();
    proxy.set_slow(false);
    // The leader may have closed the link by now. The learner sees that only after the backlog, so it can serve for a
    // moment, and then close its client connections again.
    let read = |ensemble: &ProcessEnsemble| {
        let mut reader = session(ensemble, learner).ok()?;
        sync(&mut reader).and_then(|()| read_version(&mut reader)).ok()
    };
    assert_eq!(ensemble.wait("the learner does not serve again", read)?, writes);
    ensemble.wait_until_all_serve()?;
    Ok(())
}

/// Regression test: a follower behind a slow link served ever older data and reported that it was ready.
#[test]
fn lagging_follower_stops_serving() -> TestResult {
    let (builder, ports) = http::three_members()?;
    check_bounded_staleness(builder, 1, || {
        assert!(ports[0].get("/readyz").is_ok_and(|it| it.status == 503));
        let backup = ports[0].send("GET", "/commands/snapshot", Some(http::SUPER_USER), &[]);
        assert!(backup.is_ok_and(|it| it.status == 503), "the member returned an outdated backup");
    })
}

#[test]
fn lagging_observer_stops_serving() -> TestResult {
    check_bounded_staleness(ProcessEnsembleBuilder::menagerie(4)?.observer(4), 4, || ())
}

#[test]
fn lagging_follower_of_a_zookeeper_leader_stops_serving() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    check_bounded_staleness(pair.builder("oot")?, 1, || ())
}

#[test]
fn lagging_zookeeper_follower_is_disconnected() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut ensemble = pair.builder("too")?.set("syncLimit", SYNC_LIMIT.0).prepare()?;
    let proxy = QuorumPortProxy::insert(&ensemble, 1, 3)?;
    start_with_leader_3(&mut ensemble)?;
    let mut writer = session(&ensemble, 3)?;
    create(&mut writer)?;
    proxy.set_slow(true);
    let is_dropped = || {
        std::thread::sleep(Duration::from_millis(50));
        write(&mut writer, 20_000).is_ok() && ensemble.member(3).counter("synced_followers") == Some(1)
    };
    assert!(wait::until(INIT_LIMIT, is_dropped));
    Ok(())
}

/// Regression test: the leader's pings and its answers to the learners' lag probes waited behind four megabytes of
/// proposals, so a burst of writes made healthy members stop serving.
#[test]
fn burst_of_writes_over_slow_links_stops_no_member() -> TestResult {
    let mut ensemble = three()?.set("syncLimit", "16").set("maxSessionTimeout", "60000").prepare()?;
    let proxies = [QuorumPortProxy::insert(&ensemble, 1, 3)?, QuorumPortProxy::insert(&ensemble, 2, 3)?];
    start_with_leader_3(&mut ensemble)?;
    let mut readers = [session(&ensemble, 1)?, session(&ensemble, 2)?, session(&ensemble, 3)?];
    create(&mut readers[2])?;
    let writers = (0..40).map(|_| session(&ensemble, 3)).collect::<io::Result<Vec<_>>>()?;
    // Sending four megabytes takes all of `syncLimit`, and the whole burst takes twice as long.
    proxies.iter().try_for_each(|proxy| proxy.set_bandwidth(500_000))?;
    std::thread::scope(|scope| {
        let writes: Vec<_> =
            writers.into_iter().map(|mut writer| scope.spawn(move || write(&mut writer, 200_000))).collect();
        writes.into_iter().try_for_each(|write| write.join().map_err(|_| io::Error::other("a writer panicked"))?)
    })?;
    // A member that stops serving closes its client connections.
    for reader in &mut readers {
        sync(reader)?;
        assert_eq!(read_version(reader)?, 40);
    }
    Ok(())
}

/// Regression test: a leader answered `sync` until it noticed that it had been replaced.
#[test]
fn deposed_leader_does_not_answer_sync() -> TestResult {
    let mut ensemble = three()?.prepare()?;
    let proxies = [QuorumPortProxy::insert(&ensemble, 1, 3)?, QuorumPortProxy::insert(&ensemble, 2, 3)?];
    start_with_leader_3(&mut ensemble)?;
    let mut reader = session(&ensemble, 3)?;
    create(&mut reader)?;
    sync(&mut reader)?;
    proxies.iter().for_each(QuorumPortProxy::cut);
    write(&mut session(&ensemble, leader_among(&ensemble, &[1, 2])?)?, 1)?;
    let version = sync(&mut reader).and_then(|()| read_version(&mut reader));
    assert!(version.as_ref().is_err_and(raw::is_hang_up), "the old leader answered: {version:?}");
    Ok(())
}

/// Before it answers a `sync`, a Menagerie leader confirms with a quorum that it still leads. Here its only running
/// follower is a ZooKeeper server, so each confirmation needs ZooKeeper's reply.
#[test]
fn zookeeper_follower_confirms_syncs() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut ensemble = pair.builder("oto")?.prepare()?;
    elect_3(&mut ensemble)?;
    let mut clients = [session(&ensemble, 2)?, session(&ensemble, 3)?];
    create(&mut clients[0])?;
    for round in 0..50 {
        write(&mut clients[round % 2], 1)?;
        let reader = &mut clients[1 - round % 2];
        sync(reader)?;
        assert_eq!(read_version(reader)?, round + 1);
    }
    Ok(())
}

/// Regression test: a member with an unreachable quorum port won every election, so there was no leader.
#[test]
fn best_candidate_with_a_closed_quorum_port_is_passed_over() -> TestResult {
    let mut ensemble = three()?.prepare()?;
    let closed = TestMemberSpec { quorum: port::free()?, ..ensemble.member(3).spec().clone() };
    for id in [1, 2] {
        ensemble.member(id).set(&[("server.3".into(), closed.server_value())])?;
    }
    ensemble.start_members(&[3, 2, 1])?;
    leader_among(&ensemble, &[1, 2])?;
    ensemble.wait_until_all_serve()?;
    Ok(())
}

/// Checks that member 2, the only member that can gather a quorum, copies the latest acknowledged writes from member 3
/// and then leads. `plan` is the text by which member 3's log output must name the kind of sync.
fn check_history_copy(builder: ProcessEnsembleBuilder, plan: &str) -> TestResult {
    let mut ensemble = builder.prepare()?;
    let proxy = QuorumPortProxy::insert(&ensemble, 2, 3)?;
    start_with_leader_3(&mut ensemble)?;
    let mut writer = session(&ensemble, 3)?;
    create(&mut writer)?;
    ensemble.kill_members(&[2])?;
    (0..20).try_for_each(|_| write(&mut writer, 1))?;
    ensemble.kill_members(&[1])?;
    proxy.cut();
    let earlier_log = ensemble.member(3).log().len();
    ensemble.start_members(&[2])?;
    leader_among(&ensemble, &[2])?;
    assert_eq!(read_version(&mut session(&ensemble, 2)?)?, 20);
    assert!(ensemble.member(3).log()[earlier_log..].contains(plan), "{}", ensemble.log_tails());
    ensemble.wait_until_all_serve()?;
    ensemble.wait_until_consistent()?;
    Ok(())
}

#[test]
fn only_reachable_member_copies_missing_transactions_and_leads() -> TestResult {
    check_history_copy(three()?, "plan=Diff")
}

#[test]
fn only_reachable_member_copies_a_snapshot_and_leads() -> TestResult {
    check_history_copy(three()?.set("forceSnapshotSync", "true"), "plan=Snap")
}

/// Regression test: two members exchanged no votes if the one with the larger id could not connect to the other.
#[test]
fn members_vote_over_a_connection_from_the_smaller_id() -> TestResult {
    let mut ensemble = three()?.prepare()?;
    let spec = ensemble.member(1).spec().clone();
    let closed = TestMemberSpec { election: port::free()?, ..spec.clone() };
    ensemble.member(3).set(&[("server.1".into(), closed.server_value())])?;
    // Member 1 sends its own address when it opens an election connection. Make that a wildcard address, or member 3
    // would connect back to it and bypass the closed port.
    ensemble.member(1).set(&[("server.1".into(), format!("0.0.0.0:{}:{}", spec.quorum, spec.election))])?;
    ensemble.start_members(&[1, 3])?;
    leader_among(&ensemble, &[1, 3]).map(drop)
}

/// Regression test: if the only follower that had voted for a new leader died, the two remaining members waited for
/// `initLimit`.
#[test]
fn new_leader_does_not_wait_for_its_dead_voter() -> TestResult {
    let mut ensemble = three()?.set("initLimit", "600").prepare()?;
    let proxy = QuorumPortProxy::insert(&ensemble, 1, 2)?;
    proxy.cut();
    ensemble.start_members(&[1, 2])?;
    ensemble.wait_for_log(2, "election finished leader=2")?;
    ensemble.kill_members(&[1])?;
    // Member 3 has the higher id, so it prefers itself as leader and does not simply adopt member 2's winning vote.
    ensemble.start_members(&[3])?;
    leader_among(&ensemble, &[2, 3]).map(drop)
}

/// Regression test: once its queue of pending disk writes was full, a leader with slow fsyncs made every client write
/// wait for the leader's fsyncs.
#[test]
fn leader_with_slow_fsyncs_commits_on_its_followers_and_then_hands_over() -> TestResult {
    let mut ensemble = three()?.set("syncLimit", "600").prepare()?;
    start_with_leader_3(&mut ensemble)?;
    let mut writer = session(&ensemble, 3)?;
    create(&mut writer)?;
    let pid = ensemble.member(3).pid().ok_or("member 3 is not running")?;
    let Some(_strace) = process::delay_fsyncs(pid, Duration::from_mins(1))? else { return Ok(()) };
    (0..10).try_for_each(|_| write(&mut writer, 1))?;
    assert!(ensemble.member(3).is_leader());
    let error = (0..40).try_for_each(|_| write(&mut writer, 1_000_000)).err();
    assert!(error.as_ref().is_some_and(raw::is_hang_up), "the leader did not step down: {error:?}");
    let mut writer = session(&ensemble, leader_among(&ensemble, &[1, 2])?)?;
    assert!(read_version(&mut writer)? > 10);
    Ok(write(&mut writer, 1)?)
}
