//! A lock that processes on many hosts share: take it, work, and hear when it is lost.
//!
//! `cargo run -p menagerie-examples --bin distributed_lock` uses a server of its own. With `MENAGERIE_CONNECT=host:port` it takes the lock
//! there, and as many of it as you start take turns. An argument says how many seconds the work takes.

use std::error::Error;
use std::time::Duration;

use menagerie_core::client::{CONNECT_VARIABLE, Client};
use menagerie_core::embedded::Server;
use menagerie_recipes::lock::Lock;
use menagerie_recipes::{LossPolicy, LostOr, ambient};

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

    let me = std::process::id();
    // `Expired`: the work goes on while the servers elect a new leader.
    let lock = Lock::acquire("/lock").payload(format!("process {me}")).loss_policy(LossPolicy::Expired);
    let guard = lock.timeout(time.saturating_add(Duration::from_mins(1))).await?;
    println!("process {me} holds /lock, with fencing token {}", guard.token());
    match guard.run(work(time)).await {
        Ok(()) => println!("process {me} has done its work"),
        Err(LostOr::Lost { loss, .. }) => println!("process {me} stopped in the middle: {loss}"),
        Err(LostOr::Failed(error)) => println!("process {me} failed: {error}"),
    }
    for contender in Lock::contenders("/lock").await?.iter().skip(1) {
        println!("{} waits for it", String::from_utf8_lossy(&contender.payload));
    }
    guard.release().await?;
    println!("process {me} has released /lock");

    ambient::client().await?.close().await?;
    if let Some(server) = server {
        server.stop().await;
    }
    Ok(())
}

/// What only one process may do at a time.
async fn work(time: Duration) -> Result<(), std::io::Error> {
    tokio::time::sleep(time).await;
    Ok(())
}
