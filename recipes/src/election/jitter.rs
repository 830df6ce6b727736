//! Random delays that decide the queue order of candidates that start at the same time.

use std::time::Duration;

use crate::common::random;

/// A random delay before a candidate joins the queue.
///
/// If several processes take part in many elections, this keeps the process that starts first from winning all of them.
///
/// ```
/// use std::time::Duration;
/// use menagerie_recipes::{Election, election::ElectionJoinJitter};
/// # menagerie_recipes::testing::doc_example(async |_| {
/// let jitter = ElectionJoinJitter::Random(Duration::from_millis(50));
/// let leadership = Election::campaign("/shards/17", "host-7").jitter(jitter).await?;
/// # drop(leadership);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ElectionJoinJitter {
    /// A uniformly distributed delay.
    Random(
        /// The maximum delay.
        Duration,
    ),
    /// A delay that favours candidates with a higher weight.
    ///
    /// Among candidates that start together with the same `unit`, each wins with a probability proportional to its
    /// weight. The delay is exponentially distributed with a mean of `unit / weight`, and capped at ten times the mean.
    Weight {
        /// This candidate's relative weight. A weight of 0 is treated as 1.
        weight: u32,
        /// The mean delay for a weight of 1. Choose several times the latency of a create, or network timing will
        /// outweigh the weights.
        unit: Duration,
    },
}

impl ElectionJoinJitter {
    pub(super) fn delay(self) -> Duration {
        self.delay_at(uniform())
    }

    /// Maps a uniform sample in (0, 1] to a delay.
    fn delay_at(self, uniform: f64) -> Duration {
        let (base, factor) = match self {
            ElectionJoinJitter::Random(max) => (max, uniform),
            ElectionJoinJitter::Weight { weight, unit } => {
                (unit / weight.max(1), (-uniform.ln()).clamp(0.0, MAX_DELAY_IN_MEANS))
            }
        };
        Duration::try_from_secs_f64(base.as_secs_f64() * factor).unwrap_or(Duration::MAX)
    }
}

/// The cap on an exponential delay, as a multiple of the mean. About one sample in 22,000 exceeds it.
const MAX_DELAY_IN_MEANS: f64 = 10.0;

/// Returns a uniform random number in (0, 1]. Uses `random::guid` so that seeded tests are reproducible.
fn uniform() -> f64 {
    // The low 32 bits of a UUID contain no version or variant bits.
    let bits = random::guid().as_u128() as u32;
    (f64::from(bits) + 1.0) / (f64::from(u32::MAX) + 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIT: Duration = Duration::from_secs(1);

    #[test]
    fn random_delay_stays_within_its_maximum() {
        let jitter = ElectionJoinJitter::Random(UNIT);
        assert!((0..1000).all(|_| jitter.delay() <= UNIT));
        assert_eq!(jitter.delay_at(1.0), UNIT);
    }

    /// Regression test: a delay that exceeded `Duration::MAX` made the campaign panic.
    #[test]
    fn huge_delay_saturates() {
        assert_eq!(ElectionJoinJitter::Random(Duration::MAX).delay_at(1.0), Duration::MAX);
        assert_eq!(ElectionJoinJitter::Weight { weight: 1, unit: Duration::MAX }.delay_at(0.1), Duration::MAX);
    }

    #[test]
    fn chance_of_being_first_is_proportional_to_weight() {
        // Compare the two delays on a grid of quantiles, so that the test is deterministic.
        const STEPS: u32 = 500;
        let quantile = |step: u32| (f64::from(step) + 0.5) / f64::from(STEPS);
        let (light, heavy) = (
            ElectionJoinJitter::Weight { weight: 1, unit: UNIT },
            ElectionJoinJitter::Weight { weight: 3, unit: UNIT },
        );
        let pairs = (0..STEPS).flat_map(|first| (0..STEPS).map(move |second| (quantile(first), quantile(second))));
        let heavy_first = pairs.filter(|(first, second)| heavy.delay_at(*first) < light.delay_at(*second)).count();
        let share = heavy_first as f64 / f64::from(STEPS * STEPS);
        assert!((share - 0.75).abs() < 0.01, "{share}");
        assert_eq!(heavy.delay_at(f64::MIN_POSITIVE), UNIT / 3 * 10);
    }
}
