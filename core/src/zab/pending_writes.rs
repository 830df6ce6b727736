//! Tracks the pending writes to the local disk: their sequence numbers, their total size, and the time of the last
//! progress.

use std::collections::VecDeque;

use super::DiskWriteSeq;

/// The writes that were issued to the local disk and are not yet durable.
#[derive(Debug, Default)]
pub(super) struct PendingDiskWrites {
    issued: DiskWriteSeq,
    persisted: DiskWriteSeq,
    /// The pending writes that have a payload, with their sizes in bytes, oldest first.
    waiting: VecDeque<(DiskWriteSeq, usize)>,
    waiting_bytes: usize,
    no_progress_since_ms: Option<u64>,
}

impl PendingDiskWrites {
    /// Records a new write of `bytes` bytes and returns its sequence number.
    pub(super) fn issue(&mut self, now_ms: u64, bytes: usize) -> DiskWriteSeq {
        self.issued += 1;
        self.no_progress_since_ms.get_or_insert(now_ms);
        if bytes > 0 {
            self.waiting.push_back((self.issued, bytes));
            self.waiting_bytes += bytes;
        }
        self.issued
    }

    /// Returns the sequence number of the newest write.
    pub(super) fn last_seq(&self) -> DiskWriteSeq {
        self.issued
    }

    pub(super) fn is_persisted(&self, seq: DiskWriteSeq) -> bool {
        seq <= self.persisted
    }

    /// Records that all writes up to `through` are durable.
    pub(super) fn persisted(&mut self, now_ms: u64, through: DiskWriteSeq) {
        let through = through.min(self.issued);
        if through <= self.persisted {
            return;
        }
        self.persisted = through;
        self.no_progress_since_ms = (through < self.issued).then_some(now_ms);
        while let Some((_, bytes)) = self.waiting.pop_front_if(|(seq, _)| *seq <= through) {
            self.waiting_bytes -= bytes;
        }
    }

    /// Returns the total payload size of the pending writes, in bytes.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Returns the time since which pending writes have made no progress, or `None` if no write is pending.
    pub(super) fn no_progress_since_ms(&self) -> Option<u64> {
        self.no_progress_since_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completions_reset_the_stall_timer() {
        let mut disk = PendingDiskWrites::default();
        assert_eq!((disk.issue(10, 7), disk.issue(20, 0), disk.issue(30, 5)), (1, 2, 3));
        assert_eq!((disk.no_progress_since_ms(), disk.waiting_bytes()), (Some(10), 12));
        disk.persisted(40, 1);
        assert_eq!((disk.no_progress_since_ms(), disk.waiting_bytes()), (Some(40), 5));
        disk.persisted(50, 1);
        assert_eq!(disk.no_progress_since_ms(), Some(40), "a repeated completion is not progress");
        disk.persisted(60, 99);
        assert_eq!((disk.no_progress_since_ms(), disk.waiting_bytes(), disk.is_persisted(4)), (None, 0, false));
    }
}
