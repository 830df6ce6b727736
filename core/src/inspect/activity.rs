//! A member's report of its load: rates, latencies, the heaviest clients and paths, and slow requests.
//!
//! The report travels as JSON. Later versions only add fields, and a missing field takes its default. Paths and
//! identities come from clients, so escape them before printing. Paths are server paths, regardless of any chroot.

use serde::{Deserialize, Serialize};

use crate::wire::ensemble::{ConfiguredMember, EnsembleConfig, MemberVotingRole};
use crate::wire::{HostPort, is_wildcard_host, path};

/// The operation name of a watch event that a client received.
pub const WATCH_EVENT_OP: &str = "watchEvent";

/// How long a lock must have the same holder, with waiters, before it is reported as stuck, in milliseconds.
pub const STUCK_LOCK_MS: u64 = 5000;

/// The state and recent activity of one member, as far as the caller may see it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberReport {
    /// The member's server id. `None` for a standalone server.
    pub id: Option<i64>,
    /// A random number that the server draws at each start. It shows whether two addresses lead to the same server.
    pub instance: Option<u32>,
    /// `leader`, `follower`, `observer`, `standalone`, `read-only` or `looking`.
    pub role: String,
    /// The server id of the leader, if this member of an ensemble has one.
    pub leader: Option<i64>,
    /// Menagerie's version, such as `0.1.0`.
    pub version: String,
    /// The time of the report, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The time since the server started, in milliseconds.
    pub uptime_ms: u64,
    /// The last zxid applied.
    pub zxid: i64,
    /// All members of the ensemble, by ascending id. Empty for a standalone server, and if the caller may not read
    /// `/zookeeper/config`.
    pub members: Vec<MemberClientAddresses>,
    /// The number of sessions in the ensemble, plus this member's local sessions.
    pub sessions: u64,
    /// The number of client connections to this member.
    pub connections: u64,
    /// The number of znodes, counted as `srvr` does.
    pub znodes: u64,
    /// The number of watches on this member.
    pub watches: u64,
    /// The number of requests that this member has received but not answered.
    pub outstanding_requests: u64,
    /// Whether this member's tree differs from another member's, and no quorum has confirmed it.
    pub is_tree_disputed: bool,
    /// The state of the data directories.
    pub disk: DiskStatus,
    /// The connected learners, by ascending id. Empty unless this member is the leader.
    pub learners: Vec<LearnerLag>,
    /// Rates and latencies over the last five seconds. Updated once per second.
    pub load: MemberLoadStats,
    /// The value of `tracking.enabled`. If false, `learners`, the rankings, `slow_requests` and `locks` are empty.
    pub is_tracking: bool,
    /// The heaviest clients, identities and paths of the last five seconds. Updated once per second.
    pub short: TrafficRankings,
    /// The heaviest clients, identities and paths of the last five minutes.
    pub long: TrafficRankings,
    /// The latency from which a request is slow, in milliseconds. 0 if the slow-request log is off.
    pub slow_threshold_ms: u64,
    /// The 20 most recent slow requests, newest first. Only the slowest request of each second is kept, and entries do
    /// not expire.
    pub slow_requests: Vec<SlowRequest>,
    /// Up to 20 locks whose holder has blocked waiters for [`STUCK_LOCK_MS`], if the caller may read them.
    pub locks: Vec<ContendedLockStatus>,
    /// One point per five seconds for up to 15 minutes, oldest first. Empty unless requested.
    pub history: Vec<MemberLoadSample>,
    /// The details of other clients that the caller may see.
    pub visibility: ReportRedactionPolicy,
}

impl MemberReport {
    /// Parses the result of `Client::member_report`.
    ///
    /// # Errors
    /// Fails if `json` is not a report.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json)
    }

    /// Returns whether the member is the leader or is in sync with it. Otherwise its tree may be outdated.
    pub(super) fn has_leader(&self) -> bool {
        !matches!(self.role.as_str(), "looking" | "read-only")
    }
}

/// A member of the ensemble and its client addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberClientAddresses {
    /// The server id.
    pub id: i64,
    /// Whether the member is an observer.
    pub is_observer: bool,
    /// The plaintext client address as `host:port`. If the `server.N` line has no client port and no other member
    /// shares the host, the member is assumed to use the same port as the reporting member. Otherwise it is `None`.
    pub client: Option<String>,
    /// The TLS client address as `host:port`, or `None` if it is unknown. If the `server.N` line has no TLS port and no
    /// other member shares the host, the reporting member's TLS port is assumed.
    pub secure_client: Option<String>,
}

impl MemberClientAddresses {
    /// Returns the members of `ensemble`, as seen by the member `own_id`, which listens on the given ports.
    pub fn list(
        ensemble: &EnsembleConfig,
        own_id: Option<i64>,
        port: Option<u16>,
        secure_port: Option<u16>,
    ) -> Vec<Self> {
        let describe = |(&id, member): (&i64, &ConfiguredMember)| MemberClientAddresses {
            id,
            is_observer: member.role == MemberVotingRole::Observer,
            client: client_address(ensemble, member, member.client.as_ref(), port, Some(id) == own_id),
            secure_client: client_address(
                ensemble,
                member,
                member.secure_client.as_ref(),
                secure_port,
                Some(id) == own_id,
            ),
        };
        ensemble.members.iter().map(describe).collect()
    }
}

/// Returns the client address of `member`. A wildcard in the `configured` address is replaced by the member's host. If
/// no address is configured, assumes `own_port`, provided that `member` is the reporting member or is alone on its
/// host.
fn client_address(
    ensemble: &EnsembleConfig,
    member: &ConfiguredMember,
    configured: Option<&HostPort>,
    own_port: Option<u16>,
    is_own: bool,
) -> Option<String> {
    let host = member.addresses.first()?.host.clone();
    let port = match configured {
        Some(client) if is_wildcard_host(&client.host) => client.port,
        Some(client) => return Some(client.to_string()),
        None => {
            let shares_host = |other: &&ConfiguredMember| other.addresses.iter().any(|address| address.host == host);
            own_port.filter(|_| is_own || ensemble.members.values().filter(shares_host).count() == 1)?
        }
    };
    Some(HostPort { host, port }.to_string())
}

/// The state of a member's disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskStatus {
    /// The free bytes on the file system of the data directories, or on the fuller one if they are on different file
    /// systems. `None` if the file system reports no size.
    pub free_bytes: Option<u64>,
    /// The size of the file system that `free_bytes` refers to, in bytes.
    pub total_bytes: Option<u64>,
    /// Whether writes are paused for lack of space.
    pub is_full: bool,
    /// How long the current write and fsync of the log has been running, in milliseconds. 0 if none is running.
    pub fsync_in_progress_ms: u64,
}

/// How far a learner is behind the leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LearnerLag {
    /// The learner's server id.
    pub id: i64,
    /// Whether the learner is an observer. Observers do not acknowledge, so their lag counts unsent transactions.
    pub is_observer: bool,
    /// Whether the learner has finished its initial sync. Until then, its lag is reported as 0.
    pub is_synced: bool,
    /// The number of proposals that a follower has not acknowledged, or of committed transactions not yet sent to an
    /// observer. It is 0 until the learner is synced.
    pub lag_txns: u64,
    /// The age of the oldest transaction that is counted in `lag_txns`, in milliseconds.
    pub lag_ms: u64,
    /// The time from a proposal to the learner's acknowledgement, over the last five seconds. Observers have no
    /// samples.
    pub ack_latency: LatencyPercentiles,
}

/// A latency distribution. Latencies are rounded down to a histogram bucket. All fields are 0 if there are no samples.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LatencyPercentiles {
    /// The number of samples.
    pub count: u64,
    /// The median, in milliseconds.
    pub p50_ms: f64,
    /// The 99th percentile, in milliseconds.
    pub p99_ms: f64,
    /// The highest latency, in milliseconds.
    pub max_ms: f64,
}

/// The rates and latencies of one member's clients and disk. They are counted, not sampled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberLoadStats {
    /// Reads answered per second. Pings count only if tracking is off.
    pub reads_per_s: f64,
    /// Writes answered per second, including the opening and closing of sessions.
    pub writes_per_s: f64,
    /// Watch events sent per second. 0 if tracking is off.
    pub watch_events_per_s: f64,
    /// Bytes of requests per second.
    pub received_bytes_per_s: f64,
    /// Bytes of replies and watch events per second.
    pub sent_bytes_per_s: f64,
    /// Slow requests per second.
    pub slow_requests_per_s: f64,
    /// The latency of reads and pings, in whole milliseconds.
    pub read_latency: LatencyPercentiles,
    /// The latency of writes, in whole milliseconds.
    pub write_latency: LatencyPercentiles,
    /// The duration of completed fsyncs. See also [`DiskStatus::fsync_in_progress_ms`].
    pub fsync: LatencyPercentiles,
}

/// The heaviest clients, identities and paths of a time window. Pings and requests for reports are not counted.
///
/// An entry is listed if it is among the heaviest by any field of [`TrafficRates`]. Each list is sorted by requests
/// plus watch events, heaviest first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrafficRankings {
    /// The length of the window, in milliseconds. It is shorter just after startup.
    pub window_ms: u64,
    /// The traffic of all clients, including the ones that are not listed.
    pub total: TrafficRates,
    /// The heaviest sessions.
    pub clients: Vec<SessionTrafficEntry>,
    /// The heaviest identities.
    pub identities: Vec<IdentityTrafficEntry>,
    /// The heaviest paths. A request counts for only one entry, so entries can be added up.
    pub paths: Vec<PathTrafficEntry>,
}

/// Traffic per second. Above a few hundred requests per second, it is estimated from a random sample.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrafficRates {
    /// Reads and writes per second.
    pub requests_per_s: f64,
    /// Writes per second. They are also counted in `requests_per_s`.
    pub writes_per_s: f64,
    /// Bytes of requests, replies and watch events per second.
    pub bytes_per_s: f64,
    /// Watch events sent to clients per second.
    pub watch_events_per_s: f64,
}

impl TrafficRates {
    /// Returns the requests plus the watch events per second.
    pub fn messages_per_s(&self) -> f64 {
        self.requests_per_s + self.watch_events_per_s
    }
}

impl std::ops::AddAssign for TrafficRates {
    fn add_assign(&mut self, other: Self) {
        self.requests_per_s += other.requests_per_s;
        self.writes_per_s += other.writes_per_s;
        self.bytes_per_s += other.bytes_per_s;
        self.watch_events_per_s += other.watch_events_per_s;
    }
}

/// The details of a client. A field is `None` if it is unknown, or hidden as [`ReportRedactionPolicy`] says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActivityReportClientInfo {
    /// The session id in hexadecimal, with `0x`.
    pub session: Option<String>,
    /// The client's address, as `ip:port`.
    pub address: Option<String>,
    /// The client's first login, such as `digest:app` or `sasl:kafka`. Without a login it is `ip:ADDRESS`.
    pub identity: Option<String>,
}

impl ActivityReportClientInfo {
    /// Completes a path's main writer with `other`, the writer that a member with less traffic reports for that path.
    /// Only the member that a client is connected to knows its address. If session ids are hidden, the writers cannot
    /// be distinguished, so the first known address wins.
    pub fn merge_writer(&mut self, other: Self) {
        if *self == Self::default()
            || (self.address.is_none() && other.address.is_some() && self.session == other.session)
        {
            *self = other;
        }
    }
}

/// The traffic of one session.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SessionTrafficEntry {
    /// The session's client.
    pub client: ActivityReportClientInfo,
    /// The session's requests, and the watch events that it received.
    pub rates: TrafficRates,
    /// The part of the session's writes per second that are multis.
    pub multis_per_s: f64,
    /// The session's most frequent operation, such as `getData`, or [`WATCH_EVENT_OP`].
    pub op: String,
    /// The longest path prefix that covers more than half of the session's traffic, or its nearest ancestor that the
    /// caller may read. `None` if none of the traffic has a path.
    pub path: Option<String>,
}

/// The traffic of all sessions with one identity.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct IdentityTrafficEntry {
    /// The identity, as in [`ActivityReportClientInfo::identity`]. `None` if it is hidden.
    pub identity: Option<String>,
    /// The requests of the identity's sessions, and the watch events that they received.
    pub rates: TrafficRates,
    /// The identity's most frequent operation.
    pub op: String,
    /// The longest path prefix that covers more than half of the identity's traffic, or its nearest ancestor that the
    /// caller may read. `None` if there is no such prefix.
    pub path: Option<String>,
}

impl IdentityTrafficEntry {
    /// Adds up the entries of several members by identity, heaviest first. Hidden identities become one entry.
    pub fn merge<'a>(entries: impl Iterator<Item = &'a Self>) -> Vec<Self> {
        let mut entries: Vec<&Self> = entries.collect();
        let weight = |entry: &Self| entry.rates.messages_per_s();
        entries.sort_by(|a, b| a.identity.cmp(&b.identity).then(weight(b).total_cmp(&weight(a))));
        let merged = entries.chunk_by(|a, b| a.identity == b.identity).map(|parts| {
            let mut sum = parts[0].clone();
            for part in &parts[1..] {
                sum.rates += part.rates;
            }
            let prefixes = parts.iter().flat_map(|part| part.path.as_deref().into_iter().flat_map(path::ancestors));
            let covers_most = |prefix: &&str| {
                let is_below = |path: &str| path::ancestors(path).any(|above| above == *prefix);
                let below = parts.iter().filter(|part| part.path.as_deref().is_some_and(is_below));
                below.map(|part| weight(part)).sum::<f64>() > weight(&sum) / 2.0
            };
            let path = prefixes.filter(covers_most).max_by_key(|prefix| prefix.len()).map(str::to_owned);
            IdentityTrafficEntry { path, ..sum }
        });
        let mut merged: Vec<Self> = merged.collect();
        merged.sort_by(|a, b| weight(b).total_cmp(&weight(a)));
        merged
    }
}

/// The traffic of one znode, or of a subtree without the paths that have their own entry.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PathTrafficEntry {
    /// The path. A `multi` counts for the path of its first operation.
    pub path: String,
    /// Whether the entry includes descendants, because each of them has little traffic or is hidden from the caller.
    pub is_subtree: bool,
    /// The requests for the path, and the watch events about it.
    pub rates: TrafficRates,
    /// The part of `rates` that is for the znode itself, and not for its descendants.
    pub own_rates: TrafficRates,
    /// The most frequent operation.
    pub op: String,
    /// The path's main writer, ranked by its writes plus the watch events that they cause. `None` if no write was
    /// sampled. If the writer is connected to another member, only its session id is set.
    pub writer: Option<ActivityReportClientInfo>,
}

/// A request that took at least [`MemberReport::slow_threshold_ms`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowRequest {
    /// The time of the reply, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The client that sent the request.
    pub client: ActivityReportClientInfo,
    /// The operation, such as `setData`.
    pub op: String,
    /// The request's path, or its nearest ancestor that the caller may read. `None` if the request has no path.
    pub path: Option<String>,
    /// The time from reading the request to producing its reply, in milliseconds.
    pub total_ms: u64,
    /// The parts of `total_ms`. `None` for a `sync`, and if the stages of the transaction are no longer known.
    pub split: Option<LatencyBreakdown>,
}

/// The stages of a request on the member that received it, in milliseconds. They add up to its latency.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LatencyBreakdown {
    /// The time from reading the request until this member proposed the write or received its proposal. On a learner,
    /// this includes the trip to the leader. For a read, it is the whole latency: the wait behind earlier requests of
    /// the connection.
    pub queue_ms: u64,
    /// The time from the proposal until it was durable in this member's log. 0 if the other members committed the write
    /// first.
    pub fsync_ms: u64,
    /// The time from the local fsync, or from the proposal if `fsync_ms` is 0, until the commit. This is the wait for
    /// the network and the other members' disks.
    pub quorum_ms: u64,
    /// The time from the commit until the reply.
    pub apply_ms: u64,
}

/// A lock that has waiters. Every member reports the locks of the whole ensemble.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContendedLockStatus {
    /// The parent of the contenders' znodes.
    pub path: String,
    /// The holder, or the oldest one if readers share the lock. Its address and identity are set only in the report of
    /// the member that it is connected to.
    pub holder: ActivityReportClientInfo,
    /// How long the member has seen this holder with waiters behind it, in milliseconds.
    pub held_ms: u64,
    /// The number of waiters.
    pub waiters: u64,
}

/// A member's load during five seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberLoadSample {
    /// The end of the interval, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// Reads per second.
    pub reads_per_s: f64,
    /// Writes per second.
    pub writes_per_s: f64,
    /// Watch events per second.
    pub watch_events_per_s: f64,
    /// Bytes received and sent per second.
    pub bytes_per_s: f64,
    /// The 99th percentile of read latency, in milliseconds.
    pub read_p99_ms: f64,
    /// The 99th percentile of write latency, in milliseconds.
    pub write_p99_ms: f64,
    /// The longest fsync, including one that was still running, in milliseconds.
    pub fsync_max_ms: f64,
    /// On the leader, the largest [`LearnerLag::lag_ms`] at the end of the interval.
    pub learner_lag_ms: u64,
    /// The outstanding requests at the end of the interval.
    pub outstanding_requests: u64,
    /// The client connections at the end of the interval.
    pub connections: u64,
}

/// The details of clients that a caller may see. The super user sees all of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportRedactionPolicy {
    /// Whether addresses and `ip:` identities are shown. Needs the `ADMIN` permission on `/`, or `cons` in
    /// `4lw.commands.whitelist`.
    pub addresses: bool,
    /// Whether session ids are shown. Needs `cons` in `4lw.commands.whitelist`. The `ADMIN` permission on `/` is enough
    /// only for sessions with an unguessable password.
    pub sessions: bool,
    /// Whether logins such as `sasl:kafka` are shown. Needs the `ADMIN` permission on `/` of a server that has no super
    /// user. The caller's own login is always shown, unless its scheme is `digest`.
    pub identities: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_identity_has_the_prefix_that_covers_most_of_its_traffic() {
        for (heaviest, expected) in [(15.0, "/app"), (25.0, "/app/a")] {
            let entries = [("/app/a", heaviest), ("/app/b", 10.0), ("/other", 10.0)].map(|(path, requests_per_s)| {
                let rates = TrafficRates { requests_per_s, ..TrafficRates::default() };
                IdentityTrafficEntry { rates, path: Some(path.to_owned()), ..IdentityTrafficEntry::default() }
            });
            let merged = IdentityTrafficEntry::merge(entries.iter());
            assert_eq!(merged.iter().map(|entry| entry.path.as_deref()).collect::<Vec<_>>(), [Some(expected)]);
        }
    }
}
