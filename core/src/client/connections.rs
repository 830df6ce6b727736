//! Asks the server of a session about its connections, for the shell.

use std::sync::PoisonError;

use super::Client;
use super::question::ask_on;
use crate::wire::HostPort;

/// Bytes of the answer that are read: enough for a hundred thousand connections.
const ANSWER_BYTES: u64 = 32 << 20;

impl Client {
    /// What the server of this session answers to `cons`, with TLS where the session has it. `None` when it cannot be asked.
    pub(crate) async fn ask_connections(&self) -> Option<String> {
        // By its address: a name may lead to other members too.
        let address = self.status().server?;
        let name = self.handle.shared.host.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let connector = self.handle.settings.builder().open_connector().ok()?;
        let stream =
            connector.open(HostPort { host: address.ip().to_string(), port: address.port() }, &name).await.ok()?;
        String::from_utf8(ask_on(stream, b"cons", ANSWER_BYTES).await.ok()?).ok()
    }
}
