//! Parses and quotes the directives in DIGEST-MD5 tokens: comma-separated `key=value` or `key="value"` pairs (RFC 2831,
//! section 7.1).

/// Maximum token size in bytes, which is the limit that RFC 2831 sets for a client's response.
const MAX_TOKEN_BYTES: usize = 4096;

/// Error for a token that is too long, is not a list of directives, repeats a key other than `realm`, or declares UTF-8
/// but is not valid UTF-8.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed DIGEST-MD5 token")]
pub(super) struct MalformedDigestMd5Token;

/// The directives of a token, in their original order.
#[derive(Debug)]
pub(super) struct DigestMd5Directives(Vec<(String, String)>);

impl DigestMd5Directives {
    pub(super) fn parse(token: &[u8]) -> Result<Self, MalformedDigestMd5Token> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(MalformedDigestMd5Token);
        }
        // Non-ASCII bytes occur only inside values, so split the token as Latin-1 first and decode the values
        // afterwards.
        let text: String = token.iter().map(|&byte| char::from(byte)).collect();
        let mut directives: Vec<(String, String)> = Vec::new();
        let mut rest = text.as_str();
        loop {
            rest = rest.trim_start_matches([',', ' ', '\t', '\r', '\n']);
            if rest.is_empty() {
                break;
            }
            let (key, after) = rest.split_once('=').ok_or(MalformedDigestMd5Token)?;
            let (value, after) = value(after.trim_start())?;
            let key = key.trim().to_ascii_lowercase();
            // Only `realm` may repeat, because a server can offer several realms.
            if key.is_empty() || (key != "realm" && directives.iter().any(|(named, _)| *named == key)) {
                return Err(MalformedDigestMd5Token);
            }
            directives.push((key, value));
            rest = after;
        }
        let is_utf_8 = directives.iter().any(|(key, value)| key == "charset" && value.eq_ignore_ascii_case("utf-8"));
        if is_utf_8 {
            for (_, value) in &mut directives {
                let bytes = value.chars().map(|c| c as u8).collect();
                *value = String::from_utf8(bytes).map_err(|_| MalformedDigestMd5Token)?;
            }
        }
        Ok(DigestMd5Directives(directives))
    }

    /// Returns the value of the first directive with this key.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.all(key).next()
    }

    pub(super) fn all(&self, key: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(named, _)| named == key).map(|(_, value)| value.as_str())
    }
}

/// Parses the value at the start of `text`, and returns it with the text after the following comma.
fn value(text: &str) -> Result<(String, &str), MalformedDigestMd5Token> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_once(',').unwrap_or((text, ""));
        return Ok((value.trim_end().to_owned(), rest));
    };
    let mut value = String::new();
    let mut chars = quoted.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => {
                let rest = quoted[at + 1..].trim_start();
                return match rest.strip_prefix(',') {
                    Some(rest) => Ok((value, rest)),
                    None if rest.is_empty() => Ok((value, rest)),
                    None => Err(MalformedDigestMd5Token),
                };
            }
            '\\' => value.push(chars.next().ok_or(MalformedDigestMd5Token)?.1),
            c => value.push(c),
        }
    }
    Err(MalformedDigestMd5Token)
}

/// Wraps `value` in double quotes, escaping quotes and backslashes.
pub(super) fn quoted(value: &str) -> String {
    let mut text = String::with_capacity(value.len() + 2);
    text.push('"');
    for c in value.chars() {
        if matches!(c, '"' | '\\') {
            text.push('\\');
        }
        text.push(c);
    }
    text.push('"');
    text
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn values_may_be_quoted_and_realm_may_repeat() {
        let read = DigestMd5Directives::parse(br#"realm="a,b", Realm="c\"d" ,nonce=x=y , qop = auth"#).unwrap();
        assert_eq!(read.all("realm").collect::<Vec<_>>(), ["a,b", "c\"d"]);
        assert_eq!((read.get("nonce"), read.get("qop"), read.get("uri")), (Some("x=y"), Some("auth"), None));
        for bad in [&b"realm"[..], b"a=\"b", b"a=\"b\"c", b"=b", b"a=1,a=2", b"a=\"\\", b"charset=utf-8,a=\xff"] {
            assert!(DigestMd5Directives::parse(bad).is_err(), "{bad:?}");
        }
        assert!(DigestMd5Directives::parse(&[b','; MAX_TOKEN_BYTES + 1]).is_err());
    }

    #[test]
    fn charset_applies_to_all_values() {
        let latin = DigestMd5Directives::parse(b"username=\"\xe9\"").unwrap();
        let utf_8 = DigestMd5Directives::parse("username=\"é\",charset=utf-8".as_bytes()).unwrap();
        assert_eq!((latin.get("username"), utf_8.get("username")), (Some("é"), Some("é")));
    }

    proptest! {
        #[test]
        fn quoted_values_round_trip(value in ".{0,40}") {
            let token = format!("charset=utf-8,username={},qop=auth", quoted(&value));
            let read = DigestMd5Directives::parse(token.as_bytes()).unwrap();
            prop_assert_eq!(read.get("username"), Some(value.as_str()));
            prop_assert_eq!(read.get("qop"), Some("auth"));
        }

        #[test]
        fn parse_never_panics(token in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = DigestMd5Directives::parse(&token);
        }
    }
}
