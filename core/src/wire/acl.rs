//! Parses ACLs in the text form of `zkCli.sh`: `world:anyone:r,digest:bob:<hash>:cdrwa`.

use super::{Acl, Perms};

/// Parses a comma-separated ACL, and rejects entries without permissions.
///
/// In each entry the scheme ends at the first colon and the permissions start after the last, so an id may contain
/// colons.
pub fn parse(text: &str) -> Result<Vec<Acl>, String> {
    let entries: Vec<_> = text.split(',').map(entry).collect::<Result<_, _>>()?;
    match entries.iter().find(|acl| acl.perms == Perms::default()) {
        Some(empty) => Err(format!("`{empty}` grants no permissions: add letters from cdrwa at its end")),
        None => Ok(entries),
    }
}

/// Parses one ACL entry. An empty permission set is accepted, because existing znodes can have one.
pub fn entry(text: &str) -> Result<Acl, String> {
    let syntax_error = || format!("`{text}` is not scheme:id:permissions, such as world:anyone:cdrwa");
    let (scheme, rest) = text.split_once(':').ok_or_else(syntax_error)?;
    let (id, letters) = rest.rsplit_once(':').ok_or_else(syntax_error)?;
    let perms = Perms::parse(letters).ok_or_else(|| {
        format!(
            "invalid permissions `{letters}`: use c (create), d (delete), r (read), w (write) and a \
             (admin), such as cdrwa"
        )
    })?;
    Ok(Acl::new(perms, scheme, id))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    #[test]
    fn parses_acl_lists() {
        let acl = parse("world:anyone:r,digest:bob:abc=:cdrwa,auth::rw").unwrap();
        let expected = [
            Acl::new(Perms::READ, "world", "anyone"),
            Acl::new(Perms::ALL, "digest", "bob:abc="),
            Acl::new(Perms::READ.union(Perms::WRITE), "auth", ""),
        ];
        assert_eq!(acl, expected);
    }

    #[test]
    fn rejects_malformed_acls() {
        for bad in ["", "world", "world:anyone", "world:anyone:x", "world:anyone:", "world:anyone:r,"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
