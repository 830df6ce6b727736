//! A minimal client for the admin commands, over HTTP or HTTPS. Each request uses its own connection.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{fs, io};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Method, Request, Response, Uri};
use hyper_util::rt::TokioIo;
use menagerie_core::four_letter::FourLetterClient;
use menagerie_core::security::tls::{ReloadingTlsConnector, TlsConfig};
use menagerie_core::wire::HostPort;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};

use super::error::BackupCommandError;

/// Maximum size of a JSON response, in bytes.
const MAX_JSON_BYTES: usize = 1 << 20;

/// The arguments that say how to log in to the HTTP port.
#[derive(Debug, clap::Args)]
pub(super) struct AdminHttpClientOptions {
    /// File containing the super user's user:password
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
    /// Java client properties file with the zookeeper.ssl.* settings, for https
    #[arg(long, value_name = "FILE")]
    client_configuration: Option<PathBuf>,
    /// The header from the first request. `auth_file` may be a pipe, which can be read only once.
    #[arg(skip)]
    digest_header: OnceLock<HeaderValue>,
    /// The connector from the first request. `client_configuration` may be a pipe too.
    #[arg(skip)]
    connector: OnceLock<ReloadingTlsConnector>,
}

/// A handle that keeps a connection open after its response has been read.
pub(super) type HttpKeepAliveHandle = SendRequest<Full<Bytes>>;

impl AdminHttpClientOptions {
    /// Runs the admin command `command`: with POST if there is a `body`, and otherwise with GET. `url` is the server's
    /// base URL; if it has no path, `/commands` is used.
    pub(super) async fn request(
        &self,
        url: &Uri,
        command: &str,
        body: Option<Bytes>,
    ) -> Result<(Response<Incoming>, HttpKeepAliveHandle), BackupCommandError> {
        const INVALID_URL: BackupCommandError =
            BackupCommandError::Usage("--server takes a URL such as http://zk1:8080, without a user or a password");
        let authorization = self.authorization()?;
        let authority = url.authority().filter(|authority| !authority.as_str().contains('@')).ok_or(INVALID_URL)?;
        if authority.port_u16().is_none() && authority.as_str() != authority.host() {
            return Err(BackupCommandError::Usage("the port in --server must be a number up to 65535"));
        }
        let commands = Some(url.path().trim_end_matches('/')).filter(|path| !path.is_empty()).unwrap_or("/commands");
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let request =
            Request::builder().method(method).uri(format!("{commands}/{command}")).header(HOST, authority.as_str());
        let mut request = request.body(Full::new(body.unwrap_or_default())).map_err(|_| INVALID_URL)?;
        request.headers_mut().extend(authorization.map(|value| (AUTHORIZATION, value)));
        let host = authority.host().trim_matches(['[', ']']);
        let connect = |default_port| {
            let address = HostPort { host: host.to_owned(), port: authority.port_u16().unwrap_or(default_port) };
            async move { FourLetterClient::connect_tcp(&address).await }
        };
        let response = match (url.scheme_str(), self.client_configuration.as_deref()) {
            (None | Some("http"), None) => async { send(connect(80).await?, request).await }.await,
            (None | Some("https"), Some(file)) => {
                let connector = self.tls_connector(file)?;
                Box::pin(async { send(connector.connect(connect(443).await?, host).await?, request).await }).await
            }
            (Some("http" | "https"), _) => {
                return Err(BackupCommandError::Usage(
                    "https:// and --client-configuration (which names the trust store) must be used together",
                ));
            }
            _ => return Err(INVALID_URL),
        };
        response.map_err(|source| BackupCommandError::Unreachable { url: url.to_string(), source })
    }

    fn tls_connector(&self, file: &Path) -> Result<&ReloadingTlsConnector, BackupCommandError> {
        if let Some(connector) = self.connector.get() {
            return Ok(connector);
        }
        let config = TlsConfig::from_properties(file)?.ok_or(BackupCommandError::Usage(
            "the --client-configuration file must set zookeeper.client.secure=true",
        ))?;
        let connector = ReloadingTlsConnector::new(&config)?;
        Ok(self.connector.get_or_init(|| connector))
    }

    fn authorization(&self) -> Result<Option<HeaderValue>, BackupCommandError> {
        if let Some(header) = self.digest_header.get() {
            return Ok(Some(header.clone()));
        }
        let credentials = match &self.auth_file {
            Some(file) => Some(fs::read_to_string(file).map_err(BackupCommandError::file(file))?),
            None => std::env::var("MENAGERIE_AUTH").ok(),
        };
        let Some(credentials) = credentials else {
            return Ok(self.client_configuration.as_ref().map(|_| HeaderValue::from_static("x509")));
        };
        let credentials = credentials.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
        let value = HeaderValue::try_from(format!("digest {credentials}")).ok();
        value
            .filter(|_| credentials.contains(':'))
            .map(|mut header| {
                header.set_sensitive(true);
                Some(self.digest_header.get_or_init(|| header).clone())
            })
            .ok_or(BackupCommandError::Usage("the credentials must be a single line of the form user:password"))
    }
}

/// Reads the response body as JSON. Returns null if it cannot be read or parsed.
pub(super) async fn json(response: Response<Incoming>) -> Value {
    let body = Limited::new(response.into_body(), MAX_JSON_BYTES).collect().await;
    body.ok().and_then(|body| serde_json::from_slice(&body.to_bytes()).ok()).unwrap_or_default()
}

async fn send<S>(stream: S, request: Request<Full<Bytes>>) -> io::Result<(Response<Incoming>, HttpKeepAliveHandle)>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let opened = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = opened.map_err(io::Error::other)?;
    // The connection task ends once the response has been read or dropped and the sender is dropped. Connection errors
    // surface through the response.
    tokio::spawn(connection);
    Ok((sender.send_request(request).await.map_err(io::Error::other)?, sender))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::assert_matches;

    use super::*;
    use crate::text::parse_args;

    /// Regression test: `--auth-file` was read for each request. If it was a pipe, such as `/dev/stdin`, the second
    /// request of `restore --server` found it empty and failed.
    #[test]
    fn auth_file_is_read_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let options: AdminHttpClientOptions = parse_args(&["--auth-file", file.path().to_str().unwrap()]);
        for contents in ["super:secret\n", ""] {
            fs::write(file.path(), contents).unwrap();
            assert_eq!(options.authorization().unwrap().unwrap(), "digest super:secret");
        }
    }

    /// Regression test: if `--client-configuration` was a pipe, the second request of `restore --server` failed.
    #[tokio::test]
    async fn client_configuration_is_read_once() {
        let home = tempfile::tempdir().unwrap();
        let [file, store] = ["client.properties", "ca.pem"].map(|name| home.path().join(name));
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::new(["zk1".to_owned()]).unwrap().self_signed(&key).unwrap();
        fs::write(&store, certificate.pem()).unwrap();
        let options: AdminHttpClientOptions = parse_args(&["--client-configuration", file.to_str().unwrap()]);
        let settings = format!("zookeeper.client.secure=true\nzookeeper.ssl.trustStore.location={}", store.display());
        for contents in [settings.as_str(), ""] {
            fs::write(&file, contents).unwrap();
            let error = options.request(&Uri::from_static("https://127.0.0.1:1"), "restore", None).await.err();
            assert_matches!(error, Some(BackupCommandError::Unreachable { .. }));
        }
    }
}
