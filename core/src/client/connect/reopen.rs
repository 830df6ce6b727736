//! Opens a new session with the settings of an existing client.

use std::sync::Arc;

use crate::client::{Client, Error};

impl Client {
    /// Opens a new session with this client's settings and waits until it is established. Use it to recover from
    /// session expiry.
    ///
    /// The new client inherits the servers (including changes by [`Client::set_hosts`]), timeouts, credentials
    /// (including any from [`Client::add_auth`]), default ACL, connector, runtime and this handle's chroot. Ephemeral
    /// znodes, watches and [extensions](Client::extension) do not carry over, which is why the client never reopens
    /// automatically. The current session is not affected.
    ///
    /// Dropping the future closes the new session.
    ///
    /// ```
    /// # use menagerie_core::client::Client;
    /// # async fn example(client: Client) -> Result<(), menagerie_core::client::Error> {
    /// let client = if client.state().is_final() { client.reopen().await? } else { client };
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails with [`Error::is_timeout`] if no session is established in time, or with [`Error::is_auth_failed`]. Also
    /// fails if the TLS certificates can no longer be loaded.
    pub async fn reopen(&self) -> Result<Client, Error> {
        let settings = self.inner.settings.builder().clone();
        Ok(self.with_chroot_on(&settings.connect_in(self.inner.executor.clone()).await?))
    }

    /// Like [`Client::reopen`], but returns immediately and connects in the background with no time limit. See
    /// [`ClientBuilder::connect_lazily`](crate::client::builder::ClientBuilder::connect_lazily).
    ///
    /// # Errors
    /// Fails only if the settings have become unusable, for example if the TLS certificates can no longer be loaded.
    pub fn reopen_lazily(&self) -> Result<Client, Error> {
        let settings = self.inner.settings.builder().clone();
        Ok(self.with_chroot_on(&settings.start(self.inner.executor.clone())?))
    }

    fn with_chroot_on(&self, opened: &Client) -> Client {
        Client { inner: Arc::clone(&opened.inner), chroot: self.chroot.clone() }
    }
}
