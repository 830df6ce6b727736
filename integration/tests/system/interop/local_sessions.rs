//! Tests local sessions through every member of an ensemble: of Menagerie only, and mixed with either software leading.
//! In the mixed ensembles, the same assertions also run against the ZooKeeper members.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use menagerie_core::state::session::password;
use menagerie_core::wire::jute::{Decode, Encode};
use menagerie_core::wire::proto::{
    ConnectRequest, ConnectResponse, MultiOp, MultiRequest, MultiResponse, MultiResult, xid,
};
use menagerie_core::wire::{ErrorCode, OpCode};
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::mixed::{
    MIXED_LAYOUTS, MenagerieAndZooKeeperSoftware, MixedEnsembleLayout, letter,
};
use menagerie_integration::harness::raw::{
    EmptyRequestBody, RawConnection, connect_request, create_request, ephemeral_request, request_frame,
};

const SESSION_MS: i32 = 60_000;

/// Regression test: `localSessionsEnabled` was ignored, so every session was global.
#[test]
fn local_sessions_work_on_leaders_followers_and_observers() -> TestResult {
    for upgrading in [true, false] {
        let builder = ProcessEnsembleBuilder::menagerie(4)?.observer(4);
        check_every_member(&mut with_local_sessions(builder, upgrading).start()?, upgrading)?;
    }
    Ok(())
}

/// Regression test: writes from the local sessions of a ZooKeeper follower got `SESSIONEXPIRED`.
#[test]
fn local_sessions_work_under_a_menagerie_leader() -> TestResult {
    check_mixed(&MIXED_LAYOUTS[2])
}

#[test]
fn local_sessions_work_under_a_zookeeper_leader() -> TestResult {
    check_mixed(&MIXED_LAYOUTS[3])
}

fn check_mixed(layout: &MixedEnsembleLayout) -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    for upgrading in [true, false] {
        let mut ensemble = layout.start(with_local_sessions(layout.builder(&pair)?, upgrading))?;
        check_every_member(&mut ensemble, upgrading)?;
    }
    Ok(())
}

fn with_local_sessions(builder: ProcessEnsembleBuilder, upgrading: bool) -> ProcessEnsembleBuilder {
    builder.set("localSessionsEnabled", "true").set("localSessionsUpgradingEnabled", &upgrading.to_string())
}

/// Runs `check_session_life_cycles` while an extra local session pings each member, because a ZooKeeper member
/// sometimes delays a commit until its next request arrives.
fn check_every_member(ensemble: &mut ProcessEnsemble, upgrading: bool) -> TestResult {
    let mut pinging = Vec::new();
    for member in ensemble.members() {
        pinging.push(RawConnection::with_session(member.spec().client, SESSION_MS)?);
    }
    let (stop, stopped) = mpsc::channel::<()>();
    std::thread::scope(move |scope| {
        scope.spawn(move || {
            while stopped.recv_timeout(Duration::from_millis(200)) == Err(RecvTimeoutError::Timeout) {
                for connection in &mut pinging {
                    drop(connection.request(xid::PING, OpCode::Ping, &EmptyRequestBody));
                }
            }
        });
        let result = check_session_life_cycles(ensemble, upgrading);
        drop(stop);
        result
    })
}

fn check_session_life_cycles(ensemble: &mut ProcessEnsemble, upgrading: bool) -> TestResult {
    let leader = ensemble.wait_for_leader()?;
    let ids = ensemble.ids();
    for (id, other) in ids.iter().copied().zip(ids.iter().copied().cycle().skip(1)) {
        let (port, other_port) = (ensemble.member(id).spec().client, ensemble.member(other).spec().client);
        let mut connection = RawConnection::open(port)?;
        let session = connection.open_session(SESSION_MS)?;
        let persistent = create_request(&format!("/persistent-{id}"), "");
        assert_eq!(call(&mut connection, OpCode::Create, &persistent)?, ErrorCode::Ok, "member {id}");
        assert_eq!(ensemble.member(id).counter("local_sessions"), Some(2), "member {id}");
        let dump = ensemble.member(id).four_letter_word("dump")?;
        assert!(dump.contains("Local Session Sets (") && dump.contains(&format!("\t0x{:x}\n", session.session_id)));

        let mut connection = resume(port, &session)?.ok_or("a local session cannot resume on its own member")?;
        let ephemeral = ephemeral_request(&format!("/ephemeral-{id}"));
        if upgrading {
            assert_eq!(call(&mut connection, OpCode::Create, &ephemeral)?, ErrorCode::Ok, "member {id}");
            assert_eq!(ensemble.member(id).counter("local_sessions"), Some(1), "member {id}");
            wait_for_ephemerals(ensemble, 1)?;
            connection = resume(other_port, &session)?.ok_or("an upgraded session cannot move")?;
        } else {
            let code = call(&mut connection, OpCode::Create, &ephemeral)?;
            assert_eq!(code, ErrorCode::EphemeralOnLocalSession, "member {id}");
            let multi = MultiRequest { ops: vec![MultiOp::Create(OpCode::Create, ephemeral)] };
            let (_, body) = connection.request(2, OpCode::Multi, &multi)?;
            let is_false_expiry = id != leader && ensemble.running().any(|member| letter(member) == 't');
            let code = if is_false_expiry { ErrorCode::SessionExpired } else { ErrorCode::EphemeralOnLocalSession };
            assert_eq!(MultiResponse::from_bytes(&body)?.results, [MultiResult::Error { err: code.code() }]);
        }
        connection.send_bytes(&request_frame(3, OpCode::CloseSession, &EmptyRequestBody))?;
        connection.wait_for_hang_up()?;
        wait_for_ephemerals(ensemble, 0)?;
        assert!(resume(port, &session)?.is_none(), "a closed session resumed on member {id}");

        let mut connection = RawConnection::open(port)?;
        let session = connection.open_session(SESSION_MS)?;
        assert!(resume(other_port, &session)?.is_none(), "a local session moved from member {id} to {other}");
        if session.password.as_deref() == Some(&password(session.session_id)) {
            let mut connection = resume(port, &session)?.ok_or("a refusal elsewhere has ended a local session")?;
            assert_eq!(call(&mut connection, OpCode::Create, &persistent)?, ErrorCode::NodeExists, "member {id}");
        } else {
            // The session is fenced, so its own member closes the connection at the next write, if not before.
            assert!(call(&mut connection, OpCode::Create, &create_request("/late", "")).is_err(), "member {id}");
            assert!(resume(port, &session)?.is_none(), "a fenced session resumed on member {id}");
        }
    }
    Ok(())
}

fn call(connection: &mut RawConnection, op: OpCode, body: &impl Encode) -> TestResult<ErrorCode> {
    Ok(ErrorCode::from_i32(connection.request(1, op, body)?.0.err))
}

/// Resumes `session` at `port`. Returns `None` if the server reports that it has expired.
fn resume(port: u16, session: &ConnectResponse) -> TestResult<Option<RawConnection>> {
    let (session_id, password) = (session.session_id, session.password.clone());
    let mut connection = RawConnection::open(port)?;
    let response = connection.handshake(&ConnectRequest { session_id, password, ..connect_request(SESSION_MS) })?;
    Ok((response.session_id == session_id).then_some(connection))
}

/// Waits until every member has `count` ephemeral znodes.
fn wait_for_ephemerals(ensemble: &mut ProcessEnsemble, count: u64) -> TestResult {
    let agree = |it: &ProcessEnsemble| it.running().all(|member| member.counter("ephemerals_count") == Some(count));
    Ok(ensemble.wait_until("the members have the wrong number of ephemeral znodes", agree)?)
}
