//! The `x509` ACL scheme. An id is a certificate's subject name or a URI that identifies its owner.

/// Returns whether `id` is a URI of the form `scheme://…` or `urn:…`, or a distinguished name: attributes such as
/// `CN=alice` or `1.2.3=#0c01`, separated by `,`, `;` or `+`.
///
/// Other URIs are rejected, because mistakes such as `user:password` and `x509:CN=alice` have the same syntax.
pub(super) fn is_valid(id: &str) -> bool {
    let is_uri = id.split_once("://").is_some_and(|(scheme, rest)| is_word(scheme) && !rest.is_empty())
        || id.split_once(':').is_some_and(|(scheme, rest)| scheme.eq_ignore_ascii_case("urn") && !rest.is_empty());
    is_uri || parts(id).iter().all(|part| part.split_once('=').is_some_and(|(kind, _)| is_attribute_type(kind.trim())))
}

/// Splits a distinguished name at each `,`, `;` or `+` that is neither quoted nor escaped.
fn parts(id: &str) -> Vec<String> {
    let (mut parts, mut quoted, mut escaped) = (vec![String::new()], false, false);
    for c in id.chars() {
        if matches!(c, ',' | ';' | '+') && !quoted && !escaped {
            parts.push(String::new());
            continue;
        }
        quoted ^= c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
        if let Some(part) = parts.last_mut() {
            part.push(c);
        }
    }
    parts
}

fn is_attribute_type(kind: &str) -> bool {
    is_word(kind)
        || (!kind.is_empty()
            && kind.split('.').all(|number| !number.is_empty() && number.bytes().all(|digit| digit.is_ascii_digit())))
}

fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a client could authenticate with a certificate whose URI is a URN, but an ACL that named this
    /// identity was rejected.
    #[test]
    fn urn_is_a_valid_id() {
        for id in ["urn:example:app", "URN:example:app:1"] {
            assert!(is_valid(id), "{id}");
        }
        for id in ["urn:", "alice:secret", "x509:CN=alice"] {
            assert!(!is_valid(id), "{id}");
        }
    }

    #[test]
    fn valid_id_is_a_distinguished_name_or_a_uri() {
        for id in [
            "CN=alice",
            "1.2.840.113549.1.9.1=#16056140622e63,CN=alice,OU=Ops,O=Test Org\\, Inc,ST=Bayern,C=DE",
            "CN=a+UID=b, O=\"Test, Inc\"",
            "spiffe://example.org/app",
        ] {
            assert!(is_valid(id), "{id}");
        }
        for id in ["", "alice", "CN=alice,", "CN=alice,bob", "=alice", "1..2=x", "://x", "spiffe://"] {
            assert!(!is_valid(id), "{id}");
        }
    }
}
