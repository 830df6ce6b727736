//! Logins by SASL's DIGEST-MD5, with the random numbers that they need.

use std::fmt::Write;

use super::login::{Beginning, Login, Proof};
use crate::sasl::{self, Answer, Service};
use crate::wire::Secret;

impl Login for sasl::Login {
    fn begin<'a>(&'a self, _host: &'a str) -> Beginning<'a> {
        Box::pin(async { Ok(Box::new(DigestMd5 { login: self.clone(), step: Step::Begin }) as Box<dyn Proof>) })
    }
}

struct DigestMd5 {
    login: sasl::Login,
    step: Step,
}

/// What the server is to say next.
enum Step {
    Begin,
    Challenge,
    Confirmation(Answer),
}

impl Proof for DigestMd5 {
    fn answer(&mut self, token: &[u8]) -> Result<Option<Secret>, String> {
        match &self.step {
            Step::Begin => {
                self.step = Step::Challenge;
                Ok(Some(Secret::default()))
            }
            Step::Challenge => {
                let nonce = nonce().map_err(|error| format!("the system gives no random numbers: {error}"))?;
                let answer = self.login.answer(Service::Clients, token, &nonce).map_err(|error| error.to_string())?;
                let token = answer.token.clone();
                self.step = Step::Confirmation(answer);
                Ok(Some(token))
            }
            Step::Confirmation(answer) if answer.is_confirmed_by(token) => Ok(None),
            Step::Confirmation(_) => {
                Err("the server does not know the password itself: it is another than it says".to_owned())
            }
        }
    }
}

/// Sixteen random bytes as text.
fn nonce() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    Ok(bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing into a `String` cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    }))
}
