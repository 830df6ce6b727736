//! A soak test: three members serve a steady load while one of them suffers a fault every 20 seconds. Afterwards the clients' histories
//! are checked, and a report is written.
//!
//! | module | what it is |
//! | --- | --- |
//! | [`run`](mod@run) | one run from start to report |
//! | [`cluster`], [`wall_clock`] | members with their own network, disk and clock |
//! | [`fault`] | the faults, and the evidence that each took effect |
//! | [`holders`] | the clients that use recipes; the raw ones are [`crate::ensemble::crowd`] |
//! | [`progress`] | the live line |
//! | [`record`], [`plant`] | the histories and their checks; violations planted in them |
//! | [`timeline`], [`chart`], [`report`] | throughput and latency, the SVG, the Markdown |

pub mod chart;
pub mod cluster;
pub mod fault;
pub mod holders;
pub mod plant;
pub mod progress;
pub mod record;
pub mod report;
pub mod run;
pub mod timeline;
pub mod wall_clock;
