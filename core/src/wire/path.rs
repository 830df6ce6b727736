//! Validation and manipulation of znode paths.

/// The built-in znodes, which clients cannot delete.
pub const UNDELETABLE: [&str; 4] = ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"];

/// The reason why a znode path is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PathError {
    /// The path is empty.
    #[error("a path cannot be empty")]
    Empty,
    /// The path does not start with `/`.
    #[error("a path must start with /")]
    NotAbsolute,
    /// The path ends with `/` and is not the root.
    #[error("a path must not end with /")]
    TrailingSlash,
    /// The path contains two consecutive slashes.
    #[error("a path must not contain an empty component (//)")]
    EmptyComponent,
    /// The path has a `.` or `..` component.
    #[error("a path must not contain a . or .. component")]
    RelativeComponent,
    /// The path contains a forbidden character.
    #[error("a path must not contain the character U+{0:04X}")]
    BadCharacter(
        /// The character's code point.
        u32,
    ),
}

/// Validates a znode path with the rules that the server applies to writes.
///
/// # Errors
/// Returns a [`PathError`] for the first rule that the path violates.
pub fn validate(path: &str) -> Result<(), PathError> {
    if path.is_empty() {
        return Err(PathError::Empty);
    }
    let Some(below_root) = path.strip_prefix('/') else {
        return Err(PathError::NotAbsolute);
    };
    if below_root.is_empty() {
        return Ok(());
    }
    if below_root.ends_with('/') {
        return Err(PathError::TrailingSlash);
    }
    if is_simple_ascii_path(path.as_bytes()) {
        return Ok(());
    }
    for component in below_root.split('/') {
        match component {
            "" => return Err(PathError::EmptyComponent),
            "." | ".." => return Err(PathError::RelativeComponent),
            _ => {}
        }
    }
    match path.chars().find(|c| is_forbidden(*c)) {
        Some(character) => Err(PathError::BadCharacter(character as u32)),
        None => Ok(()),
    }
}

/// Returns the path of the parent. The parent of the root is the root. `path` must contain a `/`.
pub fn parent(path: &str) -> &str {
    match split(path) {
        None | Some(("", _)) => "/",
        Some((parent, _)) => parent,
    }
}

/// Splits `path` at its last `/`. Uses a simple byte scan, because names are too short to repay the setup cost of an
/// optimized search.
#[inline]
pub(crate) fn split(path: &str) -> Option<(&str, &str)> {
    let slash = path.bytes().rposition(|byte| byte == b'/')?;
    Some((&path[..slash], &path[slash + 1..]))
}

/// Iterates over `path` and its ancestors, ending with the root.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| (*path != "/").then(|| parent(path)))
}

/// Returns the last component of `path`, which is empty for the root.
pub fn name(path: &str) -> &str {
    split(path).map_or(path, |(_, name)| name)
}

/// Returns the path of `child` under `parent`.
pub fn join(parent: &str, child: &str) -> String {
    if parent == "/" { format!("/{child}") } else { format!("{parent}/{child}") }
}

/// Fast path for validation. Returns whether all bytes after the first are printable ASCII and no slash is followed by
/// a slash or a dot. The loop is branchless so that it can be vectorized.
fn is_simple_ascii_path(path: &[u8]) -> bool {
    path.iter().zip(&path[1..]).fold(true, |plain, (before, byte)| {
        plain & matches!(byte, 0x20..0x7f) & !((*before == b'/') & matches!(byte, b'.' | b'/'))
    })
}

/// Returns whether ZooKeeper forbids the character in paths. It checks UTF-16 code units and forbids surrogates, which
/// rules out every character outside the Basic Multilingual Plane.
fn is_forbidden(character: char) -> bool {
    matches!(u32::from(character), 0..=0x1f | 0x7f..=0x9f | 0xd800..=0xf8ff | 0xfff0..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validate_accepts_valid_and_rejects_invalid_paths() {
        for good in ["/", "/a", "/a/b", "/...", "/a b", "/ä", "/.a", "/zookeeper/config"] {
            assert_eq!(validate(good), Ok(()), "{good}");
        }
        assert_eq!(validate(""), Err(PathError::Empty));
        assert_eq!(validate("a"), Err(PathError::NotAbsolute));
        assert_eq!(validate("/a/"), Err(PathError::TrailingSlash));
        assert_eq!(validate("//a"), Err(PathError::EmptyComponent));
        assert_eq!(validate("/a/./b"), Err(PathError::RelativeComponent));
        assert_eq!(validate("/.."), Err(PathError::RelativeComponent));
        for bad in ['\0', '\u{1f}', '\u{7f}', '\u{9f}', '\u{e000}', '\u{f8ff}', '\u{fff0}', '😀'] {
            assert_eq!(validate(&format!("/a{bad}")), Err(PathError::BadCharacter(bad as u32)));
        }
    }

    #[test]
    fn paths_are_split_and_joined() {
        assert_eq!((parent("/a/b"), name("/a/b")), ("/a", "b"));
        assert_eq!((parent("/a"), name("/a")), ("/", "a"));
        assert_eq!((parent("/"), name("/")), ("/", ""));
        assert_eq!(ancestors("/a/b").collect::<Vec<_>>(), ["/a/b", "/a", "/"]);
        assert_eq!(ancestors("/").collect::<Vec<_>>(), ["/"]);
        assert_eq!((join("/", "a"), join("/a", "b")), ("/a".into(), "/a/b".into()));
    }
}
