//! The audit log (`audit.enable`). It records changes (user, address, operation, result) and login attempts.
//!
//! ```text
//!  connections, event loop ── AuditRecord (bounded queue) ──▶ audit thread ──▶ tracing, target `menagerie::audit`
//! ```
//!
//! Logging never blocks a request: if the writer falls behind, records are dropped and their number is logged. Records
//! never contain znode data or secrets.

mod record;
mod request;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::log_queue::LogMessageQueue;
use super::user::OsUser;
use crate::server::config::AuditConfig;
pub(crate) use record::{AuditOutcome, AuditRecord};
pub(crate) use request::AuditedRequest;

/// The name of the thread that runs the [`AuditQueueConsumer`].
pub(crate) const THREAD_NAME: &str = "menagerie-audit";
/// Capacity of the queue of unwritten records.
const QUEUE_CAPACITY: usize = 4096;
/// How long shutdown waits for the queued records to be written.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle for submitting audit records. It does nothing unless `audit.enable` is set.
#[derive(Debug, Clone, Default)]
pub(crate) struct AuditLog(Option<Arc<AuditQueue>>);

#[derive(Debug)]
struct AuditQueue {
    records: Arc<LogMessageQueue<AuditRecord>>,
    /// The OS user that the server runs as.
    user: OnceLock<String>,
}

impl Drop for AuditQueue {
    fn drop(&mut self) {
        self.records.close();
    }
}

/// The consumer of the audit queue, which emits records through `tracing`.
pub(crate) struct AuditQueueConsumer(Arc<LogMessageQueue<AuditRecord>>);

impl AuditLog {
    /// Creates an audit log and its writer, which must run on a dedicated thread.
    pub(crate) fn open() -> (Self, AuditQueueConsumer) {
        let records = Arc::new(LogMessageQueue::new(QUEUE_CAPACITY));
        let queue = AuditQueue { records: Arc::clone(&records), user: OnceLock::new() };
        (AuditLog(Some(Arc::new(queue))), AuditQueueConsumer(records))
    }

    /// Returns whether auditing is enabled. If not, callers can skip collecting request details.
    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Queues a record without blocking. Drops the oldest record if the queue is full.
    pub(crate) fn log(&self, record: impl FnOnce() -> AuditRecord) {
        let Some(queue) = &self.0 else { return };
        queue.records.push(record(), 1);
    }

    /// Queues a record for an action of the server itself, attributed to the OS user it runs as. `change` can add
    /// fields to the record.
    pub(crate) fn log_server_event(
        &self,
        operation: &'static str,
        result: AuditOutcome,
        change: impl FnOnce(AuditRecord) -> AuditRecord,
    ) {
        let Some(queue) = &self.0 else { return };
        let user = queue.user.get_or_init(|| OsUser::current().map_or_default(|user| user.name));
        self.log(|| change(AuditRecord::new(user.clone(), operation, result)));
    }

    /// Signals the writer to exit after the queued records, and blocks until they are written. Returns `false` if that
    /// takes longer than `CLOSE_TIMEOUT`.
    pub(crate) fn close(&self) -> bool {
        let Some(queue) = &self.0 else { return true };
        queue.records.close();
        queue.records.flush(CLOSE_TIMEOUT)
    }
}

impl AuditQueueConsumer {
    /// Removes the queued records, and returns the operation and the user of each.
    #[cfg(test)]
    pub(crate) fn take_operations_and_users(&self) -> Vec<String> {
        let mut taken = Vec::new();
        self.0.close();
        self.0.run(|record, _| taken.push(format!("{} {}", record.operation, record.user)));
        taken
    }

    /// Writes records until the log is closed or all handles are dropped.
    pub(crate) fn run(&self) {
        self.run_with(|record, lost| {
            if lost > 0 {
                tracing::error!(
                    target: record::TARGET,
                    operation = "auditLog",
                    result = "failure",
                    lost,
                    "audit records dropped: the queue was full or a write failed"
                );
            }
            record.write();
        });
    }

    /// Passes each record to `write`, with the number of records that were lost before it. A record is lost if `write`
    /// panics. The application chooses the `tracing` subscriber, and its failure must not end the auditing.
    fn run_with(&self, mut write: impl FnMut(AuditRecord, u64)) {
        let mut lost = 0;
        self.0.run(|record, dropped| {
            lost += dropped;
            lost = catch_unwind(AssertUnwindSafe(|| write(record, lost))).map_or(lost + 1, |()| 0);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_queue_drops_records_instead_of_blocking() {
        let (audit, writer) = AuditLog::open();
        for _ in 0..QUEUE_CAPACITY + 5 {
            audit.log(|| AuditRecord::new("bob".to_owned(), "create", AuditOutcome::Success));
        }
        drop(audit);
        let mut lost = 0;
        writer.0.run(|_, dropped| lost += dropped);
        assert_eq!(lost, 5);
        AuditLog::default().log(|| unreachable!("a disabled audit log must not build records"));
    }

    /// Regression test: a panic in the log's writer ended the audit thread, and the server ran on without auditing.
    #[test]
    fn record_whose_write_panics_is_counted_as_lost() {
        let (audit, writer) = AuditLog::open();
        for user in ["alice", "bob"] {
            audit.log(|| AuditRecord::new(user.to_owned(), "create", AuditOutcome::Success));
        }
        drop(audit);
        let mut written = Vec::new();
        writer.run_with(|record, lost| {
            assert_ne!(record.user, "alice", "the simulated failure");
            written.push((record.user, lost));
        });
        assert_eq!(written, [("bob".to_owned(), 1)]);
    }
}
