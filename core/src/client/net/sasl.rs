//! SASL DIGEST-MD5 authentication, including nonce generation.

use super::login::{ClientSaslExchange, SaslBeginFuture, SaslMechanism};
use crate::security::sasl::{self, DigestMd5Response, SaslServiceKind};
use crate::wire::Secret;

impl SaslMechanism for sasl::DigestMd5Credentials {
    fn begin<'a>(&'a self, _host: &'a str) -> SaslBeginFuture<'a> {
        Box::pin(async {
            Ok(Box::new(DigestMd5ClientExchange { login: self.clone(), step: DigestMd5ExchangeStage::Begin })
                as Box<dyn ClientSaslExchange>)
        })
    }
}

struct DigestMd5ClientExchange {
    login: sasl::DigestMd5Credentials,
    step: DigestMd5ExchangeStage,
}

/// The stage of the exchange: not started, waiting for the server's challenge, or waiting for its final response.
enum DigestMd5ExchangeStage {
    Begin,
    Challenge,
    Confirmation(DigestMd5Response),
}

impl ClientSaslExchange for DigestMd5ClientExchange {
    fn step(&mut self, token: &[u8]) -> Result<Option<Secret>, String> {
        match &self.step {
            DigestMd5ExchangeStage::Begin => {
                self.step = DigestMd5ExchangeStage::Challenge;
                Ok(Some(Secret::default()))
            }
            DigestMd5ExchangeStage::Challenge => {
                let nonce = nonce().map_err(|error| format!("cannot generate a random nonce: {error}"))?;
                let response =
                    self.login.respond(SaslServiceKind::Clients, token, &nonce).map_err(|error| error.to_string())?;
                let token = response.token.clone();
                self.step = DigestMd5ExchangeStage::Confirmation(response);
                Ok(Some(token))
            }
            DigestMd5ExchangeStage::Confirmation(response) if response.is_confirmed_by(token) => Ok(None),
            DigestMd5ExchangeStage::Confirmation(_) => {
                Err("the server failed to prove that it knows the password; it may be an impostor".to_owned())
            }
        }
    }
}

/// Returns 16 random bytes as hex.
fn nonce() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}
