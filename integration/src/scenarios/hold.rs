//! Records the interval in which a lock, a permit or a similar resource is held.

use std::pin::pin;
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_recipes::election::LeadershipContext;
use menagerie_recipes::{GuardLossReason, GuardLossSignal, HeldResource};
use tokio::time::Instant;

use super::clock;
use super::history::{RecipeHistoryEvent, RecipeHistoryRecorder};

/// The interval at which a holder records its guard's new deadline.
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// A handle that reports whether a resource is still held.
pub trait ScenarioResourceGuard: Sync {
    /// Returns the fencing token and the client of the owning session.
    fn owner(&self) -> (i64, &Client);
    /// Returns a future that resolves when the resource is lost.
    fn loss(&self) -> GuardLossSignal;
    /// Returns the time until which the hold is guaranteed, or `None` if the guard is not valid now.
    fn deadline(&self) -> Option<Instant>;
}

impl ScenarioResourceGuard for HeldResource {
    fn owner(&self) -> (i64, &Client) {
        (self.token().number(), self.client())
    }

    fn loss(&self) -> GuardLossSignal {
        self.lost()
    }

    fn deadline(&self) -> Option<Instant> {
        self.valid_until().filter(|_| self.is_valid())
    }
}

impl ScenarioResourceGuard for LeadershipContext {
    fn owner(&self) -> (i64, &Client) {
        (self.epoch().number(), self.client())
    }

    fn loss(&self) -> GuardLossSignal {
        self.lost()
    }

    /// Returns the time until which the session is guaranteed, less a tenth of the session timeout, which is the safety
    /// margin of [`HeldResource`]. Returns `None` if that time has passed or leadership is lost.
    fn deadline(&self) -> Option<Instant> {
        let until = self.client().valid_until()?.checked_sub(self.client().negotiated_timeout() / 10)?.into();
        (self.lost().loss().is_none() && Instant::now() < until).then_some(until)
    }
}

/// Records that `share` units of `resource` are held until `work` completes, the guard is lost, or this future is
/// dropped. Returns the output of `work` if it completed.
///
/// With real processes, the checker assumes that the resource is held until the last deadline that its guard reported.
/// The simulation knows when sessions end, so there a hold has no deadline and lasts at most as long as its session.
pub async fn record_hold<T>(
    journal: &RecipeHistoryRecorder,
    resource: &str,
    share: i64,
    guard: &dyn ScenarioResourceGuard,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut hold = ReleaseRecordingGuard { journal, resource, guard, id: journal.id(), last_valid: None };
    let (id, (token, client)) = (hold.id, guard.owner());
    if let Some(until) = hold.refresh().or(journal.is_simulated().then_some(0)) {
        journal.record(resource, RecipeHistoryEvent::Held { id, token, share, until });
        journal.record(resource, RecipeHistoryEvent::Session { id, session: client.session_id() });
    }
    let mut work = pin!(work);
    loop {
        tokio::select! {
            biased;
            _loss = guard.loss() => return None,
            output = &mut work => {
                hold.refresh();
                return Some(output);
            }
            () = tokio::time::sleep(REFRESH_INTERVAL) => {
                if let Some(until) = hold.refresh() {
                    journal.record(resource, RecipeHistoryEvent::Valid { id, until });
                }
            }
        }
    }
}

/// A guard that records the end of a hold in the history when it is dropped.
struct ReleaseRecordingGuard<'a> {
    journal: &'a RecipeHistoryRecorder,
    resource: &'a str,
    guard: &'a dyn ScenarioResourceGuard,
    id: i64,
    /// The last time at which the guard reported that it was valid.
    last_valid: Option<i64>,
}

impl ReleaseRecordingGuard<'_> {
    /// Returns the current deadline of the hold in nanoseconds, and updates `last_valid`. Returns `None` if the guard
    /// is not valid. In the simulation the deadline is `i64::MAX`.
    fn refresh(&mut self) -> Option<i64> {
        let now = self.journal.now();
        let deadline = self.guard.deadline()?;
        self.last_valid = Some(now);
        Some(if self.journal.is_simulated() { i64::MAX } else { clock::from_instant(deadline) })
    }
}

impl Drop for ReleaseRecordingGuard<'_> {
    fn drop(&mut self) {
        let Some(last_valid) = self.last_valid else { return };
        let at = match self.guard.loss().loss() {
            // While the session lives, the holder's znode is deleted only after this drop. If the session has expired,
            // the checker ends the interval earlier: at the last recorded deadline, or at the session's end.
            None
            | Some(GuardLossReason::Suspended | GuardLossReason::DeadlinePassed | GuardLossReason::SessionExpired) => {
                self.journal.now()
            }
            // Virtual time does not advance between a loss and this drop.
            Some(_) if self.journal.is_simulated() => self.journal.now(),
            // Another client may have acquired the resource at any time since the last check.
            Some(_) => last_valid,
        };
        self.journal.record(self.resource, RecipeHistoryEvent::Ended { id: self.id, at });
    }
}
