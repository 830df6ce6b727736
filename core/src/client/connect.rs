//! Opens sessions.

use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::ClientBuilder;
use super::connector::Connector;
use super::error::Cause;
use super::executor::Executor;
use super::handle::Defaults;
use super::hosts::Hosts;
use super::missing_chroot;
use super::published::Published;
use super::session::{Config, Snapshot};
use super::settings::Settings;
use super::shared::Shared;
use super::{Client, Error, SessionCredentials, State, connect_string, transport};
#[cfg(feature = "tls")]
use crate::tls::Dialler;

impl Client {
    /// Opens a session with the servers of a connect string, such as `h1:2181,h2:2181/chroot`, and waits for it. For anything else than
    /// the defaults, see [`Client::builder`].
    ///
    /// # Errors
    /// [`Error::is_refused`] at once when nobody listens at any of the hosts; [`Error::is_timeout`] when no server gave a session in time; a connect
    /// string that cannot be read.
    pub async fn connect(connect_string: impl AsRef<str>) -> Result<Client, Error> {
        Client::builder().hosts(connect_string).connect().await
    }

    /// Resumes a session whose [`Client::session`] was kept, in this process or another one, and waits for it; see
    /// [`ClientBuilder::resume`]. Its ephemeral znodes are still there; its watches have to be set anew.
    ///
    /// # Errors
    /// Those of [`Client::connect`]; [`Error::is_session_expired`] when the session is no more.
    pub async fn resume(connect_string: impl AsRef<str>, session: SessionCredentials) -> Result<Client, Error> {
        Client::builder().hosts(connect_string).resume(session).connect().await
    }

    /// Settings of a session to be opened.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::new()
    }
}

impl ClientBuilder {
    /// Opens the session and waits until a server has granted it. Dropping the future closes the session, and so does its failure; but a
    /// session to be resumed that no server has granted by then is left as it is.
    ///
    /// # Errors
    /// [`Error::is_refused`] as soon as every host has refused the connection, unless there is a session to resume, or
    /// [servers to wait for](Self::wait_for_servers); [`Error::is_timeout`] when no server granted it in time; [`Error::is_session_expired`]
    /// when the session to resume is no more; [`Error::is_auth_failed`]; those of [`ClientBuilder::connect_lazily`].
    pub async fn connect(self) -> Result<Client, Error> {
        let executor = Executor::new(self.dedicated_thread)?;
        self.connect_in(executor).await
    }

    /// As [`ClientBuilder::connect`], with the session's tasks there.
    pub(super) async fn connect_in(self, executor: Executor) -> Result<Client, Error> {
        let wait = self.connect_timeout.unwrap_or(self.session_timeout);
        // Where a session is known, there was a server.
        let is_patient = self.waits_for_servers || self.resume.is_some();
        let client = self.start(executor)?;
        let mut states = client.states();
        let session = async {
            tokio::select! {
                biased;
                state = states.wait_for(State::is_connected) => match state {
                    state if state.is_connected() => Ok(()),
                    ended => Err(Cause::of_final(ended)),
                },
                obstacle = client.refused(), if !is_patient => Err(Cause::Refused(Box::new(obstacle))),
            }
        };
        let outcome = tokio::time::timeout(wait, session).await;
        outcome
            .unwrap_or_else(|_elapsed| Err(Cause::Timeout { obstacle: client.obstacle().map(Box::new) }))
            .map_err(Error::new)?;
        Ok(client)
    }

    /// Asks each host `srvr` in turn, without a session.
    #[cfg(all(feature = "server", feature = "cli"))]
    pub(crate) async fn ask_srvr(
        &self,
        patience: std::time::Duration,
    ) -> Result<Vec<(crate::wire::HostPort, std::io::Result<String>)>, Error> {
        let (connector, mut answers) = (self.open_connector()?, Vec::new());
        for host in connect_string::parse(&self.hosts)?.0 {
            let asked = super::question::ask(connector.clone(), host.clone(), b"srvr");
            let said = tokio::time::timeout(patience, asked).await.unwrap_or_else(|late| Err(late.into()));
            answers.push((host, said.map(|said| String::from_utf8_lossy(&said).into_owned())));
        }
        Ok(answers)
    }

    /// Who opens the streams, with the certificates that are to be shown and trusted.
    #[cfg_attr(
        not(feature = "tls"),
        expect(clippy::unnecessary_wraps, reason = "without TLS there is nothing to read")
    )]
    pub(super) fn open_connector(&self) -> Result<Connector, Error> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            let tls = Some(Dialler::new(tls).map_err(Error::invalid)?);
            return Ok(Connector { tls, ..self.connector.clone() });
        }
        Ok(self.connector.clone())
    }

    /// Starts to open the session in the background. Calls wait in the queue until a server has granted it, however long that takes.
    ///
    /// # Errors
    /// A connect string or certificates that cannot be read, no tokio runtime to run in, or no thread where one is [wanted](Self::dedicated_thread).
    pub fn connect_lazily(self) -> Result<Client, Error> {
        let executor = Executor::new(self.dedicated_thread)?;
        self.start(executor)
    }

    /// As [`ClientBuilder::connect_lazily`], with the session's tasks there.
    pub(super) fn start(self, executor: Executor) -> Result<Client, Error> {
        let (hosts, chroot) = connect_string::parse(&self.hosts)?;
        let connector = self.open_connector()?;
        // Whoever opens another session like this one wants another one.
        // Its servers were there once.
        let settings = Settings::new(ClientBuilder { resume: None, waits_for_servers: true, ..self.clone() });
        #[expect(clippy::disallowed_methods, reason = "where no seed is given, this is the one place that draws it")]
        let seed = self.seed.unwrap_or_else(|| fastrand::u64(..));
        let config = Config {
            hosts: Hosts::new(hosts, seed),
            session_timeout: self.session_timeout,
            read_only: self.read_only,
            resume: self.resume,
            auths: self.auths,
            seed,
        };
        let session = Snapshot::before(self.resume, self.session_timeout);
        let published =
            Published { session, server: None, valid_until: None, unserved_since: Some(Instant::now().into_std()) };
        let shared = Arc::new(Shared {
            state: watch::Sender::new(State::Connecting),
            published: Mutex::new(published),
            failures: watch::Sender::default(),
            host: Mutex::default(),
            purposes: Arc::default(),
            clock: self.clock,
        });
        let (sender, receiver) = mpsc::unbounded_channel();
        executor.spawn(transport::run(config, connector, Arc::clone(&shared), receiver));
        let defaults = Defaults { max_request_bytes: self.max_request_bytes, acl: self.acl };
        let client = Client::new(shared, sender, chroot, defaults, executor, settings);
        if client.handle.root.is_some() {
            // Before all other calls, so that those that fail for it can say so.
            let look = client.exists("/");
            client.spawn(missing_chroot::look_after(client.downgrade(), look));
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

    /// The builder printed the credentials of `auth`, and a request to open a session its password.
    #[tokio::test]
    async fn promise_10_debug_output_shows_no_secret() -> Result<(), Error> {
        let shown = |value: &dyn Debug| format!("{value:?} {value:#?}");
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
        for text in printable.map(shown) {
            // As text, and as the numbers of an array.
            assert!(!text.contains("secret") && !text.contains("115, 101, 99"), "{text}");
        }
        Ok(())
    }
}
