//! All tests of the package as one program: one file each, and above them what they share.

mod listen;
#[cfg(any(feature = "client", feature = "replica"))]
mod logged;
mod offline_files;
mod program;
mod required;
mod scripted;
mod storage_support;
mod zab_network;
mod zab_script;

mod cli_bench;
mod cli_compare;
mod cli_delete_all;
mod cli_golden;
mod cli_input;
mod cli_migrate;
mod cli_outage;
mod cli_recipes;
mod cli_server_log;
mod cli_service;
mod cli_signals;
mod cli_standalone;
mod client_servers;
mod client_session;
mod client_silence;
mod client_streams;
mod client_tracing;
mod client_walk;
mod console;
mod embedded;
mod embedded_ensemble;
mod fuzz_corpus;
mod server_restart;
mod server_wire;
mod storage_backup;
mod storage_properties;
mod storage_read_by_reference;
mod storage_reference;
mod storage_store;
mod zab_change;
mod zab_failover;
mod zab_logged;
mod zab_scenarios;
