//! How a client proves who it is before it asks for anything: the port between the session, which carries tokens, and what makes them.

use std::fmt;
use std::io;
use std::pin::Pin;

use crate::wire::Secret;

/// Makes a new proof for each connection. `{:?}` must not show a secret.
pub(super) trait Login: fmt::Debug + Send + Sync {
    /// Begins a proof for the server at `host`. After an error the client tries again, as after a connection that could not be opened.
    fn begin<'a>(&'a self, host: &'a str) -> Beginning<'a>;
}

pub(super) type Beginning<'a> = Pin<Box<dyn Future<Output = io::Result<Box<dyn Proof>>> + Send + 'a>>;

/// A proof under way.
pub(super) trait Proof: Send {
    /// Takes the server's token, nothing at first, and gives the next of the client's; `None` when the proof is complete. An error says why it
    /// never will be.
    fn answer(&mut self, token: &[u8]) -> Result<Option<Secret>, String>;

    /// Whether an answer without a token is the server's consent now. Else it is a refusal.
    fn awaits_consent(&self) -> bool {
        false
    }
}
