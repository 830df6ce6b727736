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

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::user::OsUser;
use crate::server::config::AuditConfig;
pub(crate) use record::{AuditOutcome, AuditRecord};
pub(crate) use request::AuditedRequest;

/// Capacity of the queue of unwritten records.
const QUEUE_CAPACITY: usize = 4096;
/// How long shutdown waits for space in a full audit queue.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle for submitting audit records. It does nothing unless `audit.enable` is set.
#[derive(Debug, Clone, Default)]
pub(crate) struct AuditLog(Option<Arc<AuditQueue>>);

#[derive(Debug)]
struct AuditQueue {
    records: SyncSender<Option<AuditRecord>>,
    /// Number of records dropped since the writer last reported a loss.
    lost: Arc<AtomicU64>,
    /// The OS user that the server runs as.
    user: OnceLock<String>,
}

/// The consumer of the audit queue, which emits records through `tracing`.
pub(crate) struct AuditWriter {
    records: Receiver<Option<AuditRecord>>,
    lost: Arc<AtomicU64>,
}

impl AuditLog {
    /// Creates an audit log and its writer, which must run on a dedicated thread.
    pub(crate) fn open() -> (Self, AuditWriter) {
        let (records, receiver) = sync_channel(QUEUE_CAPACITY);
        let lost = Arc::new(AtomicU64::new(0));
        let queue = AuditQueue { records, lost: Arc::clone(&lost), user: OnceLock::new() };
        (AuditLog(Some(Arc::new(queue))), AuditWriter { records: receiver, lost })
    }

    /// Returns whether auditing is enabled. If not, callers can skip collecting request details.
    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Queues a record without blocking. Drops it if the queue is full.
    pub(crate) fn log(&self, record: impl FnOnce() -> AuditRecord) {
        let Some(queue) = &self.0 else { return };
        if let Err(TrySendError::Full(_)) = queue.records.try_send(Some(record())) {
            queue.lost.fetch_add(1, Ordering::Relaxed);
        }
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
        let user = queue.user.get_or_init(|| OsUser::current().map(|user| user.name).unwrap_or_default());
        self.log(|| change(AuditRecord::new(user.clone(), operation, result)));
    }

    /// Signals the writer to exit after the queued records. Blocks for at most `CLOSE_TIMEOUT`.
    pub(crate) fn close(&self) {
        let Some(queue) = &self.0 else { return };
        let pause = Duration::from_millis(10);
        let mut waited = Duration::ZERO;
        while let Err(TrySendError::Full(_)) = queue.records.try_send(None)
            && waited < CLOSE_TIMEOUT
        {
            std::thread::sleep(pause);
            waited += pause;
        }
    }
}

impl AuditWriter {
    /// Removes the queued records, and returns the operation and the user of each.
    #[cfg(test)]
    pub(crate) fn take_operations_and_users(&self) -> Vec<String> {
        self.records.try_iter().flatten().map(|record| format!("{} {}", record.operation, record.user)).collect()
    }

    /// Writes records until the log is closed or all handles are dropped.
    pub(crate) fn run(&self) {
        while let Ok(Some(record)) = self.records.recv() {
            record.write();
            let lost = self.lost.swap(0, Ordering::Relaxed);
            if lost > 0 {
                tracing::error!(
                    target: record::TARGET,
                    operation = "auditLog",
                    result = "failure",
                    lost,
                    "audit records dropped: queue full"
                );
            }
        }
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
        assert_eq!(writer.lost.load(Ordering::Relaxed), 5);
        drop(audit);
        writer.run();
        assert_eq!(writer.lost.load(Ordering::Relaxed), 0);
        AuditLog::default().log(|| unreachable!("a disabled audit log must not build records"));
    }
}
