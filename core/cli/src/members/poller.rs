//! Discovers the members of an ensemble, keeps a session with each, and queries them concurrently.
//!
//! Fetching a member's load report needs a session, and opening a session needs a quorum. `srvr` needs neither, so it
//! is the fallback.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use menagerie_core::client::{Client, ClientBuilder, Error, SessionState};
use menagerie_core::inspect::activity::{MemberClientAddresses, MemberLoadSample, MemberReport};
use menagerie_core::wire::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::srvr::{SrvrFailure, SrvrSummary};
use super::{DOWN, LOOKING, PolledMemberStatus, STANDALONE, UNKNOWN, split};
use crate::text::hex;

/// How long a connected member has to send its report before `srvr` is tried as well.
const FALLBACK_DELAY: Duration = Duration::from_millis(250);
/// The interval at which a member adds a point to its load history, and therefore at which the history is fetched.
const HISTORY_INTERVAL: Duration = Duration::from_secs(5);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of members taken from the list that a server gives. Servers that the user named are not limited.
const MAX_MEMBERS: usize = 64;

/// Queries the servers that the user named, and the other members that they list.
pub(crate) struct EnsemblePoller {
    builder: ClientBuilder,
    uses_tls: bool,
    /// The named servers, followed by the discovered ones.
    endpoints: Vec<PolledMember>,
    /// The list of members from the most up-to-date server, in the latest poll in which any server gave one.
    membership: Vec<MemberClientAddresses>,
    /// Whether the server that gave `membership` has a quorum, and its zxid. `None` until the current poll gets a list.
    membership_rank: Option<(bool, Option<i64>)>,
    /// The time at which the members' load history is fetched next. `None` if no history is wanted.
    history_due: Option<Instant>,
    /// The disagreements between members that a second query, over new sessions, has confirmed.
    confirmed: Vec<String>,
}

/// The poller's connection to one server, with the results of the latest queries to that server.
struct PolledMember {
    address: String,
    /// Whether the user named this server. If not, it was discovered from another server's member list.
    is_named: bool,
    /// The id of the member that answered last, or of the member that is configured with this address.
    id: Option<i64>,
    client: Result<Client, Error>,
    history: Vec<MemberLoadSample>,
    status: Option<PolledMemberStatus>,
}

/// A server's answer over a session: Menagerie's load report, or for ZooKeeper only its id and the member list.
enum MemberPollResponse {
    Menagerie(Box<MemberReport>),
    ZooKeeper { id: Option<i64>, members: Vec<MemberClientAddresses> },
}

impl EnsemblePoller {
    /// Starts to connect to each host of `builder`. Fails if the hosts or the TLS settings are invalid.
    pub(super) fn new(builder: ClientBuilder) -> Result<Self, Error> {
        let (hosts, uses_tls) = builder.targets()?;
        let builder = builder.dedicated_thread(false);
        let mut endpoints = Vec::new();
        for host in hosts {
            let endpoint = PolledMember::connect(&builder, host.to_string(), None);
            endpoint.client.as_ref().map_err(Error::clone)?;
            endpoints.push(endpoint);
        }
        Ok(EnsemblePoller {
            builder,
            uses_tls,
            endpoints,
            membership: Vec::new(),
            membership_rank: None,
            history_due: None,
            confirmed: Vec::new(),
        })
    }

    /// Assigns `id` to the first endpoint, which must be the local server, and stores the ensemble's member list.
    ///
    /// The caller reads both from the local server's configuration, so the poller can find the other members even when
    /// the ensemble has no quorum.
    pub(super) fn set_local_member(&mut self, id: i64, membership: Vec<MemberClientAddresses>) {
        if let Some(local) = self.endpoints.first_mut() {
            local.id = Some(id);
        }
        self.membership = membership;
    }

    /// Makes the reports include each member's load history, which `menagerie top` draws as graphs.
    pub(crate) fn include_history(&mut self) {
        self.history_due = Some(Instant::now());
    }

    /// Returns the state of every member, by ascending id. Takes up to `limit` for the known members, as long again for
    /// each of two rounds of new members, and again if they disagree about their leader or their voters.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub(crate) async fn poll(&mut self, limit: Duration) -> Vec<PolledMemberStatus> {
        let with_history = self.history_due.is_some_and(|due| due <= Instant::now());
        if with_history {
            self.history_due = Some(Instant::now() + HISTORY_INTERVAL);
        }
        self.membership_rank = None;
        self.query_from(0, limit, with_history).await;
        let known = self.apply_membership();
        self.query_from(known, limit, self.history_due.is_some()).await;
        // A server that was just queried may have returned a newer member list. Add its new members, but do not replace
        // existing endpoints: the list may give them addresses that are unreachable from this host.
        let known = self.add_new_members();
        self.query_from(known, limit, self.history_due.is_some()).await;
        let mut members = self.statuses();
        let suspected = split::suspected(&members);
        if !suspected.is_empty() && suspected != self.confirmed {
            // The members disagree about their leader or voters, which may be only a leader change. To confirm it,
            // query them over new sessions: a deposed leader and its followers have no quorum, so they cannot open one.
            for endpoint in &mut self.endpoints {
                endpoint.client = self.builder.clone().hosts(&endpoint.address).connect_lazily();
            }
            self.query_from(0, limit, with_history).await;
            members = self.statuses();
        }
        self.confirmed = split::suspected(&members).into_iter().filter(|it| suspected.contains(it)).collect();
        split::mark(&mut members, &self.confirmed);
        members
    }

    /// Closes the sessions, so that they do not linger until they expire.
    pub(crate) async fn close(self) {
        let mut closing = JoinSet::new();
        for client in self.endpoints.into_iter().filter_map(|endpoint| endpoint.client.ok()) {
            if client.state().is_connected() {
                closing.spawn(async move { timeout(CLOSE_TIMEOUT, client.close()).await.is_ok() });
            }
        }
        closing.join_all().await;
    }

    /// Queries the endpoints from the index `first` on.
    async fn query_from(&mut self, first: usize, limit: Duration, with_history: bool) {
        let mut queries = JoinSet::new();
        for (index, endpoint) in self.endpoints.iter().enumerate().skip(first) {
            let (server, client) = (self.builder.clone().hosts(&endpoint.address), endpoint.client.clone());
            queries.spawn(async move { (index, Box::pin(query(server, client, limit, with_history)).await) });
        }
        for (index, mut status) in queries.join_all().await {
            let endpoint = &mut self.endpoints[index];
            endpoint.id = status.id.or(endpoint.id);
            (status.id, status.is_named) = (endpoint.id, endpoint.is_named);
            status.address = Some(endpoint.address.clone());
            status.has_listed_address = status.listed_members.iter().any(|it| {
                Some(it.id) == status.id && (it.client == status.address || it.secure_client == status.address)
            });
            match &mut status.report {
                Some(report) if with_history => endpoint.history.clone_from(&report.history),
                Some(report) => report.history.clone_from(&endpoint.history),
                None => {}
            }
            self.update_membership(&status);
            self.endpoints[index].status = Some(status);
        }
    }

    /// Adopts the members that `source` lists, unless a more up-to-date server has given a list in this poll. A
    /// member that lags may not have applied a reconfig yet.
    fn update_membership(&mut self, source: &PolledMemberStatus) {
        let zxid = source.zxid.as_deref().and_then(|zxid| i64::from_str_radix(zxid.strip_prefix("0x")?, 16).ok());
        let rank = Some((source.has_quorum(), zxid));
        if !source.listed_members.is_empty() && rank >= self.membership_rank {
            self.membership = source.listed_members.iter().take(MAX_MEMBERS).cloned().collect();
            self.membership_rank = rank;
        }
    }

    /// Drops the discovered endpoints of members that left or moved, and appends an endpoint for each new member.
    /// Returns the index of the first new endpoint.
    fn apply_membership(&mut self) -> usize {
        let listed = self.listed_addresses();
        // A member may list its own host as a wildcard address, which does not mean that it has moved.
        let is_wildcard = |address: &str| address.parse::<SocketAddr>().is_ok_and(|at| at.ip().is_unspecified());
        self.endpoints.retain(|it| {
            it.is_named
                || listed
                    .iter()
                    .any(|(id, address)| *address == it.address || (it.id == Some(*id) && is_wildcard(address)))
        });
        self.add_new_members()
    }

    /// Appends an endpoint for each listed member that has none. Returns the index of the first new endpoint.
    fn add_new_members(&mut self) -> usize {
        let known = self.endpoints.len();
        for (id, address) in self.listed_addresses() {
            if let Some(endpoint) = self.endpoints.iter_mut().find(|endpoint| endpoint.address == address) {
                endpoint.id.get_or_insert(id);
            } else if self.endpoints.iter().all(|endpoint| endpoint.id != Some(id)) {
                self.endpoints.push(PolledMember::connect(&self.builder, address, Some(id)));
            }
        }
        known
    }

    /// Returns the id and the client address of each listed member whose address is known.
    fn listed_addresses(&self) -> Vec<(i64, String)> {
        // Without a secure port, a server can accept TLS only on its client port, with `client.portUnification`.
        let uses_secure_ports = self.uses_tls && self.membership.iter().any(|member| member.secure_client.is_some());
        let listed = self.membership.iter().filter_map(|member| {
            let address = if uses_secure_ports { &member.secure_client } else { &member.client };
            Some((member.id, address.clone()?))
        });
        listed.collect()
    }

    fn statuses(&self) -> Vec<PolledMemberStatus> {
        let mut members: Vec<PolledMemberStatus> = Vec::new();
        for endpoint in &self.endpoints {
            let Some(status) = &endpoint.status else { continue };
            // Two addresses can lead to one member, whose load must not be counted twice.
            let is_same = |other: &PolledMemberStatus| {
                other.id.is_some()
                    && other.id == endpoint.id
                    && other.is_serving()
                    && !split::are_distinct(other, status)
            };
            if !(status.is_serving() && members.iter().any(is_same)) {
                members.push(PolledMemberStatus { id: endpoint.id, ..status.clone() });
            }
        }
        let were_all_members_queried = !self.membership.is_empty()
            && self.membership.iter().all(|listed| members.iter().any(|member| member.id == Some(listed.id)));
        // Add a row for each listed member that was not queried. Skip this if a queried server's id is unknown, because
        // that server may be such a member.
        if members.iter().all(|member| member.id.is_some()) {
            for id in self.membership.iter().map(|member| Some(member.id)) {
                if members.iter().all(|member| member.id != id) {
                    let problem =
                        Some("could not check: its client address is not configured; list it in --server".to_owned());
                    let role = UNKNOWN.to_owned();
                    members.push(PolledMemberStatus { id, role, problem, ..PolledMemberStatus::default() });
                }
            }
        }
        let reports = members.iter().filter_map(|member| member.report.as_ref());
        let lags: Vec<_> = reports.flat_map(|report| report.learners.iter().copied()).collect();
        for member in &mut members {
            member.lag = lags.iter().copied().find(|lag| Some(lag.id) == member.id);
            member.were_all_members_queried = were_all_members_queried;
        }
        members.sort_by_key(|member| member.id.unwrap_or(i64::MAX));
        members
    }
}

impl PolledMember {
    /// Starts to connect to `address`. `id` is `None` for a server that the user named.
    fn connect(builder: &ClientBuilder, address: String, id: Option<i64>) -> Self {
        let client = builder.clone().hosts(&address).connect_lazily();
        PolledMember { address, is_named: id.is_none(), id, client, history: Vec::new(), status: None }
    }
}

/// Returns the state of one server.
async fn query(
    server: ClientBuilder,
    client: Result<Client, Error>,
    limit: Duration,
    with_history: bool,
) -> PolledMemberStatus {
    let is_connected = client.as_ref().is_ok_and(|client| client.state().is_connected());
    let mut session = pin!(async {
        let client = client.as_ref().map_err(ToString::to_string)?;
        timeout(limit, ask_session(client, with_history)).await.unwrap_or_else(|_| {
            Err(client.unavailable_reason().map_or_else(|| "timed out".to_owned(), |reason| reason.to_string()))
        })
    });
    let mut srvr = pin!(async {
        sleep(if is_connected { FALLBACK_DELAY } else { Duration::ZERO }).await;
        let answer = server.query_srvr(limit).await.map_err(io::Error::other)?.pop();
        SrvrSummary::parse(answer.ok_or(SrvrFailure::Closed)?.1)
    });
    let (answer, summary) = tokio::select! {
        answer = &mut session => match answer {
            Ok(MemberPollResponse::Menagerie(report)) => return reported(*report),
            other => (other, srvr.await),
        },
        summary = &mut srvr => match summary.as_ref().ok().cloned().map(SrvrSummary::check_accepts_sessions) {
            // Waiting for a session would only end in a timeout.
            Some(Err(reason)) if !is_connected => (Err(reason), summary),
            Some(_) => (session.await, summary),
            None => (Err(String::new()), summary),
        },
    };
    match (answer, summary) {
        (Ok(MemberPollResponse::Menagerie(report)), _) => reported(*report),
        (_, Err(failure)) => failed(&failure),
        (Ok(MemberPollResponse::ZooKeeper { id, members }), Ok(summary)) => {
            flag_missing_members(PolledMemberStatus { id, listed_members: members, ..summarized(summary) })
        }
        (Err(reason), Ok(summary)) => {
            PolledMemberStatus { problem: Some(format!("could not check its load: {reason}")), ..summarized(summary) }
        }
    }
}

async fn ask_session(client: &Client, with_history: bool) -> Result<MemberPollResponse, String> {
    // Calls made without a connection would pile up in the client's queue.
    if client.states().wait_for(SessionState::is_connected).await == SessionState::AuthFailed {
        return Err("authentication failed; check --login or --jaas".to_owned());
    }
    match client.member_report(with_history).await {
        Ok(json) => match MemberReport::from_json(&json) {
            Ok(report) => Ok(MemberPollResponse::Menagerie(Box::new(report))),
            Err(error) => Err(error.to_string()),
        },
        Err(error) if error.code() == Some(ErrorCode::Unimplemented) => {
            let ensemble = client.config().await.map_or_default(|(ensemble, _)| ensemble);
            // The top byte of a session id is the id of the server that created the session.
            let id = ensemble.members.keys().copied().find(|id| id & 0xff == (client.session_id() >> 56) & 0xff);
            let port = client.status().server.map(|address| address.port());
            Ok(MemberPollResponse::ZooKeeper { id, members: MemberClientAddresses::list(&ensemble, id, port, port) })
        }
        Err(error) => Err(error.to_string()),
    }
}

fn reported(report: MemberReport) -> PolledMemberStatus {
    flag_missing_members(PolledMemberStatus::from_report(report))
}

/// Adds a problem to `status` if a member of an ensemble listed no members.
fn flag_missing_members(mut status: PolledMemberStatus) -> PolledMemberStatus {
    if status.listed_members.is_empty() && status.role != STANDALONE {
        status.problem =
            Some("could not check for other members: cannot read /zookeeper/config; use --login".to_owned());
    }
    status
}

fn failed(failure: &SrvrFailure) -> PolledMemberStatus {
    let rejects_query = matches!(
        failure,
        SrvrFailure::Tls(_) | SrvrFailure::WrongProtocol(_) | SrvrFailure::Closed | SrvrFailure::Invalid(_)
    );
    let role = if rejects_query || matches!(failure, SrvrFailure::NoAnswer(_)) { DOWN } else { LOOKING };
    PolledMemberStatus {
        role: role.to_owned(),
        problem: Some(failure.to_string()),
        is_disk_full: matches!(failure, SrvrFailure::DiskFull),
        reports_damage: matches!(failure, SrvrFailure::Damaged(_)),
        rejects_query,
        ..PolledMemberStatus::default()
    }
}

fn summarized(summary: SrvrSummary) -> PolledMemberStatus {
    PolledMemberStatus {
        role: summary.mode,
        version: Some(summary.version),
        zxid: summary.zxid.map(hex),
        znodes: summary.znodes,
        connections: summary.connections,
        is_disk_full: summary.is_disk_full,
        ..PolledMemberStatus::default()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    /// Regression test: the last reply's member list was used, so a member that had not yet applied a reconfig hid the
    /// new member.
    #[tokio::test]
    async fn member_list_comes_from_the_most_up_to_date_server() {
        let mut poller = EnsemblePoller::new(Client::builder().hosts("127.0.0.1:1").seed(1)).unwrap();
        for (role, zxid, listed, expected) in
            [("follower", 0x9, 3, 3), ("leader", 0x10, 4, 4), ("follower", 0xf, 3, 4), ("read-only", 0x11, 3, 4)]
        {
            let members = vec![MemberClientAddresses::default(); listed];
            let report = MemberReport { role: role.to_owned(), zxid, members, ..MemberReport::default() };
            poller.update_membership(&PolledMemberStatus::from_report(report));
            assert_eq!(poller.membership.len(), expected, "{role} at {zxid:#x}");
        }
    }

    /// Regression test: over TLS, no other member was found if the ensemble had `client.portUnification` but no secure
    /// port.
    #[tokio::test]
    async fn tls_uses_the_client_ports_if_no_member_has_a_secure_port() {
        let mut poller = EnsemblePoller::new(Client::builder().hosts("127.0.0.1:1").seed(1)).unwrap();
        poller.uses_tls = true;
        let ensemble = "server.1=a:1:2;2181\nserver.2=a:3:4;2182".parse().unwrap();
        poller.membership = MemberClientAddresses::list(&ensemble, Some(1), Some(2181), None);
        assert_eq!(poller.listed_addresses(), [(1, "a:2181".to_owned()), (2, "a:2182".to_owned())]);
        poller.membership = MemberClientAddresses::list(&ensemble, Some(1), Some(2181), Some(2281));
        assert_eq!(poller.listed_addresses(), [(1, "a:2281".to_owned())]);
    }

    /// Regression test: a member may list its own host as `0.0.0.0`. Its list then replaced the address that another
    /// member had given for it, so the local host was queried in its place.
    #[tokio::test]
    async fn wildcard_does_not_replace_the_address_of_a_member() {
        let mut poller = EnsemblePoller::new(Client::builder().hosts("127.0.0.1:1").seed(1)).unwrap();
        for (listed, expected) in
            [("127.0.0.2:1", "127.0.0.2:1"), ("0.0.0.0:1", "127.0.0.2:1"), ("127.0.0.3:1", "127.0.0.3:1")]
        {
            let client = Some(listed.to_owned());
            poller.membership = vec![MemberClientAddresses { id: 2, client, ..MemberClientAddresses::default() }];
            poller.apply_membership();
            assert!(poller.endpoints.iter().map(|it| it.address.as_str()).eq(["127.0.0.1:1", expected]), "{listed}");
        }
    }
}
