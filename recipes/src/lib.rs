//! Distributed locks, leader election, queues and other coordination recipes for ZooKeeper and Menagerie.
//!
//! For example, to take a lock:
//!
//! ```
//! use menagerie_recipes::Lock;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let guard = Lock::acquire("/lock").await?;
//! // The critical section: no other process holds the lock.
//! guard.release().await?;
//! # Ok(()) });
//! ```
//!
//! By default, recipes connect to the servers in the environment variable `MENAGERIE_CONNECT`, or else `ZK_CONNECT`, or
//! else to `127.0.0.1:2181`. To use your own [`Client`], add `.on(&client)` to any recipe, as in
//! `Lock::acquire("/lock").on(&client)`. To set the client for all recipes, call [`init`] once at startup.
//!
//! Programs without an async runtime can enable the `blocking` feature and write
//! `runtime.wait(Lock::acquire("/lock"))`. See the
//! [`blocking`](https://docs.rs/menagerie-recipes/latest/menagerie_recipes/blocking) module.
//!
//! # Which recipe do I need?
//!
//! | Goal | Recipe |
//! | --- | --- |
//! | Let one process at a time do something | [`Lock`] |
//! | Allow many readers or one writer | [`RwLock`] |
//! | Allow at most `n` processes at a time | [`Semaphore`] |
//! | Allow at most `n` operations per time period | [`RateLimit`] |
//! | Elect a leader, with automatic failover | [`Election`] |
//! | Run a job at fixed times, on one process | [`Schedule`][schedule-docs], with the `schedule` feature |
//! | Divide items among the running processes | [`Partitioner`] |
//! | Deliver each job to one consumer | [`Queue`] |
//! | Run background jobs with retries, and collect their results | [`master_worker`] |
//! | Deliver every message to every subscriber | [`Topic`] |
//! | Track which processes are running | [`Group`], or [`discovery`] for services with addresses |
//! | Keep a znode in place while the program runs | [`PersistentNode`] |
//! | Wait until other processes are ready | [`Barrier`], [`DoubleBarrier`], [`Latch`] |
//! | Share a counter, or generate unique numbers | [`Counter`], [`counter::IdAllocator`], [`Sequence`] |
//! | Change configuration at run time | [`SharedValue`] for one value, [`Cache`] for a subtree |
//! | Update several znodes atomically | [`OptimisticTxnRunner`], or [`two_phase`] if other systems must vote |
//! | Migrate a tree's layout, applying each step once | [`Migration`] |
//! | Reject writes that violate a rule | [`Schema`] |
//!
//! # Guarantees
//!
//! The table below gives each recipe's guarantee, and how it handles the two typical failures: the reply to a write is
//! lost, or the session expires. *Found by GUID* means that the recipe finds its znode again by a GUID in the name or
//! data, instead of creating a second one.
//!
//! After an expiry the client starts a new session. Guards report their loss, while handles, streams and pending
//! acquisitions continue. Exceptions include tickets and the waits for a double barrier or a durable lock, which fail.
//! A recipe that is given a [bound](Client::bind_session) client ends with that session instead.
//!
//! | Recipe | Guarantee | Curator / Kazoo equivalent | After a lost reply | After session expiry | Tested with |
//! | --- | --- | --- | --- | --- | --- |
//! | [`Lock`] | One holder, in FIFO order | `InterProcessMutex`, `InterProcessMultiLock`, `Revoker` / `Lock` | Found by GUID | [`HeldResource::lost`] resolves; a waiter joins the queue again | Disconnects and cancellation at every await point |
//! | [`RwLock`] | Many readers or one writer, in FIFO order | `InterProcessReadWriteLock` / `ReadLock`, `WriteLock` | Found by GUID; upgrades and downgrades are multis | Same as `Lock` | Disconnects and cancellation at every await point |
//! | [`Semaphore`] | A limited number of holders, in FIFO order; multiple permits are acquired atomically | `InterProcessSemaphoreV2` / `Semaphore` | Found by GUID; one multi takes the permits and leaves the queue | Same as `Lock` | Disconnects and cancellation at every await point |
//! | [`lock::ExclusiveLock`] | One holder, in no particular order; a release wakes all waiters | – | Found by GUID | Same as `Lock` | Meant for teaching, and used for `/master` |
//! | [`Election`] | One leader, in FIFO order; epochs increase | `LeaderLatch`, `LeaderSelector` / `Election` | Found by GUID | The leader reports the loss; waiting candidates and [`Election::run`] campaign again | Disconnects, session expiry |
//! | [`Schedule`][schedule-docs] | Each tick is started once or recorded as missed | – | Retried; the write is idempotent | Active runs are stopped and recorded as interrupted; the runner rejoins | A year in virtual time, crashes, lost replies |
//! | [`Barrier`] | No waiter proceeds while the barrier is up | `DistributedBarrier` / `Barrier` | Found by GUID | A held barrier is lifted; waiters keep waiting | Disconnects, session expiry |
//! | [`DoubleBarrier`] | No member starts before `n` have arrived, or finishes before all have left | `DistributedDoubleBarrier` / `DoubleBarrier` | Found by GUID | The member counts as having left, and its wait fails | Disconnects, session expiry |
//! | [`Latch`] | Each decrement counts once; no waiter proceeds before zero | – | Retried, applied once | Decrements persist; waiters keep waiting | Lost replies, disconnects |
//! | [`Group`] | Lists the live members and their payloads | `GroupMember` / `Party` | No duplicate znode | The member rejoins | Disconnects, session expiry |
//! | [`Partitioner`] | One holder per item; items are spread evenly, and few move on a rebalance | – / `SetPartitioner` | Found by GUID | Each held item reports the loss; the member rejoins | Disconnects, session expiry |
//! | [`PersistentNode`] | An ephemeral, persistent, container or TTL znode stays in place | `PersistentNode`, `PersistentTtlNode` / – | No duplicate znode | Recreated in a new session | Disconnects, session expiry |
//! | [`Counter`], [`counter::IdAllocator`] | Each addition is applied once; no id is issued twice | `DistributedAtomicLong`, `CachedAtomicLong` / `Counter` | Retried, applied once | Continues; [`Error::Indeterminate`] if a pending write may have been applied | Lost replies |
//! | [`SharedValue`] | A versioned write replaces only the value that was read; readers eventually see the latest value | `SharedValue`, `SharedCount` / `DataWatch` | Retried, applied once | Continues in a new session | Disconnects, session expiry, invalid payloads |
//! | [`Queue`] | Each put is applied once; at-least-once delivery to one consumer at a time; only the current consumer can acknowledge | `DistributedQueue`, `DistributedPriorityQueue`, `DistributedDelayQueue`, `DistributedIdQueue` / `LockingQueue` | Puts and acknowledgements are retried, applied once | The item is redelivered; takes and streams continue | Disconnects, session expiry |
//! | [`RateLimit`] | A limited number of permits per period, across all processes | – | Retried, applied once | Continues; permits already taken stay used | Lost replies, contention |
//! | [`Topic`] | Each message is published once, and read in order at least once | Curator's `pubsub` example / – | Retried, applied once | Subscriptions continue | Disconnects, retention |
//! | [`Cache`] | Every lasting change is seen, in order per znode; recreated znodes are detected | `CuratorCache` / `TreeCache` | Not applicable: it only reads | Reread in a new session | Disconnects, session expiry |
//! | [`discovery`] | An instance is registered once, and stays registered while its session lives; resolvers track changes | `ServiceDiscovery`, `ServiceProvider` / – | No duplicate znode | Registered again in a new session | Disconnects, session expiry |
//! | [`Sequence`] | Numbers are unique, and later calls get higher ones | – | Found by GUID, so no number is skipped | The sequence continues | Lost replies |
//! | [`OptimisticTxnRunner`] | Reads and writes of several znodes are atomic, and applied once | – | Resolved through a witness znode | Continues; [`Error::Indeterminate`] if a commit was pending | Lost replies, contention |
//! | [`two_phase`] | One decision for all participants; commits only if all voted yes | – | Retried, applied once | Coordinators and participants continue | Lost replies, crashed coordinators and participants |
//! | [`Migration`] | Each step is applied once, in order, together with its record | `MigrationManager` / – | Retried, applied once | Continues under a new lock | Lost replies, races, lost locks |
//! | [`Schema`] | No checked write violates a rule | `SchemaSet` / – | The client's error is returned | The client's error is returned | Functional tests |
//! | [`master_worker`] | Each task has exactly one outcome, even if masters or workers crash; its handler may run more than once | – | A submit is found by its receipt; every other step is a multi that checks its preconditions | Masters, workers and handles continue; the worker's tasks are retried | Crashes, session expiry, lost replies, poison tasks |
//!
//! Types from other crates that appear in the API, such as [`Bytes`], [`Acl`] and [`Stat`], are re-exported here, so an
//! application needs no direct dependency on `bytes` or `menagerie-core`.
//!
//! The recipes work with Menagerie and with Apache ZooKeeper 3.5 or later; [`master_worker`], [`Cache`] and the
//! resolver in `discovery` need 3.6. To test your program against a server that drops connections and replies, enable
//! the `testing` feature and see the [`testing`](https://docs.rs/menagerie-recipes/latest/menagerie_recipes/testing)
//! module.
//!
//! The crate compiles on Linux, macOS and Windows, but `testing` embeds the server and needs Unix. Only Linux is
//! tested.
//!
//! [schedule-docs]: https://docs.rs/menagerie-recipes/latest/menagerie_recipes/schedule
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

pub mod barrier;
#[cfg(feature = "blocking")]
#[cfg_attr(docsrs, doc(cfg(feature = "blocking")))]
pub mod blocking;
pub mod cache;
pub mod counter;
#[cfg(feature = "json")]
pub mod discovery;
pub mod double_barrier;
pub mod election;
pub mod group;
pub mod latch;
pub mod lock;
pub mod master_worker;
pub mod migration;
pub mod partition;
pub mod queue;
pub mod rate_limit;
pub mod rw_lock;
#[cfg(feature = "schedule")]
#[cfg_attr(docsrs, doc(cfg(feature = "schedule")))]
pub mod schedule;
pub mod schema;
pub mod semaphore;
pub mod shared;
#[cfg(feature = "testing")]
#[cfg_attr(docsrs, doc(cfg(feature = "testing")))]
pub mod testing;
pub mod topic;
pub mod two_phase;
pub mod txn;

mod common;
mod execution;
mod guard;
mod node_keeper;
pub mod persistent_node;
mod reliable_write;
pub mod sequence;
mod session;
mod wait_queue;
mod watch;

pub use barrier::Barrier;
pub use bytes::{self, Bytes};
pub use cache::Cache;
pub use common::codec;
pub use common::error::{Error, GuardLossReason, GuardedWorkError};
pub use counter::Counter;
pub use double_barrier::DoubleBarrier;
pub use election::Election;
pub use execution::error::HandlerError;
pub use group::Group;
pub use guard::fence::{FencedMulti, FencingToken};
pub use guard::held::HeldResource;
pub use guard::monitor::{GuardLossPolicy, GuardLossSignal};
pub use guard::revocation_request::RevocationRequest;
pub use latch::Latch;
pub use lock::Lock;
pub use menagerie_core::client::{self, Client};
#[cfg(feature = "tls")]
pub use menagerie_core::security::tls::TlsConfig;
pub use menagerie_core::wire::path::PathError;
pub use menagerie_core::wire::{Acl, CreateMode, ErrorCode, Id, OpCode, Perms, Stat, Zxid};
pub use menagerie_core::{security, wire};
pub use migration::Migration;
pub use node_keeper::spec::{NodeConflictPolicy, PersistentNodeStatus};
pub use partition::Partitioner;
pub use persistent_node::PersistentNode;
pub use queue::Queue;
pub use rate_limit::RateLimit;
pub use reliable_write::parents::MissingParentPolicy;
pub use reliable_write::protected::LockNaming;
pub use rw_lock::RwLock;
#[cfg(feature = "schedule")]
pub use schedule::Schedule;
pub use schema::Schema;
pub use semaphore::Semaphore;
pub use sequence::Sequence;
pub use session::ambient;
pub use session::ambient::{init, with_client};
pub use shared::SharedValue;
pub use topic::Topic;
pub use two_phase::TwoPhaseCommit;
pub use txn::OptimisticTxnRunner;
pub use wait_queue::contenders::{ContenderInfo, ContenderStream};
pub use wait_queue::ticket::WaitQueueTicket;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeDoctests;
