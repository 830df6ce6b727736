//! SASL authentication between members, on both the election port and the quorum port.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::QuorumTransportState;
use super::security::{PeerStream, tcp};
use crate::security::kerberos::{GssAcceptStep, GssAcceptor, GssInitiator};
use crate::security::sasl::{DigestMd5Challenge, DigestMd5Credentials, KerberosConfig, SaslServiceKind, SaslUsers};
use crate::server::config::principal_names::host_of;
use crate::server::config::sasl::nonce;
use crate::server::config::{QuorumAuthConfig, QuorumAuthMechanism};
use crate::server::telemetry::failed_logins::FailedLogins;
use crate::wire::Secret;
use crate::wire::jute::Encode;
use crate::wire::quorum::{QUORUM_AUTH_MAGIC, QuorumAuthPacket, QuorumAuthStatus};

impl QuorumAuthConfig {
    /// Authenticates to the member at `host` on an outgoing connection, if `quorum.auth.learnerRequireSasl` is on.
    /// Returns any bytes read past the exchange.
    ///
    /// # Errors
    /// The connection or the authentication failed. The caller must close the connection.
    pub(super) async fn log_in(&self, stream: &mut PeerStream, host: &str) -> io::Result<BytesMut> {
        let mut input = BytesMut::new();
        if !self.authenticate_outgoing {
            return Ok(input);
        }
        match &self.mechanism {
            QuorumAuthMechanism::Passwords { login, .. } => send_password(stream, &mut input, login).await?,
            QuorumAuthMechanism::Kerberos { learner, .. } => send_ticket(stream, &mut input, learner, host).await?,
        }
        Ok(input)
    }

    /// Like [`QuorumAuthConfig::log_in`], but fails after `timeout` with an error that names the likely causes.
    pub(super) async fn log_in_within(
        &self,
        timeout: Duration,
        stream: &mut PeerStream,
        host: &str,
    ) -> io::Result<BytesMut> {
        let message = match self.mechanism {
            QuorumAuthMechanism::Passwords { .. } => "connected, but the other member did not answer the login in time",
            QuorumAuthMechanism::Kerberos { .. } => {
                "connected, but the Kerberos login timed out: either the KDC or the other member does not answer"
            }
        };
        let logged_in = tokio::time::timeout(timeout, self.log_in(stream, host)).await;
        logged_in.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, message))?
    }

    /// Authenticates the peer of an incoming connection. The peer has at most `timeout` to start its login, and
    /// `timeout` again to finish it.
    ///
    /// `input` holds the bytes already read from `stream` and, on return, any bytes read past the exchange.
    ///
    /// # Errors
    /// The peer did not authenticate as a member and `quorum.auth.serverRequireSasl` is on, or the connection failed.
    pub(super) async fn authenticate_incoming(
        &self,
        shared: &QuorumTransportState,
        stream: &mut PeerStream,
        input: &mut BytesMut,
        timeout: Duration,
    ) -> io::Result<()> {
        let hosts = shared.addresses.hosts();
        let start_timeout = if self.is_required { timeout } else { timeout.min(LOGIN_START_TIMEOUT) };
        let wants_to_log_in = match tokio::time::timeout(start_timeout, begins_login(stream, input)).await {
            Ok(begins) => begins?,
            Err(_) => false,
        };
        if !wants_to_log_in {
            return if self.is_required { Err(io::Error::other(LOGIN_REQUIRED)) } else { Ok(()) };
        }
        let remote = tcp(stream).peer_addr()?;
        let verify = async {
            match &self.mechanism {
                QuorumAuthMechanism::Passwords { users, .. } => {
                    check_password(stream, input, users, &shared.failed_logins).await
                }
                QuorumAuthMechanism::Kerberos { server, .. } => check_ticket(stream, input, server, &hosts).await,
            }
        };
        let verified = tokio::time::timeout(timeout, verify).await;
        match verified.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(user) => tracing::debug!(user, "member authenticated"),
            Err(error) => {
                // The peer may already have disconnected.
                let _ = send(stream, QuorumAuthStatus::Failed, Some(Secret::default())).await;
                if self.is_required {
                    return Err(io::Error::other(format!("member authentication failed: {error} (from {remote})")));
                }
                tracing::warn!(
                    %remote,
                    %error,
                    "member authentication failed; keeping the connection because quorum.auth.serverRequireSasl is off"
                );
            }
        }
        Ok(())
    }
}

async fn send_password(stream: &mut PeerStream, input: &mut BytesMut, login: &DigestMd5Credentials) -> io::Result<()> {
    let refused = format!(
        "the login of `{}` was refused: the QuorumServer section of the other member's JAAS file must have the \
         same password for this user",
        login.user()
    );
    let challenge = exchange(stream, input, Secret::default(), QuorumAuthStatus::InProgress, &refused).await?;
    let cnonce = nonce().map_err(io::Error::other)?;
    let answer = login.respond(SaslServiceKind::Members, &challenge, &cnonce).map_err(io::Error::other)?;
    let confirmation = exchange(stream, input, answer.token.clone(), QuorumAuthStatus::Success, &refused).await?;
    if !answer.is_confirmed_by(&confirmation) {
        return Err(io::Error::other("the other member failed to prove that it knows the password"));
    }
    Ok(())
}

async fn check_password(
    stream: &mut PeerStream,
    input: &mut BytesMut,
    users: &SaslUsers,
    failed_logins: &FailedLogins,
) -> io::Result<String> {
    let remote = tcp(stream).peer_addr()?;
    // The first token is empty and is ignored.
    receive(stream, input).await?;
    let challenge = DigestMd5Challenge::new(SaslServiceKind::Members, nonce().map_err(io::Error::other)?);
    send(stream, QuorumAuthStatus::InProgress, Some(challenge.token())).await?;
    let answer = receive(stream, input).await?.token.unwrap_or_default();
    let refused =
        |refused| io::Error::other(format!("{refused}: see user_NAME in the section QuorumServer of the JAAS file"));
    let verified = challenge.verify(&answer, users);
    failed_logins.record_and_wait(remote.ip(), verified.is_err()).await;
    let verified = verified.map_err(refused)?;
    send(stream, QuorumAuthStatus::Success, Some(verified.token)).await?;
    Ok(verified.user)
}

async fn send_ticket(
    stream: &mut PeerStream,
    input: &mut BytesMut,
    settings: &KerberosConfig,
    host: &str,
) -> io::Result<()> {
    let refused = "the Kerberos login was refused: check quorum.auth.kerberos.servicePrincipal, and that the other \
        member has a server.N line with the host of the QuorumLearner principal";
    let (mut initiator, mut token) =
        GssInitiator::begin(settings, SaslServiceKind::Members, host).await.map_err(io::Error::other)?;
    while !initiator.is_done() {
        let reply = exchange(stream, input, token, QuorumAuthStatus::InProgress, refused).await?;
        token = initiator.respond(&reply).map_err(io::Error::other)?;
    }
    exchange(stream, input, token, QuorumAuthStatus::Success, refused).await.map(drop)
}

async fn check_ticket(
    stream: &mut PeerStream,
    input: &mut BytesMut,
    settings: &KerberosConfig,
    hosts: &[String],
) -> io::Result<String> {
    let mut acceptor = GssAcceptor::begin(settings).await.map_err(io::Error::other)?;
    let principal = loop {
        let token = receive(stream, input).await?.token.unwrap_or_default();
        match acceptor.process(token).await.map_err(io::Error::other)? {
            GssAcceptStep::Continue(next, token) => {
                acceptor = next;
                send(stream, QuorumAuthStatus::InProgress, Some(token)).await?;
            }
            GssAcceptStep::Authenticated { principal, .. } => break principal,
        }
    };
    // Any principal in the realm can get a ticket for a member, so the host must be checked too.
    if !host_of(&principal).is_some_and(|own| hosts.iter().any(|host| host.eq_ignore_ascii_case(own))) {
        return Err(io::Error::other(format!(
            "{principal} is not a member: the principal's host must appear in a server.N line"
        )));
    }
    send(stream, QuorumAuthStatus::Success, None).await?;
    Ok(principal)
}

/// Sends a token and returns the other member's next token. Fails with the message `refused` if the reply's status is
/// not `expected`.
async fn exchange(
    stream: &mut PeerStream,
    input: &mut BytesMut,
    token: Secret,
    expected: QuorumAuthStatus,
    refused: &str,
) -> io::Result<Secret> {
    send(stream, QuorumAuthStatus::InProgress, Some(token)).await?;
    let answer = receive(stream, input).await.map_err(|error| {
        io::Error::other(format!(
            "the login was not answered ({error}): check that the other member is running, has \
             quorum.auth.enableSasl=true, and has the same sslQuorum setting"
        ))
    })?;
    if answer.status == expected { Ok(answer.token.unwrap_or_default()) } else { Err(io::Error::other(refused)) }
}

/// How long to wait for an optional login to start. A peer that authenticates starts at once; a silent peer may be
/// waiting for this member to send first.
const LOGIN_START_TIMEOUT: Duration = Duration::from_secs(1);

const LOGIN_REQUIRED: &str = "a server connected without authenticating, but quorum.auth.serverRequireSasl is on: \
    if it is a member, set quorum.auth.learnerRequireSasl=true on it first. If that is set and it uses Kerberos, \
    check that it can reach the KDC";

/// Fails if `input` starts with an unexpected SASL login, which would otherwise be misreported as an oversized or
/// unknown packet.
pub(super) fn reject_unexpected_login(input: &[u8]) -> io::Result<()> {
    if input.starts_with(&QUORUM_AUTH_MAGIC) { Err(io::Error::other(UNEXPECTED_LOGIN)) } else { Ok(()) }
}

const UNEXPECTED_LOGIN: &str = "another member tried to authenticate, but either SASL is disabled here (set \
    quorum.auth.enableSasl=true on all members before quorum.auth.learnerRequireSasl on any), or its login started \
    over a second late while quorum.auth.serverRequireSasl is off (it will retry)";

/// Returns true if the stream starts with a SASL login. Other data, or the end of the stream, is left for the next
/// reader.
async fn begins_login(stream: &mut PeerStream, input: &mut BytesMut) -> io::Result<bool> {
    loop {
        let known = input.len().min(QUORUM_AUTH_MAGIC.len());
        if input[..known] != QUORUM_AUTH_MAGIC[..known] {
            return Ok(false);
        }
        if known == QUORUM_AUTH_MAGIC.len() {
            return Ok(true);
        }
        if stream.read_buf(input).await? == 0 {
            return Ok(false);
        }
    }
}

async fn receive(stream: &mut PeerStream, input: &mut BytesMut) -> io::Result<QuorumAuthPacket> {
    loop {
        if let Some(packet) = QuorumAuthPacket::take(input).map_err(io::Error::other)? {
            return Ok(packet);
        }
        if stream.read_buf(input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

async fn send(stream: &mut PeerStream, status: QuorumAuthStatus, token: Option<Secret>) -> io::Result<()> {
    stream.write_all(&QuorumAuthPacket { status, token }.to_bytes()).await?;
    stream.flush().await
}
