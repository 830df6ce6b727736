//! The *ambient client*, which recipes use unless `.on(&client)` selects another one. It is the client set by
//! `with_client` or `init`, or else one that connects on first use.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use menagerie_core::client::{CONNECT_VARIABLE, Client, DEFAULT_HOSTS};
use menagerie_core::nonpoison::Mutex;
use tokio::runtime::{self, Handle};

use crate::common::error::Error;
use crate::common::paths::check_path;

tokio::task_local! {
    static SCOPED: Client;
}

/// A conventional variable for ZooKeeper's connect string. Used if [`CONNECT_VARIABLE`] is not set.
const FALLBACK_VARIABLE: &str = "ZK_CONNECT";

/// The process-wide client.
struct ProcessWideClient {
    client: Client,
    /// Whether [`init`] set it. Such a client is never replaced, because the environment may name other servers.
    is_explicit: bool,
}

static DEFAULT: Mutex<Option<ProcessWideClient>> = Mutex::new(None);
/// The connection attempt of each runtime. Runtimes cannot share an attempt, because it uses its runtime's timer.
static ATTEMPTS: Mutex<Vec<(Option<runtime::Id>, WeakShared<AmbientClientConnectFuture>)>> = Mutex::new(Vec::new());

type AmbientClientConnectFuture = BoxFuture<'static, Result<Client, Error>>;

/// Runs `work` with `client` as its ambient client. This is useful in tests and multi-tenant programs.
///
/// Tasks that `work` spawns do not inherit the client. Dropping the future cancels `work`.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Lock, with_client};
/// with_client(client, async { Lock::acquire("/lock").await?.release().await }).await?;
/// # Ok(()) });
/// ```
pub async fn with_client<F: Future>(client: Client, work: F) -> F::Output {
    SCOPED.scope(client, work).await
}

/// Sets the process-wide ambient client, and returns the previous one, if any. Call this once at startup.
pub fn init(client: Client) -> Option<Client> {
    default_client().replace(ProcessWideClient { client, is_explicit: true }).map(|previous| previous.client)
}

/// Returns the ambient client, connecting first if necessary.
///
/// The ambient client is the first of these that exists:
///
/// 1. The current task's client, set by [`with_client`].
/// 2. The process-wide client, set by [`init`].
/// 3. A new client, which becomes the process-wide one. It connects to the servers in `MENAGERIE_CONNECT`, or else in
///    `ZK_CONNECT`, or else to `127.0.0.1:2181`.
///
/// Like any client, it starts a new session after an expiry. Once a client from [`init`] is closed, recipes that use it
/// fail. If a client from step 3 is closed, or its runtime shuts down, the next use connects again.
///
/// # Errors
/// [`Error::NoClient`] if no server can be reached. This happens immediately if the connections are refused. A program
/// that may start before its servers should call [`init`] with a client that [waits for
/// them](menagerie_core::client::ClientBuilder::wait_for_servers).
pub async fn client() -> Result<Client, Error> {
    if let Some(client) = existing() {
        return Ok(client);
    }
    shared_attempt().await
}

/// Joins or starts the current runtime's connection attempt. Every caller polls the attempt, so a caller that is no
/// longer polled does not block the others.
fn shared_attempt() -> Shared<AmbientClientConnectFuture> {
    let current = Handle::try_current().ok().map(|handle| handle.id());
    let mut attempts = ATTEMPTS.lock();
    attempts.retain(|(_, attempt)| attempt.upgrade().is_some_and(|attempt| attempt.peek().is_none()));
    let running = attempts.iter().find(|(id, _)| *id == current).and_then(|(_, attempt)| attempt.upgrade());
    running.unwrap_or_else(|| {
        let attempt = connect_default().boxed().shared();
        attempts.extend(attempt.downgrade().map(|weak| (current, weak)));
        attempt
    })
}

async fn connect_default() -> Result<Client, Error> {
    if let Some(client) = usable_default() {
        return Ok(client);
    }
    let hosts = hosts(|variable| std::env::var(variable).ok());
    match Client::connect(&hosts).await {
        Ok(client) => {
            // Prefer a client that `init` or another runtime has installed in the meantime.
            let mut default = default_client();
            let existing = default.take().filter(ProcessWideClient::is_usable);
            Ok(default.insert(existing.unwrap_or(ProcessWideClient { client, is_explicit: false })).client.clone())
        }
        Err(source) => Err(Error::NoClient { hosts, source }),
    }
}

/// Returns `given`, or else the ambient client. Validates `path` first, so that an invalid path never opens a
/// connection.
///
/// The returned client may switch to a new session after an expiry, so use it directly only for idempotent requests.
/// See [`super::binding`].
pub(crate) async fn select(given: Option<Client>, path: &str) -> Result<Client, Error> {
    check_path(path)?;
    match given {
        Some(client) => Ok(client),
        None => client().await,
    }
}

/// Like [`select`], but returns a handle that is bound to the current session.
pub(crate) async fn resolve(given: Option<Client>, path: &str) -> Result<Client, Error> {
    Ok(select(given, path).await?.bind_session())
}

/// Returns the ambient client if one already exists, without connecting.
pub(crate) fn existing() -> Option<Client> {
    SCOPED.try_with(Client::clone).ok().or_else(usable_default)
}

/// Returns the connect string from the environment, or the default one.
fn hosts(variable: impl Fn(&str) -> Option<String>) -> String {
    variable(CONNECT_VARIABLE).or_else(|| variable(FALLBACK_VARIABLE)).unwrap_or_else(|| DEFAULT_HOSTS.to_owned())
}

fn usable_default() -> Option<Client> {
    default_client().as_ref().filter(|default| default.is_usable()).map(|default| default.client.clone())
}

impl ProcessWideClient {
    fn is_usable(&self) -> bool {
        self.is_explicit || !self.client.has_ended()
    }
}

fn default_client() -> std::sync::MutexGuard<'static, Option<ProcessWideClient>> {
    DEFAULT.lock()
}

/// Defines the `on` method for a type that stores an `Option<Client>` in the given field. `None` selects the ambient
/// client.
macro_rules! on_client {
    ($($field:ident).+) => {
        /// Uses `client` instead of the [ambient client](crate::ambient).
        #[must_use = "`on` returns a new value with the client set"]
        pub fn on(mut self, client: &menagerie_core::client::Client) -> Self {
            self.$($field).+ = Some(client.clone());
            self
        }
    };
}
pub(crate) use on_client;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn menagerie_connect_takes_precedence_over_zk_connect() {
        let of = |set: &[(&str, &str)]| {
            hosts(|name| set.iter().find(|(existing, _)| *existing == name).map(|(_, value)| (*value).to_owned()))
        };
        assert_eq!(of(&[("ZK_CONNECT", "b:2181"), ("MENAGERIE_CONNECT", "a:2181")]), "a:2181");
        assert_eq!(of(&[("ZK_CONNECT", "b:2181/app")]), "b:2181/app");
        assert_eq!(of(&[]), "127.0.0.1:2181");
    }
}
