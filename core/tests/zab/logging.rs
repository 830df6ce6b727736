//! Checks that the leader logs a learner's sync, its disconnection and a duplicate `myid`, each with the server id.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "tests may panic")]

use menagerie_core::wire::Zxid;
use menagerie_core::wire::quorum::{LearnerInfo, PROTOCOL_VERSION, ZabPacket};
use menagerie_core::zab::ZabInput;

use super::network::InMemoryZabNetwork;
use crate::log_capture::LogCapture;
use crate::subscriber::set_subscriber;

/// Returns the lines that contain `needle`.
fn lines_containing(lines: &[String], needle: &str) -> Vec<String> {
    lines.iter().filter(|line| line.contains(needle)).cloned().collect()
}

/// Regression test: if a thread without a subscriber reached a `tracing` call site first, the call site was disabled
/// for all threads.
#[test]
fn call_site_first_reached_by_another_thread_is_captured() {
    let lines = LogCapture::default();
    let _log = set_subscriber(lines.clone());
    let emit = || tracing::info!("here");
    std::thread::scope(|scope| scope.spawn(emit).join()).unwrap();
    emit();
    assert_eq!(lines_containing(&lines.take(), "here").len(), 1);
}

#[test]
fn leader_logs_ids_of_synced_and_lost_learners() {
    let lines = LogCapture::default();
    let _log = set_subscriber(lines.clone());
    let mut net = InMemoryZabNetwork::with_voters(3, 1);
    net.settle();
    let leader = net.leader().unwrap();
    let lost = net.ids().into_iter().find(|id| *id != leader).unwrap();
    let before = lines.take();
    assert_eq!(lines_containing(&before, &format!("INFO learner={lost} ")).len(), 1, "{before:?}");
    assert_eq!(lines_containing(&before, "syncing learner").len(), 2, "{before:?}");
    assert_eq!(lines_containing(&before, "WARN"), [""; 0], "a normal startup logs no warning");
    net.kill(lost);
    net.settle();
    let after = lines.take();
    assert!(
        lines_containing(&after, "learner connection closed")[0].contains(&format!("WARN learner={lost} ")),
        "{after:?}"
    );
}

/// Regression test: a machine was cloned with its `myid`, and the two servers kept replacing each other's connection.
#[test]
fn duplicate_server_id_logs_a_warning() {
    let lines = LogCapture::default();
    let _log = set_subscriber(lines.clone());
    let mut net = InMemoryZabNetwork::with_voters(3, 1);
    net.settle();
    let leader = net.leader().unwrap();
    let cloned = net.ids().into_iter().find(|id| *id != leader).unwrap();
    lines.take();
    let link = 99;
    net.deliver(leader, ZabInput::Accepted { link });
    let info = LearnerInfo { server_id: cloned, protocol_version: PROTOCOL_VERSION, config_version: 0 };
    net.deliver(leader, ZabInput::Packet { link, packet: ZabPacket::FollowerInfo { zxid: Zxid::ZERO, info } });
    let logged = lines.take();
    assert!(
        lines_containing(&logged, "two servers have the same myid")[0].contains(&format!("WARN learner={cloned} ")),
        "{logged:?}"
    );
    assert_eq!(lines_containing(&logged, "WARN").len(), 1, "{logged:?}");
}
