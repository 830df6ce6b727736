//! System tests: real server processes, injected faults, and ZooKeeper, Curator and Kazoo as peers.
//!
//! They are slow, so `cargo test --workspace` leaves them out. `just system` runs them, and so does `just verify`.
//!
//! The body of a `multi_thread` test runs on the test's own thread, not on a worker of the runtime. It may therefore
//! call the harness's blocking functions without `block_in_place`.

mod faults;
mod interop;
mod operations;
mod security;
