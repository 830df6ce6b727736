//! The login by SASL: on each connection, before anything else is said. It never knows how a token is made (protocol §2.10).

use crate::jute::{Decode, DecodeError, Reader};
use crate::wire::proto::{ReplyHeader, SaslToken};
use crate::wire::{ErrorCode, OpCode};

use super::{Link, Session};
use crate::client::State;
use crate::client::login::Proof;
use crate::client::request::{Ticket, Time, Watcher, frame_of};

/// A login under way on a connection that has a session already.
pub(super) struct LoggingIn {
    proof: Box<dyn Proof>,
    /// The number of the last token.
    xid: i32,
    /// When the session was asked for, and whether the server only reads.
    session_asked_at: Time,
    read_only: bool,
}

impl<T: Ticket, W: Watcher> Session<T, W> {
    /// Logs in, if the client is to, and is served then.
    pub(super) fn log_in(&mut self, now: Time, session_asked_at: Time, read_only: bool) {
        let Some(proof) = self.proof.take() else { return self.arrive(now, session_asked_at, read_only) };
        self.logging_in = Some(LoggingIn { proof, xid: 0, session_asked_at, read_only });
        self.link = Link::Login { deadline: now + self.patience() };
        self.prove(now, &[]);
    }

    /// The server has answered a token.
    pub(super) fn on_token(&mut self, now: Time, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        match ErrorCode::from_i32(ReplyHeader::decode(reader)?.err) {
            ErrorCode::Ok => match SaslToken::decode(reader)?.token {
                Some(token) => self.prove(now, &token),
                None if self.logging_in.as_ref().is_some_and(|login| login.proof.awaits_consent()) => self.prove(now, &[]),
None => self.fail_login("the server knows no logins by SASL, or has refused this one: see java.security.auth.login.config there"),
            },
            code @ (ErrorCode::AuthFailed | ErrorCode::SessionClosedRequireSaslAuth) => {
                self.fail_login(&format!("the server has refused it ({code}): it must fit the section Server of the JAAS file there"));
            }
            code => self.lose(now, &format!("the login was not answered: {code}")),
        }
        Ok(())
    }

    /// Takes a token of the server and sends the next.
    fn prove(&mut self, now: Time, token: &[u8]) {
        let Some(under_way) = &mut self.logging_in else { return };
        match under_way.proof.answer(token) {
            Ok(Some(token)) => {
                under_way.xid += 1;
                let token = SaslToken { token: Some(token) };
                self.control.extend_from_slice(&frame_of(under_way.xid, OpCode::Sasl, &token));
            }
            Ok(None) => {
                let (asked_at, read_only) = (under_way.session_asked_at, under_way.read_only);
                self.logging_in = None;
                self.arrive(now, asked_at, read_only);
            }
            Err(why) => self.fail_login(&why),
        }
    }

    fn fail_login(&mut self, why: &str) {
        tracing::error!(session = format_args!("0x{:x}", self.id), why, "the login by SASL has failed");
        self.finish(State::AuthFailed, false);
    }
}
