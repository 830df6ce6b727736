//! The web console: the tree, recipes, sessions and the ensemble, as pages that this server renders.
//!
//! ```text
//!  guard ─▶ visit: who asks, and what they may read ─┬─ GET ──▶ pages ──▶ children, survey, members
//!                                                    └─ POST ─▶ actions ─▶ logins, write
//! ```
//!
//! Pages read this member's tree in short portions, with no session and no watch. Changes go through the member as a client's do.

mod actions;
mod children;
mod guard;
mod logins;
mod members;
mod pages;
mod params;
mod problem;
mod survey;
mod visit;
mod write;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use hyper::{Method, StatusCode};
use tokio::sync::Semaphore;

use super::request::Request;
use super::response::{Response, method_not_allowed, response, text};
use crate::server::Context;
use params::Params;
use problem::Problem;
use visit::Visit;

/// Pages that are rendered at once, and changes that are made at once. Other requests wait.
const AT_ONCE: usize = 2;
/// The longest form that holds no znode's data, in bytes.
const SHORT_FORM: usize = 16 << 10;

/// What all visitors of one server share.
pub(super) struct Console {
    context: Arc<Context>,
    logins: logins::Logins,
    surveys: survey::Surveys,
    members: members::Members,
    rendering: Arc<Semaphore>,
    writing: Arc<Semaphore>,
    /// How many sessions were opened for changes.
    sessions: AtomicU64,
}

impl Console {
    pub(super) fn new(context: &Arc<Context>) -> Arc<Self> {
        Arc::new(Console {
            context: Arc::clone(context),
            logins: logins::Logins::default(),
            surveys: survey::Surveys::default(),
            members: members::Members::default(),
            rendering: Arc::new(Semaphore::new(AT_ONCE)),
            writing: Arc::new(Semaphore::new(AT_ONCE)),
            sessions: AtomicU64::new(0),
        })
    }

    /// Whether the console is on, and this path is one of its own.
    pub(super) fn serves(&self, path: &str) -> bool {
        self.context.config.admin.console.enabled && (matches!(path, "/" | "/console") || path.starts_with("/console/"))
    }

    pub(super) async fn answer(self: &Arc<Self>, request: Request) -> Response {
        let answer = self.route(request).await;
        guard::protect(answer.unwrap_or_else(|problem| text(problem.status(), format!("{problem}\n"))))
    }

    async fn route(self: &Arc<Self>, request: Request) -> Result<Response, Problem> {
        guard::check_host(&self.context, &request)?;
        let Some(page) = request.path().strip_prefix("/console/") else { return Ok(pages::redirect("/console/")) };
        let visit = Visit::new(self, &request, page);
        if request.head.method == Method::POST {
            return self.post(visit, request).await;
        }
        if !request.is_get() {
            return Ok(method_not_allowed("GET, HEAD, POST"));
        }
        let (content_type, asset) = match page {
            "console.css" => ("text/css; charset=utf-8", include_str!("assets/console.css")),
            "console.js" => ("text/javascript; charset=utf-8", include_str!("assets/console.js")),
            "icon.svg" => ("image/svg+xml", include_str!("assets/icon.svg")),
            _ => return self.render(visit, None).await,
        };
        Ok(response(StatusCode::OK, content_type, asset))
    }

    /// Does what a form asks. One that is refused is shown again, with what was typed and the reason.
    async fn post(self: &Arc<Self>, mut visit: Visit, mut request: Request) -> Result<Response, Problem> {
        guard::check_origin(&request)?;
        let has_data = matches!(&*visit.page, "edit" | "create" | "acl" | "delete");
        let turn = if has_data && visit.may_write().is_ok() {
            Some(Arc::clone(&self.writing).acquire_owned().await.map_err(|_| Problem::Stopping)?)
        } else {
            None
        };
        // A form spells a byte with up to three.
        let room = if turn.is_some() { self.context.config.jute_maxbuffer.saturating_mul(3) } else { 0 };
        visit.params = Params::of_form(&mut request, room.saturating_add(SHORT_FORM)).await?;
        // A task of its own: a change is audited, and its session closed, even when the browser has gone.
        let acting = self.context.tasks.spawn(async move {
            let done = actions::act(&visit).await;
            (visit, done, turn)
        });
        match acting.await.map_err(|_| Problem::Stopping)? {
            (_, Ok(response), _) => Ok(response),
            (visit, Err(problem), _turn) => self.render(visit, Some(problem)).await,
        }
    }

    /// Renders on a thread that serves no clients.
    async fn render(&self, visit: Visit, refused: Option<Problem>) -> Result<Response, Problem> {
        let turn = Arc::clone(&self.rendering).acquire_owned().await.map_err(|_| Problem::Stopping)?;
        let rendering = self.context.tasks.spawn_blocking(move || {
            let _turn = turn;
            pages::render(&visit, refused.as_ref())
        });
        rendering.await.map_err(|_| Problem::Stopping)
    }
}
