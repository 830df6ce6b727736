//! Tests of call ordering, connection loss, cancellation and credentials.

use std::assert_matches;
use std::time::Duration;

use super::harness::ClientSessionHarness;
use crate::client::SessionState;
use crate::client::error::ClientErrorCause;
use crate::wire::proto::xid;
use crate::wire::{ErrorCode, OpCode};

#[test]
fn replies_complete_calls_in_order() {
    let mut harness = ClientSessionHarness::connected(1);
    let (read, write) = (harness.read(), harness.write());
    let xids: Vec<i32> = harness.sent().into_iter().map(|request| request.xid).collect();
    assert_eq!(xids, [1, 2]);
    harness.reply(1, 3, 0);
    assert!(read.is_ok() && write.is_waiting());
    harness.reply(2, 4, -103);
    assert_matches!(write.cause(), ClientErrorCause::Code { code: ErrorCode::BadVersion, write: true });
}

#[test]
fn connection_loss_fails_sent_requests_and_keeps_queued_ones() {
    let mut harness = ClientSessionHarness::connected(1);
    let (read, write) = (harness.read(), harness.write());
    harness.sent();
    let queued = harness.write();
    harness.fail_connection();
    assert!(read.is_connection_loss() && write.is_outcome_unknown() && queued.is_waiting());
    harness.advance(Duration::from_secs(1));
    harness.accept();
    let sent = harness.sent();
    assert_eq!((sent.len(), sent[0].op, sent[0].xid), (1, OpCode::SetData, 3));
    harness.reply(3, 9, 0);
    assert!(queued.is_ok());
}

#[test]
fn a_reply_out_of_order_ends_the_connection() {
    let mut harness = ClientSessionHarness::connected(1);
    let (read, write) = (harness.read(), harness.write());
    harness.sent();
    harness.reply(2, 3, 0);
    assert!(read.is_connection_loss() && write.is_outcome_unknown());
    assert_eq!(harness.state(), SessionState::Suspended);
}

/// Regression test: ZooKeeper's error for an unknown operation overtakes earlier replies. The call failed with a
/// connection loss instead, so its caller kept retrying, and the server closed the connection each time.
#[test]
fn unimplemented_error_reaches_its_call_even_out_of_order() {
    let mut harness = ClientSessionHarness::connected(1);
    let (write, unknown, later) = (harness.write(), harness.read(), harness.read());
    harness.sent();
    harness.reply(2, -1, ErrorCode::Unimplemented.code());
    assert_matches!(unknown.cause(), ClientErrorCause::Code { code: ErrorCode::Unimplemented, .. });
    assert!(write.is_outcome_unknown() && later.is_connection_loss());
    assert_eq!(harness.state(), SessionState::Suspended);
}

#[test]
fn out_of_order_error_for_a_close_leaves_the_session_closed() {
    let mut harness = ClientSessionHarness::connected(1);
    let _calls = (harness.write(), harness.close());
    assert_eq!(harness.ops().last(), Some(&OpCode::CloseSession));
    harness.log();
    harness.reply(2, -1, ErrorCode::Unimplemented.code());
    harness.advance(Duration::from_secs(5));
    assert_eq!((harness.state(), harness.connects()), (SessionState::Closed, 0));
}

#[test]
fn an_abandoned_call_is_not_sent_or_its_reply_is_ignored() {
    let mut harness = ClientSessionHarness::connected(1);
    let (sent, queued, other) = (harness.read(), harness.read(), harness.read());
    queued.abandon();
    assert_eq!(harness.sent().len(), 2);
    sent.abandon();
    harness.reply(1, 3, 0);
    harness.reply(2, 3, 0);
    assert!(queued.is_waiting() && other.is_ok());
    assert_eq!(harness.state(), SessionState::Connected);
}

#[test]
fn calls_made_before_there_is_a_session_wait_for_it() {
    let mut harness = ClientSessionHarness::new(1);
    let call = harness.read();
    assert_eq!(harness.open().session_id, 0);
    assert_eq!(harness.ops(), [], "only the connect request is sent before the response");
    harness.grant(Duration::from_secs(9), false);
    assert_eq!(harness.ops(), [OpCode::GetData]);
    assert!(call.is_waiting());
}

#[test]
fn credentials_are_sent_first_on_every_connection() {
    let mut harness = ClientSessionHarness::with_credentials(1);
    harness.accept();
    harness.read();
    let later = harness.auth();
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::GetData, OpCode::Auth]);
    harness.reply(xid::AUTH, 0, 0);
    assert!(later.is_waiting(), "the reply belongs to the first auth request");
    harness.fail_connection();
    assert!(later.is_waiting(), "the auth request is resent after reconnecting");
    harness.advance(Duration::from_secs(1));
    harness.accept();
    harness.read();
    let sent = harness.sent();
    let ops: Vec<_> = sent.iter().map(|request| request.op).collect();
    assert_eq!(ops, [OpCode::Auth, OpCode::Auth, OpCode::GetData]);
    assert!(sent[..2].iter().all(|request| request.xid == xid::AUTH));
    harness.reply(xid::AUTH, 0, 0);
    harness.reply(xid::AUTH, 0, 0);
    assert!(later.is_ok());
}

/// Regression test: every `add_auth` with the same credentials added a request to each later reconnect.
#[test]
fn repeated_credentials_are_resent_once() {
    let mut harness = ClientSessionHarness::connected(1);
    let first = harness.auth();
    harness.sent();
    harness.reply(xid::AUTH, 0, 0);
    assert!(first.is_ok());
    let (second, third) = (harness.auth(), harness.auth());
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::Auth]);
    harness.fail_connection();
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::Ping]);
    harness.reply(xid::AUTH, 0, 0);
    assert!(second.is_ok() && third.is_ok());
}

/// Regression test: dropping an unsent `add_auth` call withheld the credentials from the current session, but later
/// sessions used them. The client's identity then changed at the next expiry.
#[test]
fn dropped_auth_call_is_still_sent() {
    let mut harness = ClientSessionHarness::new(1);
    harness.auth().abandon();
    harness.read();
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::GetData]);
}

#[test]
fn refused_credentials_end_the_session() {
    let mut harness = ClientSessionHarness::connected(1);
    let (auth, read, write) = (harness.auth(), harness.read(), harness.write());
    harness.sent();
    harness.reply(xid::AUTH, 0, -115);
    assert_eq!(harness.log(), ["AuthFailed", "disconnect"]);
    assert_matches!(auth.cause(), ClientErrorCause::AuthFailed);
    assert_matches!(read.cause(), ClientErrorCause::AuthFailed);
    assert!(write.is_outcome_unknown(), "the outcome of a sent write is unknown");
}

#[test]
fn queued_requests_are_sent_in_one_batch() {
    let mut harness = ClientSessionHarness::connected(1);
    for _ in 0..100 {
        harness.read();
    }
    let mut out = bytes::BytesMut::new();
    harness.session.transmit(harness.now, &mut out);
    assert_eq!(out.len(), 100 * 12);
    assert!(!harness.session.wants_to_transmit());
}

#[test]
fn malformed_reply_drops_the_connection() {
    let mut harness = ClientSessionHarness::connected(1);
    let read = harness.read();
    harness.sent();
    harness.receive(&7_i32);
    assert!(read.is_connection_loss());
    assert_eq!(harness.state(), SessionState::Suspended);
}

/// Regression test: cancelled calls stayed in the queue for as long as a connected server did not read from its socket.
#[test]
fn cancelled_calls_do_not_accumulate_while_the_server_does_not_read() {
    let mut harness = ClientSessionHarness::connected(1);
    harness.read();
    for _ in 0..1000 {
        harness.write().abandon();
    }
    assert!(harness.session.snapshot().queued < 100);
    assert_eq!(harness.ops(), [OpCode::GetData]);
}
