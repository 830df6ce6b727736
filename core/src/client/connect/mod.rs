//! Opening and resuming sessions.

pub(crate) mod missing_chroot;

use std::sync::Arc;

use crate::client::error::ClientErrorCause;
use crate::client::handle::ClientRequestSettings;
use crate::client::net::connect_string;
use crate::client::net::connector::ServerConnector;
use crate::client::session::SessionConfig;
use crate::client::settings::SessionConfigTemplate;
use crate::client::task::chain::CrossSessionClientState;
use crate::client::task::executor::ClientTaskSpawner;
use crate::client::task::shared::UnstartedSession;
use crate::client::task::transport::{self, SessionRenewalPolicy};
use crate::client::{Client, ClientBuilder, Error, SessionCredentials, SessionState};

#[cfg(feature = "tls")]
use crate::security::tls::ReloadingTlsConnector;

impl Client {
    /// Connects to the servers in a connect string, such as `h1:2181,h2:2181/chroot`, and waits for a session. Use
    /// [`Client::builder`] for non-default settings.
    ///
    /// # Errors
    /// Fails immediately with [`Error::is_refused`] if every host refuses the connection or cannot be resolved, and
    /// with [`Error::is_timeout`] if no session is established in time. Also fails if the connect string is invalid.
    pub async fn connect(connect_string: impl AsRef<str>) -> Result<Client, Error> {
        Client::builder().hosts(connect_string).connect().await
    }

    /// Resumes a session from the credentials that [`Client::session`] returned, possibly in another process. See
    /// [`ClientBuilder::resume`].
    ///
    /// The session keeps its ephemeral znodes, but watches must be set again.
    ///
    /// # Errors
    /// As for [`Client::connect`], except that refused connections are retried until the timeout. Also fails with
    /// [`Error::is_session_expired`] if the session has expired.
    pub async fn resume(connect_string: impl AsRef<str>, session: SessionCredentials) -> Result<Client, Error> {
        Client::builder().hosts(connect_string).resume(session).connect().await
    }

    /// Returns a builder for a client with custom settings.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::new()
    }
}

impl ClientBuilder {
    /// Connects and waits until the session is established.
    ///
    /// # Errors
    /// - [`Error::is_refused`] as soon as every host has refused the connection, unless the client is resuming a
    ///   session or is set to [wait for servers](Self::wait_for_servers).
    /// - [`Error::is_timeout`] if no session is established in time.
    /// - [`Error::is_session_expired`] if the session to resume has expired.
    /// - [`Error::is_auth_failed`] if SASL authentication fails. `connect` does not wait for the server to accept
    ///   credentials from [`auth`](Self::auth), so their rejection may only fail the first call.
    /// - Any error of [`ClientBuilder::connect_lazily`].
    ///
    /// # Cancel safety
    /// Dropping the future closes the session, as does an error. A session to resume is left untouched if no server has
    /// accepted it yet.
    pub async fn connect(self) -> Result<Client, Error> {
        let wait = self.connect_timeout.unwrap_or(self.session_timeout);
        // If there is a session to resume, the servers are known to exist, so retry refused connections.
        let should_wait = self.waits_for_servers || self.resume.is_some();
        let renewal =
            if self.resume.is_some() { SessionRenewalPolicy::OnceConnected } else { SessionRenewalPolicy::Always };
        let client = self.start(renewal)?;
        let mut states = client.states();
        let session = async {
            tokio::select! {
                biased;
                state = states.wait_for(SessionState::is_connected) => match state {
                    state if state.is_connected() => Ok(()),
                    ended => Err(ClientErrorCause::from_final_state(ended)),
                },
                reason = client.all_hosts_refused(), if !should_wait => Err(ClientErrorCause::Refused(Box::new(reason))),
            }
        };
        let outcome = tokio::time::timeout(wait, session).await;
        outcome
            .unwrap_or_else(|_elapsed| {
                Err(ClientErrorCause::Timeout { reason: client.unavailable_reason().map(Box::new) })
            })
            .map_err(Error::new)?;
        Ok(client)
    }

    /// Sends `srvr` to each host in turn, without opening a session, and returns each host's response or error.
    #[doc(hidden)]
    pub async fn query_srvr(
        &self,
        timeout: std::time::Duration,
    ) -> Result<Vec<(crate::wire::HostPort, std::io::Result<String>)>, Error> {
        let (connector, mut responses) = (self.build_connector()?, Vec::new());
        for host in connect_string::parse(&self.hosts)?.0 {
            let query = crate::client::net::probe::query(connector.clone(), host.clone(), "srvr");
            let response = tokio::time::timeout(timeout, query).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
            responses.push((host, response));
        }
        Ok(responses)
    }

    /// Returns the hosts of the connect string, and whether connections to them use TLS.
    #[doc(hidden)]
    pub fn targets(&self) -> Result<(Vec<crate::wire::HostPort>, bool), Error> {
        #[cfg(feature = "tls")]
        let uses_tls = self.tls.is_some();
        #[cfg(not(feature = "tls"))]
        let uses_tls = false;
        Ok((connect_string::parse(&self.hosts)?.0, uses_tls))
    }

    /// Builds the connector, loading the TLS certificates if TLS is enabled.
    #[cfg_attr(
        not(feature = "tls"),
        expect(clippy::unnecessary_wraps, reason = "only loading the TLS configuration can fail")
    )]
    fn build_connector(&self) -> Result<ServerConnector, Error> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            let tls = Some(ReloadingTlsConnector::new(tls).map_err(Error::invalid)?);
            return Ok(ServerConnector { tls, ..self.connector.clone() });
        }
        Ok(self.connector.clone())
    }

    /// Returns a client immediately and connects in the background. Calls stay queued, with no time limit, until a
    /// session is established.
    ///
    /// # Errors
    /// Fails if the connect string is invalid, the certificates cannot be loaded, there is no current tokio runtime, or
    /// the [dedicated thread](Self::dedicated_thread) cannot be spawned.
    pub fn connect_lazily(self) -> Result<Client, Error> {
        self.start(SessionRenewalPolicy::Always)
    }

    /// Spawns the session task and returns the client. `renewal` decides whether a new session follows if the first one
    /// expires. It is ignored for a single-session client.
    fn start(self, renewal: SessionRenewalPolicy) -> Result<Client, Error> {
        let (hosts, chroot) = connect_string::parse(&self.hosts)?;
        // All sessions share this connector, so starting a new session after an expiry cannot fail to load the
        // certificates.
        let connector = self.build_connector()?;
        let executor = ClientTaskSpawner::new(self.dedicated_thread)?;
        #[expect(clippy::disallowed_methods, reason = "the client's only source of a random seed")]
        let seed = self.seed.unwrap_or_else(|| fastrand::u64(..));
        let ClientBuilder { auths, session_timeout, read_only, resume, acl, max_request_bytes, .. } = self;
        let mut settings = SessionConfigTemplate { hosts, auths, session_timeout, read_only, max_request_bytes, seed };
        let first = UnstartedSession::new(SessionConfig { resume, ..settings.next_config() });
        let chain = Arc::new(CrossSessionClientState::new(Arc::clone(&first.shared), settings, self.clock));
        let renewal = if self.single_session { SessionRenewalPolicy::Never } else { renewal };
        let lingering = executor.lingering_sockets();
        executor.spawn(transport::run(first, Arc::clone(&chain), connector.clone(), renewal, lingering));
        let defaults = ClientRequestSettings { max_request_bytes, acl, renews_sessions: !self.single_session };
        let client = Client::new(chain, chroot, defaults, executor, connector);
        if let Some(chroot_status) = client.inner.chroot_status.clone() {
            // Check the chroot before any other call, so that later NONODE errors can name a missing chroot as their
            // cause.
            let chroot_check = client.check_chroot();
            let weak = client.downgrade();
            client.spawn_on_session_thread(async move {
                missing_chroot::warn_until_created(weak, chroot_check).await;
                chroot_status.mark_unwatched();
            });
        }
        Ok(client)
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;
    use crate::wire::Zxid;
    use crate::wire::proto::{AuthPacket, ConnectRequest, ConnectResponse, SaslToken};

    /// Regression test: `Debug` printed the builder's `auth` credentials and the password in `ConnectRequest`.
    #[tokio::test]
    async fn promise_10_debug_output_shows_no_secret() -> Result<(), Error> {
        let debug_output = |value: &dyn Debug| format!("{value:?} {value:#?}");
        let resume = SessionCredentials { id: 7, password: *b"bob:secret......", last_zxid: Zxid::ZERO };
        let builder = Client::builder().hosts("127.0.0.1:1").auth("digest", "bob:secret").resume(resume);
        #[cfg(feature = "sasl")]
        let builder = builder.sasl("bob", "secret");
        let client = builder.clone().connect_lazily()?;
        let call = client.add_auth("digest", "eve:secret");
        let password = Some("bob:secret".into());
        let request = ConnectRequest { password: password.clone(), ..ConnectRequest::default() };
        let response = ConnectResponse { password, ..ConnectResponse::default() };
        let packet = AuthPacket { auth: Some("bob:secret".into()), ..AuthPacket::default() };
        let token = SaslToken { token: Some("bob:secret".into()) };
        let printable: [&dyn Debug; 7] = [&builder, &client, &call, &request, &response, &packet, &token];
        for text in printable.map(debug_output) {
            // Check for the secret both as text and as a byte array.
            assert!(!text.contains("secret") && !text.contains("115, 101, 99"), "{text}");
        }
        Ok(())
    }
}
