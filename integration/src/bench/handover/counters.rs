//! Reads a server's counters from `mntr`.
//!
//! The counters cover the whole server. Only the difference between two readings is meaningful, and no other client may
//! use the server in between.

use std::time::Duration;

use crate::TestResult;
use crate::harness::{four_letter, wait};

/// Time allowed for the contenders to set their watches.
const WATCHES_TIMEOUT: Duration = Duration::from_mins(1);

/// One reading of a server's `mntr` counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MntrCounterSample {
    /// Number of watches currently set.
    pub watches: usize,
    /// Total number of watch events sent to clients.
    pub events: usize,
    /// Total number of requests received.
    pub requests: usize,
}

impl MntrCounterSample {
    /// Reads the counters of the server at 127.0.0.1:`port`.
    pub fn read(port: u16) -> TestResult<Self> {
        let text = four_letter::send(port, "mntr")?;
        let value = |name: &str| four_letter::counter(&text, name).map(|value| value as usize);
        let mut events = 0;
        for kind in ["created", "deleted", "changed", "children"] {
            events += value(&format!("sum_node_{kind}_watch_count"))?;
        }
        Ok(MntrCounterSample { watches: value("watch_count")?, events, requests: value("packets_received")? })
    }

    /// Waits until the server has at least `watches` watches, and returns that reading.
    pub fn wait_for_watches(port: u16, watches: usize) -> TestResult<Self> {
        let counts = wait::for_value(WATCHES_TIMEOUT, || {
            MntrCounterSample::read(port).map(|now| (now.watches >= watches).then_some(now))
        })?;
        counts.ok_or_else(|| format!("expected {watches} watches, found {:?}", MntrCounterSample::read(port)).into())
    }
}
