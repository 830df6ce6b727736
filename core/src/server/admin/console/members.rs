//! Queries the other members for their status and clients. Uses four-letter words, so ZooKeeper members answer too.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinSet;

use crate::server::monitor::four_letter::srvr;
use crate::server::{FourLetterClient, ServerContext, ServerId};
use crate::wire::HostPort;
use crate::wire::ensemble::{ConfiguredMember, EnsembleConfig};

/// How long a page waits for a member's response.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Each member's response, or the error from querying it.
pub(super) type MemberResponses = BTreeMap<ServerId, io::Result<String>>;

/// Cache of the latest responses per four-letter word, with their monotonic arrival time in milliseconds.
#[derive(Default)]
pub(super) struct MemberQueryCache(Mutex<BTreeMap<&'static str, (Arc<MemberResponses>, u64)>>);

impl MemberQueryCache {
    /// Returns the members' responses to `word`, from the cache if at most `max_age_ms` old. Blocks while querying.
    pub(super) fn query(&self, context: &ServerContext, word: &'static str, max_age_ms: u64) -> Arc<MemberResponses> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((responses, _)) =
            cache.get(word).filter(|(_, at_ms)| context.clock.monotonic_ms() < at_ms + max_age_ms)
        {
            return Arc::clone(responses);
        }
        let responses = Arc::new(tokio::runtime::Handle::current().block_on(query_all(context, word)));
        cache.insert(word, (Arc::clone(&responses), context.clock.monotonic_ms()));
        responses
    }
}

async fn query_all(context: &ServerContext, word: &'static str) -> MemberResponses {
    let (ensemble, mut queries, mut responses) = (context.members(), JoinSet::new(), MemberResponses::new());
    let own_port = context.address.as_ref().map(|address| address.borrow().port());
    for (&id, member) in ensemble.members.iter().filter(|(id, _)| Some(**id) != context.config.server_id) {
        if let Some(address) = client_address(&ensemble, member, own_port) {
            queries.spawn(async move { (id, FourLetterClient::Plain.query(&address, word, QUERY_TIMEOUT).await) });
        }
    }
    // Sample the local zxid at the same time as the other members', so that the lag is accurate.
    if let (Some(id), "srvr") = (context.config.server_id, word) {
        responses.insert(id, Ok(srvr(context)));
    }
    while let Some(answer) = queries.join_next().await {
        responses.extend(answer.ok());
    }
    responses
}

/// Returns a member's client address. If its `server.N` line has no client port and no other member shares its host,
/// assumes that it uses the same port as this member.
fn client_address(ensemble: &EnsembleConfig, member: &ConfiguredMember, own_port: Option<u16>) -> Option<HostPort> {
    let host = member.addresses.first()?.host.clone();
    match &member.client {
        Some(client) if client.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) => {
            Some(HostPort { host, port: client.port })
        }
        Some(client) => Some(client.clone()),
        None => {
            let on_host =
                ensemble.members.values().filter(|other| other.addresses.iter().any(|address| address.host == host));
            let is_alone = on_host.count() == 1;
            own_port.filter(|_| is_alone).map(|port| HostPort { host, port })
        }
    }
}
