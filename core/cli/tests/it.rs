//! Tests of the `menagerie` program, built as one test binary.

mod accept_loss;
mod backup;
mod bench;
mod cli_fixture;
mod closed_pipe;
mod delete_all;
mod export;
mod fuzz_corpus;
mod golden;
mod input;
mod lagging;
mod log_truncate;
mod migrate;
mod offline_files;
mod outage;
mod program;
mod proxy;
mod recipe_views;
#[path = "../../tests/scripted.rs"]
mod scripted;
mod server_log;
mod service;
mod signals;
mod standalone;
#[path = "../src/offline/txn_fixture.rs"]
mod txn_fixture;
mod watch_events;
