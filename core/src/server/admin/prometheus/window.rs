//! The recent part of a distribution that counts since the start. Scrapes keep the older counts, so whoever measures pays nothing for it.

use std::collections::VecDeque;

/// Quantiles are of about this time.
const WINDOW_MS: u64 = 10 * 60_000;
/// Counts are kept so often.
const STEP_MS: u64 = WINDOW_MS / 5;

#[derive(Default)]
pub(super) struct Window {
    /// The counts before the window.
    before: Vec<u64>,
    /// Counts within it, each with its monotonic millisecond.
    marks: VecDeque<(u64, Vec<u64>)>,
}

impl Window {
    /// Of all `counts` by bucket, those that were added within the window.
    pub(super) fn recent(&mut self, mut counts: Vec<u64>, now_ms: u64) -> Vec<u64> {
        let was_reset =
            |earlier: &[u64]| earlier.len() > counts.len() || earlier.iter().zip(&counts).any(|(then, now)| then > now);
        if self.marks.back().is_some_and(|(_, earlier)| was_reset(earlier)) {
            *self = Window::default();
        }
        while let Some((_, old)) = self.marks.pop_front_if(|(at_ms, _)| *at_ms + WINDOW_MS <= now_ms) {
            self.before = old;
        }
        if self.marks.back().is_none_or(|(at_ms, _)| at_ms + STEP_MS <= now_ms) {
            self.marks.push_back((now_ms, counts.clone()));
        }
        for (count, before) in counts.iter_mut().zip(&self.before) {
            *count = count.saturating_sub(*before);
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_older_than_the_window_or_than_a_reset_is_forgotten() {
        let mut window = Window::default();
        assert_eq!(window.recent(vec![1000], 0), [1000]);
        assert_eq!(window.recent(vec![1000, 2], WINDOW_MS - 1), [1000, 2]);
        assert_eq!(window.recent(vec![1001, 3], WINDOW_MS), [1, 3]);
        assert_eq!(window.recent(vec![7, 3], WINDOW_MS + 1), [7, 3]);
        for second in 601..9000 {
            window.recent(vec![7, 3], second * 1000);
        }
        assert_eq!(window.marks.len(), 5);
    }
}
