//! Cluster-wide cron: every process runs the same [`Schedule`], and each tick runs on one of them.
//!
//! ```
//! use menagerie_recipes::Schedule;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! # let shutdown = async {};
//! let nightly = Schedule::at("/schedules/report", "30 2 * * *")?;
//! nightly.run_until(shutdown, |tick| async move {
//!     println!("writing the report of {}", tick.scheduled());
//!     Ok(())
//! }).await?;
//! # Ok(()) });
//! ```
//!
//! # Guarantees
//!
//! The processes, called *runners*, elect a leader, which runs all ticks. It records each tick before it calls the
//! handler, so a tick starts at most once unless [`Schedule::retry_interrupted`] is set. A tick that does not start is
//! recorded as [missed](ScheduleTickOutcome::Missed), counted, and logged as a warning. The first tick is the first one
//! after the schedule's first leader was elected.
//!
//! As in a Kubernetes `CronJob`, only the most recent of several due ticks runs, and only within the
//! [starting deadline](Schedule::starting_deadline). [`ScheduleOverlapPolicy`] is the policy for a tick during an
//! active run.
//!
//! # Clocks and daylight saving
//!
//! Ticks follow the server's clock, so the wall clocks of the runners do not matter. If that clock goes back, no tick
//! repeats, and the leader logs a warning while it waits. If it jumps forward, the ticks in between are treated as
//! after an outage.
//!
//! | Second, minute and hour | Local time is skipped | Local time repeats |
//! | --- | --- | --- |
//! | have no `*` and no step, as in `30 2 * * *` | one tick at the end of the gap | one tick, in the first pass |
//! | have a `*` or a step, as in `30 * * * *` | no tick in the gap | ticks in both passes |
//!
//! # Failure handling
//!
//! A leader that loses its session stops its handlers and rejoins the election. The next leader records these runs as
//! [interrupted](ScheduleTickOutcome::Interrupted), or restarts them if `retry_interrupted` is set. Writes are
//! idempotent, and are retried after a lost reply.
//!
//! # Fencing
//!
//! A paused process can continue a run after another runner has taken over. [`ScheduleTick::token`] and
//! [`ScheduleTick::fenced`] protect against that.
//!
//! # Cost
//!
//! Two writes per run. To read the server's clock, the leader also writes once a minute and after each reconnect.
//!
//! # Znode layout
//!
//! `<path>` is persistent and holds the [`ScheduleStatus`] as JSON. Each runner has an ephemeral znode
//! `<path>/runners/_c_<uuid>-latch-<sequence>` that holds its id.
//!
//! # Test coverage
//!
//! Tested with a year of ticks in virtual time, crashes, clocks that go back, lost replies and session expiry.

mod clock;
mod config;
mod runner;
mod runs;
mod status;
mod tick;

pub use config::{Schedule, ScheduleOverlapPolicy};
pub use jiff::Timestamp;
pub use jiff::tz::TimeZone;
pub use status::{ScheduleStatus, ScheduleTickHistoryEntry, ScheduleTickOutcome};
pub use tick::ScheduleTick;
