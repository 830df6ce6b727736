//! The status of all members as one user may see it, for the Ensemble and Activity pages.

use maud::{Html, html};

use super::components::{badge, shorten};
use crate::inspect::activity::{LearnerLag, MemberReport};
use crate::server::ServerId;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::members::MemberStatusQueryResult;
use crate::server::monitor::report::restrict;
use crate::wire::Zxid;

pub(super) struct ConsoleMemberStatus {
    pub(super) id: ServerId,
    /// The position in the member list, which selects the member's colour.
    pub(super) position: usize,
    pub(super) is_this: bool,
    pub(super) status: MemberStatusQueryResult,
    /// The number of transactions by which the member is behind the leader. `None` if no leader answered, or if the
    /// member's progress is unknown.
    pub(super) lag_txns: Option<u64>,
}

/// Returns all members by ascending id, without the paths and clients that the user may not see.
pub(super) fn all(request: &ConsoleRequest) -> Vec<ConsoleMemberStatus> {
    let context = &request.context;
    let own_id = context.config.server_id.filter(|_| context.config.is_distributed()).unwrap_or(0);
    let view = |(position, (id, mut status)): (usize, (ServerId, MemberStatusQueryResult))| {
        if let MemberStatusQueryResult::Report(report) = &mut status {
            restrict(report, context, &context.shared.tree(), &request.ids);
        }
        ConsoleMemberStatus { id, position, is_this: id == own_id, status, lag_txns: None }
    };
    let mut members: Vec<_> = request.console.members.statuses(context).into_iter().enumerate().map(view).collect();
    let leader = members.iter().filter(|member| member.mode() == Some("leader")).max_by_key(|leader| leader.zxid());
    let leader_zxid = leader.and_then(ConsoleMemberStatus::zxid);
    let learners: Vec<LearnerLag> =
        leader.and_then(ConsoleMemberStatus::report).map_or_default(|report| report.learners.clone());
    for member in &mut members {
        // Prefer the lag that the leader reports. The difference of the zxids is less exact, because the members read
        // them at different times.
        let counted = learners.iter().find(|learner| learner.id == member.id && learner.is_synced);
        let by_zxid = leader_zxid.zip(member.zxid()).map(|(leader_zxid, own)| lag(leader_zxid, own));
        member.lag_txns = counted.map(|learner| learner.lag_txns).or(by_zxid);
    }
    members
}

impl ConsoleMemberStatus {
    pub(super) fn report(&self) -> Option<&MemberReport> {
        if let MemberStatusQueryResult::Report(report) = &self.status { Some(&**report) } else { None }
    }

    /// Returns the server mode, or `None` if the member is not serving or did not answer.
    pub(super) fn mode(&self) -> Option<&str> {
        self.report().map(|report| report.role.as_str()).or(self.srvr("Mode")).filter(|mode| *mode != "looking")
    }

    pub(super) fn zxid(&self) -> Option<Zxid> {
        let listed = || i64::from_str_radix(self.srvr("Zxid")?.strip_prefix("0x")?, 16).ok();
        self.report().map(|report| report.zxid).or_else(listed).map(Zxid)
    }

    pub(super) fn connections(&self) -> Option<u64> {
        // `srvr` counts the connection that asked for it.
        let listed = || Some(self.srvr("Connections")?.parse::<u64>().ok()?.saturating_sub(1));
        self.report().map(|report| report.connections).or_else(listed)
    }

    pub(super) fn version(&self) -> String {
        let listed = self.srvr("Zookeeper version").and_then(|version| version.split(',').next()).unwrap_or_default();
        shorten(&self.report().map_or_else(|| listed.to_owned(), |report| format!("Menagerie {}", report.version)), 28)
    }

    pub(super) fn label(&self) -> String {
        if self.report().is_some_and(|report| report.id.is_none()) {
            "server".to_owned()
        } else {
            format!("server.{}", self.id)
        }
    }

    pub(super) fn name(&self) -> Html {
        html! { strong { (self.label()) } @if self.is_this { " " small.time { "this one" } } }
    }

    pub(super) fn role(&self) -> Html {
        match &self.status {
            MemberStatusQueryResult::NoAnswer(reason) => html! { (badge("bad", "no answer")) " " small { (reason) } },
            MemberStatusQueryResult::NotAsked => html! { small { "ZooKeeper; no plaintext client port known" } },
            _ => role(self.mode()),
        }
    }

    /// Returns the value of the field `name` in the member's `srvr` output.
    pub(super) fn srvr(&self, name: &str) -> Option<&str> {
        let MemberStatusQueryResult::Srvr(srvr) = &self.status else { return None };
        srvr.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

pub(super) fn role(mode: Option<&str>) -> Html {
    match mode {
        Some(mode @ ("leader" | "standalone")) => badge("good", mode),
        Some(mode @ ("follower" | "observer")) => badge("info", mode),
        other => badge("warn", other.unwrap_or("not serving")),
    }
}

/// Returns how many transactions `own` is behind the leader.
///
/// A serving member has all earlier epochs, so only the leader's epoch counts. A member that answered just after the
/// leader may appear ahead, which is shown as 0.
fn lag(leader_zxid: Zxid, own: Zxid) -> u64 {
    u64::try_from(leader_zxid.0.saturating_sub(own.max(Zxid::new(leader_zxid.epoch(), 0)).0)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_transactions_of_the_leaders_epoch() {
        let behind = |(epoch, counter)| lag(Zxid::new(2, 7), Zxid::new(epoch, counter));
        assert_eq!([(2, 7), (2, 4), (2, 9), (1, 500)].map(behind), [0, 3, 0, 7]);
    }
}
