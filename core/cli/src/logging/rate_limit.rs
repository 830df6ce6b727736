//! Limits the log lines that a peer can cause by repeating a refused action. The audit log is not limited.
//!
//! Each log statement is counted separately. Within a period, its first occurrences are all written. After that, an
//! occurrence is written only if its number is a power of two, and is followed by a line with the count.

use std::collections::HashMap;
use std::fmt;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use menagerie_core::nonpoison::Mutex;
use tracing::callsite::Identifier;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

const PERIOD: Duration = Duration::from_mins(1);
/// Number of times per `PERIOD` that one log statement is written before the rate limit applies.
const BURST: u64 = 31;
const NOTICE: &str = "the previous message repeats; most repetitions are not logged";

/// Wraps an event formatter, and writes nothing for the events over the limit.
pub(super) struct RateLimitedFormatter<F> {
    inner: F,
    is_json: bool,
    /// The start of the current period and the count in it, for each log statement in the program.
    counts: Mutex<HashMap<Identifier, (Instant, u64)>>,
}

impl<F> RateLimitedFormatter<F> {
    pub(super) fn new(inner: F, is_json: bool) -> Self {
        RateLimitedFormatter { inner, is_json, counts: Mutex::default() }
    }

    /// Counts an occurrence of a log statement, and returns its number within the period.
    #[allow(clippy::disallowed_methods, reason = "the log is I/O code")]
    fn count(&self, statement: Identifier) -> u64 {
        let now = Instant::now();
        let mut counts = self.counts.lock();
        let (since, count) = counts.entry(statement).or_insert((now, 0));
        if now.saturating_duration_since(*since) >= PERIOD {
            (*since, *count) = (now, 0);
        }
        *count += 1;
        *count
    }
}

impl<S, N, F> FormatEvent<S, N> for RateLimitedFormatter<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let metadata = event.metadata();
        let count = if is_caused_by_peer(metadata) { self.count(metadata.callsite()) } else { 0 };
        if count <= BURST {
            return self.inner.format_event(context, writer, event);
        }
        if !count.is_power_of_two() {
            return Ok(());
        }
        self.inner.format_event(context, writer.by_ref(), event)?;
        writeln!(writer, "{}", count_line(self.is_json, *metadata.level(), metadata.target(), NOTICE, count))
    }
}

/// Formats a log line that reports a number of omitted lines.
pub(super) fn count_line(is_json: bool, level: Level, target: &str, message: &str, count: u64) -> String {
    let (now, level) = (Timestamp::now().to_string(), level.as_str());
    if is_json {
        let fields = serde_json::json!({ "message": message, "count": count });
        serde_json::json!({ "timestamp": now, "level": level, "fields": fields, "target": target }).to_string()
    } else {
        format!("{now} {level:>5} {target}: {message} count={count}")
    }
}

/// Returns whether a log statement is rate limited: its level is `WARN` or `INFO`, and it has a `remote` or `conn`
/// field or is in the `server::quorum` or `server::frontend` module.
fn is_caused_by_peer(metadata: &Metadata<'_>) -> bool {
    const PORTS: [&str; 2] = ["menagerie_core::server::quorum", "menagerie_core::server::frontend"];
    matches!(*metadata.level(), Level::WARN | Level::INFO)
        && (["remote", "conn"].iter().any(|name| metadata.fields().field(name).is_some())
            || PORTS.iter().any(|port| metadata.target().starts_with(port)))
}
