//! Compares two servers, to detect that they do not belong to one ensemble.

use super::activity::{MemberClientAddresses, MemberReport};

/// The advice for servers that are not in one ensemble.
pub const CONFLICT_ADVICE: &str =
    "Check the addresses, then compare myid and the server.N lines of these servers. Their data may have diverged.";

const STANDALONE: &str = "standalone";

/// The id, role and member list that one server has reported. Comparing two of these can prove that the servers do not
/// belong to the same ensemble.
#[derive(Debug, Clone)]
pub struct SplitBrainCheckServerInfo<'a> {
    /// The server's name in messages.
    pub name: String,
    /// The server id, if it is known.
    pub id: Option<i64>,
    /// The mode, as `srvr` gives it.
    pub role: &'a str,
    /// The server's report. `None` if it answered only `srvr`.
    pub report: Option<&'a MemberReport>,
    /// The members that the server lists. Empty if they are unknown.
    pub members: &'a [MemberClientAddresses],
    /// Whether the server was queried at the address that the member list gives for `id`.
    pub has_listed_address: bool,
}

impl SplitBrainCheckServerInfo<'_> {
    /// Returns whether the reports prove that these are two servers, and not two addresses of one.
    pub fn is_distinct_from(&self, other: &Self) -> bool {
        let instance = |server: &Self| server.report.and_then(|report| report.instance);
        instance(self).zip(instance(other)).is_some_and(|(a, b)| a != b)
    }

    /// Returns why the two servers cannot belong to the same ensemble, or `None` if they can.
    pub fn contradiction(&self, other: &Self) -> Option<String> {
        let (a, b) = if self.role == STANDALONE { (self, other) } else { (other, self) };
        if a.role == STANDALONE && (b.role != STANDALONE || a.is_distinct_from(b)) {
            return Some(format!("{} is standalone, so it shares no data with {}.", a.name, b.name));
        }
        let id = a.id.filter(|_| a.id == b.id && a.is_distinct_from(b))?;
        Some(format!("{} and {} are different servers, but both have the id {id}.", b.name, a.name))
    }

    /// Describes how the two servers disagree about their leader or their voters. A leader change or a reconfig can
    /// also cause this for a short time, so the caller must confirm the result.
    pub fn disagreement(&self, other: &Self) -> Option<String> {
        let (a, b) = (&self.name, &other.name);
        if let Some((first, second)) = self.leader().zip(other.leader())
            && first != second
        {
            return Some(format!("{a} has the leader {first}, but {b} has the leader {second}."));
        }
        // While a rolling restart adds or removes a member, the voters differ, but one of any two servers lists the
        // other.
        let (of_a, of_b) = (self.voters_without(other)?, other.voters_without(self)?);
        (of_a != of_b).then(|| format!("{a} has the voters {of_a:?}, but {b} has the voters {of_b:?}."))
    }

    /// Returns the id of the server's leader, if it is known.
    ///
    /// A ZooKeeper server has no `report`, so its leader is known only if it is the leader itself. It must also have
    /// been queried at its address in the member list: its id and role come from separate queries, which a load
    /// balancer could send to different members.
    fn leader(&self) -> Option<i64> {
        match self.report {
            Some(report) => report.leader,
            None => self.id.filter(|_| self.role == "leader" && self.has_listed_address),
        }
    }

    /// Returns the voters that this server lists, or `None` if its list is unknown or includes `other`. The list of a
    /// server without a leader counts as unknown, because it may be outdated.
    fn voters_without(&self, other: &Self) -> Option<Vec<i64>> {
        let (listed, other) = (self.members, other.id?);
        let has_leader = self.report.map_or(self.role != "read-only", |report| report.leader.is_some());
        let excludes_other = has_leader && !listed.is_empty() && listed.iter().all(|it| it.id != other);
        excludes_other.then(|| listed.iter().filter(|it| !it.is_observer).map(|it| it.id).collect())
    }
}
