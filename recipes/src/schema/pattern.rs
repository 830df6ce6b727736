//! The path patterns of schema rules.

use crate::common::error::Error;

/// A path that may contain `*` and `**` wildcards.
#[derive(Debug, Clone)]
pub(super) struct SchemaPathPattern {
    text: String,
    segments: Vec<SchemaPathSegmentPattern>,
    /// Whether the pattern ends in `**`. It then matches the descendants of the prefix, but not the prefix itself. As
    /// an exception, `/**` also matches `/`.
    matches_descendants: bool,
}

/// The pattern for one path segment.
#[derive(Debug, Clone)]
enum SchemaPathSegmentPattern {
    Literal(String),
    /// The prefix and suffix around a `*`.
    Wildcard(String, String),
}

const STAR: char = '*';
const ANY_DESCENDANT: &str = "**";

impl SchemaPathPattern {
    /// Parses a pattern, or returns [`Error::Invalid`] if it is malformed.
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let invalid = |problem: &str| Error::Invalid(format!("invalid path pattern {text:?}: {problem}"));
        let rest = text.strip_prefix('/').ok_or_else(|| invalid("must start with /"))?;
        let mut parts: Vec<&str> = rest.split('/').collect();
        let matches_descendants = parts.last() == Some(&ANY_DESCENDANT);
        if matches_descendants {
            parts.pop();
        }
        if !rest.is_empty() && parts.iter().any(|part| part.is_empty()) {
            return Err(invalid("empty path segment"));
        }
        let segments = parts.iter().map(|part| match part.split_once(STAR) {
            None => Ok(SchemaPathSegmentPattern::Literal((*part).to_owned())),
            Some((_, after)) if after.contains(STAR) => Err(invalid("more than one * in a path segment")),
            Some((before, after)) => Ok(SchemaPathSegmentPattern::Wildcard(before.to_owned(), after.to_owned())),
        });
        let segments = segments.collect::<Result<_, _>>()?;
        Ok(SchemaPathPattern { text: text.to_owned(), segments, matches_descendants })
    }

    pub(super) fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns `true` if the pattern matches the root znode. The root has no name, so a `*` does not match it.
    pub(super) fn matches_root(&self) -> bool {
        matches!(self.text.as_str(), "/" | "/**")
    }

    /// Returns `true` if the pattern matches the child of the root that a sequential create of `/` makes.
    pub(super) fn matches_unnamed_child_of_root(&self) -> bool {
        self.text != "/" && self.matches("/")
    }

    pub(super) fn matches(&self, path: &str) -> bool {
        let Some(rest) = path.strip_prefix('/') else { return false };
        let mut parts = rest.split('/');
        self.segments.iter().all(|name| parts.next().is_some_and(|part| name.matches(part)))
            && parts.next().is_some() == self.matches_descendants
    }
}

impl SchemaPathSegmentPattern {
    fn matches(&self, part: &str) -> bool {
        match self {
            SchemaPathSegmentPattern::Literal(name) => name == part,
            SchemaPathSegmentPattern::Wildcard(before, after) => {
                part.strip_prefix(before.as_str()).is_some_and(|rest| rest.ends_with(after))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;

    use super::*;

    #[test]
    fn star_matches_within_a_segment_and_double_star_matches_descendants() {
        for (pattern, matching, others) in [
            ("/", &["/"][..], &["/a", ""][..]),
            ("/a", &["/a"], &["/", "/a/b", "/ab", "/A"]),
            ("/a/*", &["/a/b", "/a/"], &["/a", "/a/b/c"]),
            ("/a/x-*", &["/a/x-", "/a/x-1"], &["/a/y-1", "/a/x", "/a/x-/1"]),
            ("/a/x*x", &["/a/xx", "/a/x-x"], &["/a/x"]),
            ("/*/b", &["/a/b"], &["/b", "/a/c", "/a/b/b"]),
            ("/a/**", &["/a/b", "/a/b/c", "/a/"], &["/a", "/b/c", "/"]),
            ("/**", &["/", "/a", "/a/b"], &[""]),
        ] {
            let parsed = SchemaPathPattern::parse(pattern).unwrap();
            assert_eq!(parsed.as_str(), pattern);
            for path in matching {
                assert!(parsed.matches(path), "{pattern} {path}");
            }
            for path in others {
                assert!(!parsed.matches(path), "{pattern} {path}");
            }
        }
    }

    #[test]
    fn malformed_patterns_are_rejected() {
        for pattern in ["", "a", "/a/", "//a", "/a//b", "/a**", "/**/a", "/a*b*", "//**"] {
            assert_matches!(SchemaPathPattern::parse(pattern), Err(Error::Invalid(_)), "{pattern}");
        }
    }
}
