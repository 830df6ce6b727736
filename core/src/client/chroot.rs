//! Translation between client paths and server paths.
//!
//! Servers know nothing about chroots, so the client translates every request path, returned path and watch event.

use std::borrow::Cow;
use std::sync::Arc;

use crate::wire::path;

use super::Error;

/// An optional prefix that is prepended to all paths.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chroot {
    prefix: Option<Arc<str>>,
}

impl Chroot {
    /// Returns the empty chroot, which exposes the whole tree.
    pub(super) fn root() -> Self {
        Chroot { prefix: None }
    }

    /// Returns a nested chroot at `path`, which is relative to this chroot.
    pub(super) fn nested(&self, path: &str) -> Result<Self, Error> {
        path::validate(path).map_err(|error| Error::invalid(format_args!("the chroot {path:?}: {error}")))?;
        if path == "/" {
            return Ok(self.clone());
        }
        Ok(Chroot { prefix: Some(self.to_server_path(path).into()) })
    }

    /// Returns the prefix, or `None` for the empty chroot.
    pub(super) fn path(&self) -> Option<&str> {
        self.prefix.as_deref()
    }

    /// Converts a client path to a server path by prepending the prefix.
    pub(super) fn to_server_path<'a>(&self, path: &'a str) -> Cow<'a, str> {
        match &self.prefix {
            None => Cow::Borrowed(path),
            Some(prefix) if path == "/" => Cow::Owned(prefix.to_string()),
            Some(prefix) => Cow::Owned(format!("{prefix}{path}")),
        }
    }

    /// Converts a server path to a client path. A path outside the chroot is returned unchanged.
    pub(super) fn to_client_path(&self, path: String) -> String {
        match self.strip_prefix(&path) {
            Some(inside) if inside.len() < path.len() => inside.to_owned(),
            _ => path,
        }
    }

    /// Converts a server path to a client path. Returns `None` for a path outside the chroot.
    pub(super) fn strip_prefix<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some(prefix) = &self.prefix else { return Some(path) };
        match path.strip_prefix(&**prefix)? {
            "" => Some("/"),
            rest => Some(rest).filter(|rest| rest.starts_with('/')),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;

    use super::*;

    #[test]
    fn prefix_is_added_to_client_paths_and_stripped_from_server_paths() {
        let app = Chroot::root().nested("/app").unwrap();
        assert_eq!(app.to_server_path("/a"), "/app/a");
        assert_eq!(app.to_server_path("/"), "/app");
        assert_eq!(app.to_client_path("/app/a".into()), "/a");
        assert_eq!(app.to_client_path("/app".into()), "/");
        assert_eq!(app.to_client_path("/apple".into()), "/apple");
        assert_eq!(
            (app.strip_prefix("/app/a"), app.strip_prefix("/app"), app.strip_prefix("/apple")),
            (Some("/a"), Some("/"), None)
        );
        assert_eq!(Chroot::root().strip_prefix("/a"), Some("/a"));
        assert_eq!(app.nested("/x").unwrap().to_server_path("/y"), "/app/x/y");
        assert_eq!(app.nested("/").unwrap(), app);
    }

    #[test]
    fn empty_chroot_leaves_paths_unchanged() {
        let root = Chroot::root();
        assert_matches!(root.to_server_path("/a"), Cow::Borrowed("/a"));
        assert_eq!(root.to_client_path("/a".into()), "/a");
        assert!(root.nested("relative").is_err());
    }
}
