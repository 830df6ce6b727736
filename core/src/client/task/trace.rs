//! A `tracing` span for each request, from the call to its completion. When disabled, it costs one comparison and reads
//! no clock.
//!
//! Spans are named `request` and have level DEBUG and target `menagerie_core::client::request`. Their parent is the
//! span that was current at the call. The fields are `op`, `path` (the server path), `session`, `xid` (once sent),
//! `zxid` (of the reply), `error` and `latency_us`, which includes any wait for a connection. Completion emits an event
//! in the span. A call that is dropped before it is sent closes its span without an event.

use std::borrow::Cow;
use std::time::Instant;

use tracing::field::{Empty, display};

use crate::client::session::request::RawCallResult;
use crate::wire::{OpCode, Zxid};

/// The `tracing` target of request spans.
const TARGET: &str = "menagerie_core::client::request";

/// The span of one request.
#[derive(Debug)]
pub(crate) struct RequestTracingSpan {
    span: tracing::Span,
    called_at: Instant,
}

impl RequestTracingSpan {
    /// Starts a span, or returns `None` if it is disabled. The closures are called only if it is enabled.
    pub(crate) fn begin<'a>(
        op: OpCode,
        session: impl FnOnce() -> i64,
        path: impl FnOnce() -> Cow<'a, str>,
    ) -> Option<Box<Self>> {
        let span = tracing::debug_span!(
            target: TARGET,
            "request",
            ?op,
            path = path().as_ref(),
            session = format_args!("0x{:x}", session()),
            xid = Empty,
            zxid = Empty,
            error = Empty,
            latency_us = Empty,
        );
        if span.is_disabled() {
            return None;
        }
        #[expect(clippy::disallowed_methods, reason = "measures the real latency seen by the caller")]
        let called_at = Instant::now();
        Some(Box::new(RequestTracingSpan { span, called_at }))
    }

    /// Records the xid with which the request is sent.
    pub(crate) fn sent(&self, xid: i32) {
        self.span.record("xid", xid);
    }

    /// Records the reply's zxid.
    pub(crate) fn replied(&self, zxid: Zxid) {
        self.span.record("zxid", display(zxid));
    }

    /// Records the latency and any error, and emits the completion event.
    pub(crate) fn end(&self, result: &RawCallResult) {
        let latency_us = u64::try_from(self.called_at.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.span.record("latency_us", latency_us);
        match result {
            Ok(_) => tracing::debug!(target: TARGET, parent: &self.span, "answered"),
            Err(cause) => {
                self.span.record("error", display(cause));
                tracing::debug!(target: TARGET, parent: &self.span, "failed");
            }
        }
    }
}
