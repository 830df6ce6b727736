//! The DIGEST-MD5 response value, with which each side proves that it knows the password (RFC 2831, section 2.1.2.1).

use std::borrow::Cow;

use md5::{Digest, Md5};

/// The inputs of a DIGEST-MD5 response value, apart from the method.
#[derive(Clone, Copy)]
pub(super) struct DigestMd5Input<'a> {
    pub(super) user: &'a str,
    pub(super) realm: &'a str,
    pub(super) password: &'a [u8],
    pub(super) nonce: &'a str,
    pub(super) cnonce: &'a str,
    /// The authorization identity that the client requests, if any.
    pub(super) authzid: Option<&'a str>,
    pub(super) uri: &'a str,
}

/// The `nc` directive. Always 1, because a nonce is never reused.
pub(super) const NONCE_COUNT: &str = "00000001";

impl DigestMd5Input<'_> {
    /// Computes the client's `response` value.
    pub(super) fn client_response(&self) -> String {
        self.with_method("AUTHENTICATE")
    }

    /// Computes the server's `rspauth` value.
    pub(super) fn server_response(&self) -> String {
        self.with_method("")
    }

    fn with_method(&self, method: &str) -> String {
        let password = String::from_utf8_lossy(self.password);
        let secret = [&latin_1(self.user)[..], &latin_1(self.realm), &latin_1(&password)].join(&b':');
        let mut first = Md5::new_with_prefix(Md5::digest(secret));
        first.update(format!(":{}:{}", self.nonce, self.cnonce));
        if let Some(authzid) = self.authzid {
            first.update(format!(":{authzid}"));
        }
        let first = hex::encode(first.finalize());
        let second = hex::encode(Md5::digest(format!("{method}:{}", self.uri)));
        let all = format!("{first}:{}:{NONCE_COUNT}:{}:auth:{second}", self.nonce, self.cnonce);
        hex::encode(Md5::digest(all))
    }
}

/// Encodes `text` as ISO 8859-1 if all its characters fit, otherwise as UTF-8, as RFC 2831 requires for names and
/// passwords.
fn latin_1(text: &str) -> Cow<'_, [u8]> {
    if text.is_ascii() {
        return Cow::Borrowed(text.as_bytes());
    }
    let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(u32::from(c)).ok()).collect();
    bytes.map_or(Cow::Borrowed(text.as_bytes()), Cow::Owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses the example in RFC 2831, section 4.
    #[test]
    fn responses_match_the_rfc_example() {
        let digest = DigestMd5Input {
            user: "chris",
            realm: "elwood.innosoft.com",
            password: b"secret",
            nonce: "OA6MG9tEQGm2hh",
            cnonce: "OA6MHXh6VqTrRk",
            authzid: None,
            uri: "imap/elwood.innosoft.com",
        };
        assert_eq!(digest.client_response(), "d388dad90d4bbd760a152321f2143af7");
        assert_eq!(digest.server_response(), "ea40f60335c427b5527b84dbabcdfffd");
    }

    #[test]
    fn text_is_latin_1_when_possible() {
        assert_eq!(*latin_1("bob"), *b"bob");
        assert_eq!(*latin_1("é"), [0xe9]);
        assert_eq!(*latin_1("é€"), *"é€".as_bytes());
    }
}
