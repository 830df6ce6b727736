//! The parameters of a link or a form.

use std::collections::BTreeMap;

use super::problem::Problem;
use crate::server::admin::request::Request;
use crate::wire::path;

/// The longest path that the console opens or links to, in bytes.
pub(super) const LONGEST_PATH: usize = 4096;
/// No page has more parameters.
const MOST: usize = 16;

pub(super) struct Params(BTreeMap<String, String>);

impl Params {
    pub(super) fn parse(encoded: &[u8]) -> Self {
        Params(form_urlencoded::parse(encoded).into_owned().take(MOST).collect())
    }

    pub(super) async fn of_form(request: &mut Request, most_bytes: usize) -> Result<Self, Problem> {
        let cut = |error| Problem::Invalid(format!("The form did not arrive whole: {error}."));
        let mut body = Vec::new();
        while let Some(chunk) = request.chunk().await.map_err(cut)? {
            if body.len() + chunk.len() > most_bytes {
                return Err(Problem::TooLong);
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Self::parse(&body))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Empty when it is not given.
    pub(super) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// The znode that is meant; the root when none is named.
    pub(super) fn path(&self) -> Result<&str, Problem> {
        match self.text("path").trim_end_matches('/') {
            "" => Ok("/"),
            path => check_path(path).map(|()| path),
        }
    }

    /// A link to `page` with these parameters, some of them changed. An empty value removes one.
    pub(super) fn link(&self, page: &str, changes: &[(&str, &str)]) -> String {
        let kept = self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let all: BTreeMap<&str, &str> = kept.chain(changes.iter().copied()).collect();
        link(page, &Vec::from_iter(all))
    }
}

pub(super) fn check_path(path: &str) -> Result<(), Problem> {
    if path.len() > LONGEST_PATH {
        return Err(Problem::Invalid(format!(
            "The console opens paths of up to {LONGEST_PATH} bytes. Use `menagerie cli`."
        )));
    }
    path::validate(path).map_err(|error| Problem::Invalid(format!("{path} is not a path: {error}.")))
}

/// A link to a page of the console. Empty values are left out.
pub(super) fn link(page: &str, params: &[(&str, &str)]) -> String {
    let given = params.iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish();
    // Slashes are allowed in a query, and paths stay readable with them.
    format!("/console/{page}{}{}", if query.is_empty() { "" } else { "?" }, query.replace("%2F", "/"))
}
