//! The console's pages. Each is complete HTML and works without JavaScript, which only adds auto-refresh and keyboard
//! shortcuts. Rendering blocks the calling thread.

mod activity;
mod clients;
mod components;
mod data;
mod ensemble;
mod findings;
mod forms;
mod layout;
mod members;
mod operator;
mod recipes;
mod sessions;
mod sortable;
mod usage;
mod znode;

use hyper::StatusCode;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue, LOCATION};
use maud::{Html, html};

use super::context::ConsoleRequest;
use super::error::ConsoleError;
use crate::server::admin::response::{HttpResponse, response, text};

const HTML: &str = "text/html; charset=utf-8";

/// Renders the requested page. If `form_error` is set, renders the submitted form again with that error.
pub(super) fn render(request: &ConsoleRequest, form_error: Option<&ConsoleError>) -> HttpResponse {
    let content = match &*request.page {
        "login" => Ok(forms::login(request)),
        "download" => match download(request) {
            Ok(file) => return file,
            Err(error) => Err(error),
        },
        _ => content(request),
    };
    let error = form_error.or(content.as_ref().err());
    let main = html! {
        @if let Some(error) = error { p.notice.bad role="alert" { (error) } }
        @match &content {
            Ok(content) => (content),
            Err(error) if error.needs_login() => (forms::login(request)),
            Err(_) => (components::breadcrumbs(request.params.path().unwrap_or("/"))),
        }
        @if form_error.is_some() && content.is_err() { (forms::unsaved_input(request)) }
    };
    let status = error.map_or(StatusCode::OK, ConsoleError::status);
    response(status, HTML, layout::frame(request, &main).into_string())
}

/// Renders the outcome of an operator action.
pub(super) fn action_done(request: &ConsoleRequest, outcome: &str) -> HttpResponse {
    response(StatusCode::OK, HTML, layout::frame(request, &operator::done(outcome)).into_string())
}

pub(super) fn redirect(to: &str) -> HttpResponse {
    let mut response = text(StatusCode::SEE_OTHER, "");
    response.headers_mut().insert(LOCATION, to.parse().unwrap_or(HeaderValue::from_static("/console/")));
    response
}

fn content(request: &ConsoleRequest) -> Result<Html, ConsoleError> {
    request.check_access()?;
    match &*request.page {
        "" => Ok(ensemble::page(request)),
        "activity" => Ok(activity::page(request)),
        "tree" => znode::page(request),
        "recipes" => recipes::list(request),
        "recipe" => recipes::detail(request),
        "sessions" => request.check_whitelisted("cons").map(|()| sessions::list(request)),
        "session" => sessions::detail(request),
        "usage" => usage::page(request),
        "edit" | "create" | "acl" | "delete" => forms::change(request),
        "end-session" | "move-leader" | "snapshot" | "limit" | "unlimit" => operator::form(request),
        _ => Err(ConsoleError::NotFound("such page".to_owned())),
    }
}

fn download(request: &ConsoleRequest) -> Result<HttpResponse, ConsoleError> {
    request.check_access()?;
    let data = request.read(request.params.path()?, |node| node.data().unwrap_or_default().to_vec())?;
    let mut response = response(StatusCode::OK, "application/octet-stream", data);
    response.headers_mut().insert(CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    Ok(response)
}
