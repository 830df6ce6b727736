//! The replica thread, which drives the event loop. While it sleeps, a thread that sends an event may run an iteration
//! inline. Only one iteration runs at a time, and the replica thread handles any leftover work.

use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::event_loop::EventLoop;
use super::event_queues::EventQueues;
use crate::server::mailbox::{Event, Inbox, InlineRunner, Stopped};

/// Maximum number of events moved from the channel to the event queues per iteration.
const MAX_DRAIN_BATCH: usize = 1_024;

/// The event loop behind its lock. Holds `None` after shutdown.
struct SharedEventLoop(Mutex<Option<EventLoopState>>);

struct EventLoopState {
    event_loop: EventLoop,
    queues: EventQueues,
    /// Monotonic time at which the replica thread next wakes without an event, in milliseconds.
    wake_at_ms: u64,
    /// Whether an iteration has returned `Stopped`.
    is_stopped: bool,
}

/// Runs the replica thread until [`Event::Stop`] arrives, or until the disk thread exits and no write can be
/// acknowledged.
pub(crate) fn run(event_loop: EventLoop, inbox: &Inbox) {
    let running = EventLoopState { event_loop, queues: EventQueues::default(), wake_at_ms: 0, is_stopped: false };
    let event_loop_lock = Arc::new(SharedEventLoop(Mutex::new(Some(running))));
    inbox.enable_inline(Arc::<SharedEventLoop>::downgrade(&event_loop_lock));
    let mut first = None;
    // The code that returns `Stopped` has already logged the cause.
    while let Ok(sleep_time) = event_loop_lock.run_queued(first, inbox) {
        first = match inbox.queue.recv_timeout(sleep_time) {
            Ok(event) => Some(event),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => break,
        };
    }
    // Drop the event loop here, not on the thread that happens to release the last `Arc`.
    event_loop_lock.0.lock().unwrap_or_else(PoisonError::into_inner).take();
}

impl SharedEventLoop {
    /// Runs an iteration with `first` and the events queued after it. Returns how long the replica thread may sleep.
    fn run_queued(&self, first: Option<Event>, inbox: &Inbox) -> Result<Duration, Stopped> {
        // A poisoned lock means an inline iteration panicked. Stop, as a panic on this thread would.
        let mut running = self.0.lock().map_err(|_| Stopped)?;
        let running = running.as_mut().filter(|running| !running.is_stopped).ok_or(Stopped)?;
        for event in first.into_iter().chain(inbox.queue.try_iter().take(MAX_DRAIN_BATCH)) {
            running.queues.push(event);
            inbox.mark_received(1);
        }
        running.wake_at_ms = running.run_iteration()?;
        Ok(Duration::from_millis(running.wake_at_ms.saturating_sub(running.event_loop.clock.monotonic_ms())))
    }
}

impl InlineRunner for SharedEventLoop {
    fn try_run_inline(&self, event: Event) -> Option<Event> {
        let Ok(mut running) = self.0.try_lock() else { return Some(event) };
        let Some(running) = running.as_mut().filter(|running| running.is_idle()) else { return Some(event) };
        running.queues.push(event);
        let due_ms = running.run_iteration().unwrap_or(0);
        (due_ms < running.wake_at_ms).then_some(Event::Wake)
    }
}

impl EventLoopState {
    /// Returns whether no work is pending or due. Timers and backlogs are left to the replica thread.
    fn is_idle(&self) -> bool {
        !self.is_stopped && self.queues.is_empty() && self.event_loop.clock.monotonic_ms() < self.wake_at_ms
    }

    /// Runs an iteration. Returns the monotonic time in milliseconds at which the next one is due if no event arrives.
    fn run_iteration(&mut self) -> Result<u64, Stopped> {
        self.event_loop.run_iteration(&mut self.queues).inspect_err(|Stopped| self.is_stopped = true)?;
        Ok(if self.queues.is_empty() { self.event_loop.due_ms() } else { 0 })
    }
}
