//! Sends `cons` to the session's server on behalf of the shell.

use crate::client::Client;
use crate::four_letter;
use crate::wire::HostPort;

/// Limit on the size of a `cons` response. Enough for 100,000 connections.
const MAX_RESPONSE_BYTES: u64 = 32 << 20;

impl Client {
    /// Returns the `cons` output of the session's server, or `None` if the query fails. Uses TLS if the session does.
    ///
    /// Of a response above 32 MiB, returns the complete lines within that limit and logs a warning.
    #[doc(hidden)]
    pub async fn query_cons(&self) -> Option<String> {
        // Connect by IP address, because the host name may also resolve to other members.
        let address = self.status().server?;
        let name = self.shared().host.lock().clone();
        let connector = &self.inner.connector;
        let stream =
            connector.open(HostPort { host: address.ip().to_string(), port: address.port() }, &name).await.ok()?;
        four_letter::send_with_limit(stream, address, "cons", MAX_RESPONSE_BYTES).await.ok()
    }
}
