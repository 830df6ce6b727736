//! Logins by Kerberos: a ticket for each connection.

use std::io;
use std::sync::{Mutex, PoisonError};

use super::login::{Beginning, Login, Proof};
use crate::kerberos::{Initiator, KerberosError};
use crate::sasl::{Kerberos, Service};
use crate::wire::Secret;

#[derive(Debug)]
pub(super) struct Tickets {
    settings: Kerberos,
    /// The client tries again and again, and logs each reason once.
    last_error: Mutex<Option<KerberosError>>,
}

impl Tickets {
    pub(super) fn new(settings: Kerberos) -> Self {
        Tickets { settings, last_error: Mutex::default() }
    }
}

impl Login for Tickets {
    fn begin<'a>(&'a self, host: &'a str) -> Beginning<'a> {
        Box::pin(async move {
            let begun = Initiator::begin(&self.settings, Service::Clients, host).await;
            let mut last_error = self.last_error.lock().unwrap_or_else(PoisonError::into_inner);
            let error = begun.as_ref().err();
            if let Some(error) = error.filter(|_| error != last_error.as_ref()) {
                tracing::error!(host, "{error}");
            }
            *last_error = error.cloned();
            let (initiator, ticket) = begun.map_err(io::Error::other)?;
            Ok(Box::new(Gssapi { initiator, ticket: Some(ticket) }) as Box<dyn Proof>)
        })
    }
}

struct Gssapi {
    initiator: Initiator,
    /// Until it is sent.
    ticket: Option<Secret>,
}

impl Proof for Gssapi {
    fn answer(&mut self, token: &[u8]) -> Result<Option<Secret>, String> {
        match self.ticket.take() {
            Some(ticket) => Ok(Some(ticket)),
            None if self.initiator.is_done() => Ok(None),
            None => self.initiator.answer(token).map(Some).map_err(|error| error.to_string()),
        }
    }

    fn awaits_consent(&self) -> bool {
        self.initiator.is_done()
    }
}
