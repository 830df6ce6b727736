//! The pages. Each is complete HTML and works without the script, which only keeps it up to date. Rendering blocks.

mod clients;
mod data;
mod ensemble;
mod forms;
mod frame;
mod parts;
mod recipes;
mod sessions;
mod usage;
mod znode;

use hyper::StatusCode;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue, LOCATION};
use maud::{Markup, html};

use super::problem::Problem;
use super::visit::Visit;
use crate::server::admin::response::{Response, response, text};

/// The page that is asked for; with `refused`, a form once more.
pub(super) fn render(visit: &Visit, refused: Option<&Problem>) -> Response {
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
            Err(Problem::LoginNeeded | Problem::Unreadable(_) | Problem::Unlisted(_)) => (forms::login(visit)),
            Err(_) => (parts::breadcrumbs(visit.params.path().unwrap_or("/"))),
        }
    };
    let status = problem.map_or(StatusCode::OK, Problem::status);
    response(status, "text/html; charset=utf-8", frame::frame(visit, &main).into_string())
}

pub(super) fn redirect(to: &str) -> Response {
    let mut response = text(StatusCode::SEE_OTHER, "");
    response.headers_mut().insert(LOCATION, to.parse().unwrap_or(HeaderValue::from_static("/console/")));
    response
}

fn content(visit: &Visit) -> Result<Markup, Problem> {
    visit.admitted()?;
    match &*visit.page {
        "" => Ok(ensemble::page(visit)),
        "tree" => znode::page(visit),
        "recipes" => recipes::list(visit),
        "recipe" => recipes::one(visit),
        "sessions" => visit.may_list("cons").map(|()| sessions::list(visit)),
        "session" => sessions::one(visit),
        "usage" => usage::page(visit),
        "edit" | "create" | "acl" | "delete" => forms::change(visit),
        _ => Err(Problem::Missing("such page".to_owned())),
    }
}

fn download(visit: &Visit) -> Result<Response, Problem> {
    visit.admitted()?;
    let data = visit.read(visit.params.path()?, |node| node.data().unwrap_or_default().to_vec())?;
    let mut response = response(StatusCode::OK, "application/octet-stream", data);
    response.headers_mut().insert(CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    Ok(response)
}
