//! Tests three members over real sockets: election, replication and leader failover.

use bytes::Bytes;

use super::member::{TestMember, TestMemberZabState};
use super::*;
use crate::zab::ZabRole;

const PAYLOADS: usize = 1000;

/// Waits until `holds` is true for the members' views, and returns the views.
async fn wait_for(
    members: &[TestMember],
    description: &str,
    holds: impl Fn(&[TestMemberZabState]) -> bool,
) -> Vec<TestMemberZabState> {
    let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
    loop {
        let views: Vec<TestMemberZabState> = members.iter().map(TestMember::view).collect();
        if holds(&views) {
            return views;
        }
        let roles: Vec<ZabRole> = views.iter().map(|view| view.role).collect();
        assert!(tokio::time::Instant::now() < deadline, "timed out waiting for: {description}; {roles:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn all_serve(views: &[TestMemberZabState]) -> bool {
    leader(views).is_some() && views.iter().all(|view| view.role != ZabRole::Looking)
}

fn leader(views: &[TestMemberZabState]) -> Option<usize> {
    views.iter().position(|view| matches!(view.role, ZabRole::Leading { .. }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_proposals_survive_leader_failure() {
    let network = network();
    let configuration = ensemble(&network, 3);
    let mut members = Vec::new();
    for id in 1..=3 {
        members.push(TestMember::start(id, &configuration).await);
    }
    let views = wait_for(&members, "all serve", all_serve).await;
    let first = leader(&views).unwrap();
    for number in 0..PAYLOADS {
        members[first].propose(Bytes::from(number.to_string()));
    }
    wait_for(&members, "everything is committed everywhere", |views| {
        views.iter().all(|view| view.committed.len() >= PAYLOADS)
    })
    .await;

    let lost = members.remove(first);
    let acknowledged = lost.view().committed;
    drop(lost);
    // The remaining members detect the failure and elect a new leader.
    let views = wait_for(&members, "a new leader", all_serve).await;
    members[leader(&views).unwrap()].propose(Bytes::from_static(b"after"));
    let views = wait_for(&members, "the new leader's proposal is committed", |views| {
        views.iter().all(|view| view.committed.last().is_some_and(|(_, payload)| payload[..] == b"after"[..]))
    })
    .await;
    for view in &views {
        assert_eq!(view.committed[..acknowledged.len()], acknowledged[..]);
        assert_eq!(view.committed, views[0].committed);
        let numbers: Vec<String> =
            view.committed.iter().map(|(_, payload)| String::from_utf8(payload.to_vec()).unwrap()).collect();
        assert_eq!(numbers[..PAYLOADS], (0..PAYLOADS).map(|number| number.to_string()).collect::<Vec<_>>()[..]);
    }
}
