//! Tests of unguessable session passwords on a member that lags.

use super::ensemble::ReplicaTestEnsemble;
use super::*;
use crate::state::session::password;

const OWNER: ConnId = 1;
const OTHER: ConnId = 2;

/// Gives each member its own secret for session passwords.
fn set_secret(config: &mut ReplicaConfig) {
    config.session_secret = Some(vec![config.server_id; 32].into());
}

/// Opens a session on the leader, and resumes it on a follower that has not received its transaction.
fn resume_on_lagging_follower(
    choose: impl Fn(&ConnectResponse) -> Option<Bytes>,
) -> (ReplicaTestEnsemble, ConnectResponse) {
    let mut ensemble = ReplicaTestEnsemble::with(set_secret);
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    ensemble.lagging = Some((follower, Vec::new()));
    let opened = ensemble.connect(leader, OWNER, 0).unwrap();
    let request =
        ConnectRequest { session_id: opened.session_id, password: choose(&opened), ..ConnectRequest::default() };
    ensemble.process(follower, ReplicaInput::Connect { conn: OTHER, request });
    ensemble.end_lag();
    let response = ensemble.outputs.iter().find_map(|(_, output)| match output {
        ReplicaOutput::Connected { conn: OTHER, response } => Some(response.clone()),
        _ => None,
    });
    (ensemble, response.unwrap())
}

#[test]
fn lagging_follower_refuses_the_guessable_password_without_disturbing_the_owner() {
    let guess = |opened: &ConnectResponse| Some(Bytes::copy_from_slice(&password(opened.session_id)));
    let (ensemble, response) = resume_on_lagging_follower(guess);
    assert_eq!(response.timeout_ms, 0);
    assert!(!ensemble.was_closed(ensemble.leader(), OWNER));
}

#[test]
fn lagging_follower_accepts_the_issued_password() {
    let (_, response) = resume_on_lagging_follower(|opened| opened.password.clone());
    assert!(response.timeout_ms > 0);
    assert_ne!(response.password.as_deref(), Some(&password(response.session_id)[..]));
}

/// Regression test: a leader that had been replaced without noticing reported its successor's sessions as expired.
#[test]
fn deposed_leader_does_not_report_a_newer_session_as_expired() {
    let mut ensemble = ReplicaTestEnsemble::with(set_secret);
    let first = ensemble.leader();
    let mut deposed = ensemble.members.remove(&first).unwrap();
    ensemble.kill(first);
    ensemble.wait_for_election();
    let successor = ensemble.leader();
    let ConnectResponse { session_id, password, .. } = ensemble.connect(successor, OWNER, 0).unwrap();
    assert!(deposed.shared.is_fresh(ensemble.now.monotonic_ms));
    let request = ConnectRequest { session_id, password, ..ConnectRequest::default() };
    deposed.replica.handle(ensemble.now, ReplicaInput::Connect { conn: OTHER, request });
    assert!(!deposed.replica.outputs.iter().any(|output| matches!(output, ReplicaOutput::Connected { .. })));
    deposed.replica.on_role_changed(ZabRole::Looking);
    assert!(deposed.replica.outputs.contains(&ReplicaOutput::Close { conn: OTHER }));
    // A leader with a quorum still rejects an unknown session.
    assert_eq!(ensemble.connect(successor, OTHER, session_id + 1).unwrap().timeout_ms, 0);
}
