//! The side that connects: it answers a challenge, and sees that the server knows the password too.

use std::fmt;

use subtle::ConstantTimeEq;

use super::Service;
use super::checksum::{Checksum, NONCE_COUNT};
use super::directives::{Directives, quoted};
use crate::wire::Secret;

/// A user and its password, to prove by SASL. `{:?}` shows the user only.
///
/// ```
/// use menagerie_core::sasl::Login;
/// let login = Login::new("app", "secret");
/// assert_eq!(format!("{login:?}"), r#"Login { user: "app", .. }"#);
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    user: String,
    password: Secret,
}

/// A server's token that asks for nothing that can be answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the server's SASL challenge is not one of DIGEST-MD5 with `auth`: the JAAS files of both ends must name the same login module"
)]
pub struct BadChallenge;

/// An answer to a challenge.
#[derive(Clone)]
pub struct Answer {
    /// What to send.
    pub token: Secret,
    /// What a server answers with that knows the password.
    expected: String,
}

impl Login {
    /// A user and its password.
    pub fn new(user: impl Into<String>, password: impl Into<Secret>) -> Self {
        Login { user: user.into(), password: password.into() }
    }

    /// Who logs in.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Answers a challenge of `service`. `cnonce` must be random, and another one each time: what cannot be foreseen keeps a false server from
    /// trying out passwords that it has worked out before.
    ///
    /// # Errors
    /// [`BadChallenge`] when there is nothing to answer.
    pub fn answer(&self, service: Service, challenge: &[u8], cnonce: &str) -> Result<Answer, BadChallenge> {
        let asked = Directives::parse(challenge).map_err(|_| BadChallenge)?;
        let nonce = asked.get("nonce").ok_or(BadChallenge)?;
        let offers_auth = asked.get("qop").is_none_or(|offered| offered.split(',').any(|qop| qop.trim() == "auth"));
        if !offers_auth || asked.get("algorithm") != Some("md5-sess") {
            return Err(BadChallenge);
        }
        let realm = asked.get("realm").unwrap_or_default();
        let checksum = Checksum {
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
            checksum.of_client(),
        );
        Ok(Answer { token: token.into(), expected: checksum.of_server() })
    }
}

impl Answer {
    /// Whether the server's last token shows that it knows the password.
    pub fn is_confirmed_by(&self, token: &[u8]) -> bool {
        let said = Directives::parse(token).ok();
        let proof = said.as_ref().and_then(|said| said.get("rspauth")).unwrap_or_default();
        proof.as_bytes().ct_eq(self.expected.as_bytes()).into()
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

impl fmt::Debug for Answer {
    /// Not what it says: whoever has it can try out passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answer").finish_non_exhaustive()
    }
}
