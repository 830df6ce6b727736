//! A minimal client for a single HTTP or HTTPS GET request.

use std::io;
use std::path::Path;

use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::error::BackupCommandError;

/// Sends a GET request for the admin command `command`. `url` is the server's base URL; if it has no path, `/commands`
/// is used.
pub(super) async fn get(
    url: &Uri,
    command: &str,
    authorization: Option<HeaderValue>,
    tls: Option<&Path>,
) -> Result<Response<Incoming>, BackupCommandError> {
    const INVALID_URL: BackupCommandError =
        BackupCommandError::Usage("--server takes a URL such as http://zk1:8080, without a user or a password");
    let authority = url.authority().filter(|authority| !authority.as_str().contains('@')).ok_or(INVALID_URL)?;
    let commands = Some(url.path().trim_end_matches('/')).filter(|path| !path.is_empty()).unwrap_or("/commands");
    let request = Request::get(format!("{commands}/{command}")).header(HOST, authority.as_str());
    let mut request = request.body(String::new()).map_err(|_| INVALID_URL)?;
    request.headers_mut().extend(authorization.map(|value| (AUTHORIZATION, value)));
    let host = authority.host().trim_matches(['[', ']']);
    let connect = |default_port| TcpStream::connect((host, authority.port_u16().unwrap_or(default_port)));
    let response = match (url.scheme_str(), tls) {
        (None | Some("http"), None) => async { send(connect(80).await?, request).await }.await,
        (None | Some("https"), Some(file)) => {
            let config = menagerie_core::security::tls::TlsConfig::from_properties(file)?;
            let config = config.ok_or(BackupCommandError::Usage(
                "the --client-configuration file must set zookeeper.client.secure=true",
            ))?;
            let connector = menagerie_core::security::tls::ReloadingConnector::new(&config)?;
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

async fn send<S>(stream: S, request: Request<String>) -> io::Result<Response<Incoming>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let opened = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = opened.map_err(io::Error::other)?;
    // The connection task ends with the response. Connection errors surface through the response.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(io::Error::other)
}
