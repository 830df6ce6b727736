//! A distributed lock: acquire it, do some work, and stop if the lock is lost.
//!
//! Run `cargo run -p menagerie-examples --bin distributed_lock`. It starts an embedded server unless
//! `MENAGERIE_CONNECT=host:port` is set. Set it and start several processes to see them take turns. The optional
//! argument is the duration of the work in seconds.

use std::error::Error;
use std::time::Duration;

use menagerie_core::client::{CONNECT_VARIABLE, Client};
use menagerie_core::embedded::Server;
use menagerie_recipes::lock::Lock;
use menagerie_recipes::{GuardLossPolicy, GuardedWorkError, ambient};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let seconds = std::env::args().nth(1).map_or(Ok(0.2), |text| text.parse());
    let time = Duration::try_from_secs_f64(seconds.map_err(|_| "usage: distributed_lock [SECONDS]")?)?;
    let server = if std::env::var_os(CONNECT_VARIABLE).is_none() {
        let server = Server::start().await?;
        ambient::init(Client::connect(server.connect_string()).await?);
        Some(server)
    } else {
        None
    };

    let pid = std::process::id();
    // With `GuardLossPolicy::Expired`, the work continues while the servers elect a new leader.
    let lock = Lock::acquire("/lock").payload(format!("process {pid}")).loss_policy(GuardLossPolicy::Expired);
    let guard = lock.timeout(time.saturating_add(Duration::from_mins(1))).await?;
    println!("process {pid} holds /lock, with fencing token {}", guard.token());
    let outcome = guard.run(work(time)).await;
    match &outcome {
        Ok(()) => println!("process {pid} finished its work"),
        Err(GuardedWorkError::Lost { loss, .. }) => println!("process {pid} lost the lock and stopped: {loss}"),
        Err(GuardedWorkError::Failed(error)) => println!("process {pid} failed: {error}"),
    }
    for contender in Lock::contenders("/lock").await?.iter().skip(1) {
        println!("{} is waiting for the lock", String::from_utf8_lossy(&contender.payload));
    }
    guard.release().await?;
    println!("process {pid} has released /lock");

    ambient::client().await?.close().await?;
    if let Some(server) = server {
        server.stop().await;
    }
    Ok(outcome?)
}

/// Simulates the critical section.
async fn work(time: Duration) -> Result<(), std::io::Error> {
    tokio::time::sleep(time).await;
    Ok(())
}
