//! `harness recipe-peer`: a process that uses one Menagerie recipe in the Curator interoperability tests.
//! `CuratorPeer.java` is its Curator counterpart.
//!
//! The process records its actions in a journal and runs until a file named `stop` appears in its directory. Tests may
//! also kill it in the middle of an operation.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_integration::TestResult;
use menagerie_integration::interop::frameworks::journal::{InteropJournalEvent, InteropJournalWriter};
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry, ServiceResolver};
use menagerie_recipes::semaphore::SemaphoreLimit;
use menagerie_recipes::{Counter, Election, HeldResource, Lock, Queue, RwLock, Semaphore};

const SESSION_TIMEOUT: Duration = Duration::from_secs(20);
const PERMITS: u32 = 2;
const MAX_ITEMS: usize = 20;
/// Number of updates to a service instance before it is unregistered and registered again.
const UPDATES_PER_REGISTRATION: i64 = 20;
const SERVICE: &str = "contest";

#[derive(clap::Args)]
pub(crate) struct InteropRecipeClientArgs {
    recipe: InteropRecipeKind,
    hosts: String,
    folder: PathBuf,
    name: String,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum InteropRecipeKind {
    Lock,
    Rw,
    Semaphore,
    Election,
    Queue,
    Registry,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(args: InteropRecipeClientArgs) -> TestResult {
    let InteropRecipeClientArgs { recipe, hosts, folder, name } = args;
    let client = Client::builder().hosts(hosts).session_timeout(SESSION_TIMEOUT).connect().await?;
    let peer =
        InteropRecipeClient { client: client.clone(), journal: InteropJournalWriter::open(&folder)?, folder, name };
    match recipe {
        InteropRecipeKind::Lock => peer.lock().await?,
        InteropRecipeKind::Rw => peer.readers_and_writers().await?,
        InteropRecipeKind::Semaphore => peer.semaphore().await?,
        InteropRecipeKind::Election => peer.election().await?,
        InteropRecipeKind::Queue => peer.queue().await?,
        InteropRecipeKind::Registry => peer.registry().await?,
    }
    drop(peer);
    client.close().await?;
    Ok(())
}

struct InteropRecipeClient {
    client: Client,
    journal: InteropJournalWriter,
    folder: PathBuf,
    name: String,
}

impl InteropRecipeClient {
    async fn lock(&self) -> TestResult {
        let (lock, counter) = (Lock::at("/lock").on(&self.client), Counter::at("/count").on(&self.client));
        while !self.is_stopped() {
            let held = lock.acquire().await?;
            self.critical_section("-", &held).await?;
            held.release().await?;
            self.write(InteropJournalEvent::Adding, "-", 0)?;
            self.write(InteropJournalEvent::Added, "-", counter.add(1).await?.post)?;
        }
        Ok(())
    }

    async fn readers_and_writers(&self) -> TestResult {
        let lock = RwLock::at("/rw").on(&self.client);
        for round in (0_u64..).take_while(|_| !self.is_stopped()) {
            if round.is_multiple_of(3) {
                let held = lock.write().await?;
                self.critical_section("write", &held).await?;
                held.release().await?;
            } else {
                let held = lock.read().await?;
                self.critical_section("read", &held).await?;
                held.release().await?;
            }
        }
        Ok(())
    }

    async fn semaphore(&self) -> TestResult {
        let semaphore = Semaphore::at("/semaphore", SemaphoreLimit::Fixed(PERMITS)).on(&self.client);
        for round in (0_u32..).take_while(|_| !self.is_stopped()) {
            let permit = semaphore.acquire_many(1 + round % PERMITS).await?;
            self.critical_section(&permit.count().to_string(), &permit).await?;
            permit.release().await?;
        }
        Ok(())
    }

    async fn election(&self) -> TestResult {
        let election = Election::at("/leader").on(&self.client);
        while !self.is_stopped() {
            let leadership = election.campaign(&self.name).await?;
            self.critical_section("-", &leadership).await?;
            leadership.resign().await?;
        }
        Ok(())
    }

    /// Enqueues and takes items until the `stop` file appears, then drains the queue.
    async fn queue(&self) -> TestResult {
        const TAKE_TIMEOUT: Duration = Duration::from_millis(200);
        let queue = Queue::with_codec(TextCodec, "/queue").on(&self.client).consumer(&self.name);
        let mut number = 0;
        while !(self.is_stopped() && queue.is_empty().await?) {
            if !self.is_stopped() && queue.len().await? < MAX_ITEMS {
                let item = format!("{}/{number}", self.name);
                queue.put(&item).await?;
                self.write(InteropJournalEvent::Put, &item, 0)?;
                number += 1;
            }
            let Ok(delivery) = tokio::time::timeout(TAKE_TIMEOUT, queue.take()).await else { continue };
            let delivery = delivery?;
            let item = delivery.payload().clone();
            self.critical_section(&item, &delivery).await?;
            delivery.ack().await?;
            self.write(InteropJournalEvent::Acked, &item, 0)?;
        }
        let dead = queue.dead_letters().await?;
        if dead.is_empty() { Ok(()) } else { Err(format!("unexpected dead letters: {dead:?}").into()) }
    }

    /// Repeatedly registers, updates and unregisters a service instance, while recording changes to the other peers'
    /// instances.
    async fn registry(&self) -> TestResult {
        let registry = ServiceRegistry::<String>::at("/services").on(&self.client);
        let resolver = ServiceResolver::<String>::at("/services", SERVICE).on(&self.client).await?;
        let (mut seen, mut number) = (BTreeMap::new(), 0);
        while !self.is_stopped() {
            let registration = registry.register(self.next_instance(&mut number)?).await?;
            self.write(InteropJournalEvent::Begin, "-", 0)?;
            for _ in 0..UPDATES_PER_REGISTRATION {
                let next = self.next_instance(&mut number)?;
                registration.update(|instance| *instance = next).await?;
                self.pause_or_freeze("-").await?;
                self.record_changes(&resolver, &mut seen)?;
            }
            self.write(InteropJournalEvent::End, "-", 0)?;
            registration.unregister().await?;
        }
        Ok(())
    }

    /// Builds the next version of this process's service instance and records it in the journal.
    fn next_instance(&self, number: &mut i64) -> TestResult<ServiceInstance<String>> {
        *number += 1;
        let port = 1 + (*number % 1000) as u16;
        self.write(InteropJournalEvent::Put, &format!("{}/{number}", self.name), port.into())?;
        let instance = ServiceInstance::new(SERVICE).id(&self.name).address("127.0.0.1").port(port);
        Ok(instance.payload(number.to_string()))
    }

    /// Records how the other peers' instances differ from `seen`, then updates `seen`.
    fn record_changes(&self, resolver: &ServiceResolver<String>, seen: &mut BTreeMap<String, String>) -> TestResult {
        let mut now = BTreeMap::new();
        for instance in resolver.instances() {
            let payload = instance.payload.clone().ok_or("service instance has no payload")?;
            if instance.id != self.name && seen.get(&instance.id) != Some(&payload) {
                let port = instance.port.ok_or("service instance has no port")?;
                self.write(InteropJournalEvent::Seen, &format!("{}/{payload}", instance.id), port.into())?;
            }
            now.insert(instance.id.clone(), payload);
        }
        for id in seen.keys().filter(|id| **id != self.name && !now.contains_key(*id)) {
            self.write(InteropJournalEvent::Gone, id, 0)?;
        }
        *seen = now;
        Ok(())
    }

    /// Runs the critical section and records its start and end in the journal. Fails if `held` was lost meanwhile.
    async fn critical_section(&self, subject: &str, held: &HeldResource) -> TestResult {
        self.write(InteropJournalEvent::Begin, subject, held.token().number())?;
        self.pause_or_freeze(subject).await?;
        if let Some(loss) = held.lost().loss() {
            return Err(format!("lost {}: {loss}", held.path()).into());
        }
        self.write(InteropJournalEvent::End, subject, 0)
    }

    /// Sleeps briefly to widen the race window. If the test has created this process's `freeze-NAME` file, never
    /// returns, so that the test can kill the process at this point.
    async fn pause_or_freeze(&self, subject: &str) -> TestResult {
        const DELAY: Duration = Duration::from_millis(1);
        tokio::time::sleep(DELAY).await;
        if self.folder.join(format!("freeze-{}", self.name)).exists() {
            self.write(InteropJournalEvent::Frozen, subject, 0)?;
            loop {
                tokio::time::sleep(DELAY).await;
            }
        }
        Ok(())
    }

    fn is_stopped(&self) -> bool {
        self.folder.join("stop").exists()
    }

    fn write(&self, event: InteropJournalEvent, subject: &str, number: i64) -> TestResult {
        Ok(self.journal.write(event, &self.name, subject, number)?)
    }
}
