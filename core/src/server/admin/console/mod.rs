//! The web console: server-rendered pages for the ensemble, its activity, the tree, recipes and sessions.
//!
//! ```text
//!  host check ─▶ identify the user ─┬─ GET ──▶ render page ─▶ local tree, cached scan, other members
//!                                   └─ POST ─▶ handle form ─▶ log in, log out, write
//! ```
//!
//! Pages read the local tree in small batches, without a session or watches. Writes go through the event loop like
//! any client's.

mod actions;
mod children;
mod context;
mod error;
mod logins;
mod members;
mod pages;
mod params;
mod scan;
mod security;
mod write;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use context::ConsoleRequest;
use error::ConsoleError;
use hyper::{Method, StatusCode};
use tokio::sync::Semaphore;

use super::request::HttpRequest;
use super::response::{HttpResponse, method_not_allowed, response, text};
use crate::server::ServerContext;
use crate::server::quorum::PeerDiagnosticsExchange;
use params::ConsoleRequestParams;

/// Maximum number of concurrent renders, and separately of concurrent znode writes. Further requests wait.
const MAX_CONCURRENCY: usize = 2;
/// Maximum size of a form without znode data, in bytes.
const MAX_SHORT_FORM_BYTES: usize = 16 << 10;

/// Console state shared by all requests to one server.
pub(super) struct WebConsoleState {
    context: Arc<ServerContext>,
    logins: logins::ConsoleLogins,
    scans: scan::TreeScanCache,
    members: members::MemberStatusCache,
    rendering: Arc<Semaphore>,
    writing: Arc<Semaphore>,
    /// Number of sessions opened for writes so far. Used to assign connection ids.
    write_session_count: AtomicU64,
}

impl WebConsoleState {
    pub(super) fn new(context: &Arc<ServerContext>, peers: Option<PeerDiagnosticsExchange>) -> Arc<Self> {
        Arc::new(WebConsoleState {
            context: Arc::clone(context),
            logins: logins::ConsoleLogins::default(),
            scans: scan::TreeScanCache::default(),
            members: members::MemberStatusCache::new(context, peers),
            rendering: Arc::new(Semaphore::new(MAX_CONCURRENCY)),
            writing: Arc::new(Semaphore::new(MAX_CONCURRENCY)),
            write_session_count: AtomicU64::new(0),
        })
    }

    /// Returns true if the console is enabled and `path` belongs to it.
    pub(super) fn serves(&self, path: &str) -> bool {
        self.context.config.admin.console.enabled && (matches!(path, "/" | "/console") || path.starts_with("/console/"))
    }

    pub(super) async fn handle(self: &Arc<Self>, request: HttpRequest) -> HttpResponse {
        let answer = self.route(request).await;
        security::add_security_headers(answer.unwrap_or_else(|error| text(error.status(), format!("{error}\n"))))
    }

    async fn route(self: &Arc<Self>, request: HttpRequest) -> Result<HttpResponse, ConsoleError> {
        security::check_host(&self.context, &request)?;
        let Some(page) = request.path().strip_prefix("/console/") else { return Ok(pages::redirect("/console/")) };
        let console_request = ConsoleRequest::new(self, &request, page);
        if request.head.method == Method::POST {
            return self.post(console_request, request).await;
        }
        if !request.is_get() {
            return Ok(method_not_allowed("GET, HEAD, POST"));
        }
        let (content_type, asset) = match page {
            "console.css" => ("text/css; charset=utf-8", include_str!("assets/console.css")),
            "console.js" => ("text/javascript; charset=utf-8", include_str!("assets/console.js")),
            "icon.svg" => ("image/svg+xml", include_str!("assets/icon.svg")),
            _ => return self.render(console_request, None).await,
        };
        Ok(response(StatusCode::OK, content_type, asset))
    }

    /// Handles a submitted form. A rejected form is rendered again with the user's input and the error.
    async fn post(
        self: &Arc<Self>,
        mut console_request: ConsoleRequest,
        mut request: HttpRequest,
    ) -> Result<HttpResponse, ConsoleError> {
        security::check_origin(&request)?;
        let has_data = matches!(&*console_request.page, "edit" | "create" | "acl" | "delete");
        let refusal = console_request.check_writable().err().filter(|_| has_data);
        let permit = if has_data && refusal.is_none() {
            Some(Arc::clone(&self.writing).acquire_owned().await.map_err(|_| ConsoleError::Stopping)?)
        } else {
            None
        };
        // A data byte takes at most six bytes in a form: browsers submit a newline as `%0D%0A`.
        let max_data_bytes = if permit.is_some() { self.context.config.jute_maxbuffer.saturating_mul(6) } else { 0 };
        let max_bytes = max_data_bytes.saturating_add(MAX_SHORT_FORM_BYTES);
        console_request.params = match ConsoleRequestParams::from_form(&mut request, max_bytes).await {
            // The lower limit applied because this user may not write, so report that refusal instead of the size.
            Err(ConsoleError::RequestTooLarge) if refusal.is_some() => {
                return self.render(console_request, refusal).await;
            }
            params => params?,
        };
        // A login is not spawned, so that disconnecting during its delay cancels it.
        if console_request.page == "login" {
            let done = actions::handle_form(&console_request).await;
            return match done {
                Ok(response) => Ok(response),
                Err(error) => self.render(console_request, Some(error)).await,
            };
        }
        // Spawned so that the write is audited and its session closed even if the browser disconnects.
        let task = self.context.tasks.spawn(async move {
            let done = actions::handle_form(&console_request).await;
            (console_request, done, permit)
        });
        match task.await.map_err(|_| ConsoleError::Stopping)? {
            (_, Ok(response), _) => Ok(response),
            (console_request, Err(error), _permit) => self.render(console_request, Some(error)).await,
        }
    }

    /// Renders a page on the blocking pool, away from the threads that serve clients.
    async fn render(
        &self,
        console_request: ConsoleRequest,
        form_error: Option<ConsoleError>,
    ) -> Result<HttpResponse, ConsoleError> {
        let permit = Arc::clone(&self.rendering).acquire_owned().await.map_err(|_| ConsoleError::Stopping)?;
        let rendering = self.context.tasks.spawn_blocking(move || {
            let _permit = permit;
            pages::render(&console_request, form_error.as_ref())
        });
        rendering.await.map_err(|_| ConsoleError::Stopping)
    }
}
