//! Protects the console against cross-site attacks through the user's browser.

use hyper::header::HeaderValue;

use super::error::ConsoleError;
use crate::server::ServerContext;
use crate::server::admin::request::HttpRequest;
use crate::server::admin::response::HttpResponse;

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src \
    'self'; img-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// Rejects an unknown `Host` header, to prevent DNS rebinding.
pub(super) fn check_host(context: &ServerContext, request: &HttpRequest) -> Result<(), ConsoleError> {
    if request.has_known_host(context) { Ok(()) } else { Err(ConsoleError::UnknownHost) }
}

/// Rejects a form whose `Origin` differs from its `Host`, to prevent cross-site request forgery (CSRF).
pub(super) fn check_origin(request: &HttpRequest) -> Result<(), ConsoleError> {
    let origin = request.header("origin").and_then(|origin| origin.split_once("://"));
    match (origin, request.header("host")) {
        (Some((_, origin)), Some(host)) if origin.eq_ignore_ascii_case(host) => Ok(()),
        _ => Err(ConsoleError::CsrfCheckFailed),
    }
}

/// Adds headers that let a page run only the console's own script, and that stop other sites from loading or framing
/// the response.
pub(super) fn add_security_headers(mut response: HttpResponse) -> HttpResponse {
    for (name, value) in [
        ("content-security-policy", CONTENT_SECURITY_POLICY),
        // With `no-referrer`, browsers would send `Origin: null` for the console's own forms.
        ("referrer-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
