//! Tests for exhaustion of the zxid counter within an epoch.

use super::ensemble::{EnsembleWithSession, ReplicaTestEnsemble, session_on_follower};
use super::*;

#[test]
fn zxid_rollover_forces_an_election_and_loses_no_writes() {
    let EnsembleWithSession { mut ensemble, follower, session, .. } = session_on_follower();
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/before", 0));
    for member in ensemble.members.values_mut() {
        member.replica.peer.skip_to(u32::MAX - 3);
    }
    // Two zxids remain, because the maximum counter value is never assigned.
    for path in ["/first", "/second", "/third"] {
        ensemble.call(follower, CONN, session, OpCode::Create, &create(path, 0));
    }
    assert_eq!(ensemble.reply_codes(follower), [0, 0, 0]);
    assert!(ensemble.was_closed(follower, CONN), "the third write should end in connection loss");
    let last = |ensemble: &ReplicaTestEnsemble| {
        ensemble.assert_same_digest();
        ensemble.members.values().map(|member| member.shared.tree().last_zxid()).max().unwrap()
    };
    assert_eq!(last(&ensemble), Zxid::new(1, u32::MAX - 1));

    ensemble.wait_for_election();
    let leader = ensemble.leader();
    ensemble.resume(leader, 9, session);
    ensemble.call(leader, 9, session, OpCode::Create, &create("/third", 0));
    assert_eq!(ensemble.reply_codes(leader), [0]);
    assert_eq!(last(&ensemble).epoch(), 2);
    for path in ["/before", "/first", "/second", "/third"] {
        assert!(ensemble.members.values().all(|member| member.has_znode(path)), "{path}");
    }
}
