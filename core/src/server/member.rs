//! Who takes the member's turns: its own thread, and whoever brings an event while that thread sleeps. One turn is taken at a time, and all
//! that a turn leaves undone is the thread's.

use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::event::Event;
use super::event_loop::EventLoop;
use super::lanes::Lanes;
use super::mailbox::{Inbox, Stopped, Turns};

/// Events that are put into their lanes at once.
const AT_ONCE: usize = 1_024;

/// The member, until it ends.
struct Member(Mutex<Option<Running>>);

struct Running {
    event_loop: EventLoop,
    lanes: Lanes,
    /// When the thread wakes by itself, in monotonic milliseconds.
    alarm_ms: u64,
    /// Whether a turn has said that the member cannot go on.
    is_stopped: bool,
}

/// The member's thread. Runs until [`Event::Stop`], or until the disk thread is gone: then nothing can be acknowledged any more.
pub(super) fn run(event_loop: EventLoop, inbox: &Inbox) {
    let running = Running { event_loop, lanes: Lanes::default(), alarm_ms: 0, is_stopped: false };
    let member = Arc::new(Member(Mutex::new(Some(running))));
    inbox.offer(Arc::<Member>::downgrade(&member));
    let mut first = None;
    // Whatever ends it is told by who ends it.
    while let Ok(rest) = member.own_turn(first, inbox) {
        first = match inbox.queue.recv_timeout(rest) {
            Ok(event) => Some(event),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => break,
        };
    }
    // It is taken apart here, and not by whoever happens to look at it last.
    member.0.lock().unwrap_or_else(PoisonError::into_inner).take();
}

impl Member {
    /// A turn with `first` and what has queued behind it. Returns how long the thread may sleep.
    fn own_turn(&self, first: Option<Event>, inbox: &Inbox) -> Result<Duration, Stopped> {
        // A turn that panicked on another thread ends the member, as it would on this one.
        let mut running = self.0.lock().map_err(|_| Stopped)?;
        let running = running.as_mut().filter(|running| !running.is_stopped).ok_or(Stopped)?;
        for event in first.into_iter().chain(inbox.queue.try_iter().take(AT_ONCE)) {
            running.lanes.put(event);
            inbox.arrived(1);
        }
        running.alarm_ms = running.turn()?;
        Ok(Duration::from_millis(running.alarm_ms.saturating_sub(running.event_loop.clock.monotonic_ms())))
    }
}

impl Turns for Member {
    fn try_turn(&self, event: Event) -> Option<Event> {
        let Ok(mut running) = self.0.try_lock() else { return Some(event) };
        let Some(running) = running.as_mut().filter(|running| running.is_idle()) else { return Some(event) };
        running.lanes.put(event);
        let due_ms = running.turn().unwrap_or(0);
        (due_ms < running.alarm_ms).then_some(Event::Wake)
    }
}

impl Running {
    /// Whether nothing is due: timers and backlogs are for the thread.
    fn is_idle(&self) -> bool {
        !self.is_stopped && self.lanes.is_empty() && self.event_loop.clock.monotonic_ms() < self.alarm_ms
    }

    /// Returns when the next turn is due without an event, in monotonic milliseconds.
    fn turn(&mut self) -> Result<u64, Stopped> {
        self.event_loop.turn(&mut self.lanes).inspect_err(|Stopped| self.is_stopped = true)?;
        Ok(if self.lanes.is_empty() { self.event_loop.due_ms() } else { 0 })
    }
}
