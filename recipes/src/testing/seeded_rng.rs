//! Reproducible randomness for simulations.

use std::marker::PhantomData;

use crate::common::random::replay;

/// A guard that derives all random choices of recipes on the current thread from a seed.
///
/// This covers GUIDs in znode names, jitter, and the item that a queue consumer picks. It is meant for deterministic
/// single-threaded simulations and does not affect other threads.
///
/// Two guards with the same seed generate the same GUIDs. Never use both against the same service, or their clients
/// will mistake each other's znodes for their own.
///
/// ```
/// use menagerie_recipes::testing::SeededRngGuard;
///
/// let replay = SeededRngGuard::seeded(7);
/// // ... run the simulation on a single-threaded runtime on this thread ...
/// drop(replay);
/// ```
#[derive(Debug)]
#[must_use = "the seed applies only until this guard is dropped"]
pub struct SeededRngGuard(PhantomData<*const ()>);

impl SeededRngGuard {
    /// Seeds the current thread's RNG. Creating a second guard on the same thread restarts the RNG from the new seed.
    pub fn seeded(seed: u64) -> Self {
        replay::set(Some(seed));
        SeededRngGuard(PhantomData)
    }
}

impl Drop for SeededRngGuard {
    fn drop(&mut self) {
        replay::set(None);
    }
}

#[cfg(test)]
mod tests {
    use super::SeededRngGuard;
    use crate::common::random::guid;

    #[test]
    fn same_seed_yields_same_guids_until_dropped() {
        let drawn = |seed| {
            let _replay = SeededRngGuard::seeded(seed);
            (0..100).map(|_| guid()).collect::<Vec<_>>()
        };
        let (once, again, other) = (drawn(7), drawn(7), drawn(8));
        assert_eq!(once, again);
        assert!(once.iter().all(|guid| guid.get_version_num() == 4 && !other[..50].contains(guid)));
        assert!(!once.contains(&guid()), "the seed no longer applies");
    }
}
