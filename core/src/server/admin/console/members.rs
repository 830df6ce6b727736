//! What the other members say of themselves and their clients. They are asked by four-letter words, which Apache's members answer too.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinSet;

use crate::server::four_letter::srvr;
use crate::server::{Asker, Context, ServerId};
use crate::wire::HostPort;
use crate::wire::ensemble::{Ensemble, Member};

/// How long a page waits for a member.
const PATIENCE: Duration = Duration::from_secs(1);

/// Of each member its answer, or why there is none.
pub(super) type Answers = BTreeMap<ServerId, io::Result<String>>;

/// The last answers to each word, and the monotonic millisecond in which they came.
#[derive(Default)]
pub(super) struct Members(Mutex<BTreeMap<&'static str, (Arc<Answers>, u64)>>);

impl Members {
    /// What the other members answered at most `age_ms` ago. Blocks while they are asked.
    pub(super) fn ask(&self, context: &Context, word: &'static str, age_ms: u64) -> Arc<Answers> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((answers, _)) = kept.get(word).filter(|(_, at_ms)| context.clock.monotonic_ms() < at_ms + age_ms) {
            return Arc::clone(answers);
        }
        let answers = Arc::new(tokio::runtime::Handle::current().block_on(ask_all(context, word)));
        kept.insert(word, (Arc::clone(&answers), context.clock.monotonic_ms()));
        answers
    }
}

async fn ask_all(context: &Context, word: &'static str) -> Answers {
    let (ensemble, mut asking, mut answers) = (context.members(), JoinSet::new(), Answers::new());
    let own_port = context.address.as_ref().map(|address| address.borrow().port());
    for (&id, member) in ensemble.members.iter().filter(|(id, _)| Some(**id) != context.config.server_id) {
        if let Some(address) = client_address(&ensemble, member, own_port) {
            asking.spawn(async move { (id, Asker::Plain.ask(&address, word, PATIENCE).await) });
        }
    }
    // This member's own zxid must be of the same moment as the others'.
    if let (Some(id), "srvr") = (context.config.server_id, word) {
        answers.insert(id, Ok(srvr(context)));
    }
    while let Some(answer) = asking.join_next().await {
        answers.extend(answer.ok());
    }
    answers
}

/// Where the list of members names no port, one that has a host to itself is taken to have this member's.
fn client_address(ensemble: &Ensemble, member: &Member, own_port: Option<u16>) -> Option<HostPort> {
    let host = member.addresses.first()?.host.clone();
    match &member.client {
        Some(client) if client.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) => {
            Some(HostPort { host, port: client.port })
        }
        Some(client) => Some(client.clone()),
        None => {
            let there =
                ensemble.members.values().filter(|other| other.addresses.iter().any(|address| address.host == host));
            let is_alone = there.count() == 1;
            own_port.filter(|_| is_alone).map(|port| HostPort { host, port })
        }
    }
}
