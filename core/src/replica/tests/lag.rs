//! Tests for when a learner that lags, or seems to lag, stays with its leader.

use super::ensemble::{EnsembleWithSession, ReplicaTestEnsemble, session_on_leader};
use super::*;
use crate::wire::quorum::ZabPacket;

/// Regression test: a leader that waits for a follower's sync to regain its quorum answers no probes. The other
/// followers took that for lag and left, which ended the leader's role and with it the sync.
#[test]
fn follower_leaves_over_unanswered_probes_only_while_commits_arrive() {
    for is_writing in [false, true] {
        let mut ensemble = ReplicaTestEnsemble::new();
        let (leader, follower) = (ensemble.leader(), ensemble.follower());
        let session = is_writing.then(|| ensemble.open_session(leader, CONN));
        let joined_ms = ensemble.member(follower).replica.peer().role_started_ms();
        ensemble.drop_probe_answers = true;
        let has_left = (0..600).any(|_| {
            if let Some(session) = session {
                ensemble.call(leader, CONN, session, OpCode::Create, &create("/a", 0));
                ensemble.touch(leader, session);
            }
            ensemble.advance(100);
            let replica = &ensemble.member(follower).replica;
            replica.role() == ZabRole::Looking || replica.peer().role_started_ms() != joined_ms
        });
        assert_eq!(has_left, is_writing);
    }
}

/// Regression test: the commits of a large sync counted as overload, so the learner took no packets until it had
/// applied them. If that took `syncLimit`, the learner and the leader each timed the other out.
#[test]
fn learner_takes_packets_while_it_applies_a_large_sync() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_leader();
    let link = *ensemble.links.iter().rfind(|(_, ends)| **ends == (follower, leader)).unwrap().0;
    ensemble.lagging = Some((follower, Vec::new()));
    for id in [leader, follower] {
        ensemble.input(id, ReplicaInput::Zab(zab::ZabInput::LinkClosed { link }));
    }
    for number in 0..11_000 {
        ensemble.call(leader, CONN, session, OpCode::Create, &create(&format!("/{number}"), 0));
    }
    for _ in 0..100 {
        ensemble.advance(100);
        let (now, (_, inputs)) = (ensemble.now, ensemble.lagging.replace((follower, Vec::new())).unwrap());
        let ends_sync = inputs.iter().any(|it| matches!(it, zab::ZabInput::Packet { packet: ZabPacket::UpToDate, .. }));
        let member = ensemble.member(follower);
        member.replica.enqueue(now, inputs.into_iter().map(ReplicaInput::Zab));
        if ends_sync {
            assert!(!member.has_znode("/0"), "the sync must not have been applied yet");
            assert!(!member.replica.is_overloaded());
            return;
        }
    }
    panic!("the follower did not sync");
}
