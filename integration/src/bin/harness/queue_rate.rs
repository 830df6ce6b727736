//! `harness queue-rate`: measures how many items per second one and four consumer processes take and acknowledge.
//! Compares Menagerie's `Queue`, Curator's `DistributedQueue` with locks, and Kazoo's `LockingQueue` and `Queue` (which
//! loses an item if its consumer dies) on one Menagerie server.

use std::io::{self, BufRead};
use std::process::Command;
use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use menagerie_core::client::Client;
use menagerie_integration::TestResult;
use menagerie_integration::harness::binary::{CargoProfile, binary};
use menagerie_integration::harness::interactive::InteractiveProcess;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::interop::frameworks::{CuratorInstall, KazooInstall};
use menagerie_recipes::Queue;
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::queue::QueueLayout;

const CONSUMERS: usize = 4;

/// Number of items enqueued per request.
const BATCH_SIZE: usize = 500;

/// Time limit of a round in seconds. Consumers stop then, even if items remain.
const MAX_ROUND_SECONDS: u64 = 10;

/// The consumer processes of one client library, and the znode layout of its queue.
struct QueueBenchConsumerProcesses {
    name: &'static str,
    layout: QueueLayout,
    consumers: Vec<InteractiveProcess>,
}

#[derive(clap::Args)]
pub(crate) struct QueueThroughputBenchArgs {
    /// The number of items taken in each round
    #[arg(long, default_value_t = 4_000)]
    takes: usize,
    /// The numbers of items that remain in the queue, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "0,1000,10000,100000")]
    backlogs: Vec<usize>,
}

#[tokio::main(worker_threads = 2)]
pub(crate) async fn run(args: &QueueThroughputBenchArgs) -> TestResult {
    let takes = args.takes;
    // Build the server with the same profile as this program.
    let profile = if cfg!(debug_assertions) { CargoProfile::Dev } else { CargoProfile::Release };
    let software = ServerSoftware::Menagerie(binary(profile)?);
    let server = ServerProcess::start_with(software, &[("maxClientCnxns", "0")])?;
    let client = Client::connect(server.connect_string()).await?;
    let mut groups = start_consumer_groups(&server.connect_string())?;
    // An unmeasured round lets the JVM compile its hot paths.
    for (number, group) in groups.iter_mut().enumerate() {
        group.round(&client, &format!("/warm-up-{number}"), takes / 2, 0, CONSUMERS).await?;
    }
    println!("items taken and acknowledged per second\n");
    print!("{:>8} {:>10}  ", "backlog", "consumers");
    for group in &groups {
        print!("{:>20}", group.name);
    }
    println!();
    for &backlog in &args.backlogs {
        for consumers in [1, CONSUMERS] {
            print!("{backlog:>8} {consumers:>10}  ");
            for (number, group) in groups.iter_mut().enumerate() {
                let path = format!("/{number}-{backlog}-{consumers}");
                print!("{:>20.0}", group.round(&client, &path, takes, backlog, consumers).await?);
            }
            println!();
        }
    }
    Ok(())
}

fn start_consumer_groups(hosts: &str) -> TestResult<Vec<QueueBenchConsumerProcesses>> {
    let start = |name, layout, program: &dyn Fn() -> io::Result<Command>| -> io::Result<_> {
        let consumer = |_| {
            let mut program = program()?;
            program.arg(hosts);
            InteractiveProcess::start(program)
        };
        let consumers = (0..CONSUMERS).map(consumer).collect::<io::Result<_>>()?;
        Ok(QueueBenchConsumerProcesses { name, layout, consumers })
    };
    let menagerie = |prefetch: &str| {
        let mut program = Command::new(std::env::current_exe()?);
        program.args(["queue-consumer", prefetch]);
        Ok(program)
    };
    let mut groups = vec![
        start("menagerie", QueueLayout::Curator, &|| menagerie("0"))?,
        start("menagerie, 16 ahead", QueueLayout::Curator, &|| menagerie("16"))?,
    ];
    if let Some(curator) = CuratorInstall::find()?.map(CuratorInstall::for_benchmarks) {
        groups.push(start("Curator", QueueLayout::Curator, &|| curator.consumer())?);
    }
    if let Some(kazoo) = KazooInstall::find()? {
        groups.push(start("Kazoo, locking", QueueLayout::Kazoo, &|| Ok(kazoo.consumer("locking")))?);
        groups.push(start("Kazoo, plain", QueueLayout::KazooPlain, &|| Ok(kazoo.consumer("plain")))?);
    }
    Ok(groups)
}

impl QueueBenchConsumerProcesses {
    /// Enqueues at least `takes + backlog` items and has `consumers` processes take `takes` of them. Returns the
    /// combined rate in items per second.
    async fn round(
        &mut self,
        client: &Client,
        path: &str,
        takes: usize,
        backlog: usize,
        consumers: usize,
    ) -> TestResult<f64> {
        let queue = Queue::with_codec(TextCodec, path).on(client).layout(self.layout);
        let items = vec!["an item of work".to_owned(); BATCH_SIZE];
        for _ in 0..(takes + backlog).div_ceil(BATCH_SIZE) {
            queue.put_all(&items).await?;
        }
        let (per_consumer, consumers) = (takes / consumers, &mut self.consumers[..consumers]);
        for consumer in &mut *consumers {
            consumer.send_line(&format!("{path} {per_consumer} {MAX_ROUND_SECONDS}"))?;
        }
        let (mut taken, mut longest) = (0, 0);
        for consumer in consumers {
            consumer.expect("took ")?;
            let fields = consumer.expect("\n")?;
            let mut fields = fields.split_whitespace().map(str::parse::<u64>);
            let (Some(count), Some(nanoseconds)) = (fields.next(), fields.next()) else {
                return Err(format!("a consumer of {} reported no count and duration", self.name).into());
            };
            taken += count?;
            longest = longest.max(nanoseconds?);
        }
        Ok(taken as f64 / (longest as f64 / 1e9))
    }
}

/// Runs a Menagerie consumer. Each input line is `PATH COUNT SECONDS`, and is answered with `took COUNT NANOSECONDS`.
#[tokio::main(worker_threads = 2)]
pub(crate) async fn consume(prefetch: usize, hosts: &str) -> TestResult {
    let client = Client::connect(hosts).await?;
    for line in io::stdin().lock().lines() {
        let line = line?;
        let [path, wanted, seconds] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err(format!("expected `PATH COUNT SECONDS`, received {line:?}").into());
        };
        let (wanted, time_limit) = (wanted.parse::<u64>()?, Duration::from_secs(seconds.parse()?));
        let start = Instant::now();
        let mut items = Queue::<String>::with_codec(TextCodec, path).on(&client).prefetch(prefetch).into_stream();
        let mut taken = 0;
        while taken < wanted && start.elapsed() < time_limit {
            let Some(item) = items.try_next().await? else { break };
            item.ack().await?;
            taken += 1;
        }
        println!("took {taken} {}", start.elapsed().as_nanos());
    }
    Ok(())
}
