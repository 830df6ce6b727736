//! Routes HTTP requests to their handlers.

use std::sync::Arc;

use hyper::{Method, StatusCode};

use super::request::HttpRequest;
use super::response::{HttpResponse, method_not_allowed, text};
use super::{AdminServerState, health};

/// The set of endpoints served on an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HttpEndpointSet {
    All,
    /// Only metrics and health checks.
    Monitoring,
}

pub(super) async fn route(
    admin: &Arc<AdminServerState>,
    endpoints: HttpEndpointSet,
    request: HttpRequest,
) -> HttpResponse {
    if request.head.method == Method::TRACE {
        return text(StatusCode::FORBIDDEN, "TRACE is not allowed\n");
    }
    match request.path() {
        "/metrics" | "/livez" | "/readyz" if !request.is_get() => return method_not_allowed("GET, HEAD"),
        "/metrics" => return admin.exporter.scrape(&admin.context).await,
        "/livez" => return health::livez(&admin.context, &request),
        "/readyz" => return health::readyz(&admin.context, &request),
        _ if endpoints == HttpEndpointSet::Monitoring => return not_found(),
        path if admin.console.serves(path) => return admin.console.handle(request).await,
        _ => {}
    }
    if let Some(name) = admin.commands.command_name(request.path()) {
        return admin.commands.handle(&name, request).await;
    }
    not_found()
}

fn not_found() -> HttpResponse {
    text(StatusCode::NOT_FOUND, "there is no such page\n")
}
