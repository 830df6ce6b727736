//! One request: who makes it, and what the ACLs let them see.

use std::sync::Arc;

use super::Console;
use super::logins::Login;
use super::params::{LONGEST_PATH, Params};
use super::problem::Problem;
use crate::auth;
use crate::server::Context;
use crate::server::admin::request::{Peer, Request};
use crate::tree::NodeRef;
use crate::wire::{Acl, Id, Perms, path};

/// Lists leave out paths with more levels: each level is looked up.
const DEEPEST: usize = 64;

pub(super) struct Visit {
    pub(super) console: Arc<Console>,
    pub(super) context: Arc<Context>,
    pub(super) peer: Arc<Peer>,
    /// What follows `/console/`.
    pub(super) page: String,
    pub(super) params: Params,
    /// Path and query, to come back to after a login.
    pub(super) here: String,
    pub(super) login: Option<Arc<Login>>,
    /// By login and by certificate. Never by address: behind a proxy or a tunnel, everybody would have the rights of that machine.
    pub(super) ids: Vec<Id>,
    /// Browsers send a cookie to every port of a host, so its name has the port.
    pub(super) cookie_name: String,
    /// Whether the browser speaks HTTPS, to this server or to a proxy.
    pub(super) is_https: bool,
    /// Milliseconds since 1970.
    pub(super) now_ms: i64,
}

impl Visit {
    pub(super) fn new(console: &Arc<Console>, request: &Request, page: &str) -> Self {
        let (now, peer) = (console.context.clock.now(), Arc::clone(&request.peer));
        let port = request.header("host").and_then(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
        let cookie_name = format!("menagerie-{}", port.unwrap_or(0));
        let mut cookies = request.header("cookie").unwrap_or_default().split(';');
        let cookie = cookies.find_map(|cookie| cookie.trim().strip_prefix(&cookie_name)?.strip_prefix('='));
        let login = cookie.and_then(|cookie| console.logins.find(cookie, now.monotonic_ms));
        let params = Params::parse(request.head.uri.query().unwrap_or_default().as_bytes());
        Visit {
            console: Arc::clone(console),
            context: Arc::clone(&console.context),
            page: page.to_owned(),
            here: params.link(page, &[]),
            params,
            ids: login.iter().flat_map(|login| &login.ids).chain(&peer.ids).cloned().collect(),
            login,
            cookie_name,
            is_https: peer.is_tls || request.header("origin").is_some_and(|origin| origin.starts_with("https://")),
            peer,
            now_ms: now.wall_ms,
        }
    }

    /// The console lets in nobody whom the client ports keep out. Where all clients speak TLS, their certificates may be all that protects
    /// the tree: then it takes an identity that was checked, which a digest is not.
    pub(super) fn admitted(&self) -> Result<(), Problem> {
        let is_checked = self.ids.iter().any(|id| id.scheme != "digest");
        let is_admitted = self.context.auth.admits(&self.ids) && (self.context.address.is_some() || is_checked);
        if is_admitted { Ok(()) } else { Err(Problem::LoginNeeded) }
    }

    /// Whether changes may be tried at all. The member judges each by the ACLs.
    pub(super) fn may_write(&self) -> Result<(), Problem> {
        if !self.context.config.admin.console.writable {
            return Err(Problem::ReadOnly);
        }
        self.login.as_ref().ok_or(Problem::LoginNeeded)?;
        self.admitted()
    }

    /// Whether the parameters come from a form that was made for this login.
    pub(super) fn check_token(&self) -> Result<(), Problem> {
        let is_right = self.login.as_ref().is_some_and(|login| login.has_token(self.params.text("token")));
        if is_right { Ok(()) } else { Err(Problem::Forged) }
    }

    pub(super) fn is_super(&self) -> bool {
        self.ids.iter().any(|id| id.scheme == "super")
    }

    /// Whether the visitor may see what this four-letter word lists. Who knows the id of a session can resume it, so ids are not for everybody.
    pub(super) fn may_list(&self, word: &'static str) -> Result<(), Problem> {
        let may = self.is_super() || self.context.config.four_letter_words.allows(word);
        if may { Ok(()) } else { Err(Problem::Unlisted(word)) }
    }

    pub(super) fn permits(&self, acl: &[Acl], needed: Perms) -> bool {
        auth::permits(&self.context.auth, acl, &self.ids, needed)
    }

    /// Looks at a znode that the visitor may read. The tree is locked meanwhile: `look` must be short.
    pub(super) fn read<T>(&self, path: &str, look: impl FnOnce(NodeRef<'_>) -> T) -> Result<T, Problem> {
        let tree = self.context.shared.tree();
        let node = tree.node(path).ok_or_else(|| Problem::Missing(format!("znode {path}")))?;
        if self.permits(node.acl(), Perms::READ) { Ok(look(node)) } else { Err(Problem::Unreadable(path.to_owned())) }
    }

    /// Whether a list may name `path`: the visitor could find it, and read it, by walking down from `top`.
    pub(super) fn may_find(&self, top: &str, path: &str) -> bool {
        let is_below =
            top == "/" || path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let mut way = path::upward(path).take_while(|at| at.len() >= top.len());
        is_below
            && path.len() <= LONGEST_PATH
            && path.matches('/').count() <= DEEPEST
            && way.all(|at| !matches!(self.read(at, |_| ()), Err(Problem::Unreadable(_))))
    }

    /// A link to this page with other parameters.
    pub(super) fn link(&self, changes: &[(&str, &str)]) -> String {
        self.params.link(&self.page, changes)
    }
}
