//! SASL authentication of a client, with DIGEST-MD5 or Kerberos. Each token is answered before the next request is
//! taken.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::ClientConnection;
use crate::security::kerberos::{GssAcceptStep, GssAcceptor, KerberosError};
use crate::security::sasl::{DigestMd5Challenge, DigestMd5Error, SaslServiceKind};
use crate::server::config::sasl::{self, ServerSaslConfig};
use crate::wire::jute::{Decode, Encode};
use crate::wire::proto::SaslToken;
use crate::wire::{ErrorCode, Id, Secret, Zxid};

/// Maximum number of SASL exchanges that a client may start without completing one. Otherwise a client could keep its
/// session alive forever on a server that requires authentication.
const MAX_SASL_ATTEMPTS: u8 = 8;

/// The SASL state of one connection.
#[derive(Debug, Default)]
pub(super) struct ServerSaslLoginState {
    step: Option<Box<SaslHandshakeStage>>,
    /// Number of exchanges started since the last successful one.
    attempts: u8,
    /// The time in milliseconds to hold back the reply to the latest login, of any scheme, because of failed logins.
    delay_ms: u16,
}

#[derive(Debug)]
enum SaslHandshakeStage {
    /// Waiting for the response to a DIGEST-MD5 challenge.
    AwaitingDigest(DigestMd5Challenge),
    /// Waiting for the client's next Kerberos token.
    AwaitingKerberos(GssAcceptor),
    /// A Kerberos token is waiting for [`ClientConnection::verify_kerberos_token`].
    VerifyingKerberos { xid: i32, token: Secret, acceptor: Option<GssAcceptor> },
}

impl ServerSaslLoginState {
    /// Returns true if a Kerberos token is waiting to be verified, or the reply to a login is delayed. No requests are
    /// taken and no output is sent until [`ClientConnection::finish_login_step`] has run.
    pub(super) fn is_waiting(&self) -> bool {
        self.delay_ms > 0 || matches!(self.step.as_deref(), Some(SaslHandshakeStage::VerifyingKerberos { .. }))
    }
}

impl ClientConnection {
    /// Handles a `sasl` request.
    ///
    /// If SASL is not configured, the reply is a null token, as in ZooKeeper. Clients then report a failed login.
    pub(super) fn handle_sasl(&mut self, xid: i32, body: &Bytes) {
        let Ok(SaslToken { token: Some(token) }) = SaslToken::from_bytes(body) else {
            tracing::warn!(remote = %self.host.handle.remote, "SASL request is malformed or has no token; closing connection");
            self.pipeline.close();
            return;
        };
        let remote = self.host.handle.remote;
        let Some(config) = &self.host.context.config.sasl else {
            tracing::warn!(
                %remote,
                "SASL login failed, because this server has no SASL configuration; set java.security.auth.login.config \
                 to a JAAS file, or turn off SASL on the client"
            );
            return self.reply_with_token(xid, None);
        };
        match self.login.step.take().map(|step| *step) {
            Some(SaslHandshakeStage::AwaitingDigest(challenge)) => self.verify_digest(xid, challenge, &token),
            Some(SaslHandshakeStage::AwaitingKerberos(acceptor)) => {
                self.set_sasl_step(SaslHandshakeStage::VerifyingKerberos { xid, token, acceptor: Some(acceptor) });
            }
            _ if self.login.attempts == MAX_SASL_ATTEMPTS => {
                self.fail_login(xid, "the client started too many SASL exchanges without completing one");
            }
            _ => {
                self.login.attempts += 1;
                if config.kerberos.is_some() {
                    self.set_sasl_step(SaslHandshakeStage::VerifyingKerberos { xid, token, acceptor: None });
                } else {
                    self.send_challenge(xid);
                }
            }
        }
    }

    /// Sleeps for the delay that failed logins impose on a login reply or, if there is none, verifies the pending
    /// Kerberos token.
    ///
    /// Closing the connection does not shorten the delay. A client could cause that from another connection, and would
    /// get the reply early.
    pub(super) async fn finish_login_step(&mut self) {
        // A write permit that is granted during the wait would stay unused, and block other clients.
        self.host.permits.leave_queue();
        // The client causes this wait, so it must not keep the session alive.
        self.host.context.registry.set_read_paused(&self.host.handle, false);
        match std::mem::take(&mut self.login.delay_ms) {
            0 => self.verify_kerberos_token().await,
            delay_ms => self.sleep_without_blocking_others(Duration::from_millis(delay_ms.into())).await,
        }
        // The input may hold hundreds of further logins, whose delays would postpone the close by minutes.
        if self.host.handle.is_closed() {
            self.pipeline.close();
        }
    }

    /// Records the outcome of a login, and delays the reply if this address has recently had too many failed logins.
    pub(super) fn throttle_login(&mut self, has_failed: bool) {
        let delay = self.host.context.registry.failed_logins.record(self.host.handle.remote.ip(), has_failed);
        self.login.delay_ms = u16::try_from(delay.as_millis()).unwrap_or(u16::MAX);
    }

    /// Verifies and answers the pending Kerberos token. GSSAPI reads files, so this runs between iterations.
    async fn verify_kerberos_token(&mut self) {
        let Some(SaslHandshakeStage::VerifyingKerberos { xid, token, acceptor }) =
            self.login.step.take().map(|step| *step)
        else {
            return;
        };
        let context = Arc::clone(&self.host.context);
        let Some(ServerSaslConfig { kerberos: Some(kerberos), principal_mapping, .. }) = &context.config.sasl else {
            return;
        };
        let checked = async {
            match acceptor {
                Some(acceptor) => acceptor.process(token).await,
                None => GssAcceptor::begin(kerberos).await?.process(token).await,
            }
        };
        // Reading the keytab can hang, which must not keep the connection open or the server from stopping.
        let checked = tokio::select! {
            biased;
            checked = checked => checked,
            () = self.host.handle.closed() => return,
        };
        match checked {
            Ok(GssAcceptStep::Continue(acceptor, token)) => {
                self.reply_with_token(xid, Some(token));
                self.set_sasl_step(SaslHandshakeStage::AwaitingKerberos(acceptor));
            }
            Ok(GssAcceptStep::Authenticated { principal, default_realm }) => {
                self.complete_login(xid, &principal_mapping.id(&principal, default_realm.as_deref()), None);
            }
            // The fault is this server's. Clients treat a rejection as final, but retry after a lost connection.
            Err(error @ (KerberosError::Credentials(_) | KerberosError::File(_))) => {
                let remote = self.host.handle.remote;
                tracing::warn!(%remote, %error, "cannot use this server's keytab or replay cache; closing connection");
                self.pipeline.close();
            }
            Err(error) => self.handle_bad_credentials(xid, "", &error.to_string()),
        }
    }

    fn set_sasl_step(&mut self, step: SaslHandshakeStage) {
        self.login.step = Some(Box::new(step));
    }

    fn send_challenge(&mut self, xid: i32) {
        match sasl::nonce() {
            Ok(nonce) => {
                let challenge = DigestMd5Challenge::new(SaslServiceKind::Clients, nonce);
                self.reply_with_token(xid, Some(challenge.token()));
                self.set_sasl_step(SaslHandshakeStage::AwaitingDigest(challenge));
            }
            Err(error) => self.fail_login(xid, &format!("cannot generate a random nonce: {error}")),
        }
    }

    fn verify_digest(&mut self, xid: i32, challenge: DigestMd5Challenge, response: &[u8]) {
        let Some(config) = &self.host.context.config.sasl else { return };
        match challenge.verify(response, &config.users) {
            Ok(verified) => self.complete_login(xid, &verified.user, Some(verified.token)),
            Err(error) => {
                let name = match &error {
                    DigestMd5Error::UnknownUser(user) | DigestMd5Error::WrongPassword(user) => user,
                    DigestMd5Error::Malformed(_) => "",
                };
                let reason = format!("{error}: check user_NAME in the Server section of the JAAS file");
                self.handle_bad_credentials(xid, name, &reason);
            }
        }
    }

    fn complete_login(&mut self, xid: i32, user: &str, last_token: Option<Secret>) {
        let mut ids = vec![Id::new("sasl", user)];
        if self.host.context.config.sasl.as_ref().is_some_and(|config| config.super_users.contains(user)) {
            ids.push(Id::new("super", ""));
        }
        if !self.add_ids(ids) {
            return self.fail_login(xid, "the connection has too many identities");
        }
        tracing::debug!(remote = %self.host.handle.remote, user, "SASL authentication succeeded");
        self.login.attempts = 0;
        self.throttle_login(false);
        self.host.audit_login("sasl", user, ErrorCode::Ok);
        self.reply_with_token(xid, last_token);
    }

    fn handle_bad_credentials(&mut self, xid: i32, name: &str, reason: &str) {
        self.throttle_login(true);
        self.host.audit_login("sasl", name, ErrorCode::AuthFailed);
        if self.allows_failed_login() {
            self.host.context.metrics.auth_failed.add(1);
            tracing::warn!(
                remote = %self.host.handle.remote,
                reason,
                "SASL authentication failed; client continues unauthenticated"
            );
            return self.reply_with_token(xid, None);
        }
        self.fail_login(xid, reason);
    }

    /// Replies with an authentication error and closes the connection.
    fn fail_login(&mut self, xid: i32, reason: &str) {
        self.host.context.metrics.auth_failed.add(1);
        tracing::warn!(remote = %self.host.handle.remote, reason, "SASL authentication failed; closing connection");
        let err =
            if self.is_login_required() { ErrorCode::SessionClosedRequireSaslAuth } else { ErrorCode::AuthFailed };
        self.pipeline.reply(&mut self.host, xid, Zxid::ZERO, err, |out| SaslToken { token: None }.encode(out));
        self.pipeline.close();
    }

    /// Returns whether a client may continue unauthenticated after a failed login.
    fn allows_failed_login(&self) -> bool {
        self.host.context.config.sasl.as_ref().is_some_and(|config| config.allow_failed) && !self.is_login_required()
    }

    fn is_login_required(&self) -> bool {
        self.host.context.auth.enforced_schemes.iter().any(|scheme| scheme == "sasl")
    }

    fn reply_with_token(&mut self, xid: i32, token: Option<Secret>) {
        self.pipeline.reply(&mut self.host, xid, Zxid::ZERO, ErrorCode::Ok, |out| SaslToken { token }.encode(out));
    }
}
