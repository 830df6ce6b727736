//! The soak test: three members serve a steady load, and a fault is injected into one of them every 20 seconds.
//! Afterwards the clients' histories are checked, and a Markdown report with a chart is written.
//!
//! The load comes from raw protocol clients (`RandomWorkload`) and from clients that use recipes. [`run`](mod@run) is
//! the entry point.

pub mod chart;
pub mod cluster;
pub mod fault;
pub mod history;
pub mod plant;
pub mod progress;
pub mod recipe_clients;
pub mod report;
pub mod run;
pub mod timeline;
pub mod wall_clock;
