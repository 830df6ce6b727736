//! Settings for the tracking of heavy clients, hot paths and slow requests.

/// The `tracking.*` settings of `zoo.cfg`, which control the server's statistics on its busiest clients and paths, its
/// per-namespace metrics and its slow-request log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActivityTrackingConfig {
    /// `tracking.enabled`: whether to track heavy clients, hot paths, slow requests and the lag of learners, and to
    /// count requests by operation and namespace.
    pub enabled: bool,
    /// `tracking.slowRequestMs`: the latency from which a request is slow, in milliseconds. 0 turns off the
    /// slow-request log.
    pub slow_request_ms: u32,
    /// `tracking.nameAllNamespaces`: whether the per-namespace metrics show the names and quotas of the root's children
    /// even if a client without a login cannot read them.
    pub name_all_namespaces: bool,
}

impl Default for ActivityTrackingConfig {
    fn default() -> Self {
        ActivityTrackingConfig { enabled: true, slow_request_ms: 100, name_all_namespaces: false }
    }
}
