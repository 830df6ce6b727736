//! A computation in steps, synchronized by a double barrier. No worker starts a step until all have reached it, and no
//! worker continues until all have finished it.
//!
//! Run `cargo run -p menagerie-examples --bin barriers`. It starts an embedded server unless
//! `MENAGERIE_CONNECT=host:port` is set.

mod service;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_recipes::DoubleBarrier;
use service::{ExampleResult, with_service};
use tokio::task::JoinSet;

const WORKERS: usize = 3;
const STEPS: usize = 3;

#[tokio::main]
async fn main() -> ExampleResult {
    with_service(async |hosts| {
        // Counts the finished parts of all steps. It is used only to verify that the barrier keeps the workers in step.
        let done = Arc::new(AtomicUsize::new(0));
        let mut workers = JoinSet::new();
        for worker in 1..=WORKERS {
            workers.spawn(work(hosts.to_owned(), worker, Arc::clone(&done)));
        }
        while let Some(outcome) = workers.join_next().await {
            outcome??;
        }
        println!("{WORKERS} workers completed {STEPS} steps together");
        Ok(())
    })
    .await
}

async fn work(hosts: String, worker: usize, done: Arc<AtomicUsize>) -> ExampleResult {
    let client = Client::connect(hosts).await?;
    let barrier = DoubleBarrier::at("/steps").on(&client);
    for step in 1..=STEPS {
        let inside = barrier.enter(WORKERS).await?;
        check_progress(&done, WORKERS * (step - 1), "started a step before the previous one was finished")?;
        println!("  worker {worker} starts step {step}");
        // Simulate workers of different speeds.
        tokio::time::sleep(Duration::from_millis(50 * worker as u64)).await;
        println!("  worker {worker} finished its part of step {step}");
        done.fetch_add(1, Ordering::SeqCst);
        inside.leave().await?;
        check_progress(&done, WORKERS * step, "continued before all workers had finished")?;
    }
    client.close().await?;
    Ok(())
}

fn check_progress(done: &AtomicUsize, at_least: usize, violation: &str) -> ExampleResult {
    if done.load(Ordering::SeqCst) < at_least { Err(format!("a worker {violation}").into()) } else { Ok(()) }
}
