//! The handshake with a client.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use rustls::pki_types::CertificateDer;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use super::handshakes::Handshakes;
use super::{Door, Opened};
use crate::server::audit::{self, Record};
use crate::server::config::CertificateId;
use crate::server::socket::Socket;
use crate::server::{Context, ServerConfig, ServerError};
use crate::tls::{Acceptor, TlsFailure, identity, is_for};
use crate::wire::{ErrorCode, Id};

/// The first byte of TLS. A session begins with a 0, and a four-letter word with a letter.
pub(in crate::server) const HANDSHAKE: u8 = 0x16;

/// TLS with clients.
pub(in crate::server) struct ClientTls {
    acceptor: Acceptor,
    handshakes: Handshakes,
}

/// Why a connection is of no use.
enum Refused {
    /// The client has gone, or has said nothing.
    Silent,
    /// It waited for its turn all the time, or was slow while others waited.
    Crowded,
    Failed(io::Error),
}

impl ClientTls {
    /// Reads the certificates; blocks. `None` when no client connects with TLS.
    ///
    /// # Errors
    /// [`ServerError::Tls`] when they cannot be used.
    pub(in crate::server) fn new(config: &ServerConfig) -> Result<Option<Self>, ServerError> {
        if !config.tls.has_clients() {
            return Ok(None);
        }
        let acceptor = Acceptor::new(&config.tls.clients).map_err(|error| ServerError::Tls { prefix: "ssl", error })?;
        Ok(Some(ClientTls { acceptor, handshakes: Handshakes::new(config.tls.handshakes_at_most as usize) }))
    }

    /// Handshakes that are under way.
    pub(in crate::server) fn in_progress(&self) -> usize {
        self.handshakes.in_progress()
    }

    /// Opens TLS, where that is what the client speaks; `None` when nothing comes of it, which the log has.
    pub(in crate::server) async fn open(
        &self,
        context: &Context,
        stream: TcpStream,
        remote: SocketAddr,
        door: Door,
    ) -> Option<Opened> {
        let metrics = &context.metrics;
        match self.try_open(context, stream, remote, door).await {
            Ok(opened) => {
                if let Some(id) = opened.ids.first() {
                    audit_login(context, remote, &id.id, audit::Result::Success);
                }
                return Some(opened);
            }
            Err(Refused::Silent) => {
                tracing::info!(%remote, "closing a connection that did not finish its TLS handshake");
            }
            Err(Refused::Crowded) => {
                metrics.tls_handshakes_exceeded.add(1);
                tracing::warn!(%remote, "closing a connection: too many TLS handshakes are in progress (netty.server.outstandingHandshake.limit)");
            }
            Err(Refused::Failed(error)) => {
                metrics.tls_handshakes_failed.add(1);
                if TlsFailure::of(&error).is_some_and(is_of_certificate) {
                    audit_login(context, remote, "", audit::Result::Failure(ErrorCode::AuthFailed));
                }
                let why = TlsFailure::words(&error);
                tracing::warn!(%remote, "refusing a client's TLS handshake: {why}");
            }
        }
        None
    }

    async fn try_open(
        &self,
        context: &Context,
        stream: TcpStream,
        remote: SocketAddr,
        door: Door,
    ) -> Result<Opened, Refused> {
        // One time for all of it: a client that is slow has no more than one that says nothing.
        let deadline = Instant::now() + Duration::from_millis(context.config.sessionless_cnxn_timeout_ms.into());
        // Who says nothing takes no place.
        let speaks_tls = timeout_at(deadline, speaks_tls(&stream)).await.map_err(|_| Refused::Silent)??;
        if door == Door::Either && !speaks_tls {
            return Ok(Opened { socket: Socket::Plain(stream), input: BytesMut::new(), ids: Vec::new() });
        }
        let place = timeout_at(deadline, self.handshakes.enter(remote.ip())).await.map_err(|_| Refused::Crowded)?;
        let opened = tokio::select! {
            biased;
            accepted = timeout_at(deadline, self.accept(context, stream, remote)) => accepted.map_err(|_| Refused::Silent)?,
            () = place.is_wanted_back() => return Err(Refused::Crowded),
        };
        opened.map_err(Refused::Failed)
    }

    async fn accept(&self, context: &Context, stream: TcpStream, remote: SocketAddr) -> io::Result<Opened> {
        let mut input = BytesMut::new();
        let socket = self.acceptor.accept_socket(stream, &mut input).await?;
        if context.config.tls.clients.verify_client_names
            && let Some(certificate) = socket.shown()
            && !is_for(certificate, remote.ip(), &[]).await
        {
            audit_login(context, remote, "", audit::Result::Failure(ErrorCode::AuthFailed));
            return Err(io::Error::other(
                "its certificate is not for its address: it must be, or ssl.clientHostnameVerification be false",
            ));
        }
        Ok(Opened { ids: ids(context, socket.shown()), socket: Socket::Tls(socket), input })
    }
}

/// A certificate is a login, made before there is a session. The name in one that was refused is only a claim, and is left out.
fn audit_login(context: &Context, remote: SocketAddr, name: &str, result: audit::Result) {
    context.audit.tell(|| {
        let ids = [Id::new("x509", name), Id::new("ip", remote.ip().to_string())];
        Record::of(0, &ids, remote.ip(), "login", result).identity("x509", name)
    });
}

/// Whether a handshake came as far as the client's certificate. What a port scanner sends is no login.
fn is_of_certificate(failure: TlsFailure) -> bool {
    use TlsFailure::{NoCertificate, OutOfDate, Revoked, UnknownIssuer, WrongName, WrongPurpose};
    matches!(failure, NoCertificate | OutOfDate | Revoked | UnknownIssuer | WrongName | WrongPurpose)
}

async fn speaks_tls(stream: &TcpStream) -> Result<bool, Refused> {
    let mut first = [0];
    match stream.peek(&mut first).await {
        Ok(1..) => Ok(first == [HANDSHAKE]),
        _ => Err(Refused::Silent),
    }
}

/// Who the client is by its certificate, if it has shown one.
pub(in crate::server) fn ids(context: &Context, shown: Option<&CertificateDer<'_>>) -> Vec<Id> {
    let Some(certificate) = shown else { return Vec::new() };
    let tls = &context.config.tls;
    let Some(name) = identity(certificate, tls.certificate_id == CertificateId::Uri) else { return Vec::new() };
    let mut ids = vec![Id::new("x509", name.clone())];
    if tls.super_user.as_ref() == Some(&name) {
        ids.push(Id::new("super", ""));
    }
    ids
}
