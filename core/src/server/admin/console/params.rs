//! Query and form parameters.

use std::collections::BTreeMap;

use super::error::ConsoleError;
use crate::server::admin::request::HttpRequest;
use crate::wire::path;

/// Maximum length of a path that the console opens or links to, in bytes.
pub(super) const MAX_PATH_BYTES: usize = 4096;
/// Maximum number of parameters parsed. No page uses more.
const MAX_PARAMS: usize = 16;

pub(super) struct ConsoleRequestParams(BTreeMap<String, String>);

impl ConsoleRequestParams {
    pub(super) fn parse(encoded: &[u8]) -> Self {
        ConsoleRequestParams(form_urlencoded::parse(encoded).into_owned().take(MAX_PARAMS).collect())
    }

    pub(super) async fn from_form(request: &mut HttpRequest, max_bytes: usize) -> Result<Self, ConsoleError> {
        let interrupted = |error| ConsoleError::Invalid(format!("The form was not received completely: {error}."));
        let mut body = Vec::new();
        while let Some(chunk) = request.chunk().await.map_err(interrupted)? {
            if body.len() + chunk.len() > max_bytes {
                return Err(ConsoleError::RequestTooLarge);
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Self::parse(&body))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the parameter's value, or an empty string if it is absent.
    pub(super) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// Returns the validated `path` parameter, or the root if it is absent.
    pub(super) fn path(&self) -> Result<&str, ConsoleError> {
        match self.text("path").trim_end_matches('/') {
            "" => Ok("/"),
            path => check_path(path).map(|()| path),
        }
    }

    /// Returns the session id in the `id` parameter.
    pub(super) fn session(&self) -> Result<i64, ConsoleError> {
        let id = self.text("id");
        // Parse as unsigned, because a session id may have its top bit set.
        let session = u64::from_str_radix(id.trim_start_matches("0x"), 16);
        session.map(|session| session as i64).map_err(|_| ConsoleError::NotFound(format!("session {id}")))
    }

    /// Returns a URL for `page` with these parameters and `changes` applied. An empty value removes a parameter.
    pub(super) fn link(&self, page: &str, changes: &[(&str, &str)]) -> String {
        let kept = self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let all: BTreeMap<&str, &str> = kept.chain(changes.iter().copied()).collect();
        link(page, &Vec::from_iter(all))
    }
}

pub(super) fn check_path(path: &str) -> Result<(), ConsoleError> {
    if path.len() > MAX_PATH_BYTES {
        return Err(ConsoleError::Invalid(format!(
            "The console opens paths of up to {MAX_PATH_BYTES} bytes. Use `menagerie cli`."
        )));
    }
    path::validate(path).map_err(|error| ConsoleError::Invalid(format!("{path} is not a valid path: {error}.")))
}

/// Returns the URL of a console page. Parameters with empty values are omitted.
pub(super) fn link(page: &str, params: &[(&str, &str)]) -> String {
    let given = params.iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish();
    // Slashes are legal in a query, and leaving them unescaped keeps paths readable.
    format!("/console/{page}{}{}", if query.is_empty() { "" } else { "?" }, query.replace("%2F", "/"))
}
