//! Shared tools for tests: server processes, ensembles, raw clients, certificates and background writers.

pub mod binary;
pub mod cargo;
pub mod certificates;
pub mod downtime;
pub mod ensemble;
pub mod four_letter;
pub mod healthy_client;
pub mod http;
pub mod interactive;
pub mod jaas;
pub mod kdc;
pub mod mixed;
pub mod offline;
pub mod peer_proxy;
pub mod probe;
pub mod process;
pub mod raw;
pub mod requirement;
pub mod server;
pub mod software;
pub mod tls_server;
pub mod tmpfs;
pub mod wait;
pub mod walk;
pub mod writer;
pub mod zookeeper;
