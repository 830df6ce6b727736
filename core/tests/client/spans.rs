//! Tests the client's `tracing` request spans with a recording subscriber.
#![cfg(feature = "client")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use menagerie_core::client::Version;
use menagerie_core::wire::OpCode;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::scripted::{ScriptedServer, data};
use crate::subscriber::set_subscriber;

const TARGET: &str = "menagerie_core::client::request";

/// The recorded data of one span.
#[derive(Debug, Clone, Default)]
struct RecordedSpan {
    fields: BTreeMap<&'static str, String>,
    /// Whether the span's parent is the span that was current at the call.
    contextual: bool,
    events: Vec<String>,
    closed: bool,
}

/// A subscriber that records request spans. Span ids start at 1.
#[derive(Debug, Clone, Default)]
struct SpanRecorder(Arc<Mutex<Vec<RecordedSpan>>>);

struct FieldVisitor<'a>(&'a mut BTreeMap<&'static str, String>);

impl Visit for FieldVisitor<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name(), value.to_owned());
    }
}

impl SpanRecorder {
    fn with_span(&self, id: &Id, change: impl FnOnce(&mut RecordedSpan)) {
        let mut seen = self.0.lock().unwrap();
        if let Some(seen) = usize::try_from(id.into_u64() - 1).ok().and_then(|index| seen.get_mut(index)) {
            change(seen);
        }
    }
}

impl Subscriber for SpanRecorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == TARGET
    }

    fn new_span(&self, attributes: &Attributes<'_>) -> Id {
        assert_eq!((attributes.metadata().name(), *attributes.metadata().level()), ("request", Level::DEBUG));
        let mut seen = RecordedSpan { contextual: attributes.is_contextual(), ..RecordedSpan::default() };
        attributes.record(&mut FieldVisitor(&mut seen.fields));
        let mut all = self.0.lock().unwrap();
        all.push(seen);
        Id::from_u64(all.len() as u64)
    }

    fn record(&self, id: &Id, values: &Record<'_>) {
        self.with_span(id, |seen| values.record(&mut FieldVisitor(&mut seen.fields)));
    }

    fn event(&self, event: &Event<'_>) {
        let mut fields = BTreeMap::new();
        event.record(&mut FieldVisitor(&mut fields));
        let message = fields.remove("message").unwrap_or_default();
        self.with_span(event.parent().unwrap(), |seen| seen.events.push(message));
    }

    fn try_close(&self, id: Id) -> bool {
        self.with_span(&id, |seen| seen.closed = true);
        true
    }

    fn record_follows_from(&self, _span: &Id, _follows: &Id) {}
    fn enter(&self, _span: &Id) {}
    fn exit(&self, _span: &Id) {}
}

#[tokio::test]
async fn request_span_lasts_from_call_to_reply() {
    let recorder = SpanRecorder::default();
    let _default = set_subscriber(recorder.clone());
    let server = ScriptedServer::start().await;
    // The subscriber is local to this thread, so the session must run on it too.
    let (client, mut connection) = server.connect_with(server.builder().dedicated_thread(false)).await;
    let app = client.chroot("/app").unwrap();
    let read = app.get_data("/a");
    let write = app.set_data("/b", "x", Version::Any);
    let never_sent = app.get_data("/c");
    let lost = app.set_data("/d", "x", Version::Any);
    drop(never_sent);
    connection.expect_and_answer(OpCode::GetData, 0x15, &data("x")).await;
    connection.expect_and_reply(OpCode::SetData, 0x16, -103).await;
    read.await.unwrap();
    write.await.unwrap_err();
    connection.expect(OpCode::SetData).await;
    drop(connection);
    lost.await.unwrap_err();

    let seen = recorder.0.lock().unwrap().clone();
    assert_eq!(seen.len(), 4);
    assert!(seen.iter().all(|seen| seen.closed && seen.contextual));
    let without_latency = |index: usize| {
        let mut seen: RecordedSpan = seen[index].clone();
        let latency = seen.fields.remove("latency_us").map(|latency| latency.parse::<u64>());
        assert!(latency.is_none_or(|latency| latency.is_ok()));
        seen.fields.into_iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(without_latency(0), "op=GetData path=/app/a session=0x7 xid=1 zxid=0x15");
    assert_eq!(without_latency(1), "error=BADVERSION op=SetData path=/app/b session=0x7 xid=2 zxid=0x16");
    assert_eq!(without_latency(2), "op=GetData path=/app/c session=0x7");
    let error = "connection lost before the reply (closed by the server); the write may have been applied";
    assert_eq!(without_latency(3), format!("error={error} op=SetData path=/app/d session=0x7 xid=3"));
    assert!([0, 1, 3].iter().all(|index| seen[*index].fields.contains_key("latency_us")));
    let events: Vec<_> = seen.iter().map(|seen| seen.events.concat()).collect();
    assert_eq!(events, ["answered", "failed", "", "failed"]);
}
