//! The `menagerie` program: the server, a shell, a load generator, and tools for migration, backup and data files.
//!
//! This library exists for the program and its tests. It has no stable API; applications use `menagerie-recipes` or
//! `menagerie-core`.

/// Prints a line to standard error. Unlike `eprintln!`, it does not panic if the stream is closed.
macro_rules! note {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}

mod accept_loss;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod allocator;
pub mod backup;
pub mod bench;
pub mod image;
pub mod logging;
mod members;
pub mod migrate;
pub mod offline;
mod owner;
mod pipe;
mod program;
mod progress;
pub mod shell;
mod signals;
mod status;
mod text;
mod top;

pub use program::run;
