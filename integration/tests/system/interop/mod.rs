//! Interoperation with ZooKeeper, Curator and Kazoo.

mod client_ensemble;
mod client_features;
mod compressed_snapshots;
mod curator_partner;
mod curator_recipes;
mod differential;
mod differential_mutations;
mod differential_random;
mod four_letter_words;
mod frameworks;
mod handover;
mod kazoo_recipes;
mod migrate_apply;
mod migration;
mod mixed_ensemble;
mod mixed_sync;
mod quotas;
mod real_clients;
mod recipe_suite;
mod same_directory;
mod server_ops;
mod shell_parity;
mod storage;
mod watch_events;
