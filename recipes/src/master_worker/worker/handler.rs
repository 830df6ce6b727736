//! Handlers with their types erased, and the execution of one attempt.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tracing::Instrument;

use super::context::TaskContext;
use crate::common::codec::CodecError;
use crate::common::metrics;
use crate::execution::attempt::run_attempt;
use crate::execution::error::HandlerError;
use crate::execution::slots::TaskHandlerPermit;
use crate::master_worker::span::run_span;

pub(super) type TaskHandlerResult = Result<Bytes, HandlerError>;

/// A type-erased task handler, which decodes the payload, calls the application's handler and encodes the output.
///
/// It holds the [`TaskHandlerPermit`] until the application's handler has ended.
pub(super) type ErasedTaskHandler =
    Arc<dyn Fn(Bytes, TaskContext, TaskHandlerPermit) -> BoxFuture<'static, TaskHandlerResult> + Send + Sync>;

/// The functions that decode a handler's input and encode its output.
pub(super) struct TaskHandlerCodecs<I, O> {
    pub(super) decode: fn(&Bytes) -> Result<I, CodecError>,
    pub(super) encode: fn(&O) -> Result<Bytes, CodecError>,
}

impl TaskHandlerCodecs<Bytes, Bytes> {
    pub(super) const RAW: Self =
        TaskHandlerCodecs { decode: |input| Ok(input.clone()), encode: |output| Ok(output.clone()) };
}

impl<I: Send + 'static, O: Send + 'static> TaskHandlerCodecs<I, O> {
    pub(super) fn erase_async<F, Fut>(self, handler: F) -> ErasedTaskHandler
    where
        F: FnOnce(I, TaskContext) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<O, HandlerError>> + Send + 'static,
    {
        let TaskHandlerCodecs { decode, encode } = self;
        Arc::new(move |payload, context, slot| {
            let handler = handler.clone();
            let run = async move {
                let _slot = slot;
                let input = decode(&payload).map_err(|error| codec_error("decode the input", &error))?;
                let output = handler(input, context).await?;
                encode(&output).map_err(|error| codec_error("encode the output", &error))
            };
            run.boxed()
        })
    }

    pub(super) fn erase_blocking<F>(self, handler: F) -> ErasedTaskHandler
    where
        F: Fn(I, TaskContext) -> Result<O, HandlerError> + Send + Sync + 'static,
    {
        let (TaskHandlerCodecs { decode, encode }, handler) = (self, Arc::new(handler));
        Arc::new(move |payload, context: TaskContext, slot: TaskHandlerPermit| {
            let handler = Arc::clone(&handler);
            let run = move || {
                let input = decode(&payload).map_err(|error| codec_error("decode the input", &error))?;
                if context.is_cancelled() {
                    return Err(HandlerError::from("the attempt ended before its handler started"));
                }
                encode(&handler(input, context)?).map_err(|error| codec_error("encode the output", &error))
            };
            slot.run_blocking(run).boxed()
        })
    }
}

fn codec_error(action: &str, error: &CodecError) -> HandlerError {
    HandlerError::permanent(format!("cannot {action}: {error}"))
}

/// Runs the handler for one attempt, in the task's span and with the task's timeout.
///
/// Returns `None` if the attempt was cancelled, because the handler may then have returned early.
pub(super) async fn execute(
    handler: ErasedTaskHandler,
    context: TaskContext,
    slot: TaskHandlerPermit,
) -> Option<TaskHandlerResult> {
    let record = &context.0.assignment.record;
    if let Some(field) = record.invalid_fields.first() {
        return Some(Err(HandlerError::permanent(format!("the task has the unknown or invalid field {field:?}"))));
    }
    let (span, started) = (run_span(context.task(), record, context.attempt()), Instant::now());
    let call = async { handler(record.payload.clone(), context.clone(), slot).await };
    let result = run_attempt(record.options.timeout, call).instrument(span).await;
    if !context.0.end() {
        return None;
    }
    metrics::task_duration(&record.kind, if result.is_ok() { "done" } else { "failed" }, started.elapsed());
    Some(result)
}
