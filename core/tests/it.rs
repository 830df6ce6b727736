//! Integration tests of the crate, built as one test binary. The shared helper modules are listed first.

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
