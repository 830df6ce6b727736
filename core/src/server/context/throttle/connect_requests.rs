//! Rate limits new sessions with a token bucket and a drop probability that rises while the bucket is empty
//! (ZooKeeper's `BlueThrottle`). The caller supplies the time and the random numbers.

use super::ConnectRequestThrottleConfig;
use crate::nonpoison::Mutex;

/// The kind of connect request, which determines its token cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectRequestKind {
    /// Creates a global session.
    Open,
    /// Creates a local session.
    OpenLocal,
    /// Resumes an existing session.
    Renew,
}

/// A token bucket that rate limits connect requests.
#[derive(Debug)]
pub(crate) struct ConnectRequestThrottle {
    config: ConnectRequestThrottleConfig,
    state: Mutex<ConnectRequestTokenBucket>,
}

#[derive(Debug)]
struct ConnectRequestTokenBucket {
    tokens: u64,
    last_refill_ms: u64,
    drop_probability: f64,
    last_adjusted_ms: u64,
}

impl ConnectRequestThrottle {
    /// Creates a throttle with a full bucket.
    pub(crate) fn new(mut config: ConnectRequestThrottleConfig) -> Self {
        if config.weight_enabled {
            // As in ZooKeeper, no session costs less than a local one, and the configured size and refill count global
            // sessions.
            config.global_session_weight = config.global_session_weight.max(config.local_session_weight);
            config.renew_session_weight = config.renew_session_weight.max(config.local_session_weight);
            config.tokens = config.tokens.map(|tokens| tokens.saturating_mul(config.global_session_weight));
            config.fill_count = config.fill_count.saturating_mul(config.global_session_weight);
        }
        let tokens = config.tokens.map_or(0, u64::from);
        let state = ConnectRequestTokenBucket { tokens, last_refill_ms: 0, drop_probability: 0.0, last_adjusted_ms: 0 };
        ConnectRequestThrottle { config, state: Mutex::new(state) }
    }

    /// Returns whether a connect request is admitted at `now_ms`, and if so deducts its tokens. `random` is a random
    /// number in `0.0..1.0`.
    pub(crate) fn admit(&self, kind: ConnectRequestKind, now_ms: u64, random: f64) -> bool {
        let Some(capacity) = self.config.tokens.map(u64::from) else { return true };
        let mut state = self.state.lock();
        self.fill(&mut state, capacity, now_ms);
        if let Some(freeze_ms) = self.config.freeze_time_ms.map(u64::from) {
            self.adjust(&mut state, capacity, now_ms, freeze_ms);
            if random < state.drop_probability {
                return false;
            }
        }
        let cost = self.cost(kind);
        if state.tokens < cost {
            return false;
        }
        state.tokens -= cost;
        true
    }

    /// Returns the number of tokens missing from a full bucket.
    pub(crate) fn deficit(&self) -> u64 {
        self.config.tokens.map_or(0, u64::from).saturating_sub(self.state.lock().tokens)
    }

    /// Returns the probability, from 0 to 1, that the next request is dropped even if tokens are available.
    pub(crate) fn drop_probability(&self) -> f64 {
        self.state.lock().drop_probability
    }

    fn cost(&self, kind: ConnectRequestKind) -> u64 {
        match kind {
            _ if !self.config.weight_enabled => 1,
            ConnectRequestKind::Open => self.config.global_session_weight.into(),
            ConnectRequestKind::OpenLocal => self.config.local_session_weight.into(),
            ConnectRequestKind::Renew => self.config.renew_session_weight.into(),
        }
    }

    fn fill(&self, state: &mut ConnectRequestTokenBucket, capacity: u64, now_ms: u64) {
        let interval_ms = u64::from(self.config.fill_time_ms.max(1));
        let refills = now_ms.saturating_sub(state.last_refill_ms) / interval_ms;
        state.tokens = state.tokens.saturating_add(refills.saturating_mul(self.config.fill_count.into())).min(capacity);
        // Carry the partial interval over to the next refill.
        state.last_refill_ms += refills * interval_ms;
    }

    fn adjust(&self, state: &mut ConnectRequestTokenBucket, capacity: u64, now_ms: u64, freeze_ms: u64) {
        if now_ms.saturating_sub(state.last_adjusted_ms) <= freeze_ms {
            return;
        }
        let used = capacity - state.tokens;
        let decrease_threshold = (capacity as f64 * self.config.decrease_ratio).round() as u64;
        if used == capacity {
            state.drop_probability = (state.drop_probability + self.config.drop_increase).min(1.0);
        } else if used <= decrease_threshold {
            state.drop_probability = (state.drop_probability - self.config.drop_decrease).max(0.0);
        }
        state.last_adjusted_ms = now_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of `tries` new sessions are admitted at `now_ms`.
    fn admitted(bucket: &ConnectRequestThrottle, tries: usize, now_ms: u64) -> usize {
        (0..tries).filter(|_| bucket.admit(ConnectRequestKind::Open, now_ms, 0.5)).count()
    }

    #[test]
    fn unconfigured_throttle_admits_all_sessions() {
        let bucket = ConnectRequestThrottle::new(ConnectRequestThrottleConfig::default());
        assert_eq!(admitted(&bucket, 10_000, 0), 10_000);
        assert_eq!((bucket.deficit(), bucket.drop_probability()), (0, 0.0));
    }

    #[test]
    fn the_bucket_empties_and_fills() {
        let config =
            ConnectRequestThrottleConfig { tokens: Some(5), fill_time_ms: 10, fill_count: 2, ..Default::default() };
        let bucket = ConnectRequestThrottle::new(config);
        assert_eq!((admitted(&bucket, 9, 0), bucket.deficit()), (5, 5));
        assert_eq!(admitted(&bucket, 9, 9), 0);
        assert_eq!(admitted(&bucket, 9, 25), 4);
        assert_eq!(admitted(&bucket, 9, 30), 2, "the partial interval carries over");
        assert_eq!(admitted(&bucket, 9, 1_000_000), 5, "refills stop at the capacity");
    }

    #[test]
    fn sessions_cost_their_configured_weight() {
        let config = ConnectRequestThrottleConfig { tokens: Some(2), weight_enabled: true, ..Default::default() };
        let bucket = ConnectRequestThrottle::new(config);
        assert!(bucket.admit(ConnectRequestKind::Open, 0, 0.5) && bucket.admit(ConnectRequestKind::Renew, 0, 0.5));
        assert!(!bucket.admit(ConnectRequestKind::Renew, 0, 0.5), "one token is left");
        assert!(bucket.admit(ConnectRequestKind::OpenLocal, 0, 0.5));
    }

    /// Regression test: with weights, the bucket's size and refill counted single tokens, whereas ZooKeeper counts
    /// global sessions. The server admitted a third of the configured rate, and no session with fewer than 3 tokens.
    #[test]
    fn weighted_bucket_is_sized_in_global_sessions() {
        let config = ConnectRequestThrottleConfig { tokens: Some(2), weight_enabled: true, ..Default::default() };
        let bucket = ConnectRequestThrottle::new(config);
        assert_eq!((admitted(&bucket, 9, 0), bucket.deficit()), (2, 6));
        assert_eq!(admitted(&bucket, 9, 1), 1);
    }

    /// Regression test: the global and renew weights could be below the local weight, whereas ZooKeeper raises them to
    /// it. The bucket could then be too small for even one local session.
    #[test]
    fn no_session_weighs_less_than_a_local_session() {
        let config = ConnectRequestThrottleConfig {
            tokens: Some(1),
            weight_enabled: true,
            local_session_weight: 4,
            ..Default::default()
        };
        for kind in [ConnectRequestKind::OpenLocal, ConnectRequestKind::Open, ConnectRequestKind::Renew] {
            let bucket = ConnectRequestThrottle::new(config.clone());
            assert!(bucket.admit(kind, 0, 0.5), "{kind:?}");
            assert_eq!(bucket.deficit(), 4, "{kind:?}");
        }
    }

    #[test]
    fn drop_probability_rises_while_the_bucket_is_empty() {
        let config = ConnectRequestThrottleConfig {
            tokens: Some(1),
            fill_time_ms: 1000,
            freeze_time_ms: Some(5),
            drop_increase: 0.25,
            drop_decrease: 0.25,
            ..Default::default()
        };
        let bucket = ConnectRequestThrottle::new(config);
        assert!(bucket.admit(ConnectRequestKind::Open, 0, 0.0));
        for (now_ms, probability) in [(6, 0.25), (7, 0.25), (12, 0.5), (18, 0.75), (24, 1.0), (30, 1.0)] {
            assert!(!bucket.admit(ConnectRequestKind::Open, now_ms, 0.9));
            assert!((bucket.drop_probability() - probability).abs() < 1e-9, "at {now_ms}");
        }
        assert!(!bucket.admit(ConnectRequestKind::Open, 2000, 0.7), "dropped at random although a token is available");
        assert!((bucket.drop_probability() - 0.75).abs() < 1e-9);
        assert!(bucket.admit(ConnectRequestKind::Open, 2006, 0.7), "a full bucket lowers the drop probability");
    }
}
