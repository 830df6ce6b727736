//! Tests that the scheduling of expensive requests loses and starves none. `harness fairness` measures its effect.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use menagerie_core::wire::OpCode;
use menagerie_core::wire::proto::MultiRequest;
use menagerie_integration::TestResult;
use menagerie_integration::bench::fairness::add_distance;
use menagerie_integration::bench::fairness::clients::{
    self, GetChildrenBurst, PoliteClientLatencies, SESSION_TIMEOUT_MS,
};
use menagerie_integration::harness::ensemble::ProcessEnsembleBuilder;
use menagerie_integration::harness::raw::{
    RawConnection, check_op, create_request, read_request, request_frame, set_data_request,
};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::{four_letter, wait};

const SETTINGS: [(&str, &str); 1] = [("maxSessionTimeout", "600000")];

/// Runs `work` while another client sends one small write at a time to `port`, and checks that no such write fails.
/// `work` must return an error instead of panicking, or the other client never stops.
fn beside_a_polite_client<T>(port: u16, work: impl FnOnce() -> TestResult<T>) -> TestResult<T> {
    let is_done = AtomicBool::new(false);
    let (result, writes) = thread::scope(|scope| {
        let write =
            || PoliteClientLatencies::measure(port, Duration::from_millis(5), || is_done.load(Ordering::Relaxed));
        let writer = scope.spawn(write);
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        (result, writer.join())
    });
    assert!(!writes.map_err(|_| "the polite client panicked")??.has_failed);
    result
}

#[test]
fn every_reader_of_a_herd_gets_the_whole_listing() -> TestResult {
    let server = ServerProcess::menagerie(&SETTINGS)?;
    clients::create_znodes(server.port(), 5_000)?;
    let herd = GetChildrenBurst::connect(server.port(), 100)?;
    let sizes = beside_a_polite_client(server.port(), || Ok(herd.list()?))?;
    assert_eq!(sizes, [4 + 5_000 * (4 + "child-0000000".len()); 100]);
    Ok(())
}

#[test]
fn huge_writes_on_a_follower_are_delayed_for_a_client_of_the_leader_and_complete() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.start()?;
    let (leader, follower) = (ensemble.wait_for_leader()?, ensemble.follower()?);
    let (leader, follower) = (ensemble.member(leader), ensemble.member(follower));
    clients::create_znodes(leader.spec().client, 0)?;
    beside_a_polite_client(leader.spec().client, || {
        let mut greedy = RawConnection::with_session(follower.spec().client, SESSION_TIMEOUT_MS)?;
        let multi = MultiRequest { ops: vec![check_op("/", -1); 12_000] };
        for xid in 1..100 {
            let code = greedy.request(xid, OpCode::Multi, &multi)?.0.err;
            if code != 0 {
                return Err(format!("multi {xid} failed with {code}").into());
            }
            if follower.log().contains("delaying a client's huge requests") {
                return Ok(());
            }
        }
        Err("no write was delayed".into())
    })
}

/// The follower accepts pipelined reads while the znode is still empty there, and answers them after another client's
/// write has made it large. The unexpectedly large replies must all arrive.
#[test]
fn pipelined_reads_through_a_distant_follower_survive_a_growing_znode() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.start()?;
    let leader = ensemble.wait_for_leader()?;
    let leader_port = ensemble.member(leader).spec().client;
    clients::create_znodes(leader_port, 0)?;
    let (port, proxy) = add_distance(&mut ensemble, Duration::from_millis(10))?;
    let mut other = RawConnection::with_session(leader_port, SESSION_TIMEOUT_MS)?;
    other.request(1, OpCode::Create, &create_request("/growing", ""))?;
    let mut client = RawConnection::with_session(port, SESSION_TIMEOUT_MS)?;
    clients::pipeline_pairs(&mut client, 200)?;

    proxy.set_delay(Duration::from_millis(500));
    other.request(2, OpCode::SetData, &set_data_request("/growing", vec![7; 500_000]))?;
    let write = request_frame(1, OpCode::SetData, &set_data_request("/", ""));
    let read = request_frame(2, OpCode::GetData, &read_request("/growing"));
    client.send_bytes(&[write, read].concat().repeat(100))?;
    // The client reads nothing until the follower has 50 MB of replies, which is more than its queue may hold.
    let is_blocked = |mntr: String| four_letter::metric(&mntr, "menagerie_connections_write_blocked") == Some("1");
    assert!(wait::until(Duration::from_mins(1), || four_letter::send(port, "mntr").is_ok_and(is_blocked)));
    proxy.set_delay(Duration::ZERO);
    for _ in 0..100 {
        let ((written, _), (_, data)) = (client.receive_reply()?, client.receive_reply()?);
        assert!(written.err == 0 && data.len() > 500_000);
    }
    Ok(())
}
