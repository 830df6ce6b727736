//! Runs the Rust snippets of the chapters listed below as doc tests, each against its own server. Snippets marked
//! `no_run` are only compiled.
//!
//! This crate is not published, and it uses only the public API that is available to applications.

use std::error::Error;
use std::pin::Pin;

use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::security::sasl::JaasConfig;
use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::sasl::ServerSaslConfig;
use menagerie_core::state::auth::AuthConfig;
use menagerie_recipes::master_worker::Master;

/// The result type of a snippet.
pub type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// A running snippet. The functions below box their snippets, so that the runtime and the setup code are compiled once
/// instead of once per snippet.
type SnippetFuture<'a> = Pin<Box<dyn Future<Output = Result> + 'a>>;

/// A snippet that takes an argument of type `T`.
type BookSnippetFn<'a, T> = Box<dyn FnOnce(T) -> SnippetFuture<'a> + 'a>;

/// Starts a fresh server and runs `snippet` with a connected client.
pub fn with_client(snippet: impl AsyncFnOnce(Client) -> Result) -> Result {
    fn inner(snippet: BookSnippetFn<'_, Client>) -> Result {
        with_server(async |hosts| {
            let client = Client::connect(hosts).await?;
            snippet(client.clone()).await?;
            client.close().await?;
            Ok(())
        })
    }
    inner(Box::new(|client| Box::pin(snippet(client))))
}

/// Starts a fresh server and runs `snippet` while a master of the master-worker recipe is running. The client that
/// `snippet` receives is also the default client of the recipes.
pub fn with_master(snippet: impl AsyncFnOnce(Client) -> Result) -> Result {
    with_client(async |client| {
        menagerie_recipes::init(client.clone());
        tokio::select! {
            result = snippet(client) => result,
            stopped = Master::new().run() => match stopped? {},
        }
    })
}

/// Runs a snippet that starts its own servers.
pub fn run(snippet: impl Future<Output = Result>) -> Result {
    let snippet: SnippetFuture<'_> = Box::pin(snippet);
    tokio::runtime::Runtime::new()?.block_on(snippet)
}

/// Starts a fresh server and runs `snippet` with its connect string.
pub fn with_server(snippet: impl AsyncFnOnce(String) -> Result) -> Result {
    fn inner(snippet: BookSnippetFn<'_, String>) -> Result {
        run(async {
            let server = Server::start().await?;
            snippet(server.connect_string()).await?;
            server.stop().await;
            Ok(())
        })
    }
    inner(Box::new(|hosts| Box::pin(snippet(hosts))))
}

/// Starts a fresh server with the SASL users from the chapter *Authentication*, and runs `snippet` with its connect
/// string.
pub fn with_logins(snippet: impl AsyncFnOnce(String) -> Result) -> Result {
    run(async {
        let page = include_str!("src/operating/authentication.md");
        let file = page.split("```text\n").nth(1).and_then(|block| block.split("```").next()).ok_or("no JAAS file")?;
        let directory = tempfile::tempdir()?;
        let config = ServerConfig {
            data_dir: directory.path().to_owned(),
            data_log_dir: directory.path().to_owned(),
            client_address: Some(([127, 0, 0, 1], 0).into()),
            auth: AuthConfig { sasl: true, ..AuthConfig::default() },
            sasl: Some(ServerSaslConfig {
                users: JaasConfig::parse(file)?.users("Server")?,
                ..ServerSaslConfig::default()
            }),
            ..ServerConfig::default()
        };
        let server = menagerie_core::server::Server::start(config).await?;
        snippet(server.address().to_string()).await?;
        server.stop().await;
        Ok(())
    })
}

/// Includes each chapter that has snippets as the documentation of a module. The chapters are written for mdBook, so
/// they are included only for doc tests.
#[cfg(doctest)]
mod chapters {
    macro_rules! chapters {
        ($($module:ident = $file:literal;)*) => { $(#[doc = include_str!($file)] pub mod $module {})* };
    }

    chapters! {
        readme = "../README.md";
        introduction = "src/introduction.md";
        quickstart = "src/quickstart.md";
        znodes = "src/concepts/znodes.md";
        watches = "src/concepts/watches.md";
        versions = "src/concepts/versions.md";
        sessions = "src/concepts/sessions.md";
        ensemble = "src/concepts/ensemble.md";
        order = "src/concepts/order.md";
        multi = "src/concepts/multi.md";
        access = "src/concepts/access.md";
        naive_lock = "src/recipes/naive-lock.md";
        lock = "src/recipes/lock.md";
        rw_lock_and_semaphore = "src/recipes/rw-lock-and-semaphore.md";
        master_worker = "src/recipes/master-worker.md";
        election = "src/recipes/election.md";
        schedule = "src/recipes/schedule.md";
        group = "src/recipes/group.md";
        partition = "src/recipes/partition.md";
        barriers = "src/recipes/barriers.md";
        configuration = "src/recipes/configuration.md";
        queues = "src/recipes/queues.md";
        counters = "src/recipes/counters.md";
        naming = "src/recipes/naming.md";
        discovery = "src/recipes/discovery.md";
        tower_and_tonic = "src/recipes/tower.md";
        axum_service = "src/recipes/axum.md";
        caches = "src/recipes/caches.md";
        transactions = "src/recipes/transactions.md";
        two_phase_commit = "src/recipes/two-phase-commit.md";
        migrations = "src/recipes/migrations.md";
        testing_your_app = "src/recipes/testing-your-app.md";
        extensions = "src/reference/extensions.md";
        coming_from = "src/recipes/coming-from.md";
        failures = "src/operating/failures.md";
        authentication = "src/operating/authentication.md";
        encryption = "src/operating/encryption.md";
    }
}
