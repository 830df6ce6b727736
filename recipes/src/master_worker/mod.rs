//! The master-worker pattern: clients submit tasks, an elected master assigns them, and workers execute them.
//!
//! ```
//! use bytes::Bytes;
//! use menagerie_recipes::codec::Text;
//! use menagerie_recipes::master_worker::{Handler, Master, AssignedTask, TaskClient, TaskFailure, Worker};
//!
//! struct SquareHandler;
//!
//! #[async_trait::async_trait]
//! impl Handler for SquareHandler {
//!     async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
//!         let number: i64 = task.decode(&Text)?.parse()?;
//!         Ok((number * number).to_string().into())
//!     }
//! }
//!
//! # menagerie_recipes::testing::doc_example(async |client| {
//! // The master, the worker and the client normally run in separate processes.
//! let master = tokio::spawn(Master::new().on(&client).run());
//! let worker = tokio::spawn(Worker::new().on(&client).name("worker1").handler("square", SquareHandler).run());
//!
//! let task = TaskClient::new().on(&client).submit("square", "12").await?;
//! assert_eq!(task.await?.output, "144");
//! # master.abort();
//! # worker.abort();
//! # Ok(()) });
//! ```
//!
//! # Guarantees
//!
//! Each task gets exactly one result, regardless of which processes die and when. A worker that returns late cannot
//! overwrite the result. However, a task can be *started* more than once, because it must be restarted if its worker
//! dies.
//!
//! # Failure handling
//!
//! - If the master dies, another one takes over. All of the master's state is in znodes.
//! - If a worker dies, its tasks are reassigned once its session expires.
//! - A running master or worker whose session expires continues in a new session.
//! - A lost reply never creates a duplicate task or a duplicate result.
//!
//! # Fencing
//!
//! A deposed master cannot change anything, and a worker cannot write the result of a task that has been reassigned. To
//! protect the side effects of a [`Handler`], use [`AssignedTask::fenced`] for znodes and [`AssignedTask::token`] for
//! external systems.
//!
//! # Cancel safety
//!
//! - Dropping the future of [`Master::run`] resigns and removes the master's watches.
//! - Dropping the future of [`Worker::run`] cancels the running tasks, unregisters and removes the worker's watches.
//! - Dropping a [`TaskHandle`] does not cancel its task.
//! - If the future of [`TaskClient::submit`] is dropped, the task may or may not be submitted.
//!
//! # Protocol
//!
//! Each step is one transaction that checks its own preconditions:
//!
//! | Step | Actor | Checks | Changes |
//! | --- | --- | --- | --- |
//! | submit | client | a GUID in the task's data, if the reply was lost | creates the task |
//! | assign | master | `/master`, the version of `/assign`, the task, the worker | creates the assignment |
//! | finish | worker | its assignment | creates the status, deletes the assignment |
//! | reassign | master | same as assign | deletes the old assignment, creates the new one |
//! | collect | client | nothing | deletes the status and the task |
//!
//! The version of `/assign` increases with each election and serves as the master's epoch.
//!
//! # Znode layout
//!
//! The layout is specific to this crate:
//!
//! ```text
//! /master                           ephemeral: the active master
//! /workers/<name>                   ephemeral: a registered worker
//! /tasks/task-0000000000            persistent, sequential: a submitted task
//! /tasks/task-0000000000/status     persistent: the task's result
//! /assign/<worker>/task-0000000000  persistent: an assignment
//! ```
//!
//! # Test coverage
//!
//! Tested with lost replies, and with masters and workers that die or lose their sessions, including both at once.

mod client;
mod event;
mod executor;
mod handle;
mod handler;
mod master;
mod paths;
mod record;
mod scheduler;
mod status;
mod strategy;
mod view;
mod worker;

pub use client::TaskClient;
pub use event::{MasterEvent, WorkerEvent};
pub use handle::{CompletedTask, TaskHandle};
pub use handler::{AssignedTask, Handler, TaskFailure};
pub use master::Master;
pub use status::TaskStatus;
pub use strategy::{AssignmentStrategy, CandidateWorker, LeastLoadedStrategy, RoundRobinStrategy};
pub use worker::Worker;

/// Returns the host name, or `localhost` if it is unknown. This is the default name of masters and workers.
fn host_name() -> String {
    #[expect(clippy::disallowed_methods, reason = "reads from procfs, which does no disk I/O")]
    let found = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let found = found.or_else(|| std::env::var("HOSTNAME").ok()).or_else(|| std::env::var("COMPUTERNAME").ok());
    found.map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).unwrap_or_else(|| "localhost".to_owned())
}
