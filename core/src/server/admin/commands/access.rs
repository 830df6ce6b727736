//! Who may run a command. No access list counts here: the root's is open on most servers.

use std::net::IpAddr;

use hyper::StatusCode;

use super::answer::Refusal;
use crate::auth;
use crate::server::Context;
use crate::server::admin::request::Request;
use crate::server::audit::{self, Record};
use crate::wire::{ErrorCode, Id};

/// Somebody who runs a command.
pub(super) struct Caller {
    ids: Vec<Id>,
    ip: IpAddr,
    command: &'static str,
}

impl Caller {
    /// Tells the audit log how the command has ended.
    pub(super) fn audit(&self, context: &Context, failure: Option<ErrorCode>) {
        let result = failure.map_or(audit::Result::Success, audit::Result::Failure);
        context.audit.tell(|| Record::of(0, &self.ids, self.ip, self.command, result));
    }
}

/// Lets the super user pass. A certificate counts only with the header, which no page of another site can make a browser send.
pub(super) fn super_user(context: &Context, request: &Request, command: &'static str) -> Result<Caller, Refusal> {
    let Some(header) = request.header("authorization") else {
        return Err(Refusal::new(StatusCode::UNAUTHORIZED, "Auth info is missing for the command"));
    };
    let (scheme, credentials) = header.split_once(' ').unwrap_or((header, ""));
    let ip = request.peer.address.ip();
    let ids = match scheme {
        "x509" => request.peer.ids.clone(),
        _ => {
            auth::authenticate(&context.auth, scheme, Some(credentials.as_bytes()), &ip.to_string()).unwrap_or_default()
        }
    };
    let caller = Caller { ids, ip, command };
    if caller.ids.iter().any(|id| id.scheme == "super") {
        return Ok(caller);
    }
    context.metrics.auth_failed.add(1);
    caller.audit(context, Some(ErrorCode::NoAuth));
    Err(if caller.ids.is_empty() {
        let why = "Not authenticated: send `Authorization: digest user:password`, or `Authorization: x509` with a certificate \
                   (admin.needClientAuth=true)";
        Refusal::new(StatusCode::UNAUTHORIZED, why)
    } else {
        let why = "Not authorized: this command is for the super user of DigestAuthenticationProvider.superDigest or \
                   X509AuthenticationProvider.superUser";
        Refusal::new(StatusCode::FORBIDDEN, why)
    })
}

/// Lets the super user pass, and everybody where this four-letter word is allowed, but for pages of other sites in a browser.
pub(super) fn word(context: &Context, request: &Request, command: &'static str, word: &str) -> Result<(), Refusal> {
    let is_allowed = context.config.four_letter_words.allows(word);
    if is_allowed && request.has_known_host(context) {
        return Ok(());
    }
    super_user(context, request, command).map(drop).map_err(|Refusal { status, error }| {
        let (what, key) =
            if is_allowed { ("this host's name", "console.hosts") } else { (word, "4lw.commands.whitelist") };
        Refusal::new(status, format!("{error}; {what} in {key} opens it to everybody"))
    })
}
