//! The `tracing` spans of a task, and the link from the worker's span to the submitter's.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use menagerie_core::nonpoison::Mutex;
use tracing::{Span, field, info_span};

use super::record::TaskRecord;
use crate::common::random;

/// The open submit spans of this process, by their `link` field.
static SUBMIT_SPANS: Mutex<BTreeMap<u64, Span>> = Mutex::new(BTreeMap::new());

/// Keeps a `task.submit` span open, so that a worker in the same process can link to it.
#[derive(Debug)]
pub(super) struct TaskSubmitTracingSpan {
    pub(super) link: u64,
    span: Span,
}

impl TaskSubmitTracingSpan {
    /// Opens a span under the current one. Returns `None` if no subscriber is interested in it.
    pub(super) fn open(kind: &str) -> Option<Arc<Self>> {
        let span = info_span!("task.submit", kind, link = field::Empty, task = field::Empty);
        if span.is_disabled() {
            return None;
        }
        let link = random::below(u64::MAX);
        span.record("link", link);
        submit_spans().insert(link, span.clone());
        Some(Arc::new(TaskSubmitTracingSpan { link, span }))
    }

    pub(super) fn record_task(&self, task: &str) {
        self.span.record("task", task);
    }
}

impl Drop for TaskSubmitTracingSpan {
    fn drop(&mut self) {
        submit_spans().remove(&self.link);
    }
}

/// Creates the span for one attempt.
pub(super) fn run_span(task: &str, record: &TaskRecord, attempt: u32) -> Span {
    let (link, trace) = (record.options.link, record.options.trace_context.as_deref());
    let span = info_span!(parent: None, "task.run", task, kind = record.kind, attempt, link, trace);
    if let Some(submit) = link.and_then(|link| submit_spans().get(&link).cloned()) {
        span.follows_from(&submit);
    }
    span
}

fn submit_spans() -> MutexGuard<'static, BTreeMap<u64, Span>> {
    SUBMIT_SPANS.lock()
}
