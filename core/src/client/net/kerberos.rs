//! Kerberos (GSSAPI) authentication. Gets a service ticket for each connection.

use std::io;
use std::sync::{Mutex, PoisonError};

use super::login::{SaslBeginFuture, SaslExchange, SaslMechanism};
use crate::security::kerberos::{GssInitiator, KerberosError};
use crate::security::sasl::{KerberosConfig, SaslServiceKind};
use crate::wire::Secret;

#[derive(Debug)]
pub(crate) struct KerberosMechanism {
    settings: KerberosConfig,
    /// The error of the latest attempt to get a ticket, kept so that retries do not log the same error repeatedly.
    last_error: Mutex<Option<KerberosError>>,
}

impl KerberosMechanism {
    pub(crate) fn new(settings: KerberosConfig) -> Self {
        KerberosMechanism { settings, last_error: Mutex::default() }
    }
}

impl SaslMechanism for KerberosMechanism {
    fn begin<'a>(&'a self, host: &'a str) -> SaslBeginFuture<'a> {
        Box::pin(async move {
            let begun = GssInitiator::begin(&self.settings, SaslServiceKind::Clients, host).await;
            let mut last_error = self.last_error.lock().unwrap_or_else(PoisonError::into_inner);
            let error = begun.as_ref().err();
            if let Some(error) = error.filter(|_| error != last_error.as_ref()) {
                tracing::error!(host, %error, "cannot get a Kerberos ticket for the server");
            }
            *last_error = error.cloned();
            let (initiator, ticket) = begun.map_err(io::Error::other)?;
            Ok(Box::new(GssapiExchange { initiator, ticket: Some(ticket) }) as Box<dyn SaslExchange>)
        })
    }
}

struct GssapiExchange {
    initiator: GssInitiator,
    /// The initial token. `None` once it has been sent.
    ticket: Option<Secret>,
}

impl SaslExchange for GssapiExchange {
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
