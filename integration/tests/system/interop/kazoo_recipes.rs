//! Tests that Kazoo and Menagerie can share queues and locks, on a server that reaps empty containers almost
//! immediately.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::ChildStdin;
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_integration::TestResult;
use menagerie_integration::harness::process::KillOnDrop;
use menagerie_integration::interop::frameworks::KazooInstall;
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::queue::{Queue, QueueLayout};
use menagerie_recipes::testing::{eventually, soon};
use menagerie_recipes::{Lock, LockNaming};
use tokio::sync::mpsc;

const QUEUE: &str = "/queue";
const LOCK: &str = "/lock";

/// A Python process that runs Kazoo commands from its stdin. Dropping this value kills it.
struct KazooProcess {
    _child: KillOnDrop,
    input: ChildStdin,
    lines: mpsc::UnboundedReceiver<String>,
}

impl KazooProcess {
    fn start(kazoo: KazooInstall, server: &Server, file: &Path) -> TestResult<Self> {
        let mut child = kazoo.peer(&server.connect_string(), QUEUE, LOCK, file)?;
        let (input, output) = (child.stdin.take().ok_or("no input")?, child.stdout.take().ok_or("no output")?);
        let (sender, lines) = mpsc::unbounded_channel();
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(KazooProcess { _child: KillOnDrop(child), input, lines })
    }

    fn send(&mut self, command: &str) -> io::Result<()> {
        writeln!(self.input, "{command}")
    }

    async fn read_line(&mut self) -> TestResult<String> {
        Ok(soon("the Kazoo process prints a line", self.lines.recv()).await?.ok_or("the Kazoo process has exited")?)
    }
}

async fn start() -> TestResult<(Server, Client)> {
    let server = Server::builder().container_check_interval(Duration::from_millis(50)).start().await?;
    let client = Client::connect(server.connect_string()).await?;
    Ok((server, client))
}

/// Waits until the server has reaped every container that was empty before this call.
///
/// Creates two containers in turn. Once the second is reaped, the server has finished the pass that reaped the first.
async fn wait_for_reaping(client: &Client) -> TestResult {
    for container in ["/first", "/second"] {
        Lock::acquire(container).on(client).await?.release().await?;
        eventually("the container is reaped", async || Ok(client.exists(container).await?), Option::is_none).await?;
    }
    Ok(())
}

/// Kazoo creates a queue's parent znodes only once, so the server must not reap them after Menagerie has created or
/// used them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kazoo_locking_queue_shares_items_even_after_being_empty() -> TestResult {
    const ITEMS: usize = 40;
    let Some(kazoo) = KazooInstall::find()? else { return Ok(()) };
    let (server, client) = start().await?;
    let queue = Queue::with_codec(TextCodec, QUEUE).on(&client).layout(QueueLayout::Kazoo);
    let put = async |item: &str| queue.put(&item.to_owned()).await;
    let mut peer = KazooProcess::start(kazoo, &server, Path::new("-"))?;

    // Menagerie creates the parent znodes, waits on the empty queue, and receives Kazoo's item.
    put("ours").await?;
    soon("the first item", queue.take()).await??.ack().await?;
    let (sent, delivery) = tokio::join!(async { peer.send("put theirs") }, soon("an item", queue.take()));
    sent?;
    let delivery = delivery??;
    assert_eq!(delivery.payload(), "theirs");
    delivery.ack().await?;

    // Kazoo waits on the empty queue and receives Menagerie's items.
    peer.send("take 2")?;
    put("early").await?;
    assert_eq!(peer.read_line().await?, "early");
    wait_for_reaping(&client).await?;
    put("late").await?;
    assert_eq!(peer.read_line().await?, "late");

    // Kazoo and Menagerie consume concurrently, and each item is delivered once.
    peer.send("serve")?;
    let items: Vec<_> = (0..ITEMS).map(|number| format!("{number:02}")).collect();
    for batch in items.chunks(4) {
        queue.put_all(batch).await?;
    }
    let mut done = Vec::new();
    while done.len() < ITEMS {
        tokio::select! {
            delivery = queue.take() => {
                let delivery = delivery?;
                done.push(delivery.payload().clone());
                delivery.ack().await?;
            }
            item = peer.read_line() => done.push(item?),
        }
    }
    done.sort_unstable();
    assert_eq!(done, items);
    assert!(queue.is_empty().await?);
    Ok(())
}

/// Tests Kazoo's `Queue`, which unlike its `LockingQueue` does not lock items.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kazoo_plain_queue_shares_items_and_priorities() -> TestResult {
    let Some(kazoo) = KazooInstall::find()? else { return Ok(()) };
    let (server, client) = start().await?;
    let queue = Queue::with_codec(TextCodec, format!("{QUEUE}-plain")).on(&client).layout(QueueLayout::KazooPlain);
    let mut peer = KazooProcess::start(kazoo, &server, Path::new("-"))?;
    queue.put(&"ours".to_owned()).await?;
    peer.send("plain-put theirs 7")?;
    assert_eq!(peer.read_line().await?, "put");
    let delivery = soon("the item with the higher priority", queue.take()).await??;
    assert_eq!(delivery.payload(), "theirs");
    delivery.ack().await?;
    peer.send("plain-get")?;
    assert_eq!(peer.read_line().await?, "ours");
    assert!(queue.is_empty().await?);
    Ok(())
}

/// Kazoo creates a lock's parent znode only once, so the server must not reap that znode after Menagerie has created or
/// used it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kazoo_lock_excludes_menagerie_even_after_being_idle() -> TestResult {
    const ROUNDS: usize = 25;
    let Some(kazoo) = KazooInstall::find()? else { return Ok(()) };
    let (server, client) = start().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("number");
    fs::write(&file, "0")?;
    // Menagerie creates the parent znode.
    Lock::acquire(LOCK).on(&client).naming(LockNaming::Kazoo).await?.release().await?;
    let mut peer = KazooProcess::start(kazoo, &server, &file)?;
    peer.send("count 1")?;
    assert_eq!(peer.read_line().await?, "counted");
    wait_for_reaping(&client).await?;
    peer.send(&format!("count {ROUNDS}"))?;
    for _ in 0..ROUNDS {
        let held = soon("the lock", Lock::acquire(LOCK).on(&client).naming(LockNaming::Kazoo).into_future()).await??;
        let number: usize = fs::read_to_string(&file)?.parse()?;
        // Give the other process time to interleave if the lock were broken.
        tokio::time::sleep(Duration::from_millis(1)).await;
        fs::write(&file, (number + 1).to_string())?;
        held.release().await?;
    }
    assert_eq!(peer.read_line().await?, "counted");
    assert_eq!(fs::read_to_string(&file)?, (2 * ROUNDS + 1).to_string());
    Ok(())
}
