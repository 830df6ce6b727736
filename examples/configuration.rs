//! A shared configuration value. Three workers watch a limit while two operators raise it concurrently, without losing
//! an update.
//!
//! Run `cargo run -p menagerie-examples --bin configuration`. It starts an embedded server unless
//! `MENAGERIE_CONNECT=host:port` is set.

mod service;

use menagerie_core::client::Client;
use menagerie_recipes::SharedValue;
use service::{ExampleResult, with_service};
use tokio::task::JoinSet;

const PATH: &str = "/config/limit";
const RAISES: u32 = 5;

#[tokio::main]
async fn main() -> ExampleResult {
    with_service(async |hosts| {
        let client = Client::connect(hosts).await?;
        let first = SharedValue::open(PATH, 100).on(&client).await?.get().await?.value;
        // The limit reaches this value only if no update is lost.
        let last = first + 2 * RAISES * 10;
        let mut tasks = JoinSet::new();
        for name in ["worker 1", "worker 2", "worker 3"] {
            tasks.spawn(watch_limit(hosts.to_owned(), name, last));
        }
        for name in ["ann", "bob"] {
            tasks.spawn(raise_limit(hosts.to_owned(), name));
        }
        while let Some(done) = tasks.join_next().await {
            done??;
        }
        println!("2 operators raised the limit {RAISES} times each, from {first} to {last}; 3 workers saw it");
        client.close().await?;
        Ok(())
    })
    .await
}

/// Runs a worker that watches the limit. It may skip intermediate values, but always sees the latest one.
async fn watch_limit(hosts: String, name: &str, last: u32) -> ExampleResult {
    let client = Client::connect(hosts).await?;
    let mut limit = SharedValue::open(PATH, 100).on(&client).await?.watch().await?;
    loop {
        let now = limit.borrow_and_update().value;
        println!("  {name} uses limit {now}");
        if now >= last {
            break;
        }
        limit.changed().await?;
    }
    client.close().await?;
    Ok(())
}

/// Runs an operator that raises the limit in steps of 10. Each update is a compare-and-set, retried on conflict.
async fn raise_limit(hosts: String, name: &str) -> ExampleResult {
    let client = Client::connect(hosts).await?;
    let limit = SharedValue::open(PATH, 100).on(&client).await?;
    let mut raised = 0;
    while raised < RAISES {
        let old = limit.get().await?;
        let new = old.value + 10;
        if limit.set_if(old.revision, &new).await?.is_some() {
            println!("{name} raises the limit to {new}");
            raised += 1;
        } else {
            println!("{name} could not set {new} because the limit changed; retrying");
        }
    }
    client.close().await?;
    Ok(())
}
