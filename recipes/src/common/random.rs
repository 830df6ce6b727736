//! Randomness for unique znode names and for jitter.

use uuid::Uuid;

/// Returns a new random GUID.
pub(crate) fn guid() -> Uuid {
    #[cfg(feature = "testing")]
    if let Some(guid) = replay::next() {
        return guid;
    }
    Uuid::new_v4()
}

/// Returns a random number in `0..limit`, or 0 if `limit` is 0. Slightly biased, so use it only to spread load.
pub(crate) fn below(limit: u64) -> u64 {
    // The low 62 bits of a version 4 UUID are random: the version and variant bits are higher.
    let bits = guid().as_u128() as u64 & (u64::MAX >> 2);
    bits.checked_rem(limit).unwrap_or(0)
}

/// A seeded, per-thread replacement for the RNG, for reproducible tests. `SeededRngGuard` enables it.
#[cfg(feature = "testing")]
pub(crate) mod replay {
    use std::cell::Cell;

    use uuid::{Builder, Uuid};

    thread_local! {
        static STATE: Cell<Option<u64>> = const { Cell::new(None) };
    }

    /// Seeds this thread's RNG. `None` restores real randomness.
    pub(crate) fn set(seed: Option<u64>) {
        STATE.set(seed.map(mix));
    }

    pub(super) fn next() -> Option<Uuid> {
        let state = STATE.get()?;
        STATE.set(Some(state.wrapping_add(2)));
        let bits = (u128::from(mix(state)) << 64) | u128::from(mix(state.wrapping_add(1)));
        Some(Builder::from_random_bytes(bits.to_be_bytes()).into_uuid())
    }

    /// The `SplitMix64` mixing function, which maps consecutive integers to pseudorandom ones.
    fn mix(step: u64) -> u64 {
        let bits = step.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        bits ^ (bits >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn below_yields_every_value_under_the_limit() {
        let mut seen = [false; 3];
        for _ in 0..200 {
            seen[below(3) as usize] = true;
        }
        assert_eq!((seen, below(1), below(0)), ([true; 3], 0, 0));
    }
}
