//! Kerberos (GSSAPI) authentication. Gets a service ticket for each connection.

use std::collections::BTreeMap;
use std::io;

use super::login::{ClientSaslExchange, SaslBeginFuture, SaslMechanism};
use crate::nonpoison::Mutex;
use crate::security::kerberos::{GssInitiator, KerberosError};
use crate::security::sasl::{KerberosConfig, SaslServiceKind};
use crate::wire::Secret;

#[derive(Debug)]
pub(crate) struct KerberosMechanism {
    settings: KerberosConfig,
    /// The error of each host whose latest ticket request failed, kept so that retries do not log it repeatedly.
    last_errors: Mutex<BTreeMap<String, KerberosError>>,
}

impl KerberosMechanism {
    pub(crate) fn new(settings: KerberosConfig) -> Self {
        KerberosMechanism { settings, last_errors: Mutex::default() }
    }
}

impl SaslMechanism for KerberosMechanism {
    fn begin<'a>(&'a self, host: &'a str) -> SaslBeginFuture<'a> {
        Box::pin(async move {
            let begun = GssInitiator::begin(&self.settings, SaslServiceKind::Clients, host).await;
            let mut last_errors = self.last_errors.lock();
            let previous = last_errors.remove(host);
            if let Err(error) = &begun {
                if previous.as_ref() != Some(error) {
                    tracing::error!(host, %error, "cannot get a Kerberos ticket for the server");
                }
                last_errors.insert(host.to_owned(), error.clone());
            }
            let (initiator, ticket) = begun.map_err(io::Error::other)?;
            Ok(Box::new(GssapiExchange { initiator, ticket: Some(ticket) }) as Box<dyn ClientSaslExchange>)
        })
    }
}

struct GssapiExchange {
    initiator: GssInitiator,
    /// The initial token. `None` once it has been sent.
    ticket: Option<Secret>,
}

impl ClientSaslExchange for GssapiExchange {
    fn step(&mut self, token: &[u8]) -> Result<Option<Secret>, String> {
        match self.ticket.take() {
            Some(ticket) => Ok(Some(ticket)),
            None if self.initiator.is_done() => Ok(None),
            None => self.initiator.respond(token).map(Some).map_err(|error| error.to_string()),
        }
    }

    fn accepts_null_token(&self) -> bool {
        self.initiator.is_done()
    }
}
