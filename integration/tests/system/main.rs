//! System tests: real server processes, injected faults, and ZooKeeper, Curator and Kazoo as peers.
//!
//! They are slow, so `cargo test --workspace` leaves them out. `just system` runs them, and so does `just verify`.

mod faults;
mod interop;
mod operations;
mod security;
