//! The settings of a schedule, and the computation of its ticks.

use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use menagerie_core::client::Client;
use tokio::sync::watch;

use super::status::{ScheduleStatus, shorten};
use crate::common::error::Error;
use crate::common::paths::check_path;
use crate::common::retry::until_answered;
use crate::guard::monitor::GuardLossPolicy;
use crate::session::ambient::{self, on_client};

const DEFAULT_HISTORY: usize = 20;

/// The maximum number of finished or missed records in the history, which keeps the status well below the size limit of
/// a znode.
const MAX_HISTORY: usize = 200;

/// The policy for a tick that is due while an earlier run is active. Kubernetes calls this `concurrencyPolicy`.
///
/// ```
/// use menagerie_recipes::schedule::{ScheduleOverlapPolicy, Schedule};
/// let refresh = Schedule::at("/refresh", "*/5 * * * *")?.overlap(ScheduleOverlapPolicy::Replace);
/// # Ok::<(), menagerie_recipes::Error>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum ScheduleOverlapPolicy {
    /// The tick waits for the run to end. It is missed if the next tick or its starting deadline comes first.
    #[default]
    Forbid,
    /// The tick starts at once. While 100 runs are active, it waits as with `Forbid`.
    Allow,
    /// The active run is [stopped](super::ScheduleTick::stop_requested), and then the tick starts.
    Replace,
}

/// A cron schedule that several processes share. See the [module documentation](crate::schedule).
///
/// All runners should use the same settings. If they differ, the leader's settings apply. A different expression or
/// time zone takes effect when that leader takes over, and a tick that is overdue by then is recorded as missed.
///
/// ```
/// use menagerie_recipes::Schedule;
/// let weekdays = Schedule::at("/report", "0 9 * * MON-FRI")?;
/// let saturday = "2027-01-02T12:00:00Z".parse()?;
/// assert_eq!(weekdays.next_after(saturday)?.to_string(), "2027-01-04T09:00:00Z");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone)]
#[must_use = "a schedule does nothing until it is run"]
pub struct Schedule {
    pub(super) client: Option<Client>,
    pub(super) path: String,
    pub(super) expression: String,
    cron: Box<Cron>,
    pub(super) time_zone: TimeZone,
    pub(super) id: String,
    pub(super) overlap: ScheduleOverlapPolicy,
    pub(super) starting_deadline: Option<Duration>,
    pub(super) timeout: Option<Duration>,
    pub(super) stop_grace: Duration,
    pub(super) history: usize,
    pub(super) retry_interrupted: bool,
    pub(super) loss_policy: GuardLossPolicy,
    pub(super) manual_clock: Option<watch::Receiver<Timestamp>>,
}

impl Schedule {
    /// Creates a handle for the schedule at `path`. Sends no request.
    ///
    /// `expression` has the five fields of crontab (minute, hour, day of month, month, day of week), optionally with
    /// the second before them. It can also be `@hourly`, `@daily`, `@weekly`, `@monthly` or `@yearly`.
    ///
    /// If neither day field is a plain `*`, a day needs to match only one of them. So `0 0 */2 * MON` ticks on all odd
    /// days and on all Mondays. Vixie cron requires both to match if one of the fields starts with `*`.
    ///
    /// # Errors
    /// [`Error::Path`] if the path is invalid, and [`Error::Invalid`] if the expression is invalid or never matches.
    pub fn at(path: impl Into<String>, expression: &str) -> Result<Self, Error> {
        let path = path.into();
        check_path(&path)?;
        let parser = CronParser::builder().year(Year::Disallowed).fixed_time_rule(FixedTimeRule::NoWildcard).build();
        let cron = parser.parse(expression).map_err(|error| {
            let hint = "expected minute, hour, day, month and weekday, as in \"30 2 * * *\"";
            Error::Invalid(format!("invalid cron expression {expression:?} ({error}); {hint}"))
        })?;
        let schedule = Schedule {
            client: None,
            path,
            expression: expression.trim().to_owned(),
            cron: Box::new(cron),
            time_zone: TimeZone::UTC,
            id: format!("pid-{}", std::process::id()),
            overlap: ScheduleOverlapPolicy::default(),
            starting_deadline: None,
            timeout: None,
            stop_grace: Duration::ZERO,
            history: DEFAULT_HISTORY,
            retry_interrupted: false,
            loss_policy: GuardLossPolicy::Expired,
            manual_clock: None,
        };
        schedule.next_after(Timestamp::UNIX_EPOCH)?;
        Ok(schedule)
    }

    on_client!(client);

    /// Sets the time zone of the expression. The default is UTC, not the zone of the host.
    pub fn time_zone(mut self, time_zone: TimeZone) -> Self {
        self.time_zone = time_zone;
        self
    }

    /// Sets this runner's name in the history, the shell and the console. The default is `pid-<process id>`. A name is
    /// truncated to 200 bytes.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = shorten(&id.into());
        self
    }

    /// Sets the policy for a tick that is due while an earlier run is active. The default is
    /// [`ScheduleOverlapPolicy::Forbid`].
    pub fn overlap(mut self, overlap: ScheduleOverlapPolicy) -> Self {
        self.overlap = overlap;
        self
    }

    /// Records a tick as missed if it cannot start within `deadline`.
    ///
    /// By default, a tick is missed only if the next one is due before the leader begins to record its start. If a
    /// disconnect or a quota delays that write, the tick still runs, even if the next one is due by then.
    ///
    /// Under [`ScheduleOverlapPolicy::Replace`], a run is stopped only for a tick that is within its deadline. That
    /// deadline is then extended by the [grace period](Schedule::stop_grace).
    ///
    /// Every tick starts slightly late. To survive the crash of a leader, allow more than the session timeout.
    pub fn starting_deadline(mut self, deadline: Duration) -> Self {
        self.starting_deadline = Some(deadline);
        self
    }

    /// Cancels a run that takes longer than `timeout`, and records it as failed. There is no limit by default.
    ///
    /// The handler's future is dropped at once, without a stop request or a [grace period](Self::stop_grace).
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Lets a handler continue for `grace` after [`ScheduleTick::stop_requested`](super::ScheduleTick::stop_requested)
    /// resolves, before its future is dropped. The default is zero.
    ///
    /// The grace period does not extend the session. After
    /// [`ScheduleTick::valid_until`](super::ScheduleTick::valid_until), another runner may take over.
    pub fn stop_grace(mut self, grace: Duration) -> Self {
        self.stop_grace = grace;
        self
    }

    /// Sets how many records the history keeps in addition to the active runs, from 1 to 200. The default is 20.
    ///
    /// The runs that ended first are removed first. An interrupted run has no known end, so its start counts instead.
    /// Its record stays at least until the next change of the status, even above the limit.
    ///
    /// Whenever the status seems to [exceed the server's size limit](Error#oversized-writes), the leader logs a warning
    /// and removes the older half of these records. Under [`GuardLossPolicy::Suspended`], the first disconnect ends the
    /// leadership before it can do so, and the schedule stalls until `records` is lowered.
    ///
    /// The records of active runs are never removed. Under [`ScheduleOverlapPolicy::Allow`], the server's limit must
    /// leave room for 100 of them, each about 160 bytes plus the runner's id. Otherwise the leader can retry one write
    /// forever, even after the runs have ended or a shutdown was requested.
    pub fn history(mut self, records: usize) -> Self {
        self.history = records.clamp(1, MAX_HISTORY);
        self
    }

    /// Makes a new leader restart the runs that its predecessor left unfinished, up to three attempts per tick.
    ///
    /// The handler must then be idempotent, for example by submitting a task with
    /// [`ScheduleTick::key`](super::ScheduleTick::key).
    ///
    /// All unfinished runs restart at once, regardless of the starting deadline and the overlap policy.
    pub fn retry_interrupted(mut self) -> Self {
        self.retry_interrupted = true;
        self
    }

    /// Sets when a disconnected leader stops its runs. The default is [`GuardLossPolicy::Expired`].
    pub fn loss_policy(mut self, policy: GuardLossPolicy) -> Self {
        self.loss_policy = policy;
        self
    }

    /// Takes the time from `clock` instead of the server, so that a test can make ticks due without waiting.
    pub fn manual_clock(mut self, clock: watch::Receiver<Timestamp>) -> Self {
        self.manual_clock = Some(clock);
        self
    }

    /// Returns the first tick that is later than `time`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is none.
    pub fn next_after(&self, time: Timestamp) -> Result<Timestamp, Error> {
        let start = Timestamp::from_second(time.as_second()).unwrap_or(time).to_zoned_datetime(self.time_zone.clone());
        match self.cron.find_next_occurrence(&start, false) {
            Ok(next) if next.timestamp() > time => Ok(next.timestamp()),
            _ => Err(Error::Invalid(format!(
                "the cron expression {:?} matches no time after {time}; check its day and month",
                self.expression
            ))),
        }
    }

    /// Reads the next tick, the totals and the history. Returns `None` if the schedule has never had a leader.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the znode holds other data, and [`Error::Client`] if the server rejects the read.
    pub async fn status(&self) -> Result<Option<ScheduleStatus>, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        until_answered(|| client.sync(&self.path)).await?;
        ScheduleStatus::read(&client, &self.path).await
    }
}
