//! Integration tests of the crate, built as one test binary.

mod required;
#[cfg(feature = "client")]
mod scripted;

mod client;
mod console;
#[cfg(any(feature = "client", feature = "replica"))]
mod log_capture;
mod server;
mod storage;
mod subscriber;
mod zab;
