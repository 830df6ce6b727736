//! What a command answers, and how that is written.

use std::io::{self, Write};
use std::sync::Arc;

use hyper::StatusCode;
use serde::Serialize;
use serde_json::ser::{Formatter, PrettyFormatter};
use serde_json::{Serializer, Value, json};

use crate::server::Context;
use crate::server::admin::response::{Response, response};

pub(super) const JSON: &str = "application/json";

/// An object with the fields beside `command` and `error`.
pub(super) type Answer = Result<Value, Refusal>;

/// An answer with an `error`. The reference sends most of them with 200.
pub(super) struct Refusal {
    pub(super) status: StatusCode,
    pub(super) error: String,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, error: impl Into<String>) -> Self {
        Refusal { status, error: error.into() }
    }

    pub(super) fn not_serving(status: StatusCode) -> Self {
        Refusal::new(status, "This ZooKeeper instance is not currently serving requests")
    }

    pub(super) fn busy() -> Self {
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the server is too busy to tell; ask again")
    }

    pub(super) fn failed(error: impl std::fmt::Display) -> Self {
        Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }

    pub(super) fn response(&self, command: &str) -> Response {
        response(self.status, JSON, json(command, &json!({}), Some(&self.error)))
    }
}

pub(super) fn success(command: &str, fields: &Value) -> Response {
    response(StatusCode::OK, JSON, json(command, fields, None))
}

/// Does work that blocks. It goes on when the client leaves, and a server that stops waits for it.
pub(super) async fn blocking<T: Send + 'static>(
    context: &Arc<Context>,
    work: impl FnOnce(&Context) -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    let shared = Arc::clone(context);
    context.tasks.spawn_blocking(move || work(&shared)).await.map_err(Refusal::failed)?
}

/// Waits inside of [`blocking`].
pub(super) fn wait<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(future)
}

/// The fields of both objects.
pub(super) fn merged(mut first: Value, second: Value) -> Value {
    if let (Value::Object(first), Value::Object(second)) = (&mut first, second) {
        first.extend(second);
    }
    first
}

pub(super) fn json(command: &str, fields: &Value, error: Option<&str>) -> Vec<u8> {
    #[derive(Serialize)]
    struct Whole<'a> {
        #[serde(flatten)]
        fields: &'a Value,
        command: &'a str,
        error: Option<&'a str>,
    }
    let mut json = Serializer::with_formatter(Vec::new(), Layout::default());
    let written = Whole { fields, command, error }.serialize(&mut json);
    debug_assert!(written.is_ok(), "the fields are an object, and a vector takes whatever is written");
    json.into_inner()
}

/// The reference's blanks and lines: probes look for `"error" : null` with grep.
#[derive(Default)]
struct Layout(PrettyFormatter<'static>);

impl Formatter for Layout {
    fn begin_array_value<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        out.write_all(if first { b" " } else { b", " })
    }

    fn end_array<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" ]")
    }

    fn begin_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.begin_object(out)
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        self.0.begin_object_key(out, first)
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" : ")
    }

    fn end_object_value<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.end_object_value(out)
    }

    fn end_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.end_object(out)
    }
}
