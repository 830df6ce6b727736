//! `harness lock-worker`: a process that contends for a lock in the multi-process tests.

use std::fs;
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_integration::TestResult;
use menagerie_recipes::Lock;

#[derive(clap::Subcommand)]
pub(crate) enum LockWorkerSubcommand {
    /// Increment the number in a file under the lock, `rounds` times
    Count { hosts: String, lock: String, file: String, rounds: u32 },
    /// Acquire the lock and hold it until killed
    Hold { hosts: String, lock: String },
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(command: &LockWorkerSubcommand) -> TestResult {
    match command {
        LockWorkerSubcommand::Count { hosts, lock, file, rounds } => count(hosts, lock, file, *rounds).await,
        LockWorkerSubcommand::Hold { hosts, lock } => hold(hosts, lock).await,
    }
}

async fn count(hosts: &str, lock: &str, file: &str, rounds: u32) -> TestResult {
    let client = Client::connect(hosts).await?;
    for _ in 0..rounds {
        let held = Lock::acquire(lock).on(&client).await?;
        let number: u64 = fs::read_to_string(file)?.trim().parse()?;
        // Widen the race window, so that a broken lock causes a lost update.
        tokio::time::sleep(Duration::from_millis(1)).await;
        fs::write(file, (number + 1).to_string())?;
        held.release().await?;
    }
    client.close().await?;
    Ok(())
}

async fn hold(hosts: &str, lock: &str) -> TestResult {
    let client = Client::builder().hosts(hosts).session_timeout(Duration::from_secs(10)).connect().await?;
    let held = Lock::acquire(lock).on(&client).await?;
    println!("held for session timeout {} ms", client.negotiated_timeout().as_millis());
    held.lost().await;
    Err("the lock was lost".into())
}
