//! Settings of the request and session throttles.

/// Throttle settings from `zoo.cfg`. ZooKeeper's throttles are off by default.
#[derive(Clone, Debug, PartialEq)]
pub struct ThrottleConfig {
    /// `request_throttle_max_requests`: maximum number of in-flight writes. `None` means unlimited.
    pub max_requests: Option<u32>,
    /// `request_stale_latency_check`: treat a write as stale if the throttle delayed it for longer than its session's
    /// timeout.
    pub stale_latency_check: bool,
    /// `request_throttle_drop_stale`: close the connection of a stale request rather than execute it.
    pub drop_stale: bool,
    /// `throttled_op_wait_time`, in milliseconds: a write that waited longer fails with `THROTTLEDOP`. `None` disables
    /// this.
    pub op_wait_ms: Option<u32>,
    /// `largeRequestThreshold`, in bytes: requests above this size are large. `None` disables the large request limit.
    pub large_threshold: Option<usize>,
    /// `largeRequestMaxBytes`: maximum total size of in-flight large requests.
    pub large_max_bytes: usize,
    /// `throttleHeavyClients`: slow down clients with many or huge requests while lighter clients write.
    pub heavy_clients: bool,
    /// `connection_throttle_*`: the rate limit for requests that create or renew a session.
    pub connect_requests: ConnectRequestThrottleConfig,
}

impl Default for ThrottleConfig {
    fn default() -> Self {
        ThrottleConfig {
            max_requests: None,
            stale_latency_check: false,
            drop_stale: true,
            op_wait_ms: None,
            large_threshold: None,
            large_max_bytes: 100 << 20,
            heavy_clients: true,
            connect_requests: ConnectRequestThrottleConfig::default(),
        }
    }
}

/// Settings for the token bucket that rate limits connect requests. All keys have the prefix `connection_throttle_`.
#[derive(Clone, Debug, PartialEq)]
pub struct ConnectRequestThrottleConfig {
    /// `tokens`: the bucket's capacity. `None` disables the rate limit.
    pub tokens: Option<u32>,
    /// `fill_time`, in milliseconds: the refill interval.
    pub fill_time_ms: u32,
    /// `fill_count`: the number of tokens added per refill.
    pub fill_count: u32,
    /// `freeze_time`, in milliseconds: the minimum time between changes of the drop probability. `None` disables random
    /// drops.
    pub freeze_time_ms: Option<u32>,
    /// `drop_increase`: the increase in drop probability when the bucket is empty.
    pub drop_increase: f64,
    /// `drop_decrease`: the decrease in drop probability when at most `decrease_ratio` of the tokens are used.
    pub drop_decrease: f64,
    /// `decrease_ratio`: the fraction of used tokens at or below which the drop probability decreases.
    pub decrease_ratio: f64,
    /// `weight_enabled`: a session costs its weight rather than one token. `tokens` and `fill_count` are then
    /// multiplied by `global_session_weight`.
    pub weight_enabled: bool,
    /// `global_session_weight`: the token cost of creating a session. Raised to `local_session_weight` if lower.
    pub global_session_weight: u32,
    /// `local_session_weight`: the token cost of creating a local session.
    pub local_session_weight: u32,
    /// `renew_session_weight`: the token cost of resuming a session. Raised to `local_session_weight` if lower.
    pub renew_session_weight: u32,
}

impl Default for ConnectRequestThrottleConfig {
    fn default() -> Self {
        ConnectRequestThrottleConfig {
            tokens: None,
            fill_time_ms: 1,
            fill_count: 1,
            freeze_time_ms: None,
            drop_increase: 0.02,
            drop_decrease: 0.002,
            decrease_ratio: 0.0,
            weight_enabled: false,
            global_session_weight: 3,
            local_session_weight: 1,
            renew_session_weight: 2,
        }
    }
}
