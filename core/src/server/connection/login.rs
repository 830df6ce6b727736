//! The login of a client by SASL: answered before any later request is taken. It never decides what an identity may do.

use std::sync::Arc;

use bytes::Bytes;

use super::Connection;
use crate::jute::{Decode, Encode};
use crate::kerberos::{Accepted, Acceptor};
use crate::sasl::{Challenge, Refused, Service};
use crate::server::sasl::{self, SaslConfig};
use crate::wire::proto::{ReplyHeader, SaslToken};
use crate::wire::{ErrorCode, Id, Secret, Zxid};

/// Questions in a row that a client may leave without the right answer. One that only asks for more would otherwise be heard for ever where
/// nobody is served without a login.
const UNANSWERED_AT_MOST: u8 = 8;

/// Where a connection's login stands.
#[derive(Debug, Default)]
pub(super) struct Login {
    step: Option<Box<Step>>,
    /// Questions since the last right answer.
    unanswered: u8,
}

#[derive(Debug)]
enum Step {
    /// The client is to prove that it knows a password.
    Asked(Challenge),
    /// The client is to send its next token of Kerberos.
    Accepting(Acceptor),
    /// Such a token waits for [`Connection::check_ticket`].
    Checking { xid: i32, token: Secret, acceptor: Option<Acceptor> },
}

impl Login {
    /// Whether a token waits for [`Connection::check_ticket`]. No request is taken meanwhile.
    pub(super) fn has_ticket(&self) -> bool {
        matches!(self.step.as_deref(), Some(Step::Checking { .. }))
    }
}

impl Connection {
    /// Takes a token. Where nobody can log in the answer is a null token, as the reference's is: clients that are set up for SASL then say that
    /// their login has failed.
    pub(super) fn sasl(&mut self, xid: i32, body: &Bytes) {
        let Ok(SaslToken { token: Some(token) }) = SaslToken::from_bytes(body) else {
            tracing::warn!(remote = %self.handle.remote, "closing a connection that sent no SASL token");
            self.closing = true;
            return;
        };
        let remote = self.handle.remote;
        let Some(config) = &self.context.config.sasl else {
            tracing::warn!(%remote, "a client wants to log in by SASL, which is not configured here: java.security.auth.login.config names the file with users");
            return self.answer_token(xid, None);
        };
        match self.login.step.take().map(|step| *step) {
            Some(Step::Asked(challenge)) => self.judge(xid, challenge, &token),
            Some(Step::Accepting(acceptor)) => self.go_on(Step::Checking { xid, token, acceptor: Some(acceptor) }),
            _ if self.login.unanswered == UNANSWERED_AT_MOST => {
                self.refuse_login(xid, "it asks again and again, and does not answer");
            }
            _ => {
                self.login.unanswered += 1;
                if config.kerberos.is_some() {
                    self.go_on(Step::Checking { xid, token, acceptor: None });
                } else {
                    self.ask(xid);
                }
            }
        }
    }

    /// Answers the token of Kerberos that waits. The library reads files for that, and so this is no part of a turn.
    pub(super) async fn check_ticket(&mut self) {
        let Some(Step::Checking { xid, token, acceptor }) = self.login.step.take().map(|step| *step) else { return };
        let context = Arc::clone(&self.context);
        let Some(SaslConfig { kerberos: Some(kerberos), principal_names, .. }) = &context.config.sasl else { return };
        let checked = async {
            match acceptor {
                Some(acceptor) => acceptor.take(token).await,
                None => Acceptor::begin(kerberos).await?.take(token).await,
            }
        };
        match checked.await {
            Ok(Accepted::GoesOn(acceptor, token)) => {
                self.answer_token(xid, Some(token));
                self.go_on(Step::Accepting(acceptor));
            }
            Ok(Accepted::Proved { principal, default_realm }) => {
                self.let_in(xid, &principal_names.id(&principal, default_realm.as_deref()), None);
            }
            Err(error) => self.refuse_answer(xid, "", &error.to_string()),
        }
    }

    fn go_on(&mut self, step: Step) {
        self.login.step = Some(Box::new(step));
    }

    fn ask(&mut self, xid: i32) {
        match sasl::nonce() {
            Ok(nonce) => {
                let challenge = Challenge::new(Service::Clients, nonce);
                self.answer_token(xid, Some(challenge.token()));
                self.go_on(Step::Asked(challenge));
            }
            Err(error) => self.refuse_login(xid, &format!("the system gives no random numbers: {error}")),
        }
    }

    fn judge(&mut self, xid: i32, challenge: Challenge, answer: &[u8]) {
        let Some(config) = &self.context.config.sasl else { return };
        match challenge.verify(answer, &config.users) {
            Ok(proved) => self.let_in(xid, &proved.user, Some(proved.token)),
            Err(refused) => {
                let name = match &refused {
                    Refused::UnknownUser(user) | Refused::WrongPassword(user) => user,
                    Refused::Malformed(_) => "",
                };
                self.refuse_answer(
                    xid,
                    name,
                    &format!("{refused}: see user_NAME in the section Server of the JAAS file"),
                );
            }
        }
    }

    fn let_in(&mut self, xid: i32, user: &str, last_token: Option<Secret>) {
        let mut ids = vec![Id::new("sasl", user)];
        if self.context.config.sasl.as_ref().is_some_and(|config| config.super_users.contains(user)) {
            ids.push(Id::new("super", ""));
        }
        if !self.add_ids(ids) {
            return self.refuse_login(xid, "it has too many identities");
        }
        tracing::debug!(remote = %self.handle.remote, user, "logged in by SASL");
        self.login.unanswered = 0;
        self.audit_login("sasl", user, ErrorCode::Ok);
        self.answer_token(xid, last_token);
    }

    fn refuse_answer(&mut self, xid: i32, name: &str, why: &str) {
        self.audit_login("sasl", name, ErrorCode::AuthFailed);
        let is_allowed = self.context.config.sasl.as_ref().is_some_and(|config| config.allow_failed);
        if is_allowed && !self.is_login_required() {
            self.context.metrics.auth_failed.add(1);
            tracing::warn!(remote = %self.handle.remote, why, "a login by SASL has failed; the client may stay, without an identity");
            return self.answer_token(xid, None);
        }
        self.refuse_login(xid, why);
    }

    /// Answers a login that has failed, and ends the connection.
    fn refuse_login(&mut self, xid: i32, why: &str) {
        self.context.metrics.auth_failed.add(1);
        tracing::warn!(remote = %self.handle.remote, why, "closing a connection whose login by SASL has failed");
        let err =
            if self.is_login_required() { ErrorCode::SessionClosedRequireSaslAuth } else { ErrorCode::AuthFailed };
        self.reply(&ReplyHeader { xid, zxid: Zxid::ZERO, err: err.code() }, |out| {
            SaslToken { token: None }.encode(out);
        });
        self.closing = true;
    }

    fn is_login_required(&self) -> bool {
        self.context.auth.enforced_schemes.iter().any(|scheme| scheme == "sasl")
    }

    fn answer_token(&mut self, xid: i32, token: Option<Secret>) {
        self.reply(&ReplyHeader { xid, zxid: Zxid::ZERO, err: 0 }, |out| SaslToken { token }.encode(out));
    }
}
