//! Unique names. Four clients number their orders concurrently, and no two orders get the same name.
//!
//! Run `cargo run -p menagerie-examples --bin naming`. It starts an embedded server unless
//! `MENAGERIE_CONNECT=host:port` is set.

mod service;

use std::collections::BTreeSet;

use menagerie_core::client::Client;
use menagerie_recipes::Sequence;
use service::{ExampleResult, with_service};
use tokio::task::JoinSet;

const SHOPS: usize = 4;
const ORDERS: usize = 5;

#[tokio::main]
async fn main() -> ExampleResult {
    with_service(async |hosts| {
        let mut shops = JoinSet::new();
        for shop in 1..=SHOPS {
            shops.spawn(sell(hosts.to_owned(), shop));
        }
        let mut all = BTreeSet::new();
        while let Some(orders) = shops.join_next().await {
            all.extend(orders??);
        }
        if all.len() != SHOPS * ORDERS {
            return Err(format!("{} orders have only {} names", SHOPS * ORDERS, all.len()).into());
        }
        println!("{} orders, each with a unique name", all.len());
        Ok(())
    })
    .await
}

/// Runs a shop that requests a name for each order. The shops do not communicate with each other.
async fn sell(hosts: String, shop: usize) -> ExampleResult<Vec<String>> {
    let client = Client::connect(hosts).await?;
    let names = Sequence::at("/orders").on(&client);
    let mut orders = Vec::new();
    for _ in 0..ORDERS {
        let order = names.next().prefix("order-").await?;
        println!("  shop {shop} sells {order}");
        orders.push(order.text);
    }
    // The numbers are padded to ten digits, so the names sort in numeric order.
    if !orders.is_sorted() {
        return Err(format!("shop {shop} got a lower number after a higher one: {orders:?}").into());
    }
    client.close().await?;
    Ok(orders)
}
