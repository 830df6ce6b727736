//! URI templates for service instances.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::common::error::Error;

/// A URI template with placeholders for the fields of an instance, compatible with Curator's `UriSpec`.
///
/// The placeholders are:
///
/// - `{scheme}`: `https` if the instance has a TLS port, otherwise `http`.
/// - `{name}`, `{id}`, `{address}`, `{port}`, `{ssl-port}`, `{registration-time-utc}` and `{service-type}`: the
///   corresponding field of the instance.
/// - `{[}` and `{]}`: a literal opening and closing brace.
///
/// ```
/// use menagerie_recipes::discovery::UriSpec;
/// let spec: UriSpec = "{scheme}://{address}:{port}/{id}".parse()?;
/// assert_eq!(spec.to_string(), "{scheme}://{address}:{port}/{id}");
/// assert!("{scheme".parse::<UriSpec>().is_err());
/// # Ok::<(), menagerie_recipes::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UriSpec {
    pub(super) parts: Vec<UriSpecPart>,
}

/// One segment of a [`UriSpec`]: literal text or a placeholder.
///
/// ```
/// use menagerie_recipes::discovery::{ServiceInstance, UriSpecPart, UriSpec};
/// let text = UriSpecPart { value: "/web/".to_owned(), variable: false };
/// let field = UriSpecPart { value: "id".to_owned(), variable: true };
/// let spec = UriSpec::new(vec![text, field]);
/// assert_eq!(spec.build(&ServiceInstance::<()>::new("web").id("host-7")), "/web/host-7");
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UriSpecPart {
    /// The literal text, or the name of the placeholder.
    pub value: String,
    /// Whether this segment is a placeholder.
    pub variable: bool,
}

impl UriSpec {
    /// Creates a template from its segments.
    pub fn new(parts: Vec<UriSpecPart>) -> Self {
        UriSpec { parts }
    }
}

impl FromStr for UriSpec {
    type Err = Error;

    /// Parses a URI template.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the braces are unbalanced.
    fn from_str(text: &str) -> Result<Self, Error> {
        let unmatched = || Error::Invalid(format!("unbalanced braces in URI template {text:?}"));
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((literal, after)) = rest.split_once('{') {
            let (field, after) = after.split_once('}').ok_or_else(unmatched)?;
            if literal.contains('}') || field.contains('{') {
                return Err(unmatched());
            }
            parts.push(UriSpecPart { value: literal.to_owned(), variable: false });
            parts.push(UriSpecPart { value: field.trim().to_owned(), variable: true });
            rest = after;
        }
        if rest.contains('}') {
            return Err(unmatched());
        }
        parts.push(UriSpecPart { value: rest.to_owned(), variable: false });
        parts.retain(|part| part.variable || !part.value.is_empty());
        Ok(UriSpec { parts })
    }
}

impl fmt::Display for UriSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.iter().try_for_each(|UriSpecPart { value, variable }| match variable {
            true => write!(f, "{{{value}}}"),
            false => f.write_str(value),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn unbalanced_braces_are_rejected() {
        for bad in ["{", "}", "a}b{c}", "{a{b}}", "{a}}"] {
            assert!(bad.parse::<UriSpec>().is_err(), "{bad}");
        }
    }
}
