//! The data formats of the cluster's znodes. The [module documentation](super) specifies them.

use std::collections::BTreeSet;
use std::fmt::{Display, Write as _};
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::paths::TASK_PREFIX;
use crate::common::error::Error;
use crate::common::paths::check_name;
use crate::common::random;
use crate::execution::retry_policy::HandlerRetryPolicy;
use crate::reliable_write::mark;

/// The maximum length in bytes of a stored error message.
const MAX_MESSAGE_BYTES: usize = 2048;

/// The longest duration in a record: about a century. Adding it to an `Instant` cannot overflow.
pub(super) const MAX_DURATION: Duration = Duration::from_hours(100 * 365 * 24);

/// The data of a task znode or a dead letter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TaskRecord {
    /// Distinguishes a task with an idempotency key from earlier tasks of the same name. A multi cannot check a czxid
    /// or data, so the task also has a child that is named after the ID.
    pub(super) id: Option<Uuid>,
    pub(super) kind: String,
    pub(super) payload: Bytes,
    pub(super) options: TaskOptions,
    pub(super) history: TaskAttemptHistory,
    /// The fields that could not be parsed. A worker fails such a task instead of ignoring an option.
    pub(super) invalid_fields: Vec<String>,
}

/// The fields of a task that its submitter sets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TaskOptions {
    pub(super) priority: i32,
    /// The time from the znode's `mtime` until the task may start. A retry replaces it with the backoff.
    pub(super) delay: Duration,
    pub(super) timeout: Option<Duration>,
    pub(super) retry: HandlerRetryPolicy,
    pub(super) result_ttl: Option<Duration>,
    /// The identifier of the submitter's span.
    pub(super) link: Option<u64>,
    pub(super) trace_context: Option<String>,
}

/// The fields of a task that describe its earlier attempts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TaskAttemptHistory {
    /// The attempts that count against `max_attempts`.
    pub(super) failures: u32,
    /// The worker deaths that another task may have caused. They do not count against `max_attempts`.
    pub(super) deaths: u32,
    /// Whether the next attempt must run alone on its worker.
    pub(super) isolate: bool,
    /// The worker of the last attempt that failed or whose worker died.
    pub(super) worker: Option<String>,
    pub(super) error: Option<String>,
}

impl TaskAttemptHistory {
    /// Returns the number of attempts that failed or whose worker died.
    pub(super) fn attempts(&self) -> u32 {
        self.failures.saturating_add(self.deaths)
    }

    pub(super) fn set_error(&mut self, worker: &str, message: &str) {
        let message = if message.len() > MAX_MESSAGE_BYTES {
            format!("{}…", &message[..message.floor_char_boundary(MAX_MESSAGE_BYTES - '…'.len_utf8())])
        } else {
            message.to_owned()
        };
        (self.worker, self.error) = (Some(worker.to_owned()), Some(message));
    }
}

impl TaskRecord {
    pub(super) fn encode(&self) -> Bytes {
        let (TaskRecord { options, history, .. }, default) = (self, HandlerRetryPolicy::default());
        let retry = options.retry;
        let mut line = MasterWorkerRecordEncoder::default();
        line.field("id", self.id);
        line.field("priority", unless(options.priority, 0));
        line.field("delay_ms", unless(options.delay, Duration::ZERO).map(to_millis));
        line.field("timeout_ms", options.timeout.map(to_millis));
        line.field("max_attempts", unless(retry.max_attempts, default.max_attempts));
        line.field("backoff_ms", unless(retry.backoff, default.backoff).map(to_millis));
        line.field("max_backoff_ms", unless(retry.max_backoff, default.max_backoff).map(to_millis));
        line.field("result_ttl_ms", options.result_ttl.map(to_millis));
        line.field("link", options.link);
        line.field("trace", options.trace_context.as_deref().map(escape_value));
        line.field("failures", unless(history.failures, 0));
        line.field("deaths", unless(history.deaths, 0));
        line.field("isolate", unless(history.isolate, false));
        line.field("worker", history.worker.as_deref().map(escape_value));
        line.field("error", history.error.as_deref().map(escape_value));
        for field in &self.invalid_fields {
            line.0.extend([field.as_str(), " "]);
        }
        line.finish(&self.kind, &self.payload)
    }

    pub(super) fn decode(data: &Bytes) -> Self {
        let mut record = TaskRecord::default();
        let (mut word, mut rest) = split_first_word(data.clone());
        while let Some((name, value)) = word.split_once('=') {
            if record.set_field(name, value).is_none() {
                record.invalid_fields.push(word);
            }
            (word, rest) = split_first_word(rest);
        }
        TaskRecord { kind: word, payload: rest, ..record }
    }

    fn set_field(&mut self, name: &str, value: &str) -> Option<()> {
        let TaskRecord { id, options, history, .. } = self;
        let duration = || value.parse().ok().map(|millis| Duration::from_millis(millis).min(MAX_DURATION));
        match name {
            "id" => *id = Some(value.parse().ok()?),
            "priority" => options.priority = value.parse().ok()?,
            "delay_ms" => options.delay = duration()?,
            "timeout_ms" => options.timeout = Some(duration()?),
            "max_attempts" => options.retry.max_attempts = value.parse().ok()?,
            "backoff_ms" => options.retry.backoff = duration()?,
            "max_backoff_ms" => options.retry.max_backoff = duration()?,
            "result_ttl_ms" => options.result_ttl = Some(duration()?),
            "link" => options.link = Some(value.parse().ok()?),
            "trace" => options.trace_context = Some(unescape(value)),
            "failures" => history.failures = value.parse().ok()?,
            "deaths" => history.deaths = value.parse().ok()?,
            "isolate" => history.isolate = value.parse().ok()?,
            "worker" => history.worker = Some(unescape(value)),
            "error" => history.error = Some(unescape(value)),
            _ => return None,
        }
        Some(())
    }
}

/// The data of a status znode, which holds a task's outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum TaskOutcomeRecord {
    Done { worker: String, attempts: u32, output: Bytes },
    Failed { worker: String, attempts: u32, message: String },
    Cancelled,
}

impl TaskOutcomeRecord {
    pub(super) fn encode(&self) -> Bytes {
        let (verb, worker, attempts, rest) = match self {
            TaskOutcomeRecord::Done { worker, attempts, output } => ("done", worker, attempts, &output[..]),
            TaskOutcomeRecord::Failed { worker, attempts, message } => ("failed", worker, attempts, message.as_bytes()),
            TaskOutcomeRecord::Cancelled => return Bytes::from_static(b"cancelled"),
        };
        let mut line = MasterWorkerRecordEncoder::default();
        line.field("attempts", unless(*attempts, 1));
        line.finish(&format!("{verb} {worker}"), rest)
    }

    /// Parses a status record. `path` is used only in the error.
    pub(super) fn decode(data: &Bytes, path: &str) -> Result<Self, Error> {
        let (mut verb, mut rest) = split_first_word(data.clone());
        let mut attempts = 1;
        if let Some(number) = verb.strip_prefix("attempts=").and_then(|number| number.parse().ok()) {
            attempts = number;
            (verb, rest) = split_first_word(rest);
        }
        let (worker, rest) = split_first_word(rest);
        match verb.as_str() {
            "done" => Ok(TaskOutcomeRecord::Done { worker, attempts, output: rest }),
            "failed" => {
                Ok(TaskOutcomeRecord::Failed { worker, attempts, message: String::from_utf8_lossy(&rest).into() })
            }
            "cancelled" => Ok(TaskOutcomeRecord::Cancelled),
            _ => Err(Error::malformed(path, "expected `done WORKER OUTPUT`, `failed WORKER MESSAGE` or `cancelled`")),
        }
    }
}

/// The data of a worker's registration znode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WorkerRegistrationData {
    /// The maximum number of tasks in the worker's inbox.
    pub(super) slots: usize,
    /// How many of the `slots` hold tasks that wait for a running handler to finish.
    pub(super) prefetch: usize,
    /// The task kinds that the worker can execute, or `None` for any kind.
    pub(super) kinds: Option<BTreeSet<String>>,
    /// Whether the worker is shutting down. Only operators read this field.
    pub(super) is_draining: bool,
}

impl WorkerRegistrationData {
    pub(super) fn encode(&self) -> Bytes {
        let kinds = self.kinds.as_ref().map(|kinds| kinds.iter().map(String::as_str).collect::<Vec<_>>().join(","));
        let mut line = MasterWorkerRecordEncoder::default();
        line.field("slots", Some(self.slots));
        line.field("prefetch", unless(self.prefetch, 0));
        line.field("kinds", kinds);
        line.field("draining", unless(self.is_draining, false));
        line.0.pop();
        line.0.into()
    }

    pub(super) fn decode(data: &Bytes) -> Self {
        let mut record = WorkerRegistrationData { slots: 1, prefetch: 0, kinds: None, is_draining: false };
        for field in String::from_utf8_lossy(&mark::strip(data)).split_ascii_whitespace() {
            match field.split_once('=') {
                Some(("slots", slots)) => record.slots = slots.parse().unwrap_or(record.slots),
                Some(("prefetch", tasks)) => record.prefetch = tasks.parse().unwrap_or(record.prefetch),
                Some(("kinds", kinds)) => record.kinds = Some(kinds.split_terminator(',').map(str::to_owned).collect()),
                Some(("draining", value)) => record.is_draining = value == "true",
                _ => {}
            }
        }
        record
    }

    pub(super) fn supports(&self, kind: &str) -> bool {
        self.kinds.as_ref().is_none_or(|kinds| kinds.contains(kind))
    }
}

/// Returns the data of an assignment whose handler has reported progress.
pub(super) fn encode_progress(fraction: f64) -> Bytes {
    format!("progress={fraction}").into()
}

/// Returns the progress in an assignment's data, if there is any.
pub(super) fn decode_progress(data: &[u8]) -> Option<f64> {
    str::from_utf8(data).ok()?.strip_prefix("progress=")?.parse().ok().filter(|fraction: &f64| fraction.is_finite())
}

/// Returns the name of the task of this kind that has the idempotency key `key`.
pub(super) fn keyed_name(kind: &str, key: &str) -> String {
    format!("{TASK_PREFIX}{kind}@{}", escape(key, |c| c.is_ascii_alphanumeric() || "-_.:".contains(c)))
}

/// Returns `true` if the task has an idempotency key.
pub(super) fn is_keyed(task: &str) -> bool {
    task.contains('@')
}

/// Checks that `name` is a single word that is valid both in a record and as a znode name. `label` describes the name
/// in the error.
pub(super) fn check_word(label: &str, name: &str) -> Result<(), Error> {
    if check_name(name).is_ok() && !name.contains(|c: char| c.is_whitespace() || ",=".contains(c)) {
        return Ok(());
    }
    Err(Error::Invalid(format!("invalid {label} {name:?}: must be one word without '/', ',' or '='")))
}

/// Returns a name for a master or a worker: the host name, the process ID and a random suffix. The suffix separates two
/// workers in one process, and containers that have the same host name and process ID.
pub(super) fn default_name() -> String {
    #[expect(clippy::disallowed_methods, reason = "reads from procfs, which does no disk I/O")]
    let found = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let found = found.or_else(|| std::env::var("HOSTNAME").ok()).or_else(|| std::env::var("COMPUTERNAME").ok());
    let host = found.as_deref().map(str::trim).filter(|host| check_word("host name", host).is_ok());
    format!("{}-{}-{:06x}", host.unwrap_or("localhost"), std::process::id(), random::below(1 << 24))
}

/// Builds a line that starts with `name=value` fields.
#[derive(Default)]
struct MasterWorkerRecordEncoder(String);

impl MasterWorkerRecordEncoder {
    fn field(&mut self, name: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            let _infallible = write!(self.0, "{name}={value} ");
        }
    }

    fn finish(self, words: &str, rest: &[u8]) -> Bytes {
        let separator: &[u8] = if rest.is_empty() { b"" } else { b" " };
        [self.0.as_bytes(), words.as_bytes(), separator, rest].concat().into()
    }
}

/// Returns `value`, or `None` if it is the default, which records omit.
fn unless<T: PartialEq + Copy>(value: T, default: T) -> Option<T> {
    (value != default).then_some(value)
}

fn to_millis(duration: Duration) -> u128 {
    duration.min(MAX_DURATION).as_nanos().div_ceil(1_000_000)
}

/// Splits `data` at the first space into the first word and the rest.
fn split_first_word(mut data: Bytes) -> (String, Bytes) {
    let end = data.iter().position(|byte| *byte == b' ').unwrap_or(data.len());
    let first = data.split_to(end);
    let rest = if data.is_empty() { data } else { data.slice(1..) };
    (String::from_utf8_lossy(&first).into_owned(), rest)
}

fn escape_value(text: &str) -> String {
    escape(text, |c| !c.is_control() && !"%+".contains(c))
}

/// Writes a space as `+`, and each byte of any other character that `is_plain` rejects as `%` and two hex digits.
fn escape(text: &str, is_plain: impl Fn(char) -> bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if c == ' ' {
            escaped.push('+');
        } else if is_plain(c) {
            escaped.push(c);
        } else {
            for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                let _infallible = write!(escaped, "%{byte:02X}");
            }
        }
    }
    escaped
}

fn unescape(text: &str) -> String {
    let (mut bytes, mut at) = (Vec::with_capacity(text.len()), 0);
    while let Some(&byte) = text.as_bytes().get(at) {
        let escaped = || u8::from_str_radix(text.get(at + 1..at + 3)?, 16).ok();
        let (decoded, length) = match byte {
            b'+' => (b' ', 1),
            b'%' => escaped().map_or((byte, 1), |decoded| (decoded, 3)),
            _ => (byte, 1),
        };
        bytes.push(decoded);
        at += length;
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn records_round_trip() {
        for payload in [&b""[..], b"a=b", b" leading space", b"two\nlines", &[0, 255, b' ']].map(Bytes::from_static) {
            let task = TaskRecord { kind: "resize".into(), payload: payload.clone(), ..TaskRecord::default() };
            assert_eq!(TaskRecord::decode(&task.encode()), task);
            let done = TaskOutcomeRecord::Done { worker: "w1".into(), attempts: 1, output: payload };
            assert_eq!(TaskOutcomeRecord::decode(&done.encode(), "/").unwrap(), done);
        }
        let failed = TaskOutcomeRecord::Failed { worker: "w1".into(), attempts: 3, message: "no such file".into() };
        assert_eq!(failed.encode(), "attempts=3 failed w1 no such file");
        assert_eq!(TaskOutcomeRecord::decode(&failed.encode(), "/").unwrap(), failed);
        let worker = WorkerRegistrationData {
            slots: 3,
            prefetch: 2,
            kinds: Some(["a".into(), "b".into()].into()),
            is_draining: true,
        };
        assert_eq!(worker.encode(), "slots=3 prefetch=2 kinds=a,b draining=true");
        assert_eq!(WorkerRegistrationData::decode(&worker.encode()), worker);
        assert_eq!(decode_progress(&encode_progress(0.25)), Some(0.25));
    }

    #[test]
    fn every_task_field_has_its_documented_form() {
        let line = "priority=-2 delay_ms=1 timeout_ms=2 max_attempts=9 backoff_ms=3 max_backoff_ms=4 result_ttl_ms=5 \
                    link=6 trace=00-ab failures=7 deaths=8 isolate=true worker=w1 error=1%2B1+€%0A100%25 resize cat.png";
        let record = TaskRecord::decode(&Bytes::from(line));
        assert!(record.invalid_fields.is_empty(), "{record:?}");
        assert_eq!((record.history.error.as_deref(), record.history.attempts()), (Some("1+1 €\n100%"), 15));
        assert_eq!(record.encode(), line);
    }

    #[test]
    fn long_message_is_truncated_at_a_char_boundary() {
        for before in ["", "x", "xx"] {
            let (message, mut history) =
                (format!("{before}{}", "€".repeat(MAX_MESSAGE_BYTES)), TaskAttemptHistory::default());
            history.set_error("w1", &message);
            let short = history.error.unwrap();
            assert!(message.starts_with(short.strip_suffix('…').unwrap()));
            assert!((MAX_MESSAGE_BYTES - 2..=MAX_MESSAGE_BYTES).contains(&short.len()), "{}", short.len());
        }
    }

    #[test]
    fn hand_written_records_are_parsed() {
        let task = TaskRecord::decode(&Bytes::from("priority=high colour=red resize cat.png"));
        assert_eq!((task.kind.as_str(), &task.payload[..]), ("resize", &b"cat.png"[..]));
        assert_eq!(task.invalid_fields, ["priority=high", "colour=red"]);
        assert_eq!(TaskRecord::decode(&task.encode()), task);
        let worker = WorkerRegistrationData::decode(&Bytes::from("idle"));
        assert!(worker.slots == 1 && worker.supports("anything"));
        assert!(TaskOutcomeRecord::decode(&Bytes::from("64x64"), "/s").is_err());
    }

    #[test]
    fn names_must_be_single_words() {
        assert!(check_word("worker", "worker1.example.com").is_ok());
        for bad in ["", "a b", "a/b", "a,b", "..", "a\n", "a\0"] {
            assert!(check_word("worker", bad).is_err(), "{bad:?}");
        }
        assert_eq!(keyed_name("mail", "a/b c@é"), "task-mail@a%2Fb+c%40%C3%A9");
    }
}
