//! Accepts HTTP connections and enforces the connection limit and the idle timeout.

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

use super::AdminServerState;
use super::request::{HttpConnectionInfo, HttpRequest};
use super::router::{self, HttpEndpointSet};
use crate::server::capacity::descriptors::FileDescriptorBudget;
use crate::server::capacity::slots::{EvictingConnectionLimiter, PortConnectionPermit};
use crate::server::config::bind;
use crate::server::{ServerConfig, ServerError};

#[cfg(feature = "tls")]
use super::https::HttpsAcceptor;

/// Buffer size per connection and direction, which also limits the size of a request head.
const BUFFER_BYTES: usize = 64 << 10;
const BACKLOG: u32 = 4096;

/// An HTTP listener on one address.
pub(super) struct HttpListener {
    pub(super) address: SocketAddr,
    socket: TcpListener,
    endpoints: HttpEndpointSet,
    idle_timeout: Duration,
    #[cfg(feature = "tls")]
    https: Option<HttpsAcceptor>,
}

/// A plaintext or TLS connection.
trait HttpStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> HttpStream for S {}

impl HttpListener {
    /// Binds the port and, if it serves HTTPS, loads the certificates. Blocks on file I/O.
    pub(super) fn open(
        config: &ServerConfig,
        address: SocketAddr,
        endpoints: HttpEndpointSet,
    ) -> Result<Self, ServerError> {
        let has_https =
            endpoints == HttpEndpointSet::All && (config.admin.force_https || config.admin.port_unification);
        let bad_tls = |error| ServerError::Tls { prefix: "HTTPS by ssl.quorum", error };
        if has_https && cfg!(not(feature = "tls")) {
            return Err(bad_tls(crate::security::tls::TlsConfigError::NotBuilt));
        }
        let keys = match endpoints {
            HttpEndpointSet::All => "admin.serverAddress and admin.serverPort",
            HttpEndpointSet::Monitoring => "metricsProvider.httpHost and metricsProvider.httpPort",
        };
        let bind_error = |source| ServerError::BindAdmin { address, keys, source };
        let socket = bind::listen(address, BACKLOG).map_err(bind_error)?;
        Ok(HttpListener {
            address: SocketAddr::new(address.ip(), socket.local_addr().map_err(bind_error)?.port()),
            socket,
            endpoints,
            idle_timeout: Duration::from_millis(config.admin.idle_timeout_ms.into()),
            #[cfg(feature = "tls")]
            https: has_https.then(|| HttpsAcceptor::new(config)).transpose().map_err(bad_tls)?,
        })
    }

    /// Accepts connections until the task is cancelled.
    pub(super) async fn run(self, admin: Arc<AdminServerState>) {
        match self.endpoints {
            HttpEndpointSet::All => tracing::info!(address = %self.address, "the HTTP port is open"),
            HttpEndpointSet::Monitoring => tracing::info!(address = %self.address, "the HTTP port for metrics is open"),
        }
        let max_connections = FileDescriptorBudget::current().http_connections(&admin.context.config);
        let slots = EvictingConnectionLimiter::new("HTTP", max_connections);
        #[cfg(feature = "tls")]
        if let Some(acceptor) = self.https.as_ref().map(|https| https.acceptor.clone()) {
            admin.spawn(async move {
                loop {
                    tokio::time::sleep(crate::server::monitor::certificates::CHECK_INTERVAL).await;
                    acceptor.refresh().await;
                }
            });
        }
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
            let Some(slot) = slots.acquire(remote.ip()).await else { continue };
            let (this, shared) = (Arc::clone(&this), Arc::clone(&admin));
            admin.spawn(async move {
                let eviction = slot.eviction();
                if let Some(Err(error)) = eviction.run_until_cancelled(this.serve(shared, stream, remote, slot)).await {
                    tracing::debug!(%remote, %error, "HTTP connection failed");
                }
            });
        }
    }

    async fn serve(
        &self,
        admin: Arc<AdminServerState>,
        stream: TcpStream,
        address: SocketAddr,
        slot: PortConnectionPermit,
    ) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let peer = HttpConnectionInfo { address, is_tls: false, ids: Vec::new(), pause_guard: OnceLock::new(), slot };
        #[cfg(feature = "tls")]
        if let Some(https) = &self.https
            && tokio::time::timeout(self.idle_timeout, https.uses_tls(&stream)).await??
        {
            let (stream, ids) =
                tokio::time::timeout(self.idle_timeout, https.accept(&admin.context, stream, address)).await??;
            return self.serve_http(admin, Box::new(stream), HttpConnectionInfo { is_tls: true, ids, ..peer }).await;
        }
        self.serve_http(admin, Box::new(stream), peer).await
    }

    async fn serve_http(
        &self,
        admin: Arc<AdminServerState>,
        stream: Box<dyn HttpStream>,
        peer: HttpConnectionInfo,
    ) -> io::Result<()> {
        let (peer, endpoints, idle_timeout) = (Arc::new(peer), self.endpoints, self.idle_timeout);
        let service = service_fn(move |request| {
            let (admin, request) = (Arc::clone(&admin), HttpRequest::new(request, Arc::clone(&peer), idle_timeout));
            async move { Ok::<_, !>(router::route(&admin, endpoints, request).await) }
        });
        let mut stream = TimeoutWriter::new(stream);
        stream.set_timeout(Some(idle_timeout));
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(idle_timeout).max_buf_size(BUFFER_BYTES);
        http.serve_connection(TokioIo::new(Box::pin(stream)), service).await.map_err(io::Error::other)
    }
}

/// Converts an IPv4-mapped address, as reported by a dual-stack listener, to plain IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
