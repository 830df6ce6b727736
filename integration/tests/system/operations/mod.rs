//! Configuration, operator commands, monitoring, backups, `menagerie-run`, `harness compare` and the book's
//! transcripts.

mod actions;
mod admin_backup;
mod admin_commands;
mod admin_metrics;
mod admin_port;
mod bench_compare;
mod drop_in_settings;
mod ensemble;
mod ensemble_settings;
mod ensemble_shapes;
mod incidents;
mod menagerie_run;
mod monitoring_files;
mod new_voters;
mod offline_truncate;
mod operator;
mod quickstart;
mod run_as_root;
mod several_addresses;
mod tracking;
mod transcripts;
