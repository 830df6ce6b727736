//! Tests of closing and detaching a session.

use std::assert_matches;
use std::time::Duration;

use super::harness::{ClientSessionHarness, ID, RESUMED, TIMEOUT};
use crate::client::SessionState;
use crate::client::error::ClientErrorCause;
use crate::client::event::WatchedEventKind;
use crate::client::session::request::{SessionCommand, WatchKind};
use crate::wire::proto::xid;
use crate::wire::{ErrorCode, OpCode};

#[test]
fn close_completes_earlier_calls_and_rejects_later_ones() {
    let mut harness = ClientSessionHarness::connected(1);
    let before = harness.read();
    let close = harness.close();
    let again = harness.close();
    let after = harness.read();
    assert_matches!(after.cause(), ClientErrorCause::Closed);
    assert_eq!(harness.ops(), [OpCode::GetData, OpCode::CloseSession]);
    harness.reply(1, 1, 0);
    assert!(before.is_ok() && close.is_waiting());
    harness.reply(2, 2, 0);
    assert!(close.is_ok() && again.is_ok());
    assert_eq!(harness.log(), ["Closed", "disconnect"]);
    assert!(harness.close().is_ok());
}

#[test]
fn close_while_disconnected_returns_after_one_round() {
    let mut harness = ClientSessionHarness::connected(2);
    harness.fail_connection();
    let close = harness.close();
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::CloseSession]);
    harness.fail_connection();
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::CloseSession], "the close is resent on the next connection");
    harness.log();
    harness.fail_connection();
    harness.advance_until_connecting();
    harness.fail_connection();
    harness.fail_connection();
    assert!(close.is_connection_loss());
    assert_eq!(harness.state(), SessionState::Closed);
    assert_eq!(harness.valid_until(), None);
    assert!(harness.close().is_ok(), "closing again succeeds");
    assert_matches!(harness.read().cause(), ClientErrorCause::Closed);
}

/// Regression test: a close gave a single slow host only the short timeout of a first reconnect, and then failed. If
/// the process then exited, its ephemeral znodes remained until the session expired.
#[test]
fn close_waits_for_a_slow_single_host() {
    for closes_first in [true, false] {
        let mut harness = ClientSessionHarness::connected(1);
        let early_close = closes_first.then(|| harness.close());
        harness.fail_connection();
        harness.advance_until_connecting();
        harness.open();
        let close = early_close.unwrap_or_else(|| harness.close());
        harness.advance(TIMEOUT / 2);
        assert!(close.is_waiting(), "{closes_first}");
        harness.grant(TIMEOUT, false);
        assert_eq!(harness.ops(), [OpCode::CloseSession]);
    }
}

/// Regression test: a server that was restarting when its client was dropped never got the close request, and kept the
/// ephemeral znodes until the session expired.
#[test]
fn close_is_retried_in_the_background() {
    let mut harness = ClientSessionHarness::connected(1);
    let (watched, _) = harness.set_watch(WatchKind::Data, 1);
    harness.fail_connection();
    harness.fail_connection();
    harness.log();
    let close = harness.close();
    harness.fail_connection();
    assert!(close.is_connection_loss());
    assert_eq!(watched.take(), [WatchedEventKind::Closed]);
    assert_eq!(harness.log(), ["connect 1", "Closed"]);
    for _ in 0..3 {
        harness.advance(TIMEOUT / 6);
        harness.fail_connection();
    }
    harness.advance(TIMEOUT / 3);
    harness.log();
    assert_eq!(harness.accept().session_id, ID);
    assert_eq!(harness.ops(), [OpCode::CloseSession], "no watches are restored");
    assert!(!harness.session.is_ended());
    harness.reply(2, 2, 0);
    assert!(harness.session.is_ended());
    assert_eq!(harness.log(), ["disconnect"], "the Closed state was already published");
}

/// Regression test: the client discarded its credentials when the close moved to the background. A server that requires
/// authentication then refused the close, and kept the ephemeral znodes until the session expired.
#[test]
fn background_close_sends_the_credentials() {
    let mut harness = ClientSessionHarness::with_credentials(1);
    harness.accept();
    harness.fail_connection();
    let close = harness.close();
    harness.fail_connection();
    assert!(close.is_connection_loss());
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::CloseSession]);
}

#[test]
fn background_close_stops_after_the_session_timeout() {
    let mut harness = ClientSessionHarness::connected(1);
    harness.fail_connection();
    harness.fail_connection();
    let close = harness.close();
    let began = harness.now;
    harness.fail_connection();
    assert!(close.is_connection_loss());
    while !harness.session.is_ended() {
        let due = harness.session.poll_timeout().unwrap() - harness.now;
        harness.advance(due);
        harness.fail_connection();
    }
    assert_eq!(harness.now, began + TIMEOUT);
}

/// Regression test: a session granted just as its client was closed was left to expire.
#[test]
fn close_during_first_handshake_closes_the_granted_session() {
    let mut harness = ClientSessionHarness::new(1);
    let call = harness.read();
    harness.open();
    call.abandon();
    let close = harness.close();
    assert!(close.is_waiting() && !harness.session.is_ended());
    harness.grant(TIMEOUT, false);
    assert_eq!(harness.ops(), [OpCode::CloseSession]);
    harness.reply(1, 1, 0);
    assert!(close.is_ok() && harness.session.is_ended());
}

#[test]
fn a_first_handshake_that_fails_leaves_nothing_to_close() {
    let mut harness = ClientSessionHarness::new(3);
    harness.open();
    let close = harness.close();
    harness.log();
    harness.fail_connection();
    assert!(close.is_connection_loss() && harness.session.is_ended(), "a session may exist, but its ID is unknown");
    assert_eq!(harness.connects(), 0);
}

#[test]
fn read_only_session_is_not_closed_on_another_server() {
    let mut harness = ClientSessionHarness::with(2, |config| config.read_only = true);
    harness.open();
    harness.grant(TIMEOUT, true);
    let close = harness.close();
    assert_eq!(harness.ops(), [OpCode::CloseSession]);
    harness.log();
    harness.fail_connection();
    assert!(close.is_connection_loss() && harness.session.is_ended());
    assert_eq!(harness.connects(), 0);
}

#[test]
fn closing_ends_with_the_timeout_at_the_latest() {
    let mut harness = ClientSessionHarness::connected(1);
    let close = harness.close();
    harness.sent();
    harness.advance(TIMEOUT * 2);
    assert!(close.is_connection_loss() && harness.session.is_ended());
}

#[test]
fn close_before_connecting_succeeds_immediately() {
    let mut harness = ClientSessionHarness::new(1);
    let call = harness.read();
    assert!(harness.close().is_ok());
    assert_matches!(call.cause(), ClientErrorCause::Closed);
}

#[test]
fn a_session_that_expired_while_closing_is_closed() {
    let mut harness = ClientSessionHarness::connected(1);
    harness.fail_connection();
    let close = harness.close();
    harness.advance(Duration::from_millis(500));
    harness.accept_with(Duration::ZERO);
    assert!(close.is_ok());
    assert_eq!(harness.state(), SessionState::Closed);
}

/// Regression test: an application retried a resume that had timed out, but the dropped first client closed the
/// session.
#[test]
fn drop_before_resume_leaves_the_session_open() {
    for opens in [false, true] {
        let mut harness = ClientSessionHarness::resuming(2, RESUMED);
        if opens {
            harness.open();
        }
        harness.command(SessionCommand::Close(None));
        assert!(harness.session.is_ended());
        assert_eq!(harness.connects(), 1, "only the initial attempt");
    }
    let mut harness = ClientSessionHarness::resuming(2, RESUMED);
    let close = harness.close();
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::CloseSession], "an explicit close still closes the session");
    harness.reply(1, 5, 0);
    assert!(close.is_ok());
}

/// Regression test: a cancelled call counted as queued, so the dropped client went on to close the session.
#[test]
fn drop_before_resume_ignores_cancelled_calls() {
    let mut harness = ClientSessionHarness::resuming(2, RESUMED);
    harness.read().abandon();
    harness.command(SessionCommand::Close(None));
    assert!(harness.session.is_ended());
}

/// Regression test: a client kept running after its session was resumed elsewhere, and repeatedly took the session
/// back.
#[test]
fn detach_ends_the_client_but_not_the_session() {
    let mut harness = ClientSessionHarness::connected(1);
    let read = harness.read();
    harness.sent();
    harness.command(SessionCommand::Detach(None));
    assert_eq!((harness.state(), harness.ops()), (SessionState::Closed, vec![]), "no close request is sent");
    assert!(harness.session.is_ended());
    assert!(!read.is_waiting());
    assert_eq!(harness.credentials().unwrap().id, ID, "the credentials remain available");
}

/// Regression test: `detach` returned credentials for a session that was being closed.
#[test]
fn detach_fails_while_closing() {
    let mut harness = ClientSessionHarness::connected(1);
    let close = harness.close();
    let detach = harness.detach();
    assert_matches!(detach.cause(), ClientErrorCause::Closed, "detach fails while closing");
    assert!(close.is_waiting(), "the close continues");
    assert_eq!(harness.ops(), [OpCode::CloseSession]);
    harness.reply(1, 5, 0);
    assert!(close.is_ok());
    assert_matches!(harness.detach().cause(), ClientErrorCause::Closed);
}

/// Regression test: `close` succeeded although the server had refused it, for example because a client had resumed the
/// session without the required login. The session and its ephemeral znodes remained.
#[test]
fn close_fails_if_the_server_refuses_it() {
    let close_with = |reply: ErrorCode| {
        let mut harness = ClientSessionHarness::connected(1);
        let close = harness.close();
        harness.sent();
        harness.reply(1, 0, reply.code());
        assert!(harness.session.is_ended() && harness.state() == SessionState::Closed);
        close
    };
    let refusal = ErrorCode::SessionClosedRequireSaslAuth;
    assert_matches!(close_with(refusal).cause(), ClientErrorCause::Code { code, .. } if code == refusal);
    assert!(close_with(ErrorCode::SessionExpired).is_ok(), "an expired session needs no close");
}

/// Regression test: a closing client restored its watches before `closeSession`. If the server refused them, the client
/// reconnected without backoff for the whole session timeout, and the session was renewed instead of closed.
#[test]
fn close_succeeds_although_the_server_refuses_the_watches() {
    let mut harness = ClientSessionHarness::connected(1);
    let (watched, _) = harness.set_watch(WatchKind::Data, 1);
    harness.fail_connection();
    harness.read();
    let close = harness.close();
    harness.accept();
    let expected = [OpCode::SetWatches, OpCode::GetData, OpCode::CloseSession];
    assert_eq!(harness.ops(), expected, "events must still precede the reply to the read");
    harness.fail_connection();
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::CloseSession]);
    harness.reply(4, 2, 0);
    assert!(close.is_ok());
    assert_eq!(watched.take(), [WatchedEventKind::Closed]);
}

/// Regression test: if every connection was lost between the handshake and the reply to `closeSession`, the client
/// reconnected without backoff for the whole session timeout.
#[test]
fn closing_session_reconnects_with_backoff() {
    let mut harness = ClientSessionHarness::with_credentials(1);
    harness.open();
    let close = harness.close();
    for _ in 0..6 {
        harness.grant(TIMEOUT, false);
        assert_eq!(harness.ops(), [OpCode::Auth, OpCode::CloseSession]);
        harness.reply(xid::AUTH, 0, 0);
        harness.log();
        harness.fail_connection();
        harness.advance_until_connecting();
        harness.open();
    }
    assert!(harness.now >= Duration::from_secs(1), "{:?}", harness.now);
    assert!(close.is_waiting());
}
