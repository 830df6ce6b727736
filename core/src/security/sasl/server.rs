//! The server side of DIGEST-MD5: issues a challenge and verifies the response.

use std::collections::BTreeMap;
use std::fmt;

use subtle::ConstantTimeEq;

use super::SaslServiceKind;
use super::digest::{DigestMd5Input, NONCE_COUNT};
use super::directives::{DigestMd5Directives, quoted};
use crate::wire::Secret;

/// The accepted users and their passwords. The `Debug` output shows only the names.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SaslUsers(BTreeMap<String, Secret>);

impl SaslUsers {
    /// Adds a user, or replaces an existing user's password.
    pub fn set(&mut self, user: impl Into<String>, password: impl Into<Secret>) {
        self.0.insert(user.into(), password.into());
    }

    /// Returns whether the user exists.
    pub fn contains(&self, user: &str) -> bool {
        self.0.contains_key(user)
    }

    /// Returns whether the user exists and has this password. The password is compared in constant time.
    pub fn accepts(&self, user: &str, password: &[u8]) -> bool {
        self.0.get(user).is_some_and(|known| known[..].ct_eq(password).into())
    }

    /// Returns whether there are no users.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<U: Into<String>, P: Into<Secret>> FromIterator<(U, P)> for SaslUsers {
    fn from_iter<I: IntoIterator<Item = (U, P)>>(users: I) -> Self {
        SaslUsers(users.into_iter().map(|(user, password)| (user.into(), password.into())).collect())
    }
}

impl fmt::Debug for SaslUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// A single-use DIGEST-MD5 challenge.
#[derive(Debug)]
pub struct DigestMd5Challenge {
    service: SaslServiceKind,
    nonce: String,
}

/// The result of a successful DIGEST-MD5 authentication.
#[derive(Debug, PartialEq, Eq)]
pub struct DigestMd5AuthSuccess {
    /// The authenticated user. Any authorization identity (`authzid`) in the response is ignored.
    pub user: String,
    /// The `rspauth` token to send back, which proves that the server also knows the password.
    pub token: Secret,
}

/// The reason why a DIGEST-MD5 response was rejected. Log it on the server only: sending it to the client would help an
/// attacker to guess credentials.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DigestMd5Error {
    /// The response is malformed or does not match the challenge.
    #[error("invalid response to the challenge ({0})")]
    Malformed(&'static str),
    /// The user does not exist.
    #[error("there is no user `{0}`")]
    UnknownUser(String),
    /// The password is wrong.
    #[error("the password of `{0}` is wrong")]
    WrongPassword(String),
}

impl DigestMd5Challenge {
    /// Creates a challenge. `nonce` must be random and never reused, because an attacker could obtain the response to a
    /// predictable nonce in advance.
    pub fn new(service: SaslServiceKind, nonce: impl Into<String>) -> Self {
        DigestMd5Challenge { service, nonce: nonce.into() }
    }

    /// Returns the challenge token to send to the client.
    pub fn token(&self) -> Secret {
        let (realm, nonce) = (quoted(self.service.realm()), quoted(&self.nonce));
        format!("realm={realm},nonce={nonce},charset=utf-8,algorithm=md5-sess").into()
    }

    /// Verifies the client's response. An unknown user takes as long to reject as a wrong password.
    ///
    /// # Errors
    /// [`DigestMd5Error`] with the reason. The challenge is consumed either way.
    pub fn verify(self, answer: &[u8], users: &SaslUsers) -> Result<DigestMd5AuthSuccess, DigestMd5Error> {
        let directives =
            DigestMd5Directives::parse(answer).map_err(|_| DigestMd5Error::Malformed("cannot parse the directives"))?;
        let required = |key, reason| directives.get(key).ok_or(DigestMd5Error::Malformed(reason));
        let user = required("username", "no username")?;
        let cnonce = required("cnonce", "no cnonce")?;
        let response = required("response", "no response")?;
        let uri = required("digest-uri", "no digest-uri")?;
        self.check(&directives, uri)?;
        let password = users.0.get(user);
        let digest = DigestMd5Input {
            user,
            realm: directives.get("realm").unwrap_or_default(),
            password: password.map_or(b"", |password| password),
            nonce: &self.nonce,
            cnonce,
            authzid: directives.get("authzid"),
            uri,
        };
        let is_valid = bool::from(digest.client_response().as_bytes().ct_eq(response.as_bytes()));
        let token = format!("rspauth={}", digest.server_response()).into();
        match password {
            None => Err(DigestMd5Error::UnknownUser(user.to_owned())),
            Some(_) if !is_valid => Err(DigestMd5Error::WrongPassword(user.to_owned())),
            Some(_) => Ok(DigestMd5AuthSuccess { user: user.to_owned(), token }),
        }
    }

    /// Checks that the response belongs to this challenge and requests only options that were offered.
    fn check(&self, directives: &DigestMd5Directives, uri: &str) -> Result<(), DigestMd5Error> {
        let reason = if directives.get("nonce") != Some(&self.nonce) {
            "wrong nonce"
        } else if directives.get("nc").is_some_and(|count| count != NONCE_COUNT) {
            "wrong nonce-count"
        } else if directives.get("realm") != Some(self.service.realm()) {
            "wrong realm"
        } else if directives.get("qop").is_some_and(|qop| qop != "auth") {
            "qop is not auth"
        } else if !uri.eq_ignore_ascii_case(self.service.uri()) {
            "wrong digest-uri"
        } else {
            return Ok(());
        };
        Err(DigestMd5Error::Malformed(reason))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::super::DigestMd5Credentials;
    use super::*;
    use SaslServiceKind::{Clients, Members};

    fn users() -> SaslUsers {
        [("bob", "secret"), ("é€", "päss\"wörd\\"), ("empty", "")].into_iter().collect()
    }

    #[test]
    fn correct_password_authenticates_both_sides() {
        for service in [Clients, Members] {
            for (user, password) in [("bob", "secret"), ("é€", "päss\"wörd\\"), ("empty", "")] {
                let challenge = DigestMd5Challenge::new(service, "N1");
                let answer =
                    DigestMd5Credentials::new(user, password).respond(service, &challenge.token(), "C1").unwrap();
                let authenticated = challenge.verify(&answer.token, &users()).unwrap();
                assert_eq!(authenticated.user, user);
                assert!(answer.is_confirmed_by(&authenticated.token) && !answer.is_confirmed_by(b"rspauth=00"));
            }
        }
    }

    #[test]
    fn invalid_responses_are_rejected() {
        let verify = |answer: &[u8]| DigestMd5Challenge::new(Clients, "N1").verify(answer, &users());
        for (user, password, service, nonce, expected) in [
            ("bob", "x", Clients, "N1", DigestMd5Error::WrongPassword("bob".into())),
            ("eve", "", Clients, "N1", DigestMd5Error::UnknownUser("eve".into())),
            ("bob", "secret", Clients, "N2", DigestMd5Error::Malformed("wrong nonce")),
            ("bob", "secret", Members, "N1", DigestMd5Error::Malformed("wrong digest-uri")),
        ] {
            let token = DigestMd5Challenge::new(Clients, nonce).token();
            let answer = DigestMd5Credentials::new(user, password).respond(service, &token, "C1").unwrap();
            assert_eq!(verify(&answer.token).unwrap_err(), expected);
        }
        assert!(verify(b"").is_err() && verify(b"username=\"bob\"").is_err());
    }

    /// A client that requests another identity through `authzid` is still authenticated as itself.
    #[test]
    fn authzid_does_not_change_the_identity() {
        let digest = DigestMd5Input {
            user: "bob",
            realm: Clients.realm(),
            password: b"secret",
            nonce: "N1",
            cnonce: "C1",
            authzid: Some("super"),
            uri: Clients.uri(),
        };
        let answer = format!(
            "username=\"bob\",realm=\"zk-sasl-md5\",nonce=\"N1\",nc=00000001,cnonce=\"C1\",\
             digest-uri=\"zookeeper/zk-sasl-md5\",response={},authzid=\"super\"",
            digest.client_response()
        );
        assert_eq!(DigestMd5Challenge::new(Clients, "N1").verify(answer.as_bytes(), &users()).unwrap().user, "bob");
    }

    /// Replays an exchange recorded between the Java client and server of ZooKeeper 3.8.0.
    #[test]
    fn accepts_a_recorded_java_exchange() {
        let nonce = "E2aY43GDU9ifdxSyNhcLfuiZZR84ajIsaZYOI0dz";
        let challenge = DigestMd5Challenge::new(Clients, nonce);
        let issued = format!("realm=\"zk-sasl-md5\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess");
        assert_eq!(*challenge.token(), *issued.as_bytes());
        let answer = format!(
            "charset=utf-8,username=\"bob\",realm=\"zk-sasl-md5\",nonce=\"{nonce}\",nc=00000001,\
             cnonce=\"D3ZjjFNJ71hc18VzmFN1Fm3+A/R1LBxA/cmc3acR\",digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,\
             response=dafd096da6ce23e82966414a4a6d692d,qop=auth,authzid=\"bob\""
        );
        let authenticated = challenge.verify(answer.as_bytes(), &[("bob", "bobsecret")].into_iter().collect()).unwrap();
        assert_eq!(authenticated.user, "bob");
        assert_eq!(*authenticated.token, b"rspauth=b80dafb02ade31c112ff543e93771b2f"[..]);
    }

    #[test]
    fn no_secret_is_printed() {
        let shown = format!("{:?}{:?}", users(), DigestMd5Challenge::new(Clients, "N1").token());
        assert!(shown.contains("bob") && !shown.contains("secret") && !shown.contains("N1"), "{shown}");
    }
}
