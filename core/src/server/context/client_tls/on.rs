//! The server side of TLS handshakes with clients.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use rustls::pki_types::CertificateDer;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use super::handshake_limiter::TlsHandshakeLimiter;
use super::{ClientPortTlsMode, PostTlsClientConnection};
use crate::security::tls::{
    ReloadingTlsAcceptor, TlsHandshakeFailureReason, certificate_identity, certificate_matches_peer,
};
use crate::server::config::CertificateIdField;
use crate::server::context::socket::AcceptedClientSocket;
use crate::server::telemetry::audit::{self, AuditRecord};
use crate::server::{ServerConfig, ServerContext, ServerError};
use crate::wire::{ErrorCode, Id};

/// The first byte of a TLS handshake. A connect request starts with 0, and a four-letter word with a letter.
pub(crate) const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// The TLS acceptor for client connections.
pub(crate) struct ClientTlsAcceptor {
    pub(crate) acceptor: ReloadingTlsAcceptor,
    handshakes: TlsHandshakeLimiter,
}

/// The reason a TLS handshake did not complete.
enum TlsHandshakeError {
    /// The client disconnected or timed out.
    Abandoned,
    /// The handshake timed out waiting for a permit, or was preempted by a waiting handshake.
    LimitExceeded,
    Failed(io::Error),
}

impl ClientTlsAcceptor {
    /// Loads the certificates, blocking on file I/O. Returns `None` if client TLS is not configured.
    ///
    /// # Errors
    /// Returns [`ServerError::Tls`] if the keys or certificates are unusable.
    pub(crate) fn new(config: &ServerConfig) -> Result<Option<Self>, ServerError> {
        if !config.tls.accepts_client_tls() {
            return Ok(None);
        }
        let acceptor = ReloadingTlsAcceptor::new(&config.tls.clients)
            .map_err(|error| ServerError::Tls { prefix: "ssl", error })?;
        let handshakes = TlsHandshakeLimiter::new(config.tls.max_concurrent_handshakes as usize);
        Ok(Some(ClientTlsAcceptor { acceptor, handshakes }))
    }

    /// Returns the number of handshakes in progress.
    pub(crate) fn in_progress(&self) -> usize {
        self.handshakes.in_progress()
    }

    /// Performs the TLS handshake, or passes a plaintext connection through on a unified port. Logs any failure and
    /// returns `None`.
    pub(crate) async fn open(
        &self,
        context: &ServerContext,
        stream: TcpStream,
        remote: SocketAddr,
        tls_mode: ClientPortTlsMode,
    ) -> Option<PostTlsClientConnection> {
        let metrics = &context.metrics;
        match self.try_open(context, stream, remote, tls_mode).await {
            Ok(opened) => {
                if let Some(id) = opened.ids.first() {
                    audit_login(context, remote, &id.id, audit::AuditOutcome::Success);
                }
                return Some(opened);
            }
            Err(TlsHandshakeError::Abandoned) => {
                tracing::info!(%remote, "closing a connection that did not finish its TLS handshake");
            }
            Err(TlsHandshakeError::LimitExceeded) => {
                metrics.tls_handshakes_exceeded.add(1);
                tracing::warn!(
                    %remote,
                    "closing a connection: too many TLS handshakes are in progress \
                     (netty.server.outstandingHandshake.limit)"
                );
            }
            Err(TlsHandshakeError::Failed(error)) => {
                metrics.tls_handshakes_failed.add(1);
                if TlsHandshakeFailureReason::from_io_error(&error).is_some_and(is_certificate_failure) {
                    audit_login(context, remote, "", audit::AuditOutcome::Failure(ErrorCode::AuthFailed));
                }
                let reason = TlsHandshakeFailureReason::describe(&error);
                tracing::warn!(%remote, "refusing a client's TLS handshake: {reason}");
            }
        }
        None
    }

    async fn try_open(
        &self,
        context: &ServerContext,
        stream: TcpStream,
        remote: SocketAddr,
        tls_mode: ClientPortTlsMode,
    ) -> Result<PostTlsClientConnection, TlsHandshakeError> {
        // One deadline covers all steps, so a slow client gets no more time than a silent one.
        let deadline = Instant::now() + Duration::from_millis(context.config.sessionless_cnxn_timeout_ms.into());
        // Wait for the first byte before taking a permit, so that idle connections hold none.
        let starts_with_tls =
            timeout_at(deadline, starts_with_tls(&stream)).await.map_err(|_| TlsHandshakeError::Abandoned)??;
        if tls_mode == ClientPortTlsMode::Unified && !starts_with_tls {
            return Ok(PostTlsClientConnection::plain(stream));
        }
        let permit = timeout_at(deadline, self.handshakes.acquire(remote.ip()))
            .await
            .map_err(|_| TlsHandshakeError::LimitExceeded)?;
        // A client that gave up during the wait has probably retried, and signing for it would only lengthen the queue.
        if starts_with_tls && has_peer_closed(&stream) {
            return Err(TlsHandshakeError::Abandoned);
        }
        let opened = tokio::select! {
            biased;
            accepted = timeout_at(deadline, self.accept(context, stream, remote)) => accepted.map_err(|_| TlsHandshakeError::Abandoned)?,
            () = permit.preempted() => return Err(TlsHandshakeError::LimitExceeded),
        };
        opened.map_err(TlsHandshakeError::Failed)
    }

    async fn accept(
        &self,
        context: &ServerContext,
        stream: TcpStream,
        remote: SocketAddr,
    ) -> io::Result<PostTlsClientConnection> {
        let mut input = BytesMut::new();
        let socket = self.acceptor.accept_socket(stream, &mut input).await?;
        if context.config.tls.clients.verify_client_names
            && let Some(certificate) = socket.peer_certificate()
            && !certificate_matches_peer(certificate, remote.ip(), &[]).await
        {
            audit_login(context, remote, "", audit::AuditOutcome::Failure(ErrorCode::AuthFailed));
            return Err(io::Error::other(
                "the client certificate does not match the client's address: fix it, or set \
                 ssl.clientHostnameVerification=false",
            ));
        }
        let ids = ids(context, socket.peer_certificate());
        Ok(PostTlsClientConnection { socket: AcceptedClientSocket::Tls(socket), input, ids })
    }
}

/// Audits a certificate login, which happens before a session exists. For a rejected certificate, callers pass an empty
/// `name`, because the name is unverified.
fn audit_login(context: &ServerContext, remote: SocketAddr, name: &str, result: audit::AuditOutcome) {
    context.audit.log(|| {
        let ids = [Id::new("x509", name), Id::new("ip", remote.ip().to_string())];
        AuditRecord::for_client(0, &ids, remote.ip(), "login", result).identity("x509", name)
    });
}

/// Returns whether `failure` concerns the client certificate. Other failures, such as port scans, are not audited as
/// logins.
fn is_certificate_failure(failure: TlsHandshakeFailureReason) -> bool {
    use TlsHandshakeFailureReason::{
        NoCertificate, OutOfDate, Revoked, UnknownIssuer, UnsupportedCertificate, WrongName, WrongPurpose,
    };
    matches!(
        failure,
        NoCertificate | OutOfDate | Revoked | UnknownIssuer | UnsupportedCertificate | WrongName | WrongPurpose
    )
}

/// Returns whether the peer has closed its side of the connection, even if data is still unread.
///
/// Asks the kernel. `peek` cannot see an EOF behind data, and tokio's readiness is only a guess right after `accept`.
#[cfg(target_os = "linux")]
fn has_peer_closed(stream: &TcpStream) -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    poll(&mut [PollFd::new(stream, PollFlags::RDHUP)], Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
}

#[cfg(not(target_os = "linux"))]
fn has_peer_closed(_: &TcpStream) -> bool {
    false
}

async fn starts_with_tls(stream: &TcpStream) -> Result<bool, TlsHandshakeError> {
    let mut first = [0];
    match stream.peek(&mut first).await {
        Ok(1..) => Ok(first == [TLS_HANDSHAKE_BYTE]),
        _ => Err(TlsHandshakeError::Abandoned),
    }
}

/// Returns the `x509` identity of the client's certificate, plus `super` if it is the super user's. Empty if there is
/// no certificate, or no name can be read from it.
pub(crate) fn ids(context: &ServerContext, presented: Option<&CertificateDer<'_>>) -> Vec<Id> {
    let Some(certificate) = presented else { return Vec::new() };
    let tls = &context.config.tls;
    let Some(name) = certificate_identity(certificate, tls.certificate_id == CertificateIdField::Uri) else {
        return Vec::new();
    };
    let mut ids = vec![Id::new("x509", name.clone())];
    if tls.super_user.as_ref() == Some(&name) {
        ids.push(Id::new("super", ""));
    }
    ids
}
