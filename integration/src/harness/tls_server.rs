//! Starts a Menagerie or ZooKeeper server with a TLS port, and configures clients for it.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::{Client, Error};
use menagerie_core::security::tls::TlsConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion};

use super::certificates::{CertificateAuthority, KeyAlgorithm};
use super::server::ServerProcess;
use super::software::ServerSoftware;
use super::wait;
use crate::{TestResult, port};

/// A test server with a TLS port in addition to its plaintext port.
pub struct TlsTestServer {
    /// The server process.
    pub server: ServerProcess,
    /// The server's `secureClientPort`.
    pub port: u16,
    /// The CA that the server and its clients trust.
    pub authority: CertificateAuthority,
}

impl TlsTestServer {
    /// Starts Menagerie as [`TlsTestServer::start`] does.
    pub fn menagerie(settings: &[(&str, &str)]) -> TestResult<Self> {
        Self::start(ServerSoftware::menagerie()?, settings)
    }

    /// Starts a server with P-256 keys and the extra `zoo.cfg` `settings`, and waits until it serves.
    pub fn start(software: ServerSoftware, settings: &[(&str, &str)]) -> TestResult<Self> {
        Self::start_with_key_type(software, settings, KeyAlgorithm::P256)
    }

    /// Like `start`, but the CA, the server and the clients use keys of `key_type`.
    pub fn start_with_key_type(
        software: ServerSoftware,
        settings: &[(&str, &str)],
        key_type: KeyAlgorithm,
    ) -> TestResult<Self> {
        let authority = CertificateAuthority::with_key_type(key_type)?;
        let port = port::free()?;
        let tls = [
            ("secureClientPortAddress", "127.0.0.1"),
            ("secureClientPort", &port.to_string()),
            ("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory"),
            ("ssl.keyStore.location", &authority.key_store("server")?.display().to_string()),
            ("ssl.trustStore.location", &authority.trust_store()?.display().to_string()),
        ];
        let server = ServerProcess::start_with(software, &[&tls, settings].concat())?;
        // ZooKeeper opens the TLS port after the plaintext port.
        let _ = wait::until(Duration::from_mins(1), || TcpStream::connect(("127.0.0.1", port)).is_ok());
        Ok(TlsTestServer { server, port, authority })
    }

    /// Returns the connect string of the TLS port.
    pub fn hosts(&self) -> String {
        format!("localhost:{}", self.port)
    }

    /// Returns the address of the TLS port.
    pub fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.port).into()
    }

    /// Returns a client configuration with a new certificate for `name`.
    pub fn client_config(&self, name: &str) -> TestResult<TlsConfig> {
        Ok(TlsConfig::trusting(self.authority.trust_store()?).identity(self.authority.key_store(name)?))
    }

    /// Opens a session on the TLS port.
    pub async fn connect(&self, tls: TlsConfig) -> Result<Client, Error> {
        Client::builder().hosts(self.hosts()).tls(tls).connect_timeout(Duration::from_secs(30)).connect().await
    }

    /// Opens a session on the TLS port with a new certificate for `name`.
    pub async fn connect_as(&self, name: &str) -> TestResult<Client> {
        Ok(self.connect(self.client_config(name)?).await?)
    }

    /// Checks that connecting with `tls` fails with a message that contains `expected`, and returns the message.
    ///
    /// A client retries a failed handshake until its connect timeout, so this starts with a short timeout. The longer
    /// ones are for a machine that is too slow to finish a handshake in that time.
    pub async fn expect_connect_error(&self, tls: TlsConfig, expected: &str) -> TestResult<String> {
        let builder = Client::builder().hosts(self.hosts()).tls(tls);
        let mut message = String::new();
        for timeout in [1, 4, 30].map(Duration::from_secs) {
            let result = builder.clone().connect_timeout(timeout).connect().await;
            message = result.err().ok_or("the client connected unexpectedly")?.to_string();
            if message.contains(expected) {
                return Ok(message);
            }
        }
        Err(format!("the connect error lacks `{expected}`: {message}").into())
    }

    /// Returns a rustls configuration for tests that use TLS directly. It has a client certificate, offers only
    /// AES-128-GCM, and disables session resumption.
    pub fn rustls_config(&self, version: &'static SupportedProtocolVersion) -> TestResult<Arc<ClientConfig>> {
        let (key_store, mut roots) = (self.authority.key_store("bare")?, RootCertStore::empty());
        roots.add(CertificateDer::from_pem_file(self.authority.trust_store()?)?)?;
        let mut provider = rustls::crypto::aws_lc_rs::default_provider();
        provider.cipher_suites.retain(|suite| format!("{:?}", suite.suite()).contains("AES_128_GCM"));
        let builder = ClientConfig::builder_with_provider(Arc::new(provider)).with_protocol_versions(&[version])?;
        let (certificate, key) =
            (CertificateDer::from_pem_file(&key_store)?, PrivateKeyDer::from_pem_file(&key_store)?);
        let mut config = builder.with_root_certificates(roots).with_client_auth_cert(vec![certificate], key)?;
        config.resumption = rustls::client::Resumption::disabled();
        config.enable_secret_extraction = true;
        Ok(Arc::new(config))
    }

    /// Connects and sends `ruok`, which is the cheapest way to confirm that the server accepted the handshake.
    pub fn ruok(&self, client: &Arc<ClientConfig>) -> TestResult {
        let tcp = TcpStream::connect(self.address())?;
        tcp.set_nodelay(true)?;
        tcp.set_read_timeout(Some(Duration::from_mins(1)))?;
        let mut stream = StreamOwned::new(ClientConnection::new(Arc::clone(client), self.address().ip().into())?, tcp);
        stream.write_all(b"ruok")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        if answer == "imok" { Ok(()) } else { Err(format!("unexpected response to ruok: `{answer}`").into()) }
    }
}
