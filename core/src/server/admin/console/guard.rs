//! Keeps other web sites from using a visitor's browser against the console.

use hyper::header::HeaderValue;

use super::problem::Problem;
use crate::server::Context;
use crate::server::admin::request::Request;
use crate::server::admin::response::Response;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
                      base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// Against DNS rebinding.
pub(super) fn check_host(context: &Context, request: &Request) -> Result<(), Problem> {
    if request.has_known_host(context) { Ok(()) } else { Err(Problem::UnknownHost) }
}

/// Against forged requests: browsers say which site a form comes from.
pub(super) fn check_origin(request: &Request) -> Result<(), Problem> {
    let origin = request.header("origin").and_then(|origin| origin.split_once("://"));
    match (origin, request.header("host")) {
        (Some((_, origin)), Some(host)) if origin.eq_ignore_ascii_case(host) => Ok(()),
        _ => Err(Problem::Forged),
    }
}

/// Tells the browser to run nothing but the console's own script, and to give nothing to other sites.
pub(super) fn protect(mut response: Response) -> Response {
    for (name, value) in [
        ("content-security-policy", POLICY),
        // With `no-referrer`, browsers would hide the origin of the console's own forms.
        ("referrer-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
