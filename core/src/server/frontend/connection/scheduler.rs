//! Delays one connection's costly requests in favour of other clients.
//!
//! [`crate::replica::fairness`] decides how long a heavy client waits, and the read gate orders expensive reads. This
//! module does the waiting. At most one request per connection is delayed at a time. Later requests wait behind it,
//! except for pings.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;

use crate::replica::fairness::{InflightWriteCostBudget, WriteFairnessDecision};
use crate::server::ServerContext;
use crate::server::context::registry::ConnectionHandle;
use crate::server::context::throttle::ClientBufferReservation;

/// A heavy client's request is delayed for at most the session timeout divided by this, because clients reconnect after
/// two thirds of the timeout without a reply.
const TIMEOUT_PER_PAUSE: u64 = 3;
/// The waiting time after which pings are answered ahead of the waiting request.
const STALL_MS: u64 = 100;

type ExpensiveReadPermitFuture = Pin<Box<dyn Future<Output = Option<OwnedSemaphorePermit>> + Send + Sync>>;

/// The inputs that a [`ConnectionFairnessThrottle`] needs to decide whether to delay a request: the server, the
/// connection, its session id, and the current monotonic time in milliseconds.
pub(super) struct FairnessThrottleInputs<'a> {
    pub(super) context: &'a ServerContext,
    pub(super) handle: &'a ConnectionHandle,
    pub(super) session: i64,
    pub(super) now_ms: u64,
}

/// Delays the costly requests of one connection, so that they do not slow down other clients.
///
/// It tracks the cost of the connection's writes in flight, and the event that its next request is waiting for.
#[derive(Default)]
pub(super) struct ConnectionFairnessThrottle {
    pub(super) window: InflightWriteCostBudget,
    wait: RequestWaitReason,
    /// The monotonic time at which the current wait began, in milliseconds.
    since_ms: u64,
    /// The permit of the expensive read that the current iteration has served.
    used_permit: Option<OwnedSemaphorePermit>,
    has_logged_pause: bool,
}

/// The event that a connection's next request waits for. Times are monotonic, in milliseconds.
#[derive(Default)]
enum RequestWaitReason {
    #[default]
    Nothing,
    /// The reply to an earlier write, which lowers the cost of this connection's writes in flight.
    Reply,
    /// The end of the delay before a very costly write, such as a large multi or a recursive delete.
    Pause { end_ms: u64 },
    /// The read gate's permit, after a pause. `queued` is the position in the gate's queue.
    Gate { cost: usize, start_ms: u64, queued: Option<ExpensiveReadPermitFuture> },
    /// The connection's next iteration, which will serve the expensive read with the read gate's `permit`.
    Iteration { cost: usize, permit: Option<OwnedSemaphorePermit> },
}

impl ConnectionFairnessThrottle {
    pub(super) fn is_waiting(&self) -> bool {
        !matches!(self.wait, RequestWaitReason::Nothing)
    }

    /// Returns true if a request waits for a pause to end or for the read gate.
    pub(super) fn is_delaying(&self) -> bool {
        matches!(self.wait, RequestWaitReason::Pause { .. } | RequestWaitReason::Gate { .. })
    }

    /// Returns true if a request has waited at least `STALL_MS` for a pause to end or for the read gate. The caller
    /// then answers pings ahead of it, so that the client does not time out.
    pub(super) fn is_stalled(&self, now_ms: u64) -> bool {
        self.is_delaying() && now_ms >= self.since_ms + STALL_MS
    }

    /// Releases the read gate's permit, so that the next expensive read can start. Call this after yielding.
    pub(super) fn release_permit(&mut self) {
        self.used_permit = None;
    }

    /// Waits until the delayed request can be admitted. Never completes if there is none, or if it waits for a reply,
    /// which wakes the connection by itself. Cancel safe.
    pub(super) async fn ready(&mut self, context: &Arc<ServerContext>) {
        let sleep_until = |end_ms: u64| {
            tokio::time::sleep(Duration::from_millis(end_ms.saturating_sub(context.clock.monotonic_ms())))
        };
        match &mut self.wait {
            // The timer is boxed, so that it does not enlarge the task of every connection.
            RequestWaitReason::Pause { end_ms } => Box::pin(sleep_until(*end_ms)).await,
            RequestWaitReason::Gate { cost, start_ms, queued } => {
                if *start_ms > context.clock.monotonic_ms() {
                    Box::pin(sleep_until(*start_ms)).await;
                }
                let cost = *cost;
                let queued = queued.get_or_insert_with(|| {
                    let registry = Arc::clone(&context.registry);
                    Box::pin(async move { registry.read_gate.acquire(cost).await })
                });
                let permit = queued.await;
                self.wait = RequestWaitReason::Iteration { cost, permit };
            }
            RequestWaitReason::Iteration { .. } => {}
            RequestWaitReason::Nothing | RequestWaitReason::Reply => std::future::pending().await,
        }
    }

    /// Returns true if a write of the estimated `cost`, which was received at `received_ms`, may be dispatched now.
    pub(super) fn schedule_write(&mut self, client: &FairnessThrottleInputs<'_>, cost: u64, received_ms: u64) -> bool {
        if !client.context.config.throttle.heavy_clients {
            return true;
        }
        let admission = self.window.admit(client.context.shared.load(), client.session, cost, client.now_ms);
        self.wait = match admission {
            WriteFairnessDecision::Now => RequestWaitReason::Nothing,
            WriteFairnessDecision::AfterReply => RequestWaitReason::Reply,
            WriteFairnessDecision::At(end_ms) => {
                self.since_ms = received_ms;
                let end_ms = self.limit_pause(client, end_ms, received_ms);
                if end_ms > client.now_ms { RequestWaitReason::Pause { end_ms } } else { RequestWaitReason::Nothing }
            }
        };
        !self.is_waiting()
    }

    /// Returns true if the connection has the permit for an expensive read. Otherwise starts to wait for it.
    pub(super) fn schedule_read(&mut self, client: &FairnessThrottleInputs<'_>, cost: usize) -> bool {
        match &mut self.wait {
            RequestWaitReason::Iteration { permit, .. } => {
                self.used_permit = permit.take();
                self.wait = RequestWaitReason::Nothing;
                return true;
            }
            RequestWaitReason::Gate { .. } => return false,
            _ => {}
        }
        let mut start_ms = client.now_ms;
        if client.context.config.throttle.heavy_clients {
            let end_ms = client.context.shared.load().read_start_ms(client.session, cost, client.now_ms);
            start_ms = self.limit_pause(client, end_ms, client.now_ms);
        }
        self.since_ms = client.now_ms;
        self.wait = RequestWaitReason::Gate { cost, start_ms, queued: None };
        false
    }

    /// Leaves the read gate, because a client that does not accept its `unsent_bytes` must not block other clients.
    /// Returns a reservation if these bytes include the reply to an expensive read.
    pub(super) fn leave_read_gate(
        &mut self,
        context: &ServerContext,
        unsent_bytes: usize,
    ) -> Option<ClientBufferReservation> {
        match &mut self.wait {
            RequestWaitReason::Gate { queued, .. } => *queued = None,
            RequestWaitReason::Iteration { cost, .. } => {
                self.wait = RequestWaitReason::Gate { cost: *cost, start_ms: 0, queued: None };
            }
            _ => {}
        }
        self.used_permit.take().map(|_permit| context.registry.read_gate.reserve_unsent(unsent_bytes))
    }

    /// Returns `end_ms`, capped so that a pause that began at `since_ms` lasts at most a third of the session timeout.
    /// Logs the first pause.
    fn limit_pause(&mut self, client: &FairnessThrottleInputs<'_>, end_ms: u64, since_ms: u64) -> u64 {
        let end_ms = end_ms.min(since_ms + client.handle.timeout_ms.load(Ordering::Relaxed) / TIMEOUT_PER_PAUSE);
        if end_ms > client.now_ms && !std::mem::replace(&mut self.has_logged_pause, true) {
            tracing::info!(
                remote = %client.handle.remote,
                pause_ms = end_ms - client.now_ms,
                "delaying a client's huge requests while other clients write; see throttleHeavyClients"
            );
        }
        end_ms
    }
}
