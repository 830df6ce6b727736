//! Traits between the session, which transports SASL tokens, and the mechanisms that produce them.

use std::fmt;
use std::io;
use std::pin::Pin;

use crate::wire::Secret;

/// A SASL mechanism, which starts a new exchange for each connection. Its `Debug` output must not contain secrets.
pub(crate) trait SaslMechanism: fmt::Debug + Send + Sync {
    /// Starts an exchange with the server at `host`. The client treats an error like a failed connection attempt and
    /// retries.
    fn begin<'a>(&'a self, host: &'a str) -> SaslBeginFuture<'a>;
}

pub(crate) type SaslBeginFuture<'a> =
    Pin<Box<dyn Future<Output = io::Result<Box<dyn ClientSaslExchange>>> + Send + 'a>>;

/// The client side of a SASL exchange in progress.
pub(crate) trait ClientSaslExchange: Send {
    /// Processes the server's token (empty on the first call) and returns the client's next token, or `None` when the
    /// exchange is complete. An error is permanent.
    fn step(&mut self, token: &[u8]) -> Result<Option<Secret>, String>;

    /// Returns whether a reply without a token means success at this step. Otherwise it means rejection.
    fn accepts_null_token(&self) -> bool {
        false
    }
}
