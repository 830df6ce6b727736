//! ZooKeeper's text format for the audit log: a timestamp, a level and tab-separated fields.

use std::fmt::{self, Debug};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Formats an audit event as `2026-12-21 10:00:00,123 INFO audit.Slf4jAuditLogger: user=ann`, followed by the other
/// fields.
pub(super) struct AuditTextFormatter {
    zone: TimeZone,
}

impl AuditTextFormatter {
    /// Creates a formatter that uses the system's time zone.
    pub(super) fn new() -> Self {
        AuditTextFormatter { zone: TimeZone::try_system().unwrap_or(TimeZone::UTC) }
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>, N: for<'a> FormatFields<'a> + 'static> FormatEvent<S, N>
    for AuditTextFormatter
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let now = Timestamp::now().to_zoned_datetime(self.zone.clone());
        write!(writer, "{} ", now.strftime("%Y-%m-%d %H:%M:%S,%3f"))?;
        // Tools that parse ZooKeeper's audit log match on this logger name.
        write!(writer, "{} audit.Slf4jAuditLogger: ", event.metadata().level())?;
        let mut fields = AuditFieldWriter { writer, separator: "", written: Ok(()) };
        event.record(&mut fields);
        fields.written?;
        writeln!(fields.writer)
    }
}

struct AuditFieldWriter<'a> {
    writer: Writer<'a>,
    separator: &'static str,
    written: fmt::Result,
}

impl Visit for AuditFieldWriter<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if self.written.is_ok() {
            self.written = write!(self.writer, "{}{}={value:?}", self.separator, field.name());
        }
        self.separator = "\t";
    }
}
