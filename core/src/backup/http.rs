//! One GET, by HTTP or HTTPS.

use std::io;
use std::path::Path;

use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::failure::Failure;

/// Asks for a command. `url` is the server's, with the path of the commands if that is not `/commands`.
pub(super) async fn get(
    url: &Uri,
    command: &str,
    authorization: Option<HeaderValue>,
    tls: Option<&Path>,
) -> Result<Response<Incoming>, Failure> {
    const NO_URL: Failure =
        Failure::Usage("--server takes a URL such as http://zk1:8080, without a user or a password");
    let authority = url.authority().filter(|authority| !authority.as_str().contains('@')).ok_or(NO_URL)?;
    let commands = Some(url.path().trim_end_matches('/')).filter(|path| !path.is_empty()).unwrap_or("/commands");
    let request = Request::get(format!("{commands}/{command}")).header(HOST, authority.as_str());
    let mut request = request.body(String::new()).map_err(|_| NO_URL)?;
    request.headers_mut().extend(authorization.map(|value| (AUTHORIZATION, value)));
    let host = authority.host().trim_matches(['[', ']']);
    let connect = |default_port| TcpStream::connect((host, authority.port_u16().unwrap_or(default_port)));
    let response = match (url.scheme_str(), tls) {
        (None | Some("http"), None) => async { send(connect(80).await?, request).await }.await,
        #[cfg(feature = "tls")]
        (None | Some("https"), Some(file)) => {
            let config = crate::tls::TlsConfig::from_properties(file)?;
            let config = config.ok_or(Failure::Usage("--client-configuration lacks zookeeper.client.secure=true"))?;
            let dialler = crate::tls::Dialler::new(&config)?;
            Box::pin(async { send(dialler.open(connect(443).await?, host).await?, request).await }).await
        }
        #[cfg(not(feature = "tls"))]
        (None | Some("https"), Some(_)) => return Err(crate::tls::TlsError::NotBuilt.into()),
        (Some("http" | "https"), _) => {
            return Err(Failure::Usage("https:// and --client-configuration, which says whom to trust, go together"));
        }
        _ => return Err(NO_URL),
    };
    response.map_err(|source| Failure::Unreachable { url: url.to_string(), source })
}

async fn send<S>(stream: S, request: Request<String>) -> io::Result<Response<Incoming>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let opened = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = opened.map_err(io::Error::other)?;
    // It ends with the response, which also tells of its errors.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(io::Error::other)
}
