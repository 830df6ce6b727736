//! An HTTP request, and who sent it.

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

use crate::server::{Context, Hold};
use crate::wire::Id;

/// The other end of a connection.
pub(super) struct Peer {
    pub(super) address: SocketAddr,
    pub(super) is_tls: bool,
    /// Who it is by its certificate.
    pub(super) ids: Vec<Id>,
    /// Halts the member until the connection has ended.
    pub(super) hold: OnceLock<Hold>,
}

pub(super) struct Request {
    pub(super) peer: Arc<Peer>,
    pub(super) head: Parts,
    body: Incoming,
    idle: Duration,
}

impl Request {
    pub(super) fn new(request: hyper::Request<Incoming>, peer: Arc<Peer>, idle: Duration) -> Self {
        let (head, body) = request.into_parts();
        Request { peer, head, body, idle }
    }

    /// Whether it is a `GET`, or a `HEAD`, which is answered alike.
    pub(super) fn is_get(&self) -> bool {
        matches!(self.head.method, Method::GET | Method::HEAD)
    }

    /// Against DNS rebinding: a stranger can point a name at this server, but no address, and no name that the operator wrote down.
    pub(super) fn has_known_host(&self, context: &Context) -> bool {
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

    /// The first parameter of this name, decoded; empty when it has no value.
    pub(super) fn query(&self, name: &str) -> Option<String> {
        let mut parameters = form_urlencoded::parse(self.head.uri.query()?.as_bytes());
        parameters.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
    }

    /// The first header of this name, if it is text.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.head.headers.get(name)?.as_bytes()).ok()
    }

    /// The next piece of the body; `None` at its end. Fails when the client has gone, or sends nothing for `admin.idleTimeout`.
    pub(super) async fn chunk(&mut self) -> io::Result<Option<Bytes>> {
        let frame = tokio::time::timeout(self.idle, self.body.frame()).await?;
        // What is no data are the trailers, which come last.
        Ok(frame.transpose().map_err(io::Error::other)?.and_then(|frame| frame.into_data().ok()))
    }
}
