//! Results of the handover benchmark, and their formatting.

use std::fmt;

use crate::bench::stats::min_median_max;

/// The measurements of one or more benchmark rounds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockHandoverStats {
    /// Duration of each handover, in nanoseconds.
    pub times: Vec<u64>,
    /// Number of watch events that the server sent.
    pub events: usize,
    /// Number of requests that the server received.
    pub requests: usize,
}

impl LockHandoverStats {
    /// Adds the measurements of another round.
    pub fn add(&mut self, other: &LockHandoverStats) {
        self.times.extend(&other.times);
        self.events += other.events;
        self.requests += other.requests;
    }
}

/// Prints the minimum, median and maximum handover time in milliseconds, then the events and requests per handover.
impl fmt::Display for LockHandoverStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [min, median, max] = min_median_max(self.times.iter().map(|nanoseconds| *nanoseconds as f64 / 1e6));
        let per_handover = |count: usize| count as f64 / self.times.len() as f64;
        write!(f, "{min:>9.3} {median:>9.3} {max:>9.3}")?;
        write!(f, " {:>9.2} {:>9.2}", per_handover(self.events), per_handover(self.requests))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_are_summed_and_printed_per_handover() {
        let mut sum = LockHandoverStats { times: vec![3_000_000, 1_000_000], events: 3, requests: 4 };
        sum.add(&LockHandoverStats { times: vec![2_500_000, 9_000_000], events: 5, requests: 5 });
        assert_eq!(sum.to_string(), "    1.000     3.000     9.000      2.00      2.25");
    }
}
