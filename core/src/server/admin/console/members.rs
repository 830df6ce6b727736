//! Queries the other members for their activity and their clients, and answers their queries.
//!
//! Menagerie members are asked through [`PeerDiagnosticsExchange`]. ZooKeeper members, and members for which that
//! exchange fails without a timeout, are sent four-letter words on their plaintext client port. All users share the
//! cached results, so these ignore ACLs and each page must filter them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;

use crate::four_letter::FourLetterClient;
use crate::inspect::activity::MemberReport;
use crate::inspect::connections;
use crate::inspect::split::SplitBrainCheckServerInfo;
use crate::nonpoison::Mutex;
use crate::server::monitor::{four_letter, report};
use crate::server::quorum::PeerDiagnosticsExchange;
use crate::server::{ServerContext, ServerId};
use crate::wire::{HostPort, Id, Zxid};

/// How long a page waits for the response to a four-letter word.
const WORD_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the members' activity is cached.
const STATUS_MAX_AGE_MS: u64 = 500;
/// How long the members' connections are cached. The lists can be large.
const SESSIONS_MAX_AGE_MS: u64 = 5000;
/// Request rates are computed from two samples of the connections that are at most this far apart.
const MAX_SAMPLE_DISTANCE_MS: u64 = 30_000;
/// The time between the two samples of the connections that a page takes if it needs request rates and has no recent
/// sample.
const FIRST_SAMPLE_DISTANCE: Duration = Duration::from_secs(1);

/// The name under which one member asks another for its [`MemberReport`], encoded as JSON.
const ACTIVITY_TOPIC: &str = "activity";
/// The name under which one member asks another for its `cons` output.
const CONNECTIONS_TOPIC: &str = "connections";

/// The result of querying a member.
#[derive(Clone)]
pub(super) enum MemberStatusQueryResult {
    Report(Box<MemberReport>),
    /// The output of `srvr`.
    Srvr(String),
    /// The reason why the member could not be queried.
    NoAnswer(String),
    /// The member runs ZooKeeper, and its plaintext client port is unknown.
    NotAsked,
}

/// The client connections of all members at one time.
#[derive(Default)]
pub(super) struct EnsembleConnectionsSample {
    pub(super) by_session: BTreeMap<i64, SessionConnectionSample>,
    /// The monotonic time of the sample, in milliseconds.
    at_ms: u64,
    has_rates: bool,
}

pub(super) struct SessionConnectionSample {
    /// The member that the client is connected to. `None` for this member.
    pub(super) remote_member: Option<ServerId>,
    pub(super) address: String,
    /// Packets received on the connection.
    pub(super) received: u64,
    /// Packets per second since the previous sample. `None` for a new connection, or if there is no recent sample.
    pub(super) per_second: Option<f64>,
}

type MemberStatuses = BTreeMap<ServerId, MemberStatusQueryResult>;

/// Queries the members and caches their answers. The methods block while they query.
#[derive(Default)]
pub(super) struct MemberStatusCache {
    /// `None` on a standalone server.
    peers: Option<PeerDiagnosticsExchange>,
    /// The latest statuses, and their monotonic expiry time in milliseconds.
    statuses: Mutex<(MemberStatuses, u64)>,
    sessions: Mutex<Option<Arc<EnsembleConnectionsSample>>>,
    disagreement: Mutex<MemberDisagreementTimer>,
}

/// Measures how long two members have disagreed about their leader or their voters.
#[derive(Default)]
struct MemberDisagreementTimer {
    /// The description of the disagreement at the last page load, and the epoch of each of the two members' last zxid.
    ///
    /// The timer restarts if either changes. Without the epochs, two page loads during different leader changes,
    /// perhaps hours apart, could look like one lasting disagreement.
    latest: Option<(String, [Option<u32>; 2])>,
    /// The monotonic time in milliseconds when `latest` was first seen.
    since_ms: u64,
}

enum RawMemberStatusReply {
    Report(Bytes),
    Word(String),
}

impl MemberStatusCache {
    /// Creates the cache, and starts answering the other members' queries. These do not use the HTTP port, so they are
    /// answered even if this member has none.
    pub(super) fn new(context: &Arc<ServerContext>, peers: Option<PeerDiagnosticsExchange>) -> Self {
        let (context, runtime) = (Arc::downgrade(context), tokio::runtime::Handle::current());
        let source = move |topic: &str| {
            let build: fn(&ServerContext) -> Vec<u8> = match topic {
                ACTIVITY_TOPIC => |context| serde_json::to_vec(&own_report(context, true)).unwrap_or_default(),
                CONNECTIONS_TOPIC => |context| four_letter::connections::cons(context).into_bytes(),
                _ => return None,
            };
            let context = context.upgrade()?;
            Some(context.tasks.clone().spawn_blocking_on(move || build(&context), &runtime))
        };
        if let Some(peers) = &peers {
            peers.serve(Box::new(source));
        }
        MemberStatusCache { peers, ..MemberStatusCache::default() }
    }

    /// Returns the status of each member, including this one. A standalone server has the id 0.
    pub(super) fn statuses(&self, context: &ServerContext) -> MemberStatuses {
        let mut cache = self.statuses.lock();
        if context.clock.monotonic_ms() >= cache.1 {
            let own = own_report(context, true);
            let status = |answer: io::Result<RawMemberStatusReply>| match answer {
                Ok(RawMemberStatusReply::Report(json)) => MemberReport::from_json(&json).map_or_else(
                    |_| MemberStatusQueryResult::NoAnswer("malformed report".to_owned()),
                    |report| MemberStatusQueryResult::Report(Box::new(report)),
                ),
                Ok(RawMemberStatusReply::Word(srvr)) => MemberStatusQueryResult::Srvr(srvr),
                Err(error) if error.kind() == io::ErrorKind::Unsupported => MemberStatusQueryResult::NotAsked,
                Err(error) if error.raw_os_error().is_some() => {
                    MemberStatusQueryResult::NoAnswer(error.kind().to_string())
                }
                Err(error) => MemberStatusQueryResult::NoAnswer(error.to_string()),
            };
            let answers = self.query_others(&own, ACTIVITY_TOPIC, "srvr");
            let mut statuses: MemberStatuses = answers.into_iter().map(|(id, answer)| (id, status(answer))).collect();
            statuses.insert(own.id.unwrap_or(0), MemberStatusQueryResult::Report(Box::new(own)));
            *cache = (statuses, context.clock.monotonic_ms() + STATUS_MAX_AGE_MS);
        }
        cache.0.clone()
    }

    /// Records the current disagreement between two members, and returns it if it has lasted for twice `syncLimit`. A
    /// deposed leader steps down within `syncLimit`, so a leader change cannot explain it then.
    pub(super) fn confirm_disagreement(
        &self,
        context: &ServerContext,
        servers: &[SplitBrainCheckServerInfo<'_>],
    ) -> Option<String> {
        let (config, now_ms) = (&context.config, context.clock.monotonic_ms());
        let sync_limit_ms = u64::from(config.tick_time_ms) * u64::from(config.sync_limit_ticks?);
        let mut tracker = self.disagreement.lock();
        let (text, age_ms) = tracker.observe(servers, now_ms)?;
        (age_ms / 2 >= sync_limit_ms).then_some(text)
    }

    /// Returns the connections of this member and of the members that answer. With `needs_rates`, samples them twice, a
    /// second apart, if there is no recent sample to compare with.
    pub(super) fn sessions(&self, context: &ServerContext, needs_rates: bool) -> Arc<EnsembleConnectionsSample> {
        let mut cache = self.sessions.lock();
        let mut latest = match cache.take() {
            Some(cached) if context.clock.monotonic_ms() < cached.at_ms + SESSIONS_MAX_AGE_MS => cached,
            cached => self.sample_sessions(context, cached.as_deref()),
        };
        if needs_rates && !latest.has_rates {
            let age = Duration::from_millis(context.clock.monotonic_ms().saturating_sub(latest.at_ms));
            std::thread::sleep(FIRST_SAMPLE_DISTANCE.saturating_sub(age));
            latest = self.sample_sessions(context, Some(&latest));
        }
        Arc::clone(cache.insert(latest))
    }

    fn sample_sessions(
        &self,
        context: &ServerContext,
        previous: Option<&EnsembleConnectionsSample>,
    ) -> Arc<EnsembleConnectionsSample> {
        let at_ms = context.clock.monotonic_ms();
        let previous = previous.filter(|previous| (1..=MAX_SAMPLE_DISTANCE_MS).contains(&(at_ms - previous.at_ms)));
        let sample = |session: i64, remote_member: Option<ServerId>, address: String, received: u64| {
            let per_second = previous.and_then(|previous| {
                let earlier = previous.by_session.get(&session).filter(|earlier| earlier.address == address)?;
                Some(received.checked_sub(earlier.received)? as f64 * 1000.0 / (at_ms - previous.at_ms) as f64)
            });
            (session, SessionConnectionSample { remote_member, address, received, per_second })
        };
        let mut by_session = BTreeMap::new();
        for handle in context.registry.all() {
            let (session, received) = (handle.session.load(Ordering::Relaxed), handle.stats().received);
            by_session.extend([sample(session, None, handle.remote.to_string(), received)]);
        }
        for (member, answer) in self.query_others(&own_report(context, false), CONNECTIONS_TOPIC, "cons") {
            let cons = match answer {
                Ok(RawMemberStatusReply::Report(cons)) => String::from_utf8_lossy(&cons).into_owned(),
                Ok(RawMemberStatusReply::Word(cons)) => cons,
                Err(_) => continue,
            };
            let listed = connections::parse(&cons);
            by_session
                .extend(listed.map(|one| sample(one.session, Some(member), one.address.to_owned(), one.received)));
        }
        Arc::new(EnsembleConnectionsSample { by_session, at_ms, has_rates: previous.is_some() })
    }

    /// Asks each other member listed in the report `own` for its data on `topic`. If that fails without a timeout,
    /// sends the four-letter word `word` to the member's plaintext client port, if known. Blocks until all queries end.
    fn query_others(
        &self,
        own: &MemberReport,
        topic: &'static str,
        word: &'static str,
    ) -> Vec<(ServerId, io::Result<RawMemberStatusReply>)> {
        let mut queries = JoinSet::new();
        for member in own.members.iter().filter(|member| Some(member.id) != own.id) {
            let (id, address) = (member.id, member.client.as_deref().and_then(parse_address));
            let (peers, runs_menagerie) =
                (self.peers.clone(), self.peers.as_ref().and_then(|it| it.runs_menagerie(id)));
            queries.spawn(async move {
                let fetched = match peers.zip(runs_menagerie) {
                    Some((peers, true)) => peers.fetch(id, topic).await.map(RawMemberStatusReply::Report),
                    Some((_, false)) => Err(io::ErrorKind::Unsupported.into()),
                    None => Err(io::Error::other("no contact on the election port")),
                };
                let answer = match (fetched, address) {
                    // After a timeout, a second query would only delay the page further.
                    (Err(error), Some(address)) if error.kind() != io::ErrorKind::TimedOut => FourLetterClient::Plain
                        .query(&address, word, WORD_TIMEOUT)
                        .await
                        .map(RawMemberStatusReply::Word),
                    (fetched, _) => fetched,
                };
                (id, answer)
            });
        }
        tokio::runtime::Handle::current().block_on(async {
            let mut answers = Vec::new();
            while let Some(answer) = queries.join_next().await {
                answers.extend(answer.ok());
            }
            answers
        })
    }
}

impl MemberDisagreementTimer {
    /// Returns the first disagreement between two of `servers`, and the milliseconds since it was first seen.
    fn observe(&mut self, servers: &[SplitBrainCheckServerInfo<'_>], now_ms: u64) -> Option<(String, u64)> {
        let mut pairs = servers.iter().enumerate().flat_map(|(index, b)| servers[..index].iter().map(move |a| (a, b)));
        let epoch = |server: &SplitBrainCheckServerInfo<'_>| server.report.map(|report| Zxid(report.zxid).epoch());
        let current = pairs.find_map(|(a, b)| Some((a.disagreement(b)?, [epoch(a), epoch(b)])));
        if current != self.latest {
            self.latest.clone_from(&current);
            self.since_ms = now_ms;
        }
        current.map(|(text, _)| (text, now_ms.saturating_sub(self.since_ms)))
    }
}

/// Returns this member's report with nothing hidden.
fn own_report(context: &ServerContext, with_history: bool) -> MemberReport {
    report::build(context, &context.shared.tree(), &[Id::new("super", "")], with_history)
}

fn parse_address(text: &str) -> Option<HostPort> {
    let (host, port) = text.rsplit_once(':')?;
    Some(HostPort { host: host.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: two page loads that each fell into a leader change counted as one lasting disagreement, even if
    /// they were hours apart, so the console reported separate ensembles.
    #[test]
    fn disagreement_in_a_later_epoch_is_timed_from_its_own_start() {
        let mut tracker = MemberDisagreementTimer::default();
        let mut age_ms = |zxid: Zxid, now_ms: u64| {
            let reports = [1, 2].map(|id| MemberReport {
                id: Some(id),
                leader: Some(id),
                zxid: zxid.0,
                ..MemberReport::default()
            });
            let servers = reports.each_ref().map(|report| SplitBrainCheckServerInfo {
                name: format!("{:?}", report.id),
                id: report.id,
                role: "leader",
                report: Some(report),
                members: &[],
                has_listed_address: false,
            });
            tracker.observe(&servers, now_ms).map(|(_, age_ms)| age_ms)
        };
        assert_eq!(age_ms(Zxid::new(1, 1), 0), Some(0));
        assert_eq!(age_ms(Zxid::new(3, 1), 3_600_000), Some(0));
        // A lasting disagreement is still confirmed if page loads are rare.
        assert_eq!(age_ms(Zxid::new(3, 9), 7_200_000), Some(3_600_000));
    }
}
