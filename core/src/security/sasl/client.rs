//! The client side of DIGEST-MD5: responds to a challenge, and verifies that the server also knows the password.

use std::fmt;

use subtle::ConstantTimeEq;

use super::SaslServiceKind;
use super::digest::{DigestMd5Input, NONCE_COUNT};
use super::directives::{DigestMd5Directives, quoted};
use crate::wire::Secret;

/// A user name and password for SASL DIGEST-MD5. The `Debug` output omits the password.
///
/// ```
/// use menagerie_core::security::sasl::DigestMd5Credentials;
/// let login = DigestMd5Credentials::new("app", "secret");
/// assert_eq!(format!("{login:?}"), r#"DigestMd5Credentials { user: "app", .. }"#);
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct DigestMd5Credentials {
    user: String,
    password: Secret,
}

/// Error for a server challenge that is malformed or uses unsupported options.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the server's SASL challenge is not DIGEST-MD5 with qop `auth`: the JAAS files of both sides must use the \
     same login module"
)]
pub struct BadSaslChallenge;

/// The client's response to a DIGEST-MD5 challenge.
#[derive(Clone)]
pub struct DigestMd5Response {
    /// The token to send to the server.
    pub token: Secret,
    /// The `rspauth` value that a server that knows the password returns.
    expected: String,
}

impl DigestMd5Credentials {
    /// Creates credentials from a user name and a password.
    pub fn new(user: impl Into<String>, password: impl Into<Secret>) -> Self {
        DigestMd5Credentials { user: user.into(), password: password.into() }
    }

    /// Returns the user name.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Computes the response to a challenge from `service`.
    ///
    /// `cnonce` must be random and unique for each call. That prevents a malicious server from attacking the password
    /// with precomputed digests.
    ///
    /// # Errors
    /// [`BadSaslChallenge`] if the challenge is malformed, or does not offer `md5-sess` with qop `auth`.
    #[doc(hidden)]
    pub fn respond(
        &self,
        service: SaslServiceKind,
        challenge: &[u8],
        cnonce: &str,
    ) -> Result<DigestMd5Response, BadSaslChallenge> {
        let directives = DigestMd5Directives::parse(challenge).map_err(|_| BadSaslChallenge)?;
        let nonce = directives.get("nonce").ok_or(BadSaslChallenge)?;
        let offers_auth =
            directives.get("qop").is_none_or(|offered| offered.split(',').any(|qop| qop.trim() == "auth"));
        if !offers_auth || directives.get("algorithm") != Some("md5-sess") {
            return Err(BadSaslChallenge);
        }
        let realm = directives.get("realm").unwrap_or_default();
        let digest = DigestMd5Input {
            user: &self.user,
            realm,
            password: &self.password,
            nonce,
            cnonce,
            authzid: None,
            uri: service.uri(),
        };
        let token = format!(
            "charset=utf-8,username={},realm={},nonce={},nc={NONCE_COUNT},cnonce={},digest-uri={},response={},qop=auth",
            quoted(&self.user),
            quoted(realm),
            quoted(nonce),
            quoted(cnonce),
            quoted(service.uri()),
            digest.client_response(),
        );
        Ok(DigestMd5Response { token: token.into(), expected: digest.server_response() })
    }
}

impl DigestMd5Response {
    /// Returns whether the server's final token proves that the server knows the password.
    pub fn is_confirmed_by(&self, token: &[u8]) -> bool {
        let directives = DigestMd5Directives::parse(token).ok();
        let proof = directives.as_ref().and_then(|directives| directives.get("rspauth")).unwrap_or_default();
        proof.as_bytes().ct_eq(self.expected.as_bytes()).into()
    }
}

impl fmt::Debug for DigestMd5Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DigestMd5Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

impl fmt::Debug for DigestMd5Response {
    /// Omits the token, which would allow an offline attack on the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DigestMd5Response").finish_non_exhaustive()
    }
}
