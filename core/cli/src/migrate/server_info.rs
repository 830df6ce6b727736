//! Queries servers with the four-letter words `srvr`, `mntr`, `conf` and `hash`, and parses the responses.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use menagerie_core::four_letter::{FourLetterClient, metric, srvr_field, srvr_zxid};
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::wire::{HostPort, Zxid};

/// The implementation that a server runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerImplementation {
    Apache,
    Menagerie,
}

impl ServerImplementation {
    /// Returns `Menagerie` for `Apache`, and `Apache` for `Menagerie`.
    pub(super) fn other(self) -> Self {
        match self {
            ServerImplementation::Apache => ServerImplementation::Menagerie,
            ServerImplementation::Menagerie => ServerImplementation::Apache,
        }
    }
}

impl fmt::Display for ServerImplementation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ServerImplementation::Apache => "Apache",
            ServerImplementation::Menagerie => "Menagerie",
        })
    }
}

/// A server's parsed response to `srvr`, which is always enabled, and to the other four-letter words that it allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ParsedFourLetterResponses {
    /// The implementation that the server runs.
    pub(super) implementation: ServerImplementation,
    /// The server's version, such as `3.8.0`.
    pub(super) version: String,
    /// The `Mode:` line of `srvr`, such as `leader`.
    pub(super) mode: String,
    /// The zxid of the last transaction that the server applied.
    pub(super) zxid: Zxid,
    /// Number of outstanding requests.
    pub(super) outstanding: u64,
    /// The response to `mntr`, or `None` if the server did not answer it.
    pub(super) mntr: Option<MntrResponse>,
    /// The response to `conf`, or `None` if the server did not answer it.
    pub(super) conf: Option<ConfResponse>,
    /// Tree digests by zxid, from `hash`, or `None` if the server did not answer it.
    pub(super) digests: Option<BTreeMap<u64, u64>>,
}

/// The `mntr` values that a migration needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MntrResponse {
    /// Number of voting followers that are in sync. Reported only by the leader.
    pub(super) synced_followers: Option<u64>,
    /// Number of transactions after which the server's tree digest differed from the leader's.
    pub(super) digest_mismatches: Option<u64>,
}

/// The `conf` values that a migration needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConfResponse {
    /// The `serverId` value.
    pub(super) id: i64,
    /// The `membership` section, or `None` if the server is not in an ensemble.
    pub(super) ensemble: Option<EnsembleConfig>,
}

impl ParsedFourLetterResponses {
    /// Parses a `srvr` response. Returns `None` if the server is not serving requests or the text is not a `srvr`
    /// response.
    pub(super) fn parse_srvr(text: &str) -> Option<Self> {
        let version = srvr_field(text, "Zookeeper version")?;
        let implementation =
            if version.contains("menagerie") { ServerImplementation::Menagerie } else { ServerImplementation::Apache };
        Some(Self {
            implementation,
            version: match version.split_once("menagerie-") {
                Some((_, menagerie)) => menagerie.split([',', ' ']).next().unwrap_or_default().to_owned(),
                None => version.split(['-', ',', ' ']).next().unwrap_or_default().to_owned(),
            },
            mode: srvr_field(text, "Mode")?.to_owned(),
            zxid: srvr_zxid(text)?,
            outstanding: srvr_field(text, "Outstanding").and_then(|count| count.parse().ok()).unwrap_or(0),
            mntr: None,
            conf: None,
            digests: None,
        })
    }

    /// Returns whether `hash` lists only zeros, as ZooKeeper does if its digests are disabled.
    pub(super) fn has_digests_disabled(&self) -> bool {
        self.digests.as_ref().is_some_and(|digests| !digests.is_empty() && digests.values().all(|digest| *digest == 0))
    }

    /// Returns the tree digests by zxid, or `None` if the server does not answer `hash` or has digests disabled.
    pub(super) fn comparable_digests(&self) -> Option<&BTreeMap<u64, u64>> {
        self.digests.as_ref().filter(|_| !self.has_digests_disabled())
    }

    /// Returns whether the server is a leader, follower or observer.
    pub(super) fn is_in_ensemble(&self) -> bool {
        ["leader", "follower", "observer"].contains(&self.mode.as_str())
    }

    /// Returns the number of digest mismatches, if `mntr` reported it.
    pub(super) fn digest_mismatches(&self) -> Option<u64> {
        self.mntr.as_ref()?.digest_mismatches
    }

    pub(super) fn is_leader(&self) -> bool {
        self.mode == "leader"
    }
}

impl MntrResponse {
    /// Parses a `mntr` response. Returns `None` if the server refused the command.
    pub(super) fn parse_mntr(text: &str) -> Option<Self> {
        let value = |name| metric(text, name)?.parse().ok();
        text.starts_with("zk_version").then(|| Self {
            synced_followers: value("synced_followers"),
            digest_mismatches: value("digest_mismatches_count"),
        })
    }
}

impl ConfResponse {
    /// Parses a `conf` response. Returns `None` if the server refused the command.
    pub(super) fn parse_conf(text: &str) -> Option<Self> {
        let id = text.lines().find_map(|line| line.strip_prefix("serverId="))?.trim().parse().ok()?;
        let members = text.split_once("membership:").map(|(_, members)| members.trim());
        let ensemble = members.filter(|members| !members.is_empty()).and_then(|members| members.parse().ok());
        Some(Self { id, ensemble })
    }
}

/// Parses a `hash` response into digests by zxid. Returns `None` if the server refused the command.
pub(super) fn digests(text: &str) -> Option<BTreeMap<u64, u64>> {
    let line = |line: &str| {
        let (zxid, digest) = line.split_once(": ")?;
        // Java prints the digest as a signed number.
        let digest = digest.trim().parse::<i64>().map(|digest| digest as u64).or_else(|_| digest.trim().parse());
        Some((u64::from_str_radix(zxid.trim(), 16).ok()?, digest.ok()?))
    };
    text.lines().map(line).collect()
}

/// The result of querying a server with four-letter words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SurveyedServerState {
    /// The server is serving requests.
    Serving(Box<ParsedFourLetterResponses>),
    /// The server accepted the query, but sent no valid `srvr` statistics, or its disk is full. Contains the first line
    /// of its response, or a description of the problem.
    NotServing(String),
    /// The server did not respond. Contains the error.
    Unreachable(String),
}

impl SurveyedServerState {
    /// Returns the server's responses, if it is serving requests.
    pub(super) fn info(&self) -> Option<&ParsedFourLetterResponses> {
        if let Self::Serving(info) = self { Some(info) } else { None }
    }
}

/// Queries one server with `srvr`, `mntr`, `conf` and `hash`. Each query takes at most `timeout`.
pub(super) async fn query_server(
    client: &FourLetterClient,
    address: &HostPort,
    timeout: Duration,
) -> SurveyedServerState {
    let mut info = match query_srvr(client, address, timeout).await {
        SurveyedServerState::Serving(info) => info,
        failure => return failure,
    };
    let text = async |word| client.query(address, word, timeout).await.unwrap_or_default();
    info.mntr = MntrResponse::parse_mntr(&text("mntr").await);
    info.conf = ConfResponse::parse_conf(&text("conf").await);
    // An empty `hash` response is valid and means that no digest has been recorded yet, so it must not be confused with
    // an error.
    info.digests = client.query(address, "hash", timeout).await.ok().and_then(|text| digests(&text));
    // A response is missing if the whitelist lacks the command, but also if the server has failed in the meantime.
    if info.mntr.is_none() || info.conf.is_none() || info.digests.is_none() {
        let again = query_srvr(client, address, timeout).await;
        if again.info().is_none() {
            return again;
        }
    }
    SurveyedServerState::Serving(info)
}

async fn query_srvr(client: &FourLetterClient, address: &HostPort, timeout: Duration) -> SurveyedServerState {
    let srvr = match client.query(address, "srvr", timeout).await {
        Ok(text) => text,
        Err(error) => return SurveyedServerState::Unreachable(error.to_string()),
    };
    // A member with a full disk still reports its role while there are no writes. It cannot acknowledge a write, so it
    // must not count towards a quorum.
    if srvr.contains(menagerie_core::server::DISK_FULL_NOTICE) {
        return SurveyedServerState::NotServing("its disk is almost full, so it cannot log writes".to_owned());
    }
    match ParsedFourLetterResponses::parse_srvr(&srvr) {
        Some(info) => SurveyedServerState::Serving(Box::new(info)),
        None => SurveyedServerState::NotServing(srvr.lines().next().unwrap_or("it closed the connection").to_owned()),
    }
}

/// Returns whether `address` accepts TCP connections.
pub(super) async fn is_listening(address: &HostPort, timeout: Duration) -> bool {
    let dial = FourLetterClient::connect_tcp(address);
    tokio::time::timeout(timeout, dial).await.is_ok_and(|dialed| dialed.is_ok())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    const SRVR: &str = "Zookeeper version: 3.8.0-5a02a05eddb59aee6ac762f7ea82e92a68eb9c0f, built on 2022-02-25 08:49 \
        UTC\nLatency min/avg/max: 0/2.0/6\nReceived: 13\nSent: 12\nConnections: 2\nOutstanding: 7\n\
        Zxid: 0x100000003\nMode: follower\nNode count: 7\n";

    #[test]
    fn parses_implementation_mode_and_zxid_from_srvr() {
        let info = ParsedFourLetterResponses::parse_srvr(SRVR).unwrap();
        assert_eq!(
            (info.implementation, info.version.as_str(), info.mode.as_str()),
            (ServerImplementation::Apache, "3.8.0", "follower")
        );
        assert_eq!((info.zxid, info.outstanding, info.is_leader()), (Zxid::new(1, 3), 7, false));
        let menagerie = SRVR.replace("3.8.0-5a02a05eddb59aee6ac762f7ea82e92a68eb9c0f", "3.9.5-menagerie-0.1.0");
        let menagerie = ParsedFourLetterResponses::parse_srvr(&menagerie).unwrap();
        assert_eq!((menagerie.implementation, menagerie.version.as_str()), (ServerImplementation::Menagerie, "0.1.0"));
        assert_eq!(
            ParsedFourLetterResponses::parse_srvr("This ZooKeeper instance is not currently serving requests\n"),
            None
        );
    }

    #[test]
    fn non_whitelisted_commands_parse_as_none() {
        let refused = |word: &str| format!("{word} is not executed because it is not in the whitelist.\n");
        assert_eq!(MntrResponse::parse_mntr(&refused("mntr")), None);
        assert_eq!(ConfResponse::parse_conf(&refused("conf")), None);
        assert_eq!(digests(&refused("hash")), None);
    }

    #[test]
    fn parses_mntr_conf_and_hash() {
        let mntr = "zk_version\t3.8.0\nzk_synced_followers\t2\nzk_digest_mismatches_count\t0\n";
        let gauges = MntrResponse::parse_mntr(mntr).unwrap();
        assert_eq!((gauges.synced_followers, gauges.digest_mismatches), (Some(2), Some(0)));
        let conf =
            "clientPort=2181\nserverId=2\nmembership: \nserver.1=a:2:3:participant\nserver.2=b:2:3:observer\nversion=0";
        let conf = ConfResponse::parse_conf(conf).unwrap();
        assert_eq!((conf.id, conf.ensemble.unwrap().members.len()), (2, 2));
        assert_eq!(ConfResponse::parse_conf("serverId=0\n").unwrap().ensemble, None);
        assert_eq!(digests("80: 12\n100: -1\n"), Some(BTreeMap::from([(0x80, 12), (0x100, u64::MAX)])));
        assert_eq!(digests(""), Some(BTreeMap::new()));
    }
}
