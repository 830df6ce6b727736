//! Tests of watch registration, delivery, restoration after a reconnect, and removal.

use std::time::Duration;

use super::harness::{ClientSessionHarness, HarnessDecodedRequest};
use crate::client::event::WatchedEventKind;
use crate::client::session::request::{SessionCommand, WatchKind};
use crate::wire::jute::Decode;
use crate::wire::proto::{CheckOrRemoveWatchesRequest, SetWatches, SetWatches2, xid};
use crate::wire::{OpCode, Zxid};

const CREATED: i32 = 1;
const DELETED: i32 = 2;
const CHANGED: i32 = 3;

fn reconnect(harness: &mut ClientSessionHarness) -> Vec<HarnessDecodedRequest> {
    harness.reconnect();
    harness.sent()
}

/// Like [`reconnect`], but returns only the opcodes. A client without watches sends a ping.
fn reconnect_ops(harness: &mut ClientSessionHarness) -> Vec<OpCode> {
    reconnect(harness).iter().map(|request| request.op).collect()
}

#[test]
fn watch_is_set_only_by_a_successful_reply() {
    let mut harness = ClientSessionHarness::connected(1);
    let (_, set, _) = harness.watch(WatchKind::Data);
    let (_, failed, _) = harness.watch(WatchKind::Child);
    let (_, missing, _) = harness.watch(WatchKind::Exist);
    harness.sent();
    harness.reply(1, 1, 0);
    harness.reply(2, 1, -101);
    harness.reply(3, 1, -101);
    harness.notify(DELETED, "/a", 2);
    assert_eq!(set.take(), [WatchedEventKind::NodeDeleted]);
    assert_eq!(missing.take(), [WatchedEventKind::NodeDeleted]);
    assert_eq!(failed.take(), []);
    harness.notify(CREATED, "/a", 2);
    assert_eq!(set.take(), [], "a one-shot watch fires once");
}

#[test]
fn watches_are_restored_from_the_last_reply_zxid() {
    let mut harness = ClientSessionHarness::connected(1);
    let (watched, _) = harness.set_watch(WatchKind::Data, 0x50);
    harness.notify(CHANGED, "/other", 0x60);
    let sent = reconnect(&mut harness);
    assert_eq!((sent.len(), sent[0].xid, sent[0].op), (1, xid::SET_WATCHES, OpCode::SetWatches));
    let record = SetWatches::from_bytes(&sent[0].record).unwrap();
    assert_eq!((record.relative_zxid, record.data), (Zxid(0x50), vec!["/a".to_owned()]));
    harness.notify(CHANGED, "/a", -1);
    harness.reply(xid::SET_WATCHES, 0x61, 0);
    assert_eq!(watched.take(), [WatchedEventKind::NodeDataChanged]);
    assert_eq!(reconnect_ops(&mut harness), [OpCode::Ping], "a fired watch is not restored");
}

/// Regression test: the watches needed two `setWatches` requests, and the connection was lost between the replies. The
/// first reply advanced `last_zxid`, so earlier changes to paths in the second request were never reported.
#[test]
fn last_zxid_does_not_advance_until_all_watches_are_restored() {
    let mut harness = ClientSessionHarness::connected(1);
    let watched: Vec<_> = (0..200).map(|n| harness.watch_at(&format!("/{n:0>1000}"), WatchKind::Data).1).collect();
    harness.reply_to_all(0x50);
    let relative = |sent: &[HarnessDecodedRequest]| -> Vec<Zxid> {
        sent.iter().map(|request| SetWatches::from_bytes(&request.record).unwrap().relative_zxid).collect()
    };
    assert_eq!(relative(&reconnect(&mut harness)), [Zxid(0x50), Zxid(0x50)]);
    harness.reply(xid::SET_WATCHES, 0x60, 0);
    assert_eq!(harness.reconnect().last_zxid_seen, Zxid(0x50));
    assert_eq!(relative(&harness.sent()), [Zxid(0x50), Zxid(0x50)]);
    harness.reply(xid::SET_WATCHES, 0x60, 0);
    harness.notify(CHANGED, &format!("/{:0>1000}", 199), -1);
    harness.reply(xid::SET_WATCHES, 0x61, 0);
    assert_eq!(watched[199].take(), [WatchedEventKind::NodeDataChanged]);
    let restored = relative(&reconnect(&mut harness));
    assert_eq!(restored, [Zxid(0x61), Zxid(0x61)], "the zxid advances once all watches are restored");
}

/// Regression test: after an event, the client could move to a server that did not have the change yet.
#[test]
fn next_server_must_have_the_change_that_an_event_reported() {
    let mut harness = ClientSessionHarness::connected(1);
    let _watched = ["/a", "/b"].map(|path| harness.watch_at(path, WatchKind::Data));
    harness.reply_to_all(0x50);
    harness.notify(CHANGED, "/a", 0x60);
    assert_eq!(harness.reconnect().last_zxid_seen, Zxid(0x60));
    let restored = SetWatches::from_bytes(&harness.sent()[0].record).unwrap();
    assert_eq!(restored.relative_zxid, Zxid(0x50), "the same transaction may have changed /b");
}

/// Regression test: the client stayed with a server that failed `setWatches`, so its watches never fired.
#[test]
fn failed_set_watches_reconnects_with_backoff() {
    let mut harness = ClientSessionHarness::with_credentials(1);
    harness.accept();
    let (_, watched, _) = harness.watch(WatchKind::Data);
    harness.sent();
    harness.reply(xid::AUTH, 0, 0);
    harness.reply(1, 0x50, 0);
    assert_eq!(reconnect(&mut harness).len(), 2);
    harness.log();
    harness.reply(xid::AUTH, 0, 0);
    harness.reply(xid::SET_WATCHES, 0x60, -5);
    assert_eq!(harness.log(), ["disconnect", "Suspended"], "the reconnect must back off to avoid a busy loop");
    harness.advance(Duration::from_secs(1));
    assert_eq!(harness.accept().last_zxid_seen, Zxid(0x50));
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::SetWatches]);
    harness.notify(CHANGED, "/a", -1);
    harness.reply(xid::SET_WATCHES, 0x60, 0);
    assert_eq!(watched.take(), [WatchedEventKind::NodeDataChanged]);
}

#[test]
fn watches_come_after_credentials_and_before_calls() {
    let mut harness = ClientSessionHarness::with_credentials(1);
    harness.accept();
    harness.watch(WatchKind::Data);
    harness.sent();
    harness.reply(1, 1, 0);
    harness.fail_connection();
    harness.read();
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::SetWatches, OpCode::GetData]);
}

#[test]
fn persistent_watches_get_resynced_after_a_reconnect() {
    let mut harness = ClientSessionHarness::connected(1);
    let (watched, _) = harness.set_watch(WatchKind::PersistentRecursive, 1);
    assert_eq!(watched.take(), []);
    let sent = reconnect(&mut harness);
    assert_eq!(sent[0].op, OpCode::SetWatches2);
    assert_eq!(SetWatches2::from_bytes(&sent[0].record).unwrap().persistent_recursive, ["/a"]);
    assert_eq!(watched.take(), [WatchedEventKind::Resynced]);
    harness.reply(xid::SET_WATCHES, 2, 0);
    harness.notify(CREATED, "/a/b", 3);
    harness.notify(CHANGED, "/a/b", 3);
    assert_eq!(watched.take(), [WatchedEventKind::NodeCreated, WatchedEventKind::NodeDataChanged]);
}

/// Regression test: a persistent watch received the events of restored one-shot watches. It saw one deletion twice, and
/// no `NodeCreated` followed if the znode was recreated before the persistent watch itself was restored.
#[test]
fn persistent_watch_ignores_the_events_of_restored_one_shot_watches() {
    // With this limit, each watch needs its own `setWatches` request.
    let mut harness = ClientSessionHarness::with(1, |config| config.max_request_bytes = 1);
    harness.accept();
    let one_shot = [WatchKind::Data, WatchKind::Child].map(|kind| harness.watch(kind).1);
    let persistent = [WatchKind::Persistent, WatchKind::PersistentRecursive].map(|kind| harness.watch(kind).1);
    harness.reply_to_all(0x50);
    for request in reconnect(&mut harness) {
        if request.op == OpCode::SetWatches {
            harness.notify(DELETED, "/a", -1);
        }
        harness.reply(xid::SET_WATCHES, 0x60, 0);
    }
    harness.notify(CHANGED, "/a", 0x61);
    for watched in one_shot {
        assert_eq!(watched.take(), [WatchedEventKind::NodeDeleted]);
    }
    for watched in persistent {
        assert_eq!(watched.take(), [WatchedEventKind::Resynced, WatchedEventKind::NodeDataChanged]);
    }
}

#[test]
fn a_watch_whose_reply_was_lost_is_not_set_again() {
    let mut harness = ClientSessionHarness::connected(1);
    let (call, watched, _) = harness.watch(WatchKind::Data);
    harness.sent();
    assert_eq!(reconnect_ops(&mut harness), [OpCode::Ping]);
    assert!(call.is_connection_loss());
    harness.notify(CHANGED, "/a", 3);
    assert_eq!(watched.take(), []);
}

#[test]
fn the_last_watch_dropped_is_removed_from_the_server() {
    let mut harness = ClientSessionHarness::connected(1);
    let (_, first, first_id) = harness.watch(WatchKind::Data);
    let (_, _second, second_id) = harness.watch(WatchKind::Exist);
    harness.reply_to_all(1);
    first.abandon();
    harness.command(SessionCommand::Unwatch(first_id));
    assert_eq!(harness.ops(), [], "another watch still needs the server watch");
    harness.command(SessionCommand::Unwatch(second_id));
    let sent = harness.sent();
    assert_eq!((sent.len(), sent[0].op, sent[0].xid), (1, OpCode::RemoveWatches, 3));
    let record = CheckOrRemoveWatchesRequest::from_bytes(&sent[0].record).unwrap();
    assert_eq!((record.path.as_str(), record.kind), ("/a", 2));
    harness.reply(3, 1, -121);
    // The failed removal does not affect the next call.
    harness.complete_read(1);
}

#[test]
fn watch_dropped_before_its_reply_is_removed_after_the_reply() {
    let mut harness = ClientSessionHarness::connected(1);
    let (call, watched, id) = harness.watch(WatchKind::Child);
    harness.sent();
    call.abandon();
    watched.abandon();
    harness.command(SessionCommand::Unwatch(id));
    assert_eq!(harness.ops(), []);
    harness.reply(1, 1, 0);
    assert_eq!(harness.ops(), [OpCode::RemoveWatches]);
}

#[test]
fn watch_dropped_while_disconnected_sends_no_request() {
    let mut harness = ClientSessionHarness::connected(1);
    let (watched, id) = harness.set_watch(WatchKind::Data, 1);
    harness.fail_connection();
    watched.abandon();
    harness.command(SessionCommand::Unwatch(id));
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::Ping]);
}

#[test]
fn a_removal_does_not_outlive_its_connection() {
    let mut harness = ClientSessionHarness::connected(1);
    let (_watched, id) = harness.set_watch(WatchKind::Data, 1);
    harness.command(SessionCommand::Unwatch(id));
    assert_eq!(reconnect_ops(&mut harness), [OpCode::Ping]);
}

#[test]
fn every_watch_is_notified_when_the_session_ends() {
    for (state, kind) in [("expired", WatchedEventKind::SessionExpired), ("closed", WatchedEventKind::Closed)] {
        let mut harness = ClientSessionHarness::connected(1);
        let (_, one_shot, _) = harness.watch(WatchKind::Data);
        let (_, persistent, _) = harness.watch(WatchKind::Persistent);
        harness.reply_to_all(1);
        if state == "expired" {
            harness.fail_connection();
            harness.accept_with(Duration::ZERO);
        } else {
            harness.close();
            harness.sent();
            harness.reply(3, 1, 0);
        }
        assert_eq!(one_shot.take(), [kind]);
        assert_eq!(persistent.take(), [kind]);
    }
}

/// Regression test: the events that `setWatches` triggers have no zxid. If the connection was lost before the last
/// `setWatches` reply, the client could move to a server that did not have the reported change yet.
#[test]
fn missed_event_is_delivered_only_once_its_zxid_is_known() {
    // With this limit, each path needs its own `setWatches` request.
    let mut harness = ClientSessionHarness::with(1, |config| config.max_request_bytes = 1);
    harness.accept();
    let (_, watched, _) = harness.watch(WatchKind::Data);
    harness.watch_at("/b", WatchKind::Data);
    harness.reply_to_all(0x50);
    for _ in 0..2 {
        assert_eq!(reconnect(&mut harness).len(), 2, "both watches are restored");
        harness.notify(CHANGED, "/a", -1);
        harness.notify(DELETED, "/a", 0x58);
        assert_eq!(watched.take(), []);
    }
    harness.reply(xid::SET_WATCHES, 0x60, 0);
    assert_eq!(watched.take(), [WatchedEventKind::NodeDataChanged]);
    harness.fail_connection();
    assert_eq!(harness.accept().last_zxid_seen, Zxid(0x60));
    let restored = SetWatches::from_bytes(&harness.sent()[0].record).unwrap();
    assert_eq!((restored.relative_zxid, restored.data), (Zxid(0x50), vec!["/b".to_owned()]));
}

/// Regression test: ZooKeeper before 3.9 sends every event without a zxid, and the client buffered these events without
/// a limit while a `setWatches` reply was outstanding.
#[test]
fn deferred_events_are_bounded_and_keep_their_order() {
    let mut harness = ClientSessionHarness::connected(1);
    let [early, late] = ["/a", "/b"].map(|path| harness.watch_at(path, WatchKind::Data).1);
    harness.reply_to_all(0x50);
    reconnect(&mut harness);
    harness.notify(CHANGED, "/a", -1);
    harness.notify(DELETED, "/a", -1);
    let path = format!("/{}", "x".repeat(512 * 1024));
    for _ in 0..8 {
        harness.notify(CHANGED, &path, -1);
    }
    harness.notify(DELETED, "/b", -1);
    assert_eq!(early.take(), [WatchedEventKind::NodeDataChanged], "the first 4 MiB are delivered early");
    assert_eq!(late.take(), []);
    harness.reply(xid::SET_WATCHES, 0x60, 0);
    assert_eq!(late.take(), [WatchedEventKind::NodeDeleted]);
}
