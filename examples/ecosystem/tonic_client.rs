//! A tonic client keeps calling a service while all its instances are replaced, one after another. The client and the
//! instances are in `grpc.rs`.
//!
//! Run `cargo run -p menagerie-ecosystem --bin tonic_client`.

#[path = "../service.rs"]
mod service;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use menagerie_ecosystem::{RegisteredGrpcServer, balance, call_with_retries, connect};
use menagerie_recipes::Client;
use menagerie_recipes::discovery::ServiceResolver;
use service::{ExampleResult, with_service};
use tokio::time::sleep;

/// How long an instance keeps serving after it has unregistered. Use several seconds in production.
const GRACE_PERIOD: Duration = Duration::from_millis(200);
const CALL_INTERVAL: Duration = Duration::from_millis(2);

#[tokio::main]
async fn main() -> ExampleResult {
    with_service(async |hosts| Box::pin(run(hosts)).await).await
}

async fn run(hosts: &str) -> ExampleResult {
    let client = Client::connect(hosts).await?;
    let mut instances = VecDeque::new();
    for id in ["old-1", "old-2"] {
        instances.push_back(RegisteredGrpcServer::start(&client, id).await?);
    }

    let resolver = ServiceResolver::<()>::at("/services", "health").on(&client).await?;
    let balancer = balance(resolver.into_discover(connect));

    let mut answers = BTreeMap::<String, u32>::new();
    let calls = async {
        loop {
            match call_with_retries(&balancer).await {
                Ok(id) => *answers.entry(id).or_default() += 1,
                Err(status) => return status,
            }
            sleep(CALL_INTERVAL).await;
        }
    };
    tokio::select! {
        status = calls => return Err(status.into()),
        replaced = replace_all(&client, &mut instances) => replaced?,
    }
    for (id, count) in answers {
        println!("{id} answered {count} calls");
    }
    println!("every call succeeded");
    Ok(client.close().await?)
}

async fn replace_all(client: &Client, instances: &mut VecDeque<RegisteredGrpcServer>) -> ExampleResult {
    for number in 1..=instances.len() {
        instances.push_back(RegisteredGrpcServer::start(client, &format!("new-{number}")).await?);
        println!("new-{number} has joined");
        if let Some(oldest) = instances.pop_front() {
            oldest.shut_down(async { sleep(GRACE_PERIOD).await }).await?;
            println!("old-{number} has shut down");
        }
    }
    Ok(())
}
