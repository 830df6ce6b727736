//! The Menagerie processes of the benchmark. They speak the line protocol described in [`system`](super::system).

use std::time::{Duration, Instant};
use std::{io, iter, thread};

use bytes::Bytes;
use futures_util::StreamExt;
use menagerie_core::client::Client;
use menagerie_recipes::master_worker::{Master, TaskClient, Worker};
use tokio::sync::mpsc;

use crate::{LONG_SESSION, TestResult};

const KIND: &str = "empty";
/// Maximum number of tasks that a worker has at a time.
const MAX_IN_FLIGHT: usize = 64;

/// The arguments of `harness task-peer`.
#[derive(Debug, clap::Args)]
pub struct TaskBenchProcessArgs {
    #[arg(value_parser = ["master", "worker", "client"])]
    role: String,
    hosts: String,
}

/// Runs one process until its standard input is closed.
///
/// # Panics
/// Panics if the runtime cannot be created.
#[tokio::main(flavor = "current_thread")]
pub async fn run(args: &TaskBenchProcessArgs) -> TestResult {
    let client = Client::builder().hosts(&args.hosts).session_timeout(LONG_SESSION).connect().await?;
    let (sender, mut lines) = mpsc::unbounded_channel();
    thread::spawn(move || io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    println!("ready");
    if args.role == "client" {
        return serve_commands(&TaskClient::new().on(&client), lines).await;
    }
    let closed = async move { lines.recv().await };
    if args.role == "master" {
        return Ok(Master::new().on(&client).run_until(closed).await?);
    }
    let worker = Worker::new().on(&client).concurrency(MAX_IN_FLIGHT);
    Ok(worker.handle_raw(KIND, async |_, _| Ok(Bytes::new())).run_until(closed).await?)
}

async fn serve_commands(tasks: &TaskClient, mut lines: mpsc::UnboundedReceiver<String>) -> TestResult {
    let mut backlog = None;
    while let Some(line) = lines.recv().await {
        let mut times = Vec::new();
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["submit", count] => {
                let count = count.parse()?;
                backlog = Some((count, tasks.submit_all_raw(KIND, iter::repeat_n(Bytes::new(), count)).await?));
            }
            ["collect"] => {
                let (count, mut results) = backlog.take().ok_or("no tasks were submitted")?;
                let mut received = 0;
                while let Some((_, result)) = results.next().await {
                    result?;
                    received += 1;
                }
                if received != count {
                    return Err(format!("received {received} results for {count} tasks").into());
                }
            }
            ["latency", count, pause_ms] => {
                for _ in 0..count.parse::<usize>()? {
                    tokio::time::sleep(Duration::from_millis(pause_ms.parse()?)).await;
                    let start = Instant::now();
                    tasks.submit_raw(KIND, Bytes::new()).await?.result().await?;
                    times.push(start.elapsed().as_nanos().to_string());
                }
            }
            _ => return Err(format!("unknown command {line:?}").into()),
        }
        println!("took {}", times.join(" "));
    }
    Ok(())
}
