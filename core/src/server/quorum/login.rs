//! Members prove to each other who they are, by SASL, on both of their ports (protocol §5.4). It never knows what is said then.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::jute::Encode;
use crate::kerberos::{Accepted, Acceptor, Initiator};
use crate::sasl::{Challenge, Kerberos, Login, Service, Users};
use crate::server::principal_names::host_of;
use crate::server::sasl::nonce;
use crate::wire::Secret;
use crate::wire::quorum::{LOGIN_MAGIC, LoginPacket, LoginStatus};

/// How members log in with each other: `quorum.auth.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberLogins {
    /// With what, as the JAAS file says.
    pub mechanism: MemberMechanism,
    /// `quorum.auth.learnerRequireSasl`: log in wherever this member dials. All others must know logins by then.
    pub dials_with_login: bool,
    /// `quorum.auth.serverRequireSasl`: close connections of whoever does not log in. All others must do so by then.
    pub is_required: bool,
}

/// What members prove themselves with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberMechanism {
    /// DIGEST-MD5.
    Passwords {
        /// The users of the section `QuorumServer`: who may be a member.
        users: Users,
        /// The section `QuorumLearner`: as whom this member dials others.
        login: Login,
    },
    /// Kerberos. A member is whoever has a principal `service/host@REALM` with a host of the list of members.
    Kerberos {
        /// The section `QuorumServer`: as whom this member is dialled.
        server: Kerberos,
        /// The section `QuorumLearner`, with `quorum.auth.kerberos.servicePrincipal`: as whom it dials, and whom.
        learner: Kerberos,
    },
}

impl MemberLogins {
    /// Logs in with a member that was dialled at `host`. Returns what was read beyond that.
    ///
    /// # Errors
    /// The connection, or the login, has failed. It can only be closed.
    pub(super) async fn log_in<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: &mut S,
        host: &str,
    ) -> io::Result<BytesMut> {
        let mut input = BytesMut::new();
        if !self.dials_with_login {
            return Ok(input);
        }
        match &self.mechanism {
            MemberMechanism::Passwords { login, .. } => show_password(stream, &mut input, login).await?,
            MemberMechanism::Kerberos { learner, .. } => show_ticket(stream, &mut input, learner, host).await?,
        }
        Ok(input)
    }

    /// Lets whoever has dialled log in, within `patience`. `input` holds what was read of the stream already, and what was read beyond the login
    /// afterwards. `hosts` are those of the members.
    ///
    /// # Errors
    /// Nobody who may be a member is there, and `quorum.auth.serverRequireSasl` is on; or the connection has failed.
    pub(super) async fn admit<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: &mut S,
        input: &mut BytesMut,
        patience: Duration,
        hosts: &[String],
    ) -> io::Result<()> {
        let silence = if self.is_required { patience } else { patience.min(SILENCE) };
        let wants_to_log_in = match tokio::time::timeout(silence, begins_login(stream, input)).await {
            Ok(begins) => begins?,
            Err(_) => false,
        };
        if !wants_to_log_in {
            return if self.is_required { Err(io::Error::other(NOT_LOGGED_IN)) } else { Ok(()) };
        }
        let judged = tokio::time::timeout(patience, self.judge(stream, input, hosts)).await;
        match judged.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(user) => tracing::debug!(user, "a member has logged in"),
            Err(error) => {
                // It may be gone already.
                let _ = send(stream, LoginStatus::Failed, Some(Secret::default())).await;
                if self.is_required {
                    return Err(io::Error::other(format!("the login of a member has failed: {error}")));
                }
                tracing::warn!(%error, "the login of a member has failed; it may stay, since quorum.auth.serverRequireSasl is off");
            }
        }
        Ok(())
    }

    async fn judge<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: &mut S,
        input: &mut BytesMut,
        hosts: &[String],
    ) -> io::Result<String> {
        match &self.mechanism {
            MemberMechanism::Passwords { users, .. } => check_password(stream, input, users).await,
            MemberMechanism::Kerberos { server, .. } => check_ticket(stream, input, server, hosts).await,
        }
    }
}

async fn show_password<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    input: &mut BytesMut,
    login: &Login,
) -> io::Result<()> {
    let refused = format!(
        "the login of `{}` is refused: the section for members of the JAAS file there must have the same password for it",
        login.user()
    );
    let challenge = exchange(stream, input, Secret::default(), LoginStatus::GoingOn, &refused).await?;
    let cnonce = nonce().map_err(io::Error::other)?;
    let answer = login.answer(Service::Members, &challenge, &cnonce).map_err(io::Error::other)?;
    let confirmation = exchange(stream, input, answer.token.clone(), LoginStatus::Done, &refused).await?;
    if !answer.is_confirmed_by(&confirmation) {
        return Err(io::Error::other("the other member does not know the password itself"));
    }
    Ok(())
}

async fn check_password<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    input: &mut BytesMut,
    users: &Users,
) -> io::Result<String> {
    // The first token is empty.
    receive(stream, input).await?;
    let challenge = Challenge::new(Service::Members, nonce().map_err(io::Error::other)?);
    send(stream, LoginStatus::GoingOn, Some(challenge.token())).await?;
    let answer = receive(stream, input).await?.token.unwrap_or_default();
    let refused =
        |refused| io::Error::other(format!("{refused}: see user_NAME in the section QuorumServer of the JAAS file"));
    let proved = challenge.verify(&answer, users).map_err(refused)?;
    send(stream, LoginStatus::Done, Some(proved.token)).await?;
    Ok(proved.user)
}

async fn show_ticket<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    input: &mut BytesMut,
    settings: &Kerberos,
    host: &str,
) -> io::Result<()> {
    let refused = "the login by Kerberos is refused: check quorum.auth.kerberos.servicePrincipal, and that a server.N line there has the \
                   host of the principal of QuorumLearner";
    let (mut initiator, mut token) =
        Initiator::begin(settings, Service::Members, host).await.map_err(io::Error::other)?;
    while !initiator.is_done() {
        let said = exchange(stream, input, token, LoginStatus::GoingOn, refused).await?;
        token = initiator.answer(&said).map_err(io::Error::other)?;
    }
    exchange(stream, input, token, LoginStatus::Done, refused).await.map(drop)
}

async fn check_ticket<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    input: &mut BytesMut,
    settings: &Kerberos,
    hosts: &[String],
) -> io::Result<String> {
    let mut acceptor = Acceptor::begin(settings).await.map_err(io::Error::other)?;
    let principal = loop {
        let token = receive(stream, input).await?.token.unwrap_or_default();
        match acceptor.take(token).await.map_err(io::Error::other)? {
            Accepted::GoesOn(next, token) => {
                acceptor = next;
                send(stream, LoginStatus::GoingOn, Some(token)).await?;
            }
            Accepted::Proved { principal, .. } => break principal,
        }
    };
    // Everybody in the realm can get a ticket for a member.
    if !host_of(&principal).is_some_and(|own| hosts.iter().any(|host| host.eq_ignore_ascii_case(own))) {
        return Err(io::Error::other(format!(
            "{principal} is no member: its principal must have the host of a server.N line"
        )));
    }
    send(stream, LoginStatus::Done, None).await?;
    Ok(principal)
}

/// Sends a token, and returns the other member's next one.
async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    input: &mut BytesMut,
    token: Secret,
    expected: LoginStatus,
    refused: &str,
) -> io::Result<Secret> {
    send(stream, LoginStatus::GoingOn, Some(token)).await?;
    let answer = receive(stream, input).await.map_err(|error| {
        io::Error::other(format!(
            "the login was not answered ({error}): quorum.auth.enableSasl must be true there, too"
        ))
    })?;
    if answer.status == expected { Ok(answer.token.unwrap_or_default()) } else { Err(io::Error::other(refused)) }
}

/// Who logs in does so at once. Whoever says nothing for so long is taken for one that does not: it may wait for this member to speak.
const SILENCE: Duration = Duration::from_secs(1);

const NOT_LOGGED_IN: &str = "a server that did not log in has dialled, and quorum.auth.serverRequireSasl is on here: set \
    quorum.auth.learnerRequireSasl=true there first, if it is a member";

/// An error for whoever reads a login where none is known: its packet would be taken for a very long one, or for one of no kind.
pub(super) fn refuse(input: &[u8]) -> io::Result<()> {
    if input.starts_with(&LOGIN_MAGIC) { Err(io::Error::other(NO_LOGINS)) } else { Ok(()) }
}

const NO_LOGINS: &str = "another member wants to log in, and this one knows no logins: set quorum.auth.enableSasl=true on all members before \
    quorum.auth.learnerRequireSasl on any";

/// Whether a login comes. What else comes, or the end, is left to whoever reads next.
async fn begins_login<S: AsyncRead + Unpin>(stream: &mut S, input: &mut BytesMut) -> io::Result<bool> {
    loop {
        let known = input.len().min(LOGIN_MAGIC.len());
        if input[..known] != LOGIN_MAGIC[..known] {
            return Ok(false);
        }
        if known == LOGIN_MAGIC.len() {
            return Ok(true);
        }
        if stream.read_buf(input).await? == 0 {
            return Ok(false);
        }
    }
}

async fn receive<S: AsyncRead + Unpin>(stream: &mut S, input: &mut BytesMut) -> io::Result<LoginPacket> {
    loop {
        if let Some(packet) = LoginPacket::take(input).map_err(io::Error::other)? {
            return Ok(packet);
        }
        if stream.read_buf(input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

async fn send<S: AsyncWrite + Unpin>(stream: &mut S, status: LoginStatus, token: Option<Secret>) -> io::Result<()> {
    stream.write_all(&LoginPacket { status, token }.to_bytes()).await?;
    stream.flush().await
}
