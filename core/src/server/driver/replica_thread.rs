//! The replica thread, which drives the event loop. While it sleeps, a thread that sends an event may run an iteration
//! inline. Only one iteration runs at a time, and the replica thread handles any leftover work.

use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::event_loop::EventLoop;
use super::event_queues::EventQueues;
use crate::server::mailbox::{InlineRunner, LoopEvent, LoopEventReceiver, LoopStopped};

/// Maximum number of events moved from the channel to the event queues per iteration.
const MAX_DRAIN_BATCH: usize = 1_024;

/// The event loop behind its lock. Holds `None` after shutdown.
struct SharedEventLoop(Mutex<Option<EventLoopState>>);

struct EventLoopState {
    event_loop: EventLoop,
    queues: EventQueues,
    /// Monotonic time at which the replica thread next wakes without an event, in milliseconds.
    wake_at_ms: u64,
    /// Whether an iteration has returned `LoopStopped`.
    is_stopped: bool,
}

/// Runs the replica thread until [`LoopEvent::Stop`] arrives or an iteration fails, for example because the disk thread
/// has exited.
pub(crate) fn run(event_loop: EventLoop, inbox: &LoopEventReceiver) {
    let state = EventLoopState { event_loop, queues: EventQueues::default(), wake_at_ms: 0, is_stopped: false };
    let event_loop_lock = Arc::new(SharedEventLoop(Mutex::new(Some(state))));
    inbox.enable_inline(Arc::<SharedEventLoop>::downgrade(&event_loop_lock));
    let mut first = None;
    // The code that returns `LoopStopped` has already logged the cause.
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
    fn run_queued(&self, first: Option<LoopEvent>, inbox: &LoopEventReceiver) -> Result<Duration, LoopStopped> {
        // A poisoned lock means an inline iteration panicked. Stop, as a panic on this thread would.
        let mut state = self.0.lock().map_err(|_| LoopStopped)?;
        let state = state.as_mut().filter(|state| !state.is_stopped).ok_or(LoopStopped)?;
        for event in first.into_iter().chain(inbox.queue.try_iter().take(MAX_DRAIN_BATCH)) {
            state.queues.push(event);
            inbox.mark_received(1);
        }
        state.wake_at_ms = state.run_iteration()?;
        Ok(Duration::from_millis(state.wake_at_ms.saturating_sub(state.event_loop.clock.monotonic_ms())))
    }
}

impl InlineRunner for SharedEventLoop {
    fn try_run_inline(&self, event: LoopEvent) -> Option<LoopEvent> {
        let Ok(mut state) = self.0.try_lock() else { return Some(event) };
        let Some(state) = state.as_mut().filter(|state| state.is_idle()) else { return Some(event) };
        state.queues.push(event);
        let due_ms = state.run_iteration().unwrap_or(0);
        (due_ms < state.wake_at_ms).then_some(LoopEvent::Wake)
    }
}

impl EventLoopState {
    /// Returns whether no work is pending or due. Timers and backlogs are left to the replica thread.
    fn is_idle(&self) -> bool {
        !self.is_stopped && self.queues.is_empty() && self.event_loop.clock.monotonic_ms() < self.wake_at_ms
    }

    /// Runs an iteration. Returns the monotonic time in milliseconds at which the next one is due if no event arrives.
    fn run_iteration(&mut self) -> Result<u64, LoopStopped> {
        self.event_loop.run_iteration(&mut self.queues).inspect_err(|LoopStopped| self.is_stopped = true)?;
        Ok(if self.queues.is_empty() { self.event_loop.due_ms() } else { 0 })
    }
}
