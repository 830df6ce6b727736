//! Decides which thread performs a disk task.
//!
//! A lone writer on a standalone server gains nothing from the disk thread, because there is no other work to overlap
//! with its fsync. So the log task performs that append on the executor, if the disk is fast. If such an fsync stalls,
//! the executor moves its other tasks to another thread, and reads continue. The disk thread performs all other tasks.

use std::mem::DropGuard;
use std::sync::{Arc, Mutex};

use super::commits::RECORD_INTERVAL;
use super::queue::DiskTaskQueue;
use super::writer::{DiskThreadExit, DiskWriter};
use crate::executor::ServerTaskSpawner;
use crate::storage::Error;

/// A [`DiskWriter`] shared by the log task and the disk thread. Only one of them uses it at a time.
#[derive(Clone)]
pub(crate) struct SharedDiskWriter {
    /// `None` after the disk thread has exited.
    writer: Arc<Mutex<Option<DiskWriter>>>,
    queue: Arc<DiskTaskQueue>,
}

impl SharedDiskWriter {
    pub(crate) fn new(writer: DiskWriter) -> Self {
        SharedDiskWriter { queue: Arc::clone(&writer.queue), writer: Arc::new(Mutex::new(Some(writer))) }
    }

    /// Runs the log task until the event loop or the disk thread exits. This task performs short appends on the
    /// executor, and wakes the disk thread for all other work.
    pub(crate) async fn run_log_task(self, executor: ServerTaskSpawner) {
        // The queue must close when either of its two consumers exits or panics.
        let _close_on_exit = DropGuard::new(&*self.queue, DiskTaskQueue::close);
        while self.queue.pushed().await {
            let is_done = !executor.is_busy()
                && self.writer.try_lock().is_ok_and(|mut writer| writer.as_mut().is_some_and(DiskWriter::log_inline));
            if !is_done {
                self.queue.wake_thread();
            }
            // Yield, so that the replies to the writes just synced are sent before the next disk tasks run.
            tokio::task::yield_now().await;
        }
    }

    /// Runs the disk thread until the event loop exits, a disk task fails, or the member must restart.
    ///
    /// # Errors
    /// Returns the first write or fsync error, unless a restart can repair it. Returns `Error::Stopped` if the log task
    /// has panicked.
    pub(crate) fn run_thread(self) -> Result<(), Error> {
        let _close_on_exit = DropGuard::new(&*self.queue, DiskTaskQueue::close);
        let mut keeps_tasks = false;
        loop {
            let is_open = self.queue.wait_for_tasks(keeps_tasks, RECORD_INTERVAL);
            // A poisoned lock means that the log task has panicked. The state of the log is then unknown.
            let Ok(mut slot) = self.writer.lock() else { return Err(Error::Stopped) };
            let Some(writer) = slot.as_mut() else { return Ok(()) };
            let exit = writer.run_queued().err().or((!is_open).then_some(DiskThreadExit::EventLoopStopped));
            if let Some(exit) = exit {
                return slot.take().map_or(Ok(()), |writer| writer.finish(exit));
            }
            keeps_tasks = writer.needs_thread();
        }
    }
}
