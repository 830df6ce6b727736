//! A job queue. A job that fails is retried with backoff, and a job that cannot succeed becomes a dead letter.
//!
//! Run `MENAGERIE_CONNECT=host:port cargo run -p menagerie-programs --bin job_queue -- COMMAND`. The commands are
//! `put JOB…`, `work`, `dead` (lists the dead letters) and `revive` (requeues them).

use std::time::Duration;

use menagerie_recipes::Error;
use menagerie_recipes::queue::{Queue, QueueDelivery, QueueLayout};

/// The reason that a job failed.
enum ExampleJobError {
    /// A retry may succeed.
    Transient,
    /// A retry cannot succeed.
    Permanent(String),
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let jobs = Queue::<String>::at("/jobs").layout(QueueLayout::Native).max_deliveries(5);
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.split_first().map(|(word, rest)| (word.as_str(), rest)) {
        Some(("put", names)) => jobs.put_all(names).await?,
        Some(("work", _)) => loop {
            match handle(jobs.take().await?).await {
                // The queue delivers the job again unless its outcome was recorded.
                Err(Error::Lost { .. } | Error::SessionExpired) => println!("lost the job"),
                Err(Error::Indeterminate { .. } | Error::Timeout { .. }) => println!("the job may run again"),
                result => result?,
            }
        },
        Some(("dead", _)) => {
            for letter in jobs.dead_letters().await? {
                println!("{:?} after {} attempts: {}", letter.payload(), letter.attempts, letter.reason);
            }
        }
        Some(("revive", _)) => {
            for letter in jobs.dead_letters().await? {
                jobs.put_back(&letter).await?;
            }
        }
        _ => return Err(Error::Invalid("usage: job_queue put JOB… | work | dead | revive".to_owned())),
    }
    Ok(())
}

async fn handle(job: QueueDelivery<String>) -> Result<(), Error> {
    match work(job.payload(), job.attempt()).await {
        Ok(()) => {
            println!("done: {}", job.payload());
            job.ack().await
        }
        Err(ExampleJobError::Transient) => {
            println!("will retry: {}", job.payload());
            let pause = Duration::from_millis(50) * 2_u32.pow(job.attempt());
            job.nack_after(pause).await
        }
        Err(ExampleJobError::Permanent(reason)) => {
            println!("rejected: {}", job.payload());
            job.reject(reason).await
        }
    }
}

/// Simulates real work. The job `flaky NAME` succeeds on the third attempt, and the job `broken NAME` always fails.
async fn work(job: &str, attempt: u32) -> Result<(), ExampleJobError> {
    tokio::time::sleep(Duration::from_millis(5)).await;
    match job.split_once(' ') {
        Some(("flaky", _)) if attempt < 3 => Err(ExampleJobError::Transient),
        Some(("broken", resource)) => Err(ExampleJobError::Permanent(format!("there is no {resource}"))),
        _ => Ok(()),
    }
}
