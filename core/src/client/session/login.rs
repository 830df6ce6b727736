//! SASL authentication, which runs on every connection before any other request. Tokens are opaque to the session.

use super::request::{ApplicationWatchSink, CallResponder, TimeSinceSessionStart, encode_frame};
use super::{ClientSessionStateMachine, ClientSideConnectionPhase};
use crate::client::SessionState;
use crate::client::net::login::ClientSaslExchange;
use crate::wire::jute::{Decode, DecodeError, JuteReader};
use crate::wire::proto::{ReplyHeader, SaslToken};
use crate::wire::{ErrorCode, OpCode};

/// State of the SASL authentication that follows a completed handshake.
pub(super) struct ClientSaslLoginState {
    exchange: Box<dyn ClientSaslExchange>,
    /// The xid of the last token sent.
    xid: i32,
    /// When the connect request was sent.
    connect_sent_at: TimeSinceSessionStart,
    read_only: bool,
}

impl<T: CallResponder, W: ApplicationWatchSink> ClientSessionStateMachine<T, W> {
    /// Starts SASL authentication if it is configured. Otherwise marks the session as connected.
    pub(super) fn log_in(
        &mut self,
        now: TimeSinceSessionStart,
        connect_sent_at: TimeSinceSessionStart,
        read_only: bool,
    ) {
        let Some(exchange) = self.sasl_exchange.take() else {
            return self.on_established(now, connect_sent_at, read_only);
        };
        self.login_state = Some(ClientSaslLoginState { exchange, xid: 0, connect_sent_at, read_only });
        self.connection_state = ClientSideConnectionPhase::Login { deadline: now + self.handshake_timeout() };
        self.advance_login(now, &[]);
    }

    /// Handles the server's reply to a SASL token.
    pub(super) fn on_token(
        &mut self,
        now: TimeSinceSessionStart,
        reader: &mut JuteReader<'_>,
    ) -> Result<(), DecodeError> {
        match ErrorCode::from_i32(ReplyHeader::decode(reader)?.err) {
            ErrorCode::Ok => match SaslToken::decode(reader)?.token {
                Some(token) => self.advance_login(now, &token),
                None if self.login_state.as_ref().is_some_and(|login| login.exchange.accepts_null_token()) => {
                    self.advance_login(now, &[]);
                }
                None => self.fail_login(
                    "the server has no SASL configuration or rejected the login: check \
                     java.security.auth.login.config on the server",
                ),
            },
            code @ (ErrorCode::AuthFailed | ErrorCode::SessionClosedRequireSaslAuth) => {
                self.fail_login(&format!(
                    "the server rejected the login ({code}): the credentials must match \
                     the section Server of the JAAS file on the server"
                ));
            }
            code => self.drop_connection(now, &format!("unexpected reply to a SASL token: {code}")),
        }
        Ok(())
    }

    /// Passes the server's token to the SASL exchange, then sends the next token or completes the login.
    fn advance_login(&mut self, now: TimeSinceSessionStart, token: &[u8]) {
        let Some(login) = &mut self.login_state else { return };
        match login.exchange.step(token) {
            Ok(Some(token)) => {
                login.xid += 1;
                let token = SaslToken { token: Some(token) };
                self.control.extend_from_slice(&encode_frame(login.xid, OpCode::Sasl, &token));
            }
            Ok(None) => {
                let (sent_at, read_only) = (login.connect_sent_at, login.read_only);
                self.login_state = None;
                self.on_established(now, sent_at, read_only);
            }
            Err(reason) => self.fail_login(&reason),
        }
    }

    fn fail_login(&mut self, reason: &str) {
        tracing::error!(
            session = format_args!("0x{:x}", self.id),
            reason,
            "SASL authentication failed; this client is closed and will not reconnect"
        );
        self.finish(SessionState::AuthFailed, false);
    }
}
