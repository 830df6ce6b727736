//! The console's pages. Each is complete HTML and works without the script, which only refreshes it. Rendering blocks.

mod clients;
mod components;
mod data;
mod ensemble;
mod forms;
mod layout;
mod recipes;
mod sessions;
mod usage;
mod znode;

use hyper::StatusCode;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue, LOCATION};
use maud::{Markup, html};

use super::context::ConsoleRequest;
use super::error::ConsoleError;
use crate::server::admin::response::{Response, response, text};

/// Renders the requested page. If `refused` is set, renders the submitted form again with that error.
pub(super) fn render(visit: &ConsoleRequest, refused: Option<&ConsoleError>) -> Response {
    let content = match &*visit.page {
        "login" => Ok(forms::login(visit)),
        "download" => match download(visit) {
            Ok(file) => return file,
            Err(problem) => Err(problem),
        },
        _ => content(visit),
    };
    let problem = refused.or(content.as_ref().err());
    let main = html! {
        @if let Some(problem) = problem { p.notice.bad role="alert" { (problem) } }
        @match &content {
            Ok(content) => (content),
            Err(ConsoleError::LoginRequired | ConsoleError::Unreadable(_) | ConsoleError::NotWhitelisted(_)) => (forms::login(visit)),
            Err(_) => (components::breadcrumbs(visit.params.path().unwrap_or("/"))),
        }
    };
    let status = problem.map_or(StatusCode::OK, ConsoleError::status);
    response(status, "text/html; charset=utf-8", layout::frame(visit, &main).into_string())
}

pub(super) fn redirect(to: &str) -> Response {
    let mut response = text(StatusCode::SEE_OTHER, "");
    response.headers_mut().insert(LOCATION, to.parse().unwrap_or(HeaderValue::from_static("/console/")));
    response
}

fn content(visit: &ConsoleRequest) -> Result<Markup, ConsoleError> {
    visit.check_access()?;
    match &*visit.page {
        "" => Ok(ensemble::page(visit)),
        "tree" => znode::page(visit),
        "recipes" => recipes::list(visit),
        "recipe" => recipes::detail(visit),
        "sessions" => visit.check_whitelisted("cons").map(|()| sessions::list(visit)),
        "session" => sessions::detail(visit),
        "usage" => usage::page(visit),
        "edit" | "create" | "acl" | "delete" => forms::change(visit),
        _ => Err(ConsoleError::NotFound("such page".to_owned())),
    }
}

fn download(visit: &ConsoleRequest) -> Result<Response, ConsoleError> {
    visit.check_access()?;
    let data = visit.read(visit.params.path()?, |node| node.data().unwrap_or_default().to_vec())?;
    let mut response = response(StatusCode::OK, "application/octet-stream", data);
    response.headers_mut().insert(CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    Ok(response)
}
