//! Per-request context of the console: the user's identities and the access checks based on them.

use std::net::SocketAddr;
use std::sync::Arc;

use super::WebConsoleState;
use super::error::ConsoleError;
use super::logins::ConsoleLoginSession;
use super::params::{ConsoleRequestParams, MAX_PATH_BYTES};
use crate::nonpoison::Mutex;
use crate::server::ServerContext;
use crate::server::admin::request::HttpRequest;
use crate::server::config::exposure;
use crate::state::auth::{self, AclVerdictCache};
use crate::state::tree::NodeRef;
use crate::wire::{Acl, Id, Perms, path};

/// Maximum depth of a path in a list. Each level costs an ACL lookup.
const MAX_LISTED_DEPTH: usize = 64;

/// A request to the console. Renders and writes own it, and can outlive the connection. It must therefore not hold the
/// `HttpConnectionInfo`, whose slot has to be released as soon as the connection is evicted.
pub(super) struct ConsoleRequest {
    pub(super) console: Arc<WebConsoleState>,
    pub(super) context: Arc<ServerContext>,
    pub(super) remote: SocketAddr,
    /// Identities from the client certificate.
    pub(super) certificate_ids: Vec<Id>,
    /// The part of the URL path after `/console/`.
    pub(super) page: String,
    pub(super) params: ConsoleRequestParams,
    /// The request's path and query, for redirecting back after a login.
    pub(super) current_url: String,
    pub(super) login: Option<Arc<ConsoleLoginSession>>,
    /// Identities from the login and the client certificate. Never includes an `ip` identity: behind a proxy or tunnel,
    /// every user would get that machine's permissions.
    pub(super) ids: Vec<Id>,
    /// Name of the login cookie. Includes the port, because browsers send a cookie to every port of a host.
    pub(super) cookie_name: String,
    /// Whether the browser uses HTTPS, to this server or to a proxy.
    pub(super) is_https: bool,
    /// Current time in milliseconds since the Unix epoch.
    pub(super) now_ms: i64,
    /// The results of the checks of long ACLs, because a list checks every ancestor of every path.
    verdicts: Mutex<AclVerdictCache>,
}

impl ConsoleRequest {
    pub(super) fn new(console: &Arc<WebConsoleState>, request: &HttpRequest, page: &str) -> Self {
        let (now, peer) = (console.context.clock.now(), &request.peer);
        let port = request.header("host").and_then(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
        let cookie_name = format!("menagerie-{}", port.unwrap_or(0));
        let mut cookies = request.header("cookie").unwrap_or_default().split(';');
        let cookie = cookies.find_map(|cookie| cookie.trim().strip_prefix(&cookie_name)?.strip_prefix('='));
        let login = cookie.and_then(|cookie| console.logins.find(cookie, now.monotonic_ms));
        let params = ConsoleRequestParams::parse(request.head.uri.query().unwrap_or_default().as_bytes());
        ConsoleRequest {
            console: Arc::clone(console),
            context: Arc::clone(&console.context),
            page: page.to_owned(),
            current_url: params.link(page, &[]),
            params,
            ids: login.iter().flat_map(|login| &login.ids).chain(&peer.ids).cloned().collect(),
            login,
            cookie_name,
            is_https: peer.is_tls || request.header("origin").is_some_and(|origin| origin.starts_with("https://")),
            remote: peer.address,
            certificate_ids: peer.ids.clone(),
            now_ms: now.wall_ms,
            verdicts: Mutex::default(),
        }
    }

    /// Checks that the user may use the console. If the client ports would reject the user, so does the console.
    ///
    /// A verified identity (SASL, a certificate or the super user) is required in two cases. First, if the client ports
    /// are less open than the HTTP port, because they need certificates or listen only on loopback. Second, if the HTTP
    /// port is not on loopback and `console.anonymous` is off. A `digest` identity is not verified, because that scheme
    /// accepts any password.
    pub(super) fn check_access(&self) -> Result<(), ConsoleError> {
        self.check_identities(&self.ids)
    }

    /// Performs the check of [`Self::check_access`] for a user with the identities `ids`.
    pub(super) fn check_identities(&self, ids: &[Id]) -> Result<(), ConsoleError> {
        let is_verified = ids.iter().any(|id| id.scheme != "digest");
        let config = &self.context.config;
        // Ignore `enforce.auth.schemes` if it lists only `ip`. Every ZooKeeper client has an `ip` identity, but console
        // users get none, so enforcing it would lock all of them out.
        let auth = &self.context.auth;
        let has_auth = auth.has_required_auth(ids) || auth.enforced_schemes.iter().all(|scheme| scheme == "ip");
        let may_be_client = has_auth && (is_verified || self.context.client_port_is_as_open_as_http());
        if !may_be_client {
            return Err(ConsoleError::LoginRequired);
        }
        let is_admitted = is_verified || config.admin.console.anonymous || exposure::is_http_on_loopback(config);
        if is_admitted { Ok(()) } else { Err(ConsoleError::VerifiedLoginRequired) }
    }

    /// Checks that the user may attempt writes. The event loop still checks each write against the ACLs.
    pub(super) fn check_writable(&self) -> Result<(), ConsoleError> {
        if !self.context.config.admin.console.writable {
            return Err(ConsoleError::ReadOnly);
        }
        self.login.as_ref().ok_or(ConsoleError::LoginRequired)?;
        self.check_access()
    }

    /// Checks that the user may perform operator actions, such as ending a session.
    pub(super) fn check_operator(&self) -> Result<(), ConsoleError> {
        self.check_writable()?;
        if self.is_super() { Ok(()) } else { Err(ConsoleError::SuperUserRequired) }
    }

    /// Checks that the request carries the CSRF token of the current login.
    pub(super) fn check_token(&self) -> Result<(), ConsoleError> {
        let is_valid = self.login.as_ref().is_some_and(|login| login.has_token(self.params.text("token")));
        if is_valid { Ok(()) } else { Err(ConsoleError::CsrfCheckFailed) }
    }

    pub(super) fn is_super(&self) -> bool {
        self.ids.iter().any(|id| id.scheme == "super")
    }

    /// Checks that the user may see the data of the four-letter word `word`: the word must be whitelisted, or the user
    /// must be the super user. Such data includes session ids, and an id may be enough to resume its session.
    pub(super) fn check_whitelisted(&self, word: &'static str) -> Result<(), ConsoleError> {
        let is_allowed = self.is_super() || self.context.config.four_letter_words.allows(word);
        if is_allowed { Ok(()) } else { Err(ConsoleError::NotWhitelisted(word)) }
    }

    pub(super) fn permits(&self, acl: &[Acl], needed: Perms) -> bool {
        auth::permits(&self.context.auth, acl, &self.ids, needed)
    }

    /// Calls `f` on a znode if the user may read it. Holds the tree lock, so `f` must be quick.
    pub(super) fn read<T>(&self, path: &str, f: impl FnOnce(NodeRef<'_>) -> T) -> Result<T, ConsoleError> {
        let tree = self.context.shared.tree();
        let node = tree.node(path).ok_or_else(|| ConsoleError::NotFound(format!("znode {path}")))?;
        let is_readable = self.verdicts.lock().permits(&self.context.auth, node.acl(), None, &self.ids, Perms::READ);
        if is_readable { Ok(f(node)) } else { Err(ConsoleError::Unreadable(path.to_owned())) }
    }

    /// Returns true if a list may show `path`. The path must be at or below `top`, and within the length and depth
    /// limits. The user must be able to read every znode from `top` down to `path`, but `path` itself may be missing.
    pub(super) fn is_reachable(&self, top: &str, path: &str) -> bool {
        let is_below =
            top == "/" || path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let mut ancestors = path::ancestors(path).take_while(|at| at.len() >= top.len());
        is_below
            && path.len() <= MAX_PATH_BYTES
            && path.matches('/').count() <= MAX_LISTED_DEPTH
            && ancestors.all(|at| match self.read(at, |_| ()) {
                // A missing ancestor may have had a restrictive ACL before it was deleted.
                Err(ConsoleError::NotFound(_)) => at == path || self.is_super(),
                read => read.is_ok(),
            })
    }

    /// Returns the URL of the current page with `changes` applied to its parameters.
    pub(super) fn link(&self, changes: &[(&str, &str)]) -> String {
        self.params.link(&self.page, changes)
    }
}
