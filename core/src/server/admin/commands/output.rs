//! Results and errors of admin commands, and their JSON encoding.

use std::io::{self, Write};
use std::sync::Arc;

use hyper::StatusCode;
use serde::Serialize;
use serde_json::ser::{Formatter, PrettyFormatter};
use serde_json::{Serializer, Value, json};
use tokio::sync::oneshot::Sender;

use crate::server::ServerContext;
use crate::server::admin::replica_query;
use crate::server::admin::response::{HttpResponse, response};
use crate::server::mailbox::EventLoopInput;

pub(super) const JSON: &str = "application/json";

/// A command's result: a JSON object with the response fields other than `command` and `error`.
pub(super) type AdminResult = Result<Value, AdminError>;

/// A failed command, reported in the `error` field. ZooKeeper sends most errors with status 200.
pub(super) struct AdminError {
    pub(super) status: StatusCode,
    pub(super) error: String,
}

impl AdminError {
    pub(super) fn new(status: StatusCode, error: impl Into<String>) -> Self {
        AdminError { status, error: error.into() }
    }

    pub(super) fn not_serving(status: StatusCode) -> Self {
        AdminError::new(status, "This ZooKeeper instance is not currently serving requests")
    }

    pub(super) fn bad_request(error: impl Into<String>) -> Self {
        AdminError::new(StatusCode::BAD_REQUEST, error)
    }

    pub(super) fn failed(error: impl std::fmt::Display) -> Self {
        AdminError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }

    pub(super) fn response(&self, command: &str) -> HttpResponse {
        response(self.status, JSON, json(command, &json!({}), Some(&self.error)))
    }
}

pub(super) fn success(command: &str, fields: &Value) -> HttpResponse {
    response(StatusCode::OK, JSON, json(command, fields, None))
}

/// Runs `work` on the blocking pool. The work continues if the client disconnects, and shutdown waits for it.
pub(super) async fn blocking<T: Send + 'static>(
    context: &Arc<ServerContext>,
    work: impl FnOnce(&ServerContext) -> Result<T, AdminError> + Send + 'static,
) -> Result<T, AdminError> {
    let shared = Arc::clone(context);
    context.tasks.spawn_blocking(move || work(&shared)).await.map_err(AdminError::failed)?
}

/// Blocks on `future`. Call only from inside [`blocking`].
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(future)
}

/// Queries the event loop from a blocking thread. Fails with status 503 if it does not answer in time.
pub(super) fn query<T>(context: &ServerContext, make_input: fn(Sender<T>) -> EventLoopInput) -> Result<T, AdminError> {
    block_on(replica_query::query(context, make_input))
        .ok_or_else(|| AdminError::new(StatusCode::SERVICE_UNAVAILABLE, "the server is too busy to answer; try again"))
}

/// Merges the fields of `second` into `first`.
pub(super) fn merged(mut first: Value, second: Value) -> Value {
    if let (Value::Object(first), Value::Object(second)) = (&mut first, second) {
        first.extend(second);
    }
    first
}

pub(super) fn json(command: &str, fields: &Value, error: Option<&str>) -> Vec<u8> {
    #[derive(Serialize)]
    struct AdminResponseEnvelope<'a> {
        #[serde(flatten)]
        fields: &'a Value,
        command: &'a str,
        error: Option<&'a str>,
    }
    let mut json = Serializer::with_formatter(Vec::new(), AdminReplyJsonFormatter::default());
    let written = AdminResponseEnvelope { fields, command, error }.serialize(&mut json);
    debug_assert!(written.is_ok(), "the fields are a JSON object, and writing to a Vec cannot fail");
    json.into_inner()
}

/// JSON formatter that reproduces ZooKeeper's whitespace, because health probes grep for `"error" : null`.
#[derive(Default)]
struct AdminReplyJsonFormatter(PrettyFormatter<'static>);

impl Formatter for AdminReplyJsonFormatter {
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
