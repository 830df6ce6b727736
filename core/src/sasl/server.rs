//! The side that is connected to: it asks, and judges the answer.

use std::collections::BTreeMap;
use std::fmt;

use subtle::ConstantTimeEq;

use super::Service;
use super::checksum::{Checksum, NONCE_COUNT};
use super::directives::{Directives, quoted};
use crate::wire::Secret;

/// Who may log in, with the passwords. `{:?}` shows the names only.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Users(BTreeMap<String, Secret>);

impl Users {
    /// Adds a user, or gives one another password.
    pub fn set(&mut self, user: impl Into<String>, password: impl Into<Secret>) {
        self.0.insert(user.into(), password.into());
    }

    /// Whether there is this user.
    pub fn contains(&self, user: &str) -> bool {
        self.0.contains_key(user)
    }

    /// Whether there is this user, with this password. How long it takes does not tell how much of the password was right.
    pub fn accepts(&self, user: &str, password: &[u8]) -> bool {
        self.0.get(user).is_some_and(|known| known[..].ct_eq(password).into())
    }

    /// Whether there is nobody.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<U: Into<String>, P: Into<Secret>> FromIterator<(U, P)> for Users {
    fn from_iter<I: IntoIterator<Item = (U, P)>>(users: I) -> Self {
        Users(users.into_iter().map(|(user, password)| (user.into(), password.into())).collect())
    }
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// A question that only who knows a password can answer, once.
#[derive(Debug)]
pub struct Challenge {
    service: Service,
    nonce: String,
}

/// Who has answered rightly.
#[derive(Debug, PartialEq, Eq)]
pub struct Proved {
    /// The user whose password it was, whatever other name the answer asked for.
    pub user: String,
    /// What to answer with: it shows that this side knows the password too.
    pub token: Secret,
}

/// Why an answer is none. For the log of whoever asked, and not for who answered: that would help to guess.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// It is not the answer to this question.
    #[error("it is no answer to the challenge ({0})")]
    Malformed(&'static str),
    /// There is no such user.
    #[error("there is no user `{0}`")]
    UnknownUser(String),
    /// The password is another one.
    #[error("the password of `{0}` is wrong")]
    WrongPassword(String),
}

impl Challenge {
    /// A question with this nonce, which must be random and never the same again: who could foresee it could have the answer made
    /// beforehand.
    pub fn new(service: Service, nonce: impl Into<String>) -> Self {
        Challenge { service, nonce: nonce.into() }
    }

    /// What to ask with.
    pub fn token(&self) -> Secret {
        let (realm, nonce) = (quoted(self.service.realm()), quoted(&self.nonce));
        format!("realm={realm},nonce={nonce},charset=utf-8,algorithm=md5-sess").into()
    }

    /// Judges the answer. It takes as long for a user that there is not as for a wrong password.
    ///
    /// # Errors
    /// [`Refused`]. The question is used up in any case.
    pub fn verify(self, answer: &[u8], users: &Users) -> Result<Proved, Refused> {
        let said = Directives::parse(answer).map_err(|_| Refused::Malformed("no directives"))?;
        let required = |key, what| said.get(key).ok_or(Refused::Malformed(what));
        let user = required("username", "no username")?;
        let cnonce = required("cnonce", "no cnonce")?;
        let response = required("response", "no response")?;
        let uri = required("digest-uri", "no digest-uri")?;
        self.check(&said, uri)?;
        let password = users.0.get(user);
        let checksum = Checksum {
            user,
            realm: said.get("realm").unwrap_or_default(),
            password: password.map_or(b"", |password| password),
            nonce: &self.nonce,
            cnonce,
            authzid: said.get("authzid"),
            uri,
        };
        let is_right = bool::from(checksum.of_client().as_bytes().ct_eq(response.as_bytes()));
        let token = format!("rspauth={}", checksum.of_server()).into();
        match password {
            None => Err(Refused::UnknownUser(user.to_owned())),
            Some(_) if !is_right => Err(Refused::WrongPassword(user.to_owned())),
            Some(_) => Ok(Proved { user: user.to_owned(), token }),
        }
    }

    /// Whether it is the answer to this question, and asks for nothing that is not offered.
    fn check(&self, said: &Directives, uri: &str) -> Result<(), Refused> {
        let wrong = if said.get("nonce") != Some(&self.nonce) {
            "another nonce"
        } else if said.get("nc").is_some_and(|count| count != NONCE_COUNT) {
            "another nonce-count"
        } else if said.get("realm") != Some(self.service.realm()) {
            "another realm"
        } else if said.get("qop").is_some_and(|qop| qop != "auth") {
            "another qop than auth"
        } else if !uri.eq_ignore_ascii_case(self.service.uri()) {
            "another digest-uri"
        } else {
            return Ok(());
        };
        Err(Refused::Malformed(wrong))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::super::Login;
    use super::*;

    fn users() -> Users {
        [("bob", "secret"), ("é€", "päss\"wörd\\"), ("empty", "")].into_iter().collect()
    }

    #[test]
    fn who_knows_the_password_is_known_and_so_is_the_server() {
        for service in [Service::Clients, Service::Members] {
            for (user, password) in [("bob", "secret"), ("é€", "päss\"wörd\\"), ("empty", "")] {
                let challenge = Challenge::new(service, "N1");
                let answer = Login::new(user, password).answer(service, &challenge.token(), "C1").unwrap();
                let proved = challenge.verify(&answer.token, &users()).unwrap();
                assert_eq!(proved.user, user);
                assert!(answer.is_confirmed_by(&proved.token) && !answer.is_confirmed_by(b"rspauth=00"));
            }
        }
    }

    #[test]
    fn nobody_else_is() {
        let judged = |login: Login, service, nonce| {
            let asked = Challenge::new(Service::Clients, "N1");
            let answer = login.answer(service, &Challenge::new(Service::Clients, nonce).token(), "C1").unwrap();
            asked.verify(&answer.token, &users()).unwrap_err()
        };
        let bob = || Login::new("bob", "secret");
        assert_eq!(judged(Login::new("bob", "x"), Service::Clients, "N1"), Refused::WrongPassword("bob".into()));
        assert_eq!(judged(Login::new("eve", ""), Service::Clients, "N1"), Refused::UnknownUser("eve".into()));
        assert_eq!(judged(bob(), Service::Clients, "N2"), Refused::Malformed("another nonce"));
        assert_eq!(judged(bob(), Service::Members, "N1"), Refused::Malformed("another digest-uri"));
        let verify = |answer: &[u8]| Challenge::new(Service::Clients, "N1").verify(answer, &users());
        assert!(verify(b"").is_err() && verify(b"username=\"bob\"").is_err());
    }

    /// Who asks to be somebody else is still who it is.
    #[test]
    fn the_identity_is_whose_password_it_was() {
        let checksum = Checksum {
            user: "bob",
            realm: Service::Clients.realm(),
            password: b"secret",
            nonce: "N1",
            cnonce: "C1",
            authzid: Some("super"),
            uri: Service::Clients.uri(),
        };
        let answer = format!(
            "username=\"bob\",realm=\"zk-sasl-md5\",nonce=\"N1\",nc=00000001,cnonce=\"C1\",digest-uri=\"zookeeper/zk-sasl-md5\",\
             response={},authzid=\"super\"",
            checksum.of_client()
        );
        assert_eq!(Challenge::new(Service::Clients, "N1").verify(answer.as_bytes(), &users()).unwrap().user, "bob");
    }

    /// What a Java client of 3.8.0 and its server said to each other.
    #[test]
    fn the_recorded_exchange() {
        let nonce = "E2aY43GDU9ifdxSyNhcLfuiZZR84ajIsaZYOI0dz";
        let challenge = Challenge::new(Service::Clients, nonce);
        let asked = format!("realm=\"zk-sasl-md5\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess");
        assert_eq!(*challenge.token(), *asked.as_bytes());
        let answer = format!(
            "charset=utf-8,username=\"bob\",realm=\"zk-sasl-md5\",nonce=\"{nonce}\",nc=00000001,\
             cnonce=\"D3ZjjFNJ71hc18VzmFN1Fm3+A/R1LBxA/cmc3acR\",digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,\
             response=dafd096da6ce23e82966414a4a6d692d,qop=auth,authzid=\"bob\""
        );
        let proved = challenge.verify(answer.as_bytes(), &[("bob", "bobsecret")].into_iter().collect()).unwrap();
        assert_eq!((proved.user.as_str(), &*proved.token), ("bob", &b"rspauth=b80dafb02ade31c112ff543e93771b2f"[..]));
    }

    #[test]
    fn no_secret_is_printed() {
        let shown = format!("{:?}{:?}", users(), Challenge::new(Service::Clients, "N1").token());
        assert!(shown.contains("bob") && !shown.contains("secret") && !shown.contains("N1"), "{shown}");
    }
}
