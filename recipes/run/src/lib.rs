//! The `menagerie-run` program, which makes the recipes available to shell scripts and to programs in any language.
//!
//! This library exists for the program and its tests. It has no stable API; applications use `menagerie-recipes`.

#[cfg(not(unix))]
compile_error!("menagerie-run needs Unix signals and process groups; on Windows, build it in WSL");

/// Prints a line to standard error, after the program's name. Unlike `eprintln!`, it does not panic if the stream is
/// closed. After `stderr::start_queueing`, it does not hang if the stream is blocked either.
macro_rules! note {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let line = format!($($text)*).replace('\n', " ");
        let _ = $crate::stderr::QueuedStderrWriter.write_all(format!("menagerie-run: {line}\n").as_bytes());
    }};
}

mod cron;
mod error;
mod job;
mod lock;
mod processes;
mod program;
mod register;
mod session;
mod signals;
mod stderr;
mod tasks;
mod values;
mod watch;
mod watchdog;
mod worker;

pub use program::run;
