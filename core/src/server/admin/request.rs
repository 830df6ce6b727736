//! An HTTP request and the client that sent it.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::Method;
use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::http::uri::Authority;

use crate::server::capacity::slots::PortConnectionPermit;
use crate::server::{EventLoopPauseGuard, ServerContext};
use crate::wire::Id;

/// The state that all requests on one HTTP connection share: the client's address and identities, and the resources
/// that are held until the connection closes.
pub(super) struct HttpConnectionInfo {
    pub(super) address: SocketAddr,
    pub(super) is_tls: bool,
    /// Identities from the client's certificate.
    pub(super) ids: Vec<Id>,
    /// Set by `restore` to keep the event loop paused until this connection closes.
    pub(super) pause_guard: OnceLock<EventLoopPauseGuard>,
    /// The connection's slot on the HTTP port. A full port may evict the connection, unless it has run a command that
    /// authenticated the super user.
    pub(super) slot: PortConnectionPermit,
}

pub(super) struct HttpRequest {
    pub(super) peer: Arc<HttpConnectionInfo>,
    pub(super) head: Parts,
    body: Incoming,
    idle_timeout: Duration,
}

impl HttpRequest {
    pub(super) fn new(
        request: hyper::Request<Incoming>,
        peer: Arc<HttpConnectionInfo>,
        idle_timeout: Duration,
    ) -> Self {
        let (head, body) = request.into_parts();
        HttpRequest { peer, head, body, idle_timeout }
    }

    /// Returns true for `GET` and for `HEAD`, which is handled the same way.
    pub(super) fn is_get(&self) -> bool {
        matches!(self.head.method, Method::GET | Method::HEAD)
    }

    /// Returns true if `Host` is an IP address, `localhost`, a name in `console.hosts`, or a member's host.
    ///
    /// This prevents DNS rebinding: an attacker can point their own name at this server, but controls none of these.
    pub(super) fn has_known_host(&self, context: &ServerContext) -> bool {
        let Some(authority) = self.header("host").and_then(|host| host.parse::<Authority>().ok()) else { return false };
        let host = authority.host();
        let is = |name: &str| name.eq_ignore_ascii_case(host);
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || is("localhost")
            || context.config.admin.console.hosts.iter().any(|name| is(name))
            || context.members().members.values().flat_map(|member| &member.addresses).any(|address| is(&address.host))
    }

    pub(super) fn path(&self) -> &str {
        self.head.uri.path()
    }

    /// Returns the first query parameter called `name`, decoded. A parameter without a value yields an empty string.
    pub(super) fn query(&self, name: &str) -> Option<String> {
        let mut parameters = form_urlencoded::parse(self.head.uri.query()?.as_bytes());
        parameters.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
    }

    /// Checks that each query parameter is one of `known` and appears once. The error is a message for the client.
    pub(super) fn check_query(&self, known: &[&str]) -> Result<(), String> {
        let mut seen = Vec::new();
        for (name, _) in form_urlencoded::parse(self.head.uri.query().unwrap_or_default().as_bytes()) {
            if !known.contains(&&*name) {
                let known = if known.is_empty() { "no parameters".to_owned() } else { known.join(", ") };
                return Err(format!("unknown parameter `{name}`: this command takes {known}"));
            }
            if seen.contains(&name) {
                return Err(format!("the parameter `{name}` is given more than once: send one request for each value"));
            }
            seen.push(name);
        }
        Ok(())
    }

    /// Returns the first header called `name`, if it is valid UTF-8.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.head.headers.get(name)?.as_bytes()).ok()
    }

    /// Returns the next chunk of the body, or `None` at the end. Fails if the client disconnects or sends nothing for
    /// `admin.idleTimeout`.
    pub(super) async fn chunk(&mut self) -> io::Result<Option<Bytes>> {
        let frame = tokio::time::timeout(self.idle_timeout, self.body.frame()).await?;
        // The only non-data frame is the trailers frame, which ends the body.
        Ok(frame.transpose().map_err(io::Error::other)?.and_then(|frame| frame.into_data().ok()))
    }
}
