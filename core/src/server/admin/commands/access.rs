//! Authorization of admin commands. ACLs are not consulted, because the root's ACL is open on most servers.

use std::net::IpAddr;

use hyper::StatusCode;

use super::output::AdminError;
use crate::server::ServerContext;
use crate::server::admin::request::HttpRequest;
use crate::server::telemetry::audit::{self, AuditRecord};
use crate::state::auth;
use crate::wire::{ErrorCode, Id};

/// The client that runs a command, as recorded in the audit log.
pub(super) struct AdminCaller {
    ids: Vec<Id>,
    ip: IpAddr,
    command: &'static str,
}

impl AdminCaller {
    /// Writes the command's outcome to the audit log. `arguments` distinguishes the variants of a command.
    pub(super) fn audit(&self, context: &ServerContext, arguments: Option<&str>, failure: Option<ErrorCode>) {
        let result = failure.map_or(audit::AuditOutcome::Success, audit::AuditOutcome::Failure);
        context.audit.log(|| AuditRecord::for_client(0, &self.ids, self.ip, self.command, result).arguments(arguments));
    }

    /// Writes to the audit log that the command was refused with `error` before it ran.
    pub(super) fn audit_refusal(&self, context: &ServerContext, arguments: Option<&str>, error: &AdminError) {
        let code = match error.status {
            StatusCode::BAD_REQUEST | StatusCode::CONFLICT => ErrorCode::BadArguments,
            StatusCode::TOO_MANY_REQUESTS => ErrorCode::ThrottledOp,
            _ => ErrorCode::SystemError,
        };
        self.audit(context, arguments, Some(code));
    }
}

/// Slows down password guessing through an `Authorization: digest` header. Any password but the super user's is
/// logged, audited and counted as a failed login. Waits if the client's address has had several recent failures.
pub(super) async fn throttle_login(context: &ServerContext, request: &HttpRequest) {
    let Some(credentials) = request.header("authorization").and_then(|header| header.strip_prefix("digest ")) else {
        return;
    };
    let ids = auth::authenticate(&context.auth, "digest", Some(credentials.as_bytes()), "").unwrap_or_default();
    let has_failed = ids.iter().all(|id| id.scheme != "super");
    let ip = request.peer.address.ip();
    if has_failed {
        // Without a colon, the text might be a password.
        let user = credentials.split_once(':').map_or("", |(user, _)| user);
        let result = audit::AuditOutcome::Failure(ErrorCode::AuthFailed);
        context.audit.log(|| AuditRecord::for_client(0, &[], ip, "login", result).identity("digest", user));
        tracing::warn!(
            remote = %request.peer.address,
            "admin command login failed: the credentials do not match superDigest, or it is not set; allowing only \
             commands that need no login"
        );
    }
    context.registry.failed_logins.record_and_wait(ip, has_failed).await;
}

/// Returns the identities that the `Authorization` header yields, or `None` if there is no such header. The list is
/// empty if the credentials are rejected.
///
/// A client certificate counts only together with the `Authorization` header, which a cross-site page cannot make a
/// browser send.
pub(super) fn identities(context: &ServerContext, request: &HttpRequest) -> Option<Vec<Id>> {
    let header = request.header("authorization")?;
    let (scheme, credentials) = header.split_once(' ').unwrap_or((header, ""));
    if scheme == "x509" {
        return Some(request.peer.ids.clone());
    }
    let ip = request.peer.address.ip().to_string();
    Some(auth::authenticate(&context.auth, scheme, Some(credentials.as_bytes()), &ip).unwrap_or_default())
}

/// Requires the caller to be the super user, and audits a refusal.
pub(super) fn require_super_user(
    context: &ServerContext,
    request: &HttpRequest,
    command: &'static str,
) -> Result<AdminCaller, AdminError> {
    let ip = request.peer.address.ip();
    let Some(ids) = identities(context, request) else {
        AdminCaller { ids: Vec::new(), ip, command }.audit(context, None, Some(ErrorCode::NoAuth));
        return Err(AdminError::new(StatusCode::UNAUTHORIZED, "Auth info is missing for the command"));
    };
    let caller = AdminCaller { ids, ip, command };
    if caller.ids.iter().any(|id| id.scheme == "super") {
        // A full HTTP port closes old connections to admit new ones. Exempt this connection, because a backup or a
        // restore can take long.
        request.peer.slot.keep();
        return Ok(caller);
    }
    context.metrics.auth_failed.add(1);
    caller.audit(context, None, Some(ErrorCode::NoAuth));
    Err(if caller.ids.is_empty() {
        let message = "Not authenticated: send `Authorization: digest user:password`, or `Authorization: x509` \
            with a certificate (admin.needClientAuth=true)";
        AdminError::new(StatusCode::UNAUTHORIZED, message)
    } else {
        let message = "Not authorized: this command is for the super user of \
            DigestAuthenticationProvider.superDigest or X509AuthenticationProvider.superUser";
        AdminError::new(StatusCode::FORBIDDEN, message)
    })
}

/// Requires the super user, unless the caller could send the four-letter word `word` to a client port and the
/// request's `Host` header names this server.
///
/// The host check keeps cross-site pages from reading the response through DNS rebinding.
pub(super) fn require_whitelisted_or_super_user(
    context: &ServerContext,
    request: &HttpRequest,
    command: &'static str,
    word: &str,
) -> Result<(), AdminError> {
    let is_allowed = context.config.four_letter_words.allows(word);
    if is_allowed && request.peer.ids.is_empty() && !context.client_port_is_as_open_as_http() {
        return require_super_user(context, request, command).map(drop);
    }
    if is_allowed && request.has_known_host(context) {
        return Ok(());
    }
    require_super_user(context, request, command).map(drop).map_err(|AdminError { status, error }| {
        let (entry, key) =
            if is_allowed { ("this host's name", "console.hosts") } else { (word, "4lw.commands.whitelist") };
        AdminError::new(status, format!("{error}; add {entry} to {key} to allow this command without authentication"))
    })
}
