//! Tests of SASL authentication: ordering, timeouts and failures.

use std::time::Duration;

use super::harness::ClientSessionHarness;
use crate::client::net::login::ClientSaslExchange;
use crate::client::session::request::SessionCommand;
use crate::client::{ConnectFailure, SessionState};
use crate::wire::jute::{Decode, Encode};
use crate::wire::proto::{ReplyHeader, SaslToken};
use crate::wire::{ErrorCode, OpCode, Secret, Zxid};

/// A fake SASL exchange that sends `hello`, answers `who?` with `bob`, and completes on `fine`.
#[derive(Debug)]
struct FakeSaslExchange;

impl ClientSaslExchange for FakeSaslExchange {
    fn step(&mut self, token: &[u8]) -> Result<Option<Secret>, String> {
        match token {
            b"" => Ok(Some("hello".into())),
            b"who?" => Ok(Some("bob".into())),
            b"fine" => Ok(None),
            _ => Err("nonsense".to_owned()),
        }
    }
}

struct FakeSaslReply(i32, Option<&'static str>);

impl Encode for FakeSaslReply {
    fn encode(&self, out: &mut bytes::BytesMut) {
        ReplyHeader { xid: 1, zxid: Zxid::ZERO, err: self.0 }.encode(out);
        SaslToken { token: self.1.map(Into::into) }.encode(out);
    }
}

fn harness(hosts: u16) -> ClientSessionHarness {
    let mut harness = ClientSessionHarness::new(hosts);
    harness.new_sasl_exchange = || Some(Box::new(FakeSaslExchange));
    harness
}

/// Asserts that exactly one SASL request was sent, and returns its token.
fn token(harness: &mut ClientSessionHarness) -> Secret {
    let sent = harness.sent();
    assert_eq!(sent.iter().map(|request| request.op).collect::<Vec<_>>(), [OpCode::Sasl]);
    SaslToken::from_bytes(&sent[0].record).unwrap().token.unwrap()
}

fn log_in(harness: &mut ClientSessionHarness) {
    assert_eq!(*token(harness), b"hello"[..]);
    harness.receive(&FakeSaslReply(0, Some("who?")));
    assert_eq!(*token(harness), b"bob"[..]);
    harness.receive(&FakeSaslReply(0, Some("fine")));
}

#[test]
fn no_request_is_sent_before_login_on_any_connection() {
    let mut harness = harness(1);
    let auth = harness.auth();
    harness.accept();
    harness.read();
    assert_eq!(harness.log(), ["connect 1"], "not connected until authenticated");
    log_in(&mut harness);
    assert_eq!(harness.log(), ["Connected"]);
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::GetData]);
    assert!(auth.is_waiting());
    harness.fail_connection();
    harness.accept();
    log_in(&mut harness);
    assert_eq!((harness.state(), harness.ops()), (SessionState::Connected, vec![OpCode::Auth, OpCode::Ping]));
}

#[test]
fn a_login_that_fails_ends_the_client() {
    let refused = [
        FakeSaslReply(ErrorCode::AuthFailed.code(), None),
        FakeSaslReply(ErrorCode::SessionClosedRequireSaslAuth.code(), None),
        // A server without SASL configuration replies with a null token.
        FakeSaslReply(0, None),
        FakeSaslReply(0, Some("what?")),
    ];
    for reply in refused {
        let mut harness = harness(2);
        let call = harness.read();
        harness.accept();
        harness.receive(&reply);
        assert_eq!(harness.state(), SessionState::AuthFailed);
        assert!(!call.is_waiting());
    }
}

#[test]
fn login_timeout_moves_to_the_next_server() {
    let mut harness = harness(2);
    harness.accept();
    harness.log();
    harness.advance(Duration::from_secs(1));
    assert!(harness.log().contains(&"disconnect".to_owned()) && harness.state() == SessionState::Connecting);
    let failures = &harness.failures;
    assert!(failures.iter().any(|host| host.failure == ConnectFailure::HandshakeTimedOut), "{failures:?}");
    harness.accept();
    log_in(&mut harness);
    assert_eq!(harness.state(), SessionState::Connected);
}

#[test]
fn a_session_that_is_closed_during_the_login_is_still_closed() {
    let mut harness = harness(1);
    harness.accept();
    let closed = harness.close();
    log_in(&mut harness);
    assert_eq!(harness.ops(), [OpCode::CloseSession]);
    harness.reply(1, 1, 0);
    assert!(closed.is_ok() && harness.state() == SessionState::Closed);
}

/// Regression test: a client that was dropped during its first login took its new session for one that it was resuming,
/// and left it to expire.
#[test]
fn drop_during_the_first_login_closes_the_session() {
    let mut harness = harness(1);
    harness.accept();
    harness.command(SessionCommand::Close(None));
    assert!(!harness.session.is_ended());
    log_in(&mut harness);
    assert_eq!(harness.ops(), [OpCode::CloseSession]);
}
