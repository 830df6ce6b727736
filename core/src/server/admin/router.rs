//! Which path is answered by whom.

use std::sync::Arc;

use hyper::{Method, StatusCode};

use super::request::Request;
use super::response::{Response, method_not_allowed, text};
use super::{Admin, health};

/// What an address offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pages {
    All,
    /// Metrics and health checks.
    Monitoring,
}

pub(super) async fn route(admin: &Arc<Admin>, pages: Pages, request: Request) -> Response {
    if request.head.method == Method::TRACE {
        return text(StatusCode::FORBIDDEN, "TRACE is not answered\n");
    }
    match request.path() {
        "/metrics" | "/livez" | "/readyz" if !request.is_get() => return method_not_allowed("GET, HEAD"),
        "/metrics" => return admin.exporter.scrape(&admin.context).await,
        "/livez" => return health::livez(&admin.context, &request),
        "/readyz" => return health::readyz(&admin.context, &request),
        _ if pages == Pages::Monitoring => return not_found(),
        path if admin.console.serves(path) => return admin.console.answer(request).await,
        _ => {}
    }
    if let Some(name) = admin.commands.name_in(request.path()) {
        return admin.commands.answer(&name, request).await;
    }
    not_found()
}

fn not_found() -> Response {
    text(StatusCode::NOT_FOUND, "there is no such page\n")
}
