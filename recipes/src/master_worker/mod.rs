//! A job system: clients submit tasks, an elected master assigns them, and workers execute them.
//!
//! ```
//! use std::time::Duration;
//! use menagerie_recipes::master_worker::{Master, TaskClient, TaskKind, Worker};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct Resize { url: String }
//! impl TaskKind for Resize { const NAME: &str = "resize"; type Output = Vec<u8>; }
//! # async fn resize(url: &str) -> Result<Vec<u8>, Box<dyn std::error::Error>> { Ok(url.into()) }
//!
//! # menagerie_recipes::testing::doc_example(async |_| {
//! // The master, the worker and the client normally run in separate processes.
//! tokio::spawn(Master::new().run());
//! let worker = Worker::new().handle(async |job: Resize, ctx| {
//!     ctx.progress(0.5);
//!     Ok(resize(&job.url).await?)
//! });
//! tokio::spawn(worker.run());
//!
//! let job = Resize { url: "cat.png".into() };
//! let task = TaskClient::new().submit(job).timeout(Duration::from_secs(30)).max_attempts(3).await?;
//! let thumbnail = task.result().await?;
//! # assert_eq!(thumbnail, b"cat.png");
//! # Ok(()) });
//! ```
//!
//! [`SubmitTaskBuilder`] lists the options of a task, [`TaskClient::submit_all`] submits many, and
//! [`Worker::run_until`] shuts a worker down gracefully. The recipe needs Menagerie or ZooKeeper 3.6 or later.
//!
//! # Guarantees
//!
//! Each task gets exactly one outcome (*done*, *failed* or *cancelled*), regardless of which processes die and when. A
//! lost reply never duplicates a task or an outcome. Masters, workers, handles and streams continue after a session
//! expiry.
//!
//! A handler can *run* more than once, even with `max_attempts(1)`, because a worker may die before it stores the
//! result. Make side effects idempotent, or protect them with [`TaskContext::fenced`] for znodes and
//! [`TaskContext::token`] for external systems.
//!
//! # Attempts
//!
//! An error, a panic or a timeout is a *failure*, and the task is retried after a
//! [backoff](SubmitTaskBuilder::backoff). After [`max_attempts`](SubmitTaskBuilder::max_attempts) failures, or one
//! [permanent](crate::HandlerError::permanent) failure, its outcome is *failed* and a copy goes to the [dead
//! letters](DeadLetter). An input that cannot be decoded and an output that is too large are permanent failures.
//!
//! A worker dies when its registration ends while it has tasks. Any of them may be a *poison task* that crashed the
//! process, so the master tells them apart:
//!
//! - If the worker had several tasks, each becomes a *suspect*. The death is not a failure. Suspects fill at most half
//!   of another worker's slots, rounded up.
//! - After a second death, or before its last permitted attempt, a suspect is *isolated*: it runs alone on a worker.
//!   The master reserves at most a third of the workers for this, rounded up. If a reserved worker is not idle after 30
//!   seconds, the task runs beside the tasks that remain there. If no slot is free, the master also reserves another
//!   worker. Room for a [prefetched](Worker::prefetch) task does not count as a free slot.
//! - The death is a failure if the worker had only this task, or if the task has already shared four deaths. A task
//!   does not count as alone if it shared the worker with a task that was then cancelled, or with a blocking handler
//!   that kept running after its attempt had ended. Either may have caused the crash. The worker reports such a
//!   handler to the master by writing its inbox znode, which requires write permission.
//!
//! A poison task therefore kills at most `max_attempts + 2` workers, or `max_attempts + 4` if no worker becomes idle
//! for it or such a handler runs beside it. The tasks beside it lose no attempt.
//!
//! # Observability
//!
//! A submit opens the `tracing` span `task.submit` under the current span, and each attempt runs in a span `task.run`.
//! Both have the same `link` field. Within one process, `task.run` also *follows from* `task.submit`, which stays open
//! until its handle is dropped. To continue a distributed trace, use [`SubmitTaskBuilder::trace_context`].
//!
//! The master reports the metrics `task_backlog` and `task_age_seconds`, and workers report `task_duration_seconds` and
//! `task_attempts`. The book's "Recipe metrics" section describes them. The master logs a warning if tasks have waited
//! for ten seconds while no worker handles their kind.
//!
//! # Znode layout
//!
//! The layout is specific to this crate. All paths are below the cluster's root.
//!
//! ```text
//! /master                           ephemeral    the active master's name
//! /workers/<worker>                 ephemeral    a worker record
//! /tasks/task-0000000000            sequential   a task record
//! /tasks/task-<kind>@<key>          persistent   a task record, for a task with an idempotency key
//! /tasks/<task>/id-<id>             persistent   empty; created together with a task that has an `id` field
//! /tasks/<task>/status              persistent   a status record; a task must have no child besides these two
//! /assign/<worker>                  persistent   a worker's inbox
//! /assign/<worker>/<task>           persistent   an assignment: `progress=0.25`, or any other data
//! /dead/<task>                      persistent   a dead letter: the task record after its last attempt
//! /dead/<task>/id-<id>              persistent   empty; created together with the dead letter if the task had an `id`
//! /receipts/<guid>                  persistent   short-lived proof that a submit was applied
//! ```
//!
//! The version of `/assign` is the master's epoch. The data of `/receipts` is the highest czxid that has
//! expired there. Shortly before the sequence counter of `/tasks` reaches 2³¹, submitters start to choose 24-digit
//! numbers themselves. In a key, a space is written as `+`, and any byte other than a letter, a digit or one of `-_.:`
//! as `%` and two hex digits. The data of `/master` and of a worker record may end with a line that holds a GUID.
//!
//! # Records
//!
//! Records are words that are separated by single spaces, and can be typed in the shell. The last part of a task or a
//! status is the rest of the data, and may be empty or binary. For a [`TaskKind`] it is JSON.
//!
//! ```text
//! task     [FIELD=VALUE ...] KIND INPUT             priority=5 resize {"url":"cat.png"}
//! status   [attempts=N] done WORKER OUTPUT          done worker1 [64,64]
//!          [attempts=N] failed WORKER MESSAGE       attempts=3 failed worker1 no such file
//!          cancelled
//! worker   [slots=N] [prefetch=N] [kinds=A,B]       slots=2 kinds=resize,rotate
//!          [draining=true]
//! ```
//!
//! `attempts` defaults to 1. A worker defaults to one slot, no prefetch and any kind. Its `slots` include its
//! `prefetch`, and are 0 while it drains. A task with an unknown or invalid field fails permanently. The fields of a
//! task are:
//!
//! | Field | Default | Meaning |
//! | --- | --- | --- |
//! | `id` | none | a GUID, for a task with an idempotency key; it must not be changed or removed |
//! | `priority` | 0 | higher runs first |
//! | `delay_ms` | 0 | the task may start this long after the znode's `mtime`; a retry sets it to the backoff |
//! | `timeout_ms` | none | the limit for one attempt |
//! | `max_attempts` | 3 | the limit on `failures` |
//! | `backoff_ms`, `max_backoff_ms` | 1000, 300000 | the first and the longest backoff |
//! | `result_ttl_ms` | the master's | the task is deleted this long after the `ctime` of its status |
//! | `link`, `trace` | none | the number of the submitter's span, and its trace context |
//! | `failures` | 0 | the attempts that count against `max_attempts` |
//! | `deaths` | 0 | the worker deaths that do not count; the next attempt is `failures + deaths + 1` |
//! | `isolate` | `false` | whether the next attempt runs alone |
//! | `worker`, `error` | none | the worker and the error of the last failure or death |
//!
//! In `trace`, `worker` and `error`, a space is written as `+`, and `+`, `%` and control characters as `%` and two hex
//! digits for each byte.
//!
//! # Protocol
//!
//! Each step is atomic and checks its own preconditions. One multi carries the steps for up to 256 tasks.
//!
//! | Step | Actor | Checks | Changes |
//! | --- | --- | --- | --- |
//! | submit | client | | creates the task and a receipt |
//! | assign | master | its epoch, the versions of the worker and the task | creates the assignment |
//! | finish | worker | the task's version | creates the status, deletes the assignment, and creates the dead letter of a failed task |
//! | retry, hand back | worker | the task's version | rewrites the task, deletes the assignment |
//! | recover | master | its epoch, the task's version | like retry, or like finish if no attempt is left |
//! | cancel | client | | creates the status; the master then deletes any assignment |
//! | collect, expire | client, master | the master's epoch | deletes the task and its children |
//! | requeue | client | | like submit, and deletes the dead letter |
//!
//! The first status wins, and a task that has ever had a status never runs again. Every assignment that ends without a
//! status increases the task's version, so a late write fails even if the task has returned to the same worker. An
//! assignment that is older than its worker's registration belongs to a dead worker, and only the master handles it.
//!
//! A task that reuses an idempotency key has the path of the earlier task, and its version starts at 0 again. So the
//! steps that end an attempt, progress reports and fenced writes also check that the task's `id-<id>` child exists.
//! If the field does not match the child, the master corrects it and keeps the wrong ID as an invalid field. A dead
//! letter is deleted in one multi with its own `id-<id>` child, so a late requeue or expiry cannot delete a newer one.
//!
//! After a lost reply, a submitter creates the same receipt again. Success means that the multi was not applied and no
//! longer can be. Otherwise the receipt's czxid identifies the tasks, which are next to a sequence number that the
//! submitter read just before. The submitter deletes the receipt with its next write or after a second. The master
//! deletes the receipts of dead submitters after its [`result_ttl`](Master::result_ttl). Closing a client waits for the
//! deletion only if its [`TaskClient`]s and their task handles have been dropped.
//!
//! The master follows `/tasks`, `/workers` and `/assign` with recursive watches, and needs permission to read them. It
//! lists them after an election, missed events, a lost reply or the deletion of one of them. It then reads the tasks
//! that are assigned or new to it. It reads the other tasks again in batches, between its assignments.
//!
//! Besides creating and deleting znodes, the master needs write permission on:
//!
//! - `/workers`, which it writes to read the server's clock;
//! - each `/assign/<worker>`, which it writes when that worker has several tasks and dies, or one of them is cancelled;
//! - each task, to record a death; and `/assign` and `/receipts`, whose use is described above.

mod batch;
mod event;
mod hidden_children;
#[cfg(feature = "json")]
mod kind;
mod master;
mod paths;
mod record;
mod span;
mod submitter;
mod transition;
mod worker;

pub use event::{MasterEvent, WorkerEvent};
#[cfg(feature = "json")]
pub use kind::TaskKind;
pub use master::Master;
pub use submitter::{
    CompletedTask, DeadLetter, SubmitAllTasksBuilder, SubmitTaskBuilder, TaskClient, TaskHandle, TaskResultStream,
    TaskStatus,
};
pub use worker::{TaskContext, Worker};
