//! The login on each connection: what goes before it, what waits for it, and what its failure means.

use std::time::Duration;

use super::harness::Harness;
use crate::client::login::Proof;
use crate::client::{ConnectFailure, State};
use crate::jute::{Decode, Encode};
use crate::wire::proto::{ReplyHeader, SaslToken};
use crate::wire::{ErrorCode, OpCode, Secret, Zxid};

/// Says `hello`, answers `who?` with `bob`, and is content with `fine`.
#[derive(Debug)]
struct Password;

impl Proof for Password {
    fn answer(&mut self, token: &[u8]) -> Result<Option<Secret>, String> {
        match token {
            b"" => Ok(Some("hello".into())),
            b"who?" => Ok(Some("bob".into())),
            b"fine" => Ok(None),
            _ => Err("nonsense".to_owned()),
        }
    }
}

struct Said(i32, Option<&'static str>);

impl Encode for Said {
    fn encode(&self, out: &mut bytes::BytesMut) {
        ReplyHeader { xid: 1, zxid: Zxid::ZERO, err: self.0 }.encode(out);
        SaslToken { token: self.1.map(Into::into) }.encode(out);
    }
}

fn harness(hosts: u16) -> Harness {
    let mut harness = Harness::with(hosts, |_| {});
    harness.proof = || Some(Box::new(Password));
    harness
}

/// The one token that was sent.
fn token(harness: &mut Harness) -> Secret {
    let sent = harness.sent();
    assert_eq!(sent.iter().map(|got| got.op).collect::<Vec<_>>(), [OpCode::Sasl]);
    SaslToken::from_bytes(&sent[0].record).unwrap().token.unwrap()
}

fn log_in(harness: &mut Harness) {
    assert_eq!(*token(harness), b"hello"[..]);
    harness.receive(&Said(0, Some("who?")));
    assert_eq!(*token(harness), b"bob"[..]);
    harness.receive(&Said(0, Some("fine")));
}

#[test]
fn nothing_is_asked_before_the_login_on_any_connection() {
    let mut harness = harness(1);
    let auth = harness.auth();
    harness.accept();
    harness.read();
    assert_eq!(harness.log(), ["connect 1"], "it is not connected yet");
    log_in(&mut harness);
    assert_eq!(harness.log(), ["Connected"]);
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::GetData]);
    assert!(auth.is_waiting());
    harness.lost();
    harness.accept();
    log_in(&mut harness);
    assert_eq!((harness.state(), harness.ops()), (State::Connected, vec![OpCode::Auth]));
}

#[test]
fn a_login_that_fails_ends_the_client() {
    let refused = [
        Said(ErrorCode::AuthFailed.code(), None),
        Said(ErrorCode::SessionClosedRequireSaslAuth.code(), None),
        // The server knows no logins.
        Said(0, None),
        Said(0, Some("what?")),
    ];
    for said in refused {
        let mut harness = harness(2);
        let call = harness.read();
        harness.accept();
        harness.receive(&said);
        assert_eq!(harness.state(), State::AuthFailed);
        assert!(!call.is_waiting());
    }
}

#[test]
fn a_server_that_is_silent_at_the_login_is_left() {
    let mut harness = harness(2);
    harness.accept();
    harness.log();
    harness.pass(Duration::from_secs(1));
    assert!(harness.log().contains(&"disconnect".to_owned()) && harness.state() == State::Connecting);
    assert!(harness.failures.iter().any(|host| host.failure == ConnectFailure::Silent), "{:?}", harness.failures);
    harness.accept();
    log_in(&mut harness);
    assert_eq!(harness.state(), State::Connected);
}

#[test]
fn a_session_that_is_closed_during_the_login_is_still_closed() {
    let mut harness = harness(1);
    harness.accept();
    let closed = harness.close();
    log_in(&mut harness);
    assert_eq!(harness.ops(), [OpCode::CloseSession]);
    harness.reply(1, 1, 0);
    assert!(closed.is_ok() && harness.state() == State::Closed);
}
