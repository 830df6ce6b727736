//! What the forms do: log in, log out, and change a znode.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{HeaderValue, SET_COOKIE};

use super::pages::redirect;
use super::params::{Params, check_path, link};
use super::problem::Problem;
use super::visit::Visit;
use super::write::write;
use crate::auth;
use crate::inspect::acl;
use crate::jute::Encode;
use crate::server::admin::response::Response;
use crate::server::audit::{self, Record};
use crate::wire::proto::{CreateRequest, PathVersion, SetAclRequest, SetDataRequest};
use crate::wire::{Acl, CreateMode, ErrorCode, Id, OpCode, path};

pub(super) async fn act(visit: &Visit) -> Result<Response, Problem> {
    match &*visit.page {
        "login" => log_in(visit),
        "logout" => {
            if let Some(login) = &visit.login {
                visit.check_token()?;
                visit.console.logins.close(login);
            }
            Ok(with_cookie(visit, "; Max-Age=0", redirect("/console/")))
        }
        _ => {
            visit.may_write()?;
            visit.check_token()?;
            let shown = change(visit).await?;
            Ok(redirect(&link("tree", &[("path", &shown)])))
        }
    }
}

fn log_in(visit: &Visit) -> Result<Response, Problem> {
    let (context, from) = (&visit.context, visit.peer.address.ip());
    let [scheme, user, password, next] = ["scheme", "user", "password", "next"].map(|name| visit.params.text(name));
    let user = visit.peer.ids.iter().find(|id| id.scheme == scheme).map_or(user, auth::user_name);
    let proved = prove(visit, scheme, user, password);
    let result = if proved.is_some() { audit::Result::Success } else { audit::Result::Failure(ErrorCode::AuthFailed) };
    context
        .audit
        .tell(|| Record::of(0, proved.as_deref().unwrap_or_default(), from, "login", result).identity(scheme, user));
    context.metrics.auth_failed.add(u64::from(proved.is_none()));
    let login = visit.console.logins.open(proved.ok_or(Problem::WrongLogin)?, from, context.clock.monotonic_ms())?;
    if let Some(earlier) = &visit.login {
        visit.console.logins.close(earlier);
    }
    Ok(with_cookie(visit, &login.cookie, redirect(if next.starts_with("/console/") { next } else { "/console/" })))
}

/// The identities that a client would get for these credentials.
fn prove(visit: &Visit, scheme: &str, user: &str, password: &str) -> Option<Vec<Id>> {
    match scheme {
        "digest" if !user.is_empty() => {
            auth::authenticate(&visit.context.auth, scheme, Some(format!("{user}:{password}").as_bytes()), "")
        }
        "sasl" => {
            let config =
                visit.context.config.sasl.as_ref().filter(|sasl| sasl.users.accepts(user, password.as_bytes()))?;
            let as_super = config.super_users.contains(user).then(|| Id::new("super", ""));
            Some([Id::new("sasl", user)].into_iter().chain(as_super).collect())
        }
        // The certificate speaks for itself on each request.
        "x509" if !visit.peer.ids.is_empty() => Some(Vec::new()),
        _ => None,
    }
}

fn with_cookie(visit: &Visit, value: &str, mut response: Response) -> Response {
    let secure = if visit.is_https { "; Secure" } else { "" };
    let cookie = format!("{}={value}; Path=/console; HttpOnly; SameSite=Strict{secure}", visit.cookie_name);
    response.headers_mut().extend(HeaderValue::try_from(cookie).ok().map(|cookie| (SET_COOKIE, cookie)));
    response
}

/// Returns the znode to show next.
async fn change(visit: &Visit) -> Result<String, Problem> {
    let params = &visit.params;
    let path = params.path()?.to_owned();
    let version =
        || params.text("version").parse().map_err(|_| Problem::Invalid("The form names no version.".to_owned()));
    let (shown, op, body) = match &*visit.page {
        "edit" => (
            path.clone(),
            OpCode::SetData,
            SetDataRequest { path, data: Some(data(params)?), version: version()? }.to_bytes(),
        ),
        "acl" => (
            path.clone(),
            OpCode::SetAcl,
            SetAclRequest { path, acl: entries(params)?, version: version()? }.to_bytes(),
        ),
        "delete" => {
            (path::parent(&path).to_owned(), OpCode::Delete, PathVersion { path, version: version()? }.to_bytes())
        }
        "create" => {
            let (path, flags) = (path::join(&path, params.text("name")), CreateMode::Persistent.flags());
            check_path(&path)?;
            (
                path.clone(),
                OpCode::Create,
                CreateRequest { path, data: Some(data(params)?), acl: entries(params)?, flags }.to_bytes(),
            )
        }
        _ => return Err(Problem::Missing("such form".to_owned())),
    };
    write(visit, op, body).await.map(|()| shown)
}

fn data(params: &Params) -> Result<Bytes, Problem> {
    let typed = params.text("data");
    if params.text("encoding") == "base64" {
        let decoded = STANDARD.decode(typed.split_whitespace().collect::<String>());
        return decoded.map(Bytes::from).map_err(|error| Problem::Invalid(format!("The data are not Base64: {error}")));
    }
    // Browsers end every line of a form with both.
    Ok(typed.replace("\r\n", "\n").into())
}

/// One in each line: the subject of a certificate has commas.
fn entries(params: &Params) -> Result<Vec<Acl>, Problem> {
    let lines = params.text("acl").lines().map(str::trim).filter(|line| !line.is_empty());
    lines.map(|line| acl::entry(line).map_err(Problem::Invalid)).collect()
}
