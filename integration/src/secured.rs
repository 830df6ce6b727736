//! A server of either software with a port for TLS, and what its clients need.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, Error};
use menagerie_core::tls::TlsConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion};
use tempfile::TempDir;

use crate::certificates::{Authority, Keys};
use crate::server::Server;
use crate::software::Software;
use crate::{TestResult, port};

/// A server with a port for TLS beside its plain one.
pub struct Secured {
    /// The process.
    pub server: Server,
    /// Its `secureClientPort`.
    pub port: u16,
    /// Whom it and its clients trust.
    pub authority: Authority,
    _folder: TempDir,
}

impl Secured {
    /// Starts it with further lines of `zoo.cfg`, and returns when it serves.
    pub fn start(software: Software, settings: &[(&str, &str)]) -> TestResult<Self> {
        Self::start_with_keys(software, settings, Keys::P256)
    }

    /// The same, with keys of this kind for everybody.
    pub fn start_with_keys(software: Software, settings: &[(&str, &str)], keys: Keys) -> TestResult<Self> {
        let folder = tempfile::tempdir()?;
        let authority = Authority::with_keys(folder.path(), keys)?;
        let port = port::free()?;
        let tls = [
            ("secureClientPortAddress", "127.0.0.1"),
            ("secureClientPort", &port.to_string()),
            ("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory"),
            ("ssl.keyStore.location", &authority.store("server")?.display().to_string()),
            ("ssl.trustStore.location", &authority.trust()?.display().to_string()),
        ];
        let server = Server::start_with(software, &[&tls, settings].concat())?;
        // The reference opens this port after the other one.
        let deadline = Instant::now() + Duration::from_mins(1);
        while TcpStream::connect(("127.0.0.1", port)).is_err() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(Secured { server, port, authority, _folder: folder })
    }

    /// The connect string of the port for TLS.
    pub fn hosts(&self) -> String {
        format!("localhost:{}", self.port)
    }

    /// The address of that port.
    pub fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.port).into()
    }

    /// How a client of this name speaks.
    pub fn client(&self, name: &str) -> TestResult<TlsConfig> {
        Ok(TlsConfig::trusting(self.authority.trust()?).identity(self.authority.store(name)?))
    }

    /// Opens a session.
    pub async fn connect(&self, tls: TlsConfig) -> Result<Client, Error> {
        Client::builder().hosts(self.hosts()).tls(tls).connect_timeout(Duration::from_secs(30)).connect().await
    }

    /// For whoever speaks TLS by hand: with a certificate, with AES-128-GCM, and with a full handshake each time.
    pub fn bare_client(&self, version: &'static SupportedProtocolVersion) -> TestResult<Arc<ClientConfig>> {
        let (own, mut roots) = (self.authority.store("bare")?, RootCertStore::empty());
        roots.add(CertificateDer::from_pem_file(self.authority.trust()?)?)?;
        let mut provider = rustls::crypto::aws_lc_rs::default_provider();
        provider.cipher_suites.retain(|suite| format!("{:?}", suite.suite()).contains("AES_128_GCM"));
        let builder = ClientConfig::builder_with_provider(Arc::new(provider)).with_protocol_versions(&[version])?;
        let (certificate, key) = (CertificateDer::from_pem_file(&own)?, PrivateKeyDer::from_pem_file(&own)?);
        let mut config = builder.with_root_certificates(roots).with_client_auth_cert(vec![certificate], key)?;
        config.resumption = rustls::client::Resumption::disabled();
        config.enable_secret_extraction = true;
        Ok(Arc::new(config))
    }

    /// Shakes hands and asks `ruok`: the least that shows that the server has accepted the handshake.
    pub fn ruok(&self, client: &Arc<ClientConfig>) -> TestResult {
        let tcp = TcpStream::connect(self.address())?;
        tcp.set_nodelay(true)?;
        tcp.set_read_timeout(Some(Duration::from_mins(1)))?;
        let mut stream = StreamOwned::new(ClientConnection::new(Arc::clone(client), self.address().ip().into())?, tcp);
        stream.write_all(b"ruok")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        if answer == "imok" { Ok(()) } else { Err(format!("ruok was answered by `{answer}`").into()) }
    }
}
