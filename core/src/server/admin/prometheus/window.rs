//! A sliding time window over a cumulative histogram. Scrapes save the bucket counts and later subtract them, so the
//! window adds no cost to recording a sample.

use std::collections::VecDeque;

/// Approximate length of the window over which quantiles are computed.
const WINDOW_MS: u64 = 10 * 60_000;
/// Minimum interval between checkpoints.
const STEP_MS: u64 = WINDOW_MS / 5;

#[derive(Default)]
pub(super) struct QuantileWindow {
    /// Bucket counts at the start of the window.
    baseline: Vec<u64>,
    /// Bucket counts saved within the window, each with its monotonic time in milliseconds.
    checkpoints: VecDeque<(u64, Vec<u64>)>,
}

impl QuantileWindow {
    /// Returns how much each bucket has grown within the window. `counts` has the running total of each bucket.
    pub(super) fn recent(&mut self, mut counts: Vec<u64>, now_ms: u64) -> Vec<u64> {
        let was_reset =
            |earlier: &[u64]| earlier.len() > counts.len() || earlier.iter().zip(&counts).any(|(then, now)| then > now);
        if self.checkpoints.back().is_some_and(|(_, earlier)| was_reset(earlier)) {
            *self = QuantileWindow::default();
        }
        while let Some((_, old)) = self.checkpoints.pop_front_if(|(at_ms, _)| *at_ms + WINDOW_MS <= now_ms) {
            self.baseline = old;
        }
        if self.checkpoints.back().is_none_or(|(at_ms, _)| at_ms + STEP_MS <= now_ms) {
            self.checkpoints.push_back((now_ms, counts.clone()));
        }
        for (count, baseline) in counts.iter_mut().zip(&self.baseline) {
            *count = count.saturating_sub(*baseline);
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_samples_from_before_the_window_or_a_reset() {
        let mut window = QuantileWindow::default();
        assert_eq!(window.recent(vec![1000], 0), [1000]);
        assert_eq!(window.recent(vec![1000, 2], WINDOW_MS - 1), [1000, 2]);
        assert_eq!(window.recent(vec![1001, 3], WINDOW_MS), [1, 3]);
        assert_eq!(window.recent(vec![7, 3], WINDOW_MS + 1), [7, 3]);
        for second in 601..9000 {
            window.recent(vec![7, 3], second * 1000);
        }
        assert_eq!(window.checkpoints.len(), 5);
    }
}
