//! Finds and queries all members of an ensemble, for `menagerie status` and `menagerie top`.

mod layout;
mod options;
mod poller;
mod split;
mod srvr;

use menagerie_core::inspect::activity::{LearnerLag, MemberClientAddresses, MemberReport};
use serde::Serialize;

use crate::text::hex;

pub(crate) use layout::{TextTable, TextTableColumn, bytes, number};
pub(crate) use options::{EnsembleConnectOptions, TargetServerOptions};
pub(crate) use poller::EnsemblePoller;
pub(crate) use split::conflicts;
pub(crate) use srvr::SrvrSummary;

/// The role of a member that gave no valid answer to `srvr`.
pub(crate) const DOWN: &str = "down";
/// The role of a member that is running but not serving, because it has no leader or its data is damaged.
pub(crate) const LOOKING: &str = "looking";
/// The role of a member that was not queried, because its client address is not known.
pub(crate) const UNKNOWN: &str = "unknown";
/// The role of a member that has no leader and serves only read-only clients.
pub(crate) const READ_ONLY: &str = "read-only";
/// The role of a server that is not part of an ensemble.
const STANDALONE: &str = "standalone";

/// The latest state of one member. A field is `None` if the member did not supply it.
#[derive(Debug, Clone, Default, Serialize)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts about the member")]
pub(crate) struct PolledMemberStatus {
    pub(crate) id: Option<i64>,
    pub(crate) address: Option<String>,
    /// The mode that `srvr` gives, or [`DOWN`], [`LOOKING`] or [`UNKNOWN`].
    pub(crate) role: String,
    /// The reason why the member is not serving, or sent no report.
    pub(crate) problem: Option<String>,
    /// One sentence that shows that this server and another one are not in the same ensemble.
    pub(crate) conflict: Option<String>,
    pub(crate) version: Option<String>,
    /// The member's last zxid. In hexadecimal, because many JSON parsers round 64-bit numbers.
    pub(crate) zxid: Option<String>,
    pub(crate) znodes: Option<u64>,
    pub(crate) connections: Option<u64>,
    /// The member's lag, as the leader reports it.
    pub(crate) lag: Option<LearnerLag>,
    /// Whether the command line named this server, as opposed to another member's configuration.
    #[serde(skip)]
    pub(crate) is_named: bool,
    #[serde(skip)]
    pub(crate) is_disk_full: bool,
    /// Whether `srvr` gives lost data or a conflicting history as the reason why the member is not serving.
    #[serde(skip)]
    pub(crate) reports_damage: bool,
    /// Whether the member accepted the connection, but not the query.
    #[serde(skip)]
    pub(crate) rejects_query: bool,
    /// The members that this member lists. Empty if they are unknown.
    #[serde(skip)]
    pub(crate) listed_members: Vec<MemberClientAddresses>,
    /// Whether the member list, read over this member's session, gives `address` as its client address.
    #[serde(skip)]
    pub(crate) has_listed_address: bool,
    /// Whether the poll that produced this status had a member list, and queried every member in that list.
    #[serde(skip)]
    pub(crate) were_all_members_queried: bool,
    #[serde(flatten, serialize_with = "serialize_load")]
    pub(crate) report: Option<MemberReport>,
}

impl PolledMemberStatus {
    pub(crate) fn from_report(report: MemberReport) -> Self {
        PolledMemberStatus {
            id: report.id,
            role: report.role.clone(),
            version: Some(format!("Menagerie {}", report.version)),
            zxid: Some(hex(report.zxid)),
            znodes: Some(report.znodes),
            connections: Some(report.connections),
            is_disk_full: report.disk.is_full,
            listed_members: report.members.clone(),
            report: Some(report),
            ..PolledMemberStatus::default()
        }
    }

    /// Returns whether the member answers reads, which it also does in read-only mode.
    fn is_serving(&self) -> bool {
        ![DOWN, LOOKING, UNKNOWN].contains(&self.role.as_str())
    }

    /// Returns whether the member is standalone, or serves with a leader.
    pub(crate) fn has_quorum(&self) -> bool {
        self.is_serving() && self.role != READ_ONLY
    }

    /// Returns a name for messages: the member's client address, or else `member <id>`.
    pub(crate) fn name(&self) -> String {
        self.address.clone().unwrap_or_else(|| format!("member {}", self.id.unwrap_or_default()))
    }
}

/// Serializes the parts of a report that describe the member itself, and not its clients.
#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn serialize_load<S: serde::Serializer>(report: &Option<MemberReport>, serializer: S) -> Result<S::Ok, S::Error> {
    let (load, disk) = report.as_ref().map(|report| (report.load, report.disk)).unzip();
    serde_json::json!({ "load": load, "disk": disk }).serialize(serializer)
}

/// Returns a table with one row per member.
pub(crate) fn table(members: &[PolledMemberStatus]) -> TextTable {
    let columns = vec![
        TextTableColumn::number("ID", 0),
        TextTableColumn::text("ADDRESS", 0),
        TextTableColumn::text("ROLE", 0),
        TextTableColumn::text("VERSION", 5),
        TextTableColumn::text("ZXID", 4),
        TextTableColumn::number("LAG", 1),
        TextTableColumn::number("ZNODES", 6),
        TextTableColumn::number("CONNS", 2),
        TextTableColumn::number("READS/S", 0),
        TextTableColumn::number("WRITES/S", 0),
        TextTableColumn::number("WRITE P99", 3),
        TextTableColumn::number("FSYNC", 0),
        TextTableColumn::number("DISK FREE", 3),
    ];
    let row = |member: &PolledMemberStatus| {
        let load = member.report.as_ref().map(|report| report.load);
        let fsync_ms = member.report.as_ref().and_then(|report| {
            let (fsync, running_ms) = (report.load.fsync, report.disk.fsync_in_progress_ms);
            (fsync.count > 0 || running_ms > 0).then(|| fsync.p50_ms.max(running_ms as f64))
        });
        vec![
            member.id.map(|id| id.to_string()),
            member.address.clone(),
            Some(member.role.clone()),
            member.version.clone(),
            member.zxid.clone(),
            member.lag.map(|lag| if lag.is_synced { lag.lag_txns.to_string() } else { "syncing".to_owned() }),
            member.znodes.map(|count| count.to_string()),
            member.connections.map(|count| count.to_string()),
            load.map(|load| number(load.reads_per_s)),
            load.map(|load| number(load.writes_per_s)),
            load.filter(|load| load.write_latency.count > 0).map(|load| format!("{:.0} ms", load.write_latency.p99_ms)),
            fsync_ms.map(|ms| format!("{} ms", number(ms))),
            member.report.as_ref().and_then(|report| report.disk.free_bytes).map(|free| bytes(free as f64)),
        ]
    };
    TextTable::new(columns, members.iter().map(row))
}
