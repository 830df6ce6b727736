//! HTTP responses, buffered or streamed.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::{Frame, SizeHint};
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use tokio::sync::mpsc;

pub(super) type HttpResponse = hyper::Response<HttpResponseBody>;

/// Builds a response with caching and content-type sniffing disabled.
pub(super) fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<HttpResponseBody>,
) -> HttpResponse {
    let mut response = HttpResponse::new(body.into());
    *response.status_mut() = status;
    for (name, value) in
        [(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-store"), (X_CONTENT_TYPE_OPTIONS, "nosniff")]
    {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

pub(super) fn text(status: StatusCode, body: impl Into<HttpResponseBody>) -> HttpResponse {
    response(status, "text/plain; charset=utf-8", body)
}

pub(super) fn method_not_allowed(allow: &'static str) -> HttpResponse {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, format!("allowed methods: {allow}\n"));
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allow));
    response
}

pub(super) enum HttpResponseBody {
    Full(Bytes),
    Stream(mpsc::Receiver<io::Result<Bytes>>),
}

impl HttpResponseBody {
    /// Creates a streamed body that ends when the sender is dropped.
    ///
    /// Sending waits for the client (backpressure) and fails once the client has disconnected. Sending an error aborts
    /// the connection.
    pub(super) fn stream() -> (mpsc::Sender<io::Result<Bytes>>, Self) {
        let (sender, chunks) = mpsc::channel(2);
        (sender, HttpResponseBody::Stream(chunks))
    }
}

impl<T: Into<Bytes>> From<T> for HttpResponseBody {
    fn from(bytes: T) -> Self {
        HttpResponseBody::Full(bytes.into())
    }
}

impl hyper::body::Body for HttpResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match self.get_mut() {
            HttpResponseBody::Full(bytes) if bytes.is_empty() => Poll::Ready(None),
            HttpResponseBody::Full(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            HttpResponseBody::Stream(chunks) => chunks.poll_recv(context).map_ok(Frame::data),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            HttpResponseBody::Full(bytes) => SizeHint::with_exact(bytes.len() as u64),
            HttpResponseBody::Stream(_) => SizeHint::default(),
        }
    }
}
