//! Reproduces the incidents of the book's page "Why is it slow?" on a three-member ensemble under a light, even load.

use std::io;
use std::process::Command;
use std::time::Duration;

use menagerie_core::client::{AddWatchMode, Call, Client, Error, Version};
use menagerie_core::wire::CreateMode;
use menagerie_recipes::Lock;
use tokio::runtime::Runtime;
use tokio::time::MissedTickBehavior;

use crate::harness::binary::{self, CargoProfile};
use crate::harness::ensemble::ProcessEnsemble;
use crate::harness::http::{self, AdminHttpClient, SUPER_USER};
use crate::harness::process::{self, KillOnDrop};
use crate::{LONG_SESSION, TestResult};

const POLLED_PATH: &str = "/app/config";
const WATCHED_PATH: &str = "/app/routes";
const LOCK_PATH: &str = "/app/locks/invoices";
const WATCHERS: i64 = 60;

/// A cause of slowness.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum InjectedIncidentKind {
    /// One client reads one znode 1,000 times per second
    PollingClient,
    /// A znode with 60 watchers is written 20 times per second
    WatchStorm,
    /// Each fsync of one follower takes 200 ms (needs strace)
    SlowDisk,
    /// A client keeps a lock for which three others wait
    StuckLock,
}

/// Three members and their clients. Dropping it ends the incident and stops the members.
#[derive(Debug)]
pub struct SlowEnsembleFixture {
    /// The runtime on which the clients' tasks run.
    runtime: Runtime,
    strace: Option<KillOnDrop>,
    /// The members.
    pub ensemble: ProcessEnsemble,
    /// The HTTP port of member 1.
    pub console: AdminHttpClient,
}

impl SlowEnsembleFixture {
    /// Starts the members, and six clients that each read and write a znode of their own.
    pub fn start() -> TestResult<Self> {
        let (builder, [console, ..]) = http::three_members()?;
        // The dynamic configuration lists the client ports, so one member's address is enough to find the others.
        let ensemble = builder.dynamic().set("skipACL", "no").set("console.writable", "true").start()?;
        let fixture = SlowEnsembleFixture { runtime: Runtime::new()?, strace: None, ensemble, console };
        fixture.runtime.block_on(async {
            let admin = fixture.connect(1, "deploy").await?;
            for path in ["/app", "/app/workers", POLLED_PATH, WATCHED_PATH] {
                admin.create(path, "{}", CreateMode::Persistent).await?;
            }
            for number in 0..6 {
                let (client, path) = (fixture.connect(number, "worker").await?, format!("/app/workers/{number}"));
                client.create(&path, "", CreateMode::Ephemeral).await?;
                let (reader, read_path) = (client.clone(), path.clone());
                fixture.repeat(250, 5, move || reader.get_data(&read_path));
                fixture.repeat(250, 1, move || client.set_data(&path, "alive", Version::Any));
            }
            TestResult::Ok(())
        })?;
        Ok(fixture)
    }

    /// Starts `incident`, and returns the strings that a correct diagnosis must contain, such as the znode's path and
    /// the session id. Returns `None` if the incident needs strace and that is unavailable.
    pub fn plant(&mut self, incident: InjectedIncidentKind) -> TestResult<Option<Vec<String>>> {
        let (client, path) = match incident {
            InjectedIncidentKind::PollingClient => (self.runtime.block_on(self.start_polling())?, POLLED_PATH),
            InjectedIncidentKind::WatchStorm => (self.runtime.block_on(self.start_watch_storm())?, WATCHED_PATH),
            InjectedIncidentKind::StuckLock => (self.runtime.block_on(self.hold_lock())?, LOCK_PATH),
            InjectedIncidentKind::SlowDisk => {
                let id = self.ensemble.follower()?;
                let pid = self.ensemble.member(id).pid().ok_or("the follower is not running")?;
                self.strace = process::delay_fsyncs(pid, Duration::from_millis(200))?;
                return Ok(self.strace.is_some().then(|| vec![format!("Member {id} (follower) takes ")]));
            }
        };
        Ok(Some(vec![path.to_owned(), format!("session {:#x} (127.0.0.1:", client.session_id())]))
    }

    /// Returns `menagerie top` for member 1, logged in as the super user.
    pub fn top(&self) -> io::Result<Command> {
        let (user, password) = SUPER_USER.split_once(':').unwrap_or_default();
        let mut command = binary::binary(CargoProfile::Dev)?.command();
        command.args(["top", "--server", &self.ensemble.connect_string_of(&[1]), "--login", &format!("digest:{user}")]);
        command.env("MENAGERIE_PASSWORD", password);
        Ok(command)
    }

    async fn start_polling(&self) -> TestResult<Client> {
        let client = self.connect(1, "billing").await?;
        let reader = client.clone();
        self.repeat(20, 20, move || reader.get_data(POLLED_PATH));
        Ok(client)
    }

    async fn start_watch_storm(&self) -> TestResult<Client> {
        for number in 0..WATCHERS {
            let client = self.connect(number, "gateway").await?;
            let mut watch = client.watch(WATCHED_PATH, AddWatchMode::Persistent).await?;
            self.runtime.spawn(async move {
                while watch.next().await.is_some() {}
                drop(client);
            });
        }
        let client = self.connect(1, "deploy").await?;
        let writer = client.clone();
        self.repeat(200, 4, move || writer.set_data(WATCHED_PATH, "{}", Version::Any));
        Ok(client)
    }

    async fn hold_lock(&self) -> TestResult<Client> {
        let holder = self.connect(1, "billing").await?;
        let guard = Lock::at(LOCK_PATH).on(&holder).acquire().await?;
        self.runtime.spawn(async move {
            std::future::pending::<()>().await;
            drop(guard);
        });
        for number in 0..3 {
            let lock = Lock::at(LOCK_PATH).on(&self.connect(number, "billing").await?);
            self.runtime.spawn(async move { drop(lock.acquire().await) });
        }
        Ok(holder)
    }

    /// Opens a session as `user`. Consecutive values of `number` select the members in turn.
    async fn connect(&self, number: i64, user: &str) -> Result<Client, Error> {
        let builder = Client::builder().hosts(self.ensemble.connect_string_of(&[number % 3 + 1]));
        builder.session_timeout(LONG_SESSION).auth("digest", format!("{user}:secret")).connect().await
    }

    /// Sends `count` pipelined requests once per `period_ms`, and ignores their results.
    fn repeat<T: Send + 'static>(&self, period_ms: u64, count: usize, send: impl Fn() -> Call<T> + Send + 'static) {
        self.runtime.spawn(async move {
            let mut ticks = tokio::time::interval(Duration::from_millis(period_ms));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            loop {
                ticks.tick().await;
                let calls: Vec<Call<T>> = (0..count).map(|_| send()).collect();
                for call in calls {
                    let _ = call.await;
                }
            }
        });
    }
}
