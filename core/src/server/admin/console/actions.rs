//! Handlers for the console's forms: log in, log out, modify a znode, and perform an operator action.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{HeaderValue, SET_COOKIE};

use super::context::ConsoleRequest;
use super::error::ConsoleError;
use super::pages::{self, redirect};
use super::params::{ConsoleRequestParams, check_path, link};
use super::write::write;
use crate::server::admin::response::HttpResponse;
use crate::server::context::actions::{self, OperatorActionCaller};
use crate::server::telemetry::audit::{self, AuditRecord};
use crate::state::auth;
use crate::wire::jute::Encode;
use crate::wire::proto::{CreateRequest, OperatorAction, PathVersionRequest, SetAclRequest, SetDataRequest};
use crate::wire::{Acl, CreateMode, ErrorCode, Id, OpCode, acl, path};

pub(super) async fn handle_form(request: &ConsoleRequest) -> Result<HttpResponse, ConsoleError> {
    match &*request.page {
        "login" => log_in(request).await,
        "logout" => {
            if let Some(login) = &request.login {
                request.check_token()?;
                request.console.logins.close(login);
            }
            Ok(with_cookie(request, "; Max-Age=0", redirect("/console/")))
        }
        "end-session" | "move-leader" | "snapshot" | "limit" | "unlimit" => {
            request.check_writable()?;
            request.check_token()?;
            // `actions::run` checks for the super user, so that a refusal is audited too.
            let caller = OperatorActionCaller { ids: request.ids.clone(), ip: request.remote.ip(), session: 0 };
            let outcome = actions::run(&request.context, caller, operator_action(request)?).await;
            Ok(pages::action_done(request, &outcome.map_err(ConsoleError::Action)?))
        }
        _ => {
            request.check_writable()?;
            request.check_token()?;
            let next_path = apply_change(request).await?;
            Ok(redirect(&link("tree", &[("path", &next_path)])))
        }
    }
}

async fn log_in(request: &ConsoleRequest) -> Result<HttpResponse, ConsoleError> {
    let (context, remote_ip) = (&request.context, request.remote.ip());
    let [scheme, user, password, next] = ["scheme", "user", "password", "next"].map(|name| request.params.text(name));
    let user = request.certificate_ids.iter().find(|id| id.scheme == scheme).map_or(user, auth::user_name);
    let identities =
        authenticate(request, scheme, user, password).ok_or(ConsoleError::BadCredentials).and_then(|ids| {
            // Valid credentials that give no access to the console count as a failed login, also in the audit log.
            match request.check_identities(&[ids.as_slice(), &request.certificate_ids[..]].concat()) {
                Ok(()) => Ok(ids),
                Err(ConsoleError::LoginRequired) => Err(ConsoleError::InsufficientLogin),
                Err(error) => Err(error),
            }
        });
    // Keep passwords out of the logs: the user may have typed `user:password` into the name field.
    let user = if scheme == "x509" { user } else { user.split(':').next().unwrap_or_default() };
    let result = if identities.is_ok() {
        audit::AuditOutcome::Success
    } else {
        audit::AuditOutcome::Failure(ErrorCode::AuthFailed)
    };
    context.audit.log(|| {
        AuditRecord::for_client(0, identities.as_deref().unwrap_or_default(), remote_ip, "login", result)
            .identity(scheme, user)
    });
    if let Err(reason) = &identities {
        // The peer chooses the name, so limit its length.
        let user = format!("{user:.100}");
        tracing::warn!(remote = %request.remote, user, %reason, "console login failed");
    }
    context.registry.failed_logins.record_and_wait(remote_ip, identities.is_err()).await;
    // Count the failure only after the delay. The metric is public, and would otherwise reveal the outcome early.
    context.metrics.auth_failed.add(u64::from(identities.is_err()));
    let login = request.console.logins.open(identities?, remote_ip, context.clock.monotonic_ms())?;
    if let Some(earlier) = &request.login {
        request.console.logins.close(earlier);
    }
    Ok(with_cookie(request, &login.cookie, redirect(if next.starts_with("/console/") { next } else { "/console/" })))
}

/// Returns the identities that a ZooKeeper client would get for these credentials, or `None` if they are rejected.
fn authenticate(request: &ConsoleRequest, scheme: &str, user: &str, password: &str) -> Option<Vec<Id>> {
    match scheme {
        "digest" if !user.is_empty() => {
            auth::authenticate(&request.context.auth, scheme, Some(format!("{user}:{password}").as_bytes()), "")
                .filter(|ids| !auth::is_wrong_super_password(&request.context.auth, ids))
        }
        "sasl" => {
            let config =
                request.context.config.sasl.as_ref().filter(|sasl| sasl.users.accepts(user, password.as_bytes()))?;
            let as_super = config.super_users.contains(user).then(|| Id::new("super", ""));
            Some([Id::new("sasl", user)].into_iter().chain(as_super).collect())
        }
        // An `x509` login stores no identity, because each request takes the identity from the client certificate.
        "x509" if !request.certificate_ids.is_empty() => Some(Vec::new()),
        _ => None,
    }
}

fn with_cookie(request: &ConsoleRequest, value: &str, mut response: HttpResponse) -> HttpResponse {
    let secure = if request.is_https { "; Secure" } else { "" };
    let cookie = format!("{}={value}; Path=/console; HttpOnly; SameSite=Strict{secure}", request.cookie_name);
    response.headers_mut().extend(HeaderValue::try_from(cookie).ok().map(|cookie| (SET_COOKIE, cookie)));
    response
}

fn operator_action(request: &ConsoleRequest) -> Result<OperatorAction, ConsoleError> {
    let params = &request.params;
    let identity = params.text("identity").trim().to_owned();
    let invalid = |field: &str| ConsoleError::Invalid(format!("The {field} must be a whole number."));
    Ok(match &*request.page {
        "end-session" => OperatorAction::EndSession { session: params.session()? },
        "move-leader" => {
            let to = params.get("to").filter(|to| !to.is_empty()).map(str::parse).transpose();
            OperatorAction::MoveLeader { to: to.map_err(|_| invalid("server id"))? }
        }
        "limit" => {
            let per_second = params.text("rate").parse().map_err(|_| invalid("rate"))?;
            OperatorAction::SetRateLimit { identity, per_second }
        }
        "unlimit" => OperatorAction::RemoveRateLimit { identity },
        _ => OperatorAction::TakeSnapshot,
    })
}

/// Applies the znode change in the submitted form. Returns the path of the znode to show next.
async fn apply_change(request: &ConsoleRequest) -> Result<String, ConsoleError> {
    let params = &request.params;
    let path = params.path()?.to_owned();
    let version = || {
        params.text("version").parse().map_err(|_| ConsoleError::Invalid("The form has no version field.".to_owned()))
    };
    // The tree page of this znode is shown after the change.
    let mut next_path = path.clone();
    let (op, body) = match &*request.page {
        "edit" => (OpCode::SetData, SetDataRequest { path, data: Some(data(params)?), version: version()? }.to_bytes()),
        "acl" => (OpCode::SetAcl, SetAclRequest { path, acl: parse_acl(params)?, version: version()? }.to_bytes()),
        "delete" => {
            path::parent(&path).clone_into(&mut next_path);
            (OpCode::Delete, PathVersionRequest { path, version: version()? }.to_bytes())
        }
        "create" => {
            next_path = path::join(&path, params.text("name"));
            check_path(&next_path)?;
            let (path, flags) = (next_path.clone(), CreateMode::Persistent.flags());
            let create = CreateRequest { path, data: Some(data(params)?), acl: parse_acl(params)?, flags };
            (OpCode::Create, create.to_bytes())
        }
        _ => return Err(ConsoleError::NotFound("such form".to_owned())),
    };
    write(request, op, body).await.map(|()| next_path)
}

fn data(params: &ConsoleRequestParams) -> Result<Bytes, ConsoleError> {
    let input = params.text("data");
    if params.text("encoding") == "base64" {
        let decoded = STANDARD.decode(input.split_whitespace().collect::<String>());
        return decoded
            .map(Bytes::from)
            .map_err(|error| ConsoleError::Invalid(format!("The data is not valid Base64: {error}")));
    }
    // Browsers submit line breaks as CRLF.
    Ok(input.replace("\r\n", "\n").into())
}

/// Parses the ACL field. Entries are separated by line breaks, because certificate subjects contain commas.
fn parse_acl(params: &ConsoleRequestParams) -> Result<Vec<Acl>, ConsoleError> {
    let lines = params.text("acl").lines().map(str::trim).filter(|line| !line.is_empty());
    lines.map(|line| acl::entry(line).map_err(ConsoleError::Invalid)).collect()
}
