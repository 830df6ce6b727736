//! A job that only the elected leader runs. If the leader dies, its successor resumes from the last recorded step.
//! Fencing prevents a deposed leader from writing.
//!
//! Run `MENAGERIE_CONNECT=host:port cargo run -p menagerie-programs --bin singleton_job -- host-7` in several
//! terminals, with different names.

use std::ops::ControlFlow;
use std::time::Duration;

use menagerie_recipes::election::LeadershipContext;
use menagerie_recipes::{Election, Error, SharedValue};

const STEPS: u32 = 20;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let name = std::env::args().nth(1).unwrap_or_else(|| format!("process-{}", std::process::id()));
    let work = async |lead: LeadershipContext| {
        println!("{} is the leader", lead.id());
        match job(&lead).await {
            // Another process may be the leader by now, so rejoin the election.
            Err(error) if is_transient(&error) => {
                println!("{} stops: {error}", lead.id());
                ControlFlow::Continue(())
            }
            // Any other error would recur in the next term, which can start immediately.
            outcome => ControlFlow::Break(outcome),
        }
    };
    Election::run("/job/leader", &name, work).await??;
    println!("{name}: all {STEPS} steps are done");
    Ok(())
}

async fn job(lead: &LeadershipContext) -> Result<(), Error> {
    let progress = SharedValue::open("/job/progress", 0).await?;
    let done: u32 = progress.get().await?.value;
    for step in done + 1..=STEPS {
        tokio::time::sleep(Duration::from_millis(50)).await; // Simulated work.
        // The server rejects this write unless this process is still the leader.
        lead.fenced().set_data(progress.path(), step.to_string(), -1).commit().await?;
        println!("step {step}");
    }
    Ok(())
}

fn is_transient(error: &Error) -> bool {
    match error {
        Error::Lost { .. } | Error::SessionExpired | Error::Indeterminate { .. } | Error::Timeout { .. } => true,
        Error::Client(error) => error.is_retryable(),
        _ => false,
    }
}
