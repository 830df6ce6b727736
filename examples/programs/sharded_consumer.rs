//! Consumers that divide the shards of a queue among themselves and register for service discovery. The shards are
//! rebalanced whenever a consumer joins or leaves.
//!
//! Run `MENAGERIE_CONNECT=host:port cargo run -p menagerie-programs --bin sharded_consumer -- host-7` in several
//! terminals, with different names. Ctrl-C stops a consumer gracefully. Pass `put` instead of a name to submit orders.

use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry, ServiceResolver};
use menagerie_recipes::partition::PartitionShareGuard;
use menagerie_recipes::{Error, Partitioner, Queue};

const SHARDS: [&str; 4] = ["north", "east", "south", "west"];

#[tokio::main]
async fn main() -> Result<(), Error> {
    let name = std::env::args().nth(1).unwrap_or_else(|| format!("process-{}", std::process::id()));
    if name == "put" {
        return put().await;
    }
    let instance = ServiceInstance::<String>::new("orders").id(&name).address("127.0.0.1").payload(name.clone());
    let registration = ServiceRegistry::at("/services").register(instance).await?;
    let shares = Partitioner::join("/orders/consumers", &name, SHARDS).await?;
    let stop = async { drop(tokio::signal::ctrl_c().await) };
    shares.run_until(stop, |share| consume(share, &name)).await?;
    registration.unregister().await?;
    println!("{name} has left");
    Ok(())
}

/// Puts one order into each shard and prints the number of registered consumers.
async fn put() -> Result<(), Error> {
    for shard in SHARDS {
        Queue::at(format!("/orders/{shard}")).put(&format!("an order from the {shard}")).await?;
    }
    let consumers = ServiceResolver::<String>::at("/services", "orders").await?;
    println!("{} consumers are registered", consumers.instances().len());
    Ok(())
}

/// Consumes a shard until it is reassigned, this consumer leaves, or a queue operation fails.
async fn consume(share: PartitionShareGuard, name: &str) {
    println!("{name} owns {}", share.item());
    let orders = Queue::<String>::at(format!("/orders/{}", share.item()));
    loop {
        let order = tokio::select! {
            () = share.recalled() => break,
            order = orders.take() => order,
        };
        let done = match order {
            Ok(order) => {
                println!("{name} processes {}", order.payload());
                order.ack().await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = done {
            println!("{name} stops working on {}: {error}", share.item());
            break;
        }
    }
}
