//! Accepts HTTP connections, and bounds how many there are and how long each may do nothing.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_io_timeout::TimeoutWriter;

use super::Admin;
#[cfg(feature = "tls")]
use super::https::Https;
use super::request::{Peer, Request};
use super::router::{self, Pages};
use crate::server::admission::Admission;
use crate::server::{ServerConfig, ServerError, port};

/// What a connection may buffer in each direction, and so the longest head of a request.
const BUFFER_BYTES: usize = 64 << 10;
const BACKLOG: u32 = 128;

/// One address.
pub(super) struct Listener {
    pub(super) address: SocketAddr,
    socket: TcpListener,
    pages: Pages,
    idle: Duration,
    #[cfg(feature = "tls")]
    https: Option<Https>,
}

/// A connection with TLS or without.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

impl Listener {
    /// Takes the port and reads the certificates; blocks.
    pub(super) fn open(config: &ServerConfig, address: SocketAddr, pages: Pages) -> Result<Self, ServerError> {
        let has_https = pages == Pages::All && (config.admin.force_https || config.admin.port_unification);
        let bad_tls = |error| ServerError::Tls { prefix: "HTTPS by ssl.quorum", error };
        if has_https && cfg!(not(feature = "tls")) {
            return Err(bad_tls(crate::tls::TlsError::NotBuilt));
        }
        let keys = match pages {
            Pages::All => "admin.serverAddress and admin.serverPort",
            Pages::Monitoring => "metricsProvider.httpHost and metricsProvider.httpPort",
        };
        let taken = |source| ServerError::BindAdmin { address, keys, source };
        let socket = port::listen(address, BACKLOG).map_err(taken)?;
        Ok(Listener {
            address: SocketAddr::new(address.ip(), socket.local_addr().map_err(taken)?.port()),
            socket,
            pages,
            idle: Duration::from_millis(config.admin.idle_timeout_ms.into()),
            #[cfg(feature = "tls")]
            https: has_https.then(|| Https::new(config)).transpose().map_err(bad_tls)?,
        })
    }

    /// Accepts for ever.
    pub(super) async fn run(self, admin: Arc<Admin>) {
        match self.pages {
            Pages::All => tracing::info!(address = %self.address, "the HTTP port is open"),
            Pages::Monitoring => tracing::info!(address = %self.address, "the HTTP port for metrics is open"),
        }
        let most = admin.context.config.admin.max_connections;
        let admission = Admission::new(most, most.div_ceil(4), 0);
        let this = Arc::new(self);
        loop {
            let (stream, remote) = match this.socket.accept().await {
                Ok((stream, remote)) => (stream, canonical(remote)),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            let Ok(slot) = admission.admit(remote.ip()) else {
                tracing::warn!(%remote, "refusing an HTTP connection: admin.maxConnections={most}, a quarter from one address");
                continue;
            };
            let (this, shared) = (Arc::clone(&this), Arc::clone(&admin));
            admin.spawn(async move {
                if let Err(error) = this.serve(shared, stream, remote).await {
                    tracing::debug!(%remote, %error, "an HTTP connection has ended");
                }
                drop(slot);
            });
        }
    }

    async fn serve(&self, admin: Arc<Admin>, stream: TcpStream, address: SocketAddr) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let peer = Peer { address, is_tls: false, ids: Vec::new(), hold: OnceLock::new() };
        #[cfg(feature = "tls")]
        if let Some(https) = &self.https
            && tokio::time::timeout(self.idle, https.is_for(&stream)).await??
        {
            let (stream, ids) =
                tokio::time::timeout(self.idle, https.accept(&admin.context, stream, address)).await??;
            return self.answer(admin, Box::new(stream), Peer { is_tls: true, ids, ..peer }).await;
        }
        self.answer(admin, Box::new(stream), peer).await
    }

    async fn answer(&self, admin: Arc<Admin>, stream: Box<dyn Stream>, peer: Peer) -> io::Result<()> {
        let (peer, pages, idle) = (Arc::new(peer), self.pages, self.idle);
        let service = service_fn(move |request| {
            let (admin, request) = (Arc::clone(&admin), Request::new(request, Arc::clone(&peer), idle));
            async move { Ok::<_, Infallible>(router::route(&admin, pages, request).await) }
        });
        let mut stream = TimeoutWriter::new(stream);
        stream.set_timeout(Some(idle));
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(idle).max_buf_size(BUFFER_BYTES);
        http.serve_connection(TokioIo::new(Box::pin(stream)), service).await.map_err(io::Error::other)
    }
}

/// A listener of both families sees IPv4 under mapped addresses.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
