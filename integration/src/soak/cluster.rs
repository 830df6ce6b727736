//! Three members, each with its own network, disk and wall clock where the machine permits that.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::{fs, io};

use super::wall_clock::WallClock;
use crate::TestResult;
use crate::ensemble::logs::Logs;
use crate::ensemble::{Ensemble, Plan};
use crate::ours::Binary;
use crate::software::Software;
use crate::worst_days::freezer::Freezer;

/// How many members there are.
pub const MEMBERS: u8 = 3;

/// The members and their equipment. The members are dropped first.
#[derive(Debug)]
pub struct Cluster {
    /// The members.
    pub ensemble: Ensemble,
    /// What they have committed so far.
    pub logs: Logs,
    /// Whether they are in network namespaces.
    pub has_network: bool,
    /// Their disks by member; empty where file systems cannot be mounted.
    pub disks: BTreeMap<i64, Freezer>,
    /// Their clocks by member; empty without libfaketime.
    pub clocks: BTreeMap<i64, WallClock>,
}

impl Cluster {
    /// Starts the members, in the namespaces with the prefix `network` or else on loopback, and waits until all serve.
    pub fn start(binary: &Binary, network: Option<&str>) -> io::Result<Self> {
        let (disks, clocks) = (one_each(Freezer::new), one_each(WallClock::new));
        let mut plan = Plan::of(&vec![Software::Menagerie(binary.clone()); MEMBERS.into()])?;
        if let Some(prefix) = network {
            plan = plan.in_network(prefix);
        }
        // Members give up on each other after two seconds, take snapshots often, and keep their logs for the checker.
        plan = plan.set("syncLimit", "4").set("initLimit", "20");
        let mut ensemble = plan.set("snapCount", "3000").set("autopurge.purgeInterval", "0").prepare()?;
        for (id, clock) in &clocks {
            ensemble.member_mut(*id).become_of(Software::Menagerie(clock.attach(binary.clone())));
        }
        for (id, disk) in &disks {
            let data = ensemble.member(*id).data_dir();
            fs::copy(data.join("myid"), disk.place().join("myid"))?;
            fs::remove_dir_all(&data)?;
            symlink(disk.place(), data)?;
        }
        ensemble.start_all()?;
        let mut cluster = Cluster { ensemble, logs: Logs::default(), has_network: network.is_some(), disks, clocks };
        cluster.settle()?;
        Ok(cluster)
    }

    /// Waits until one member leads and the others follow, and returns the leader. After a pause, two may claim to lead for a moment.
    pub fn settle(&mut self) -> io::Result<i64> {
        let leader = self.ensemble.wait("the members do not settle on one leader", |ensemble| {
            let leader = ensemble.leader()?;
            let mut others = ensemble.members().iter().filter(|member| member.place().id != leader);
            others.all(|member| member.health().is_some_and(|health| health.mode == "follower")).then_some(leader)
        })?;
        self.clocks.keys().filter_map(|id| self.ensemble.member(*id).pid()).for_each(WallClock::unlink_shared_memory);
        Ok(leader)
    }

    /// Collects the transactions that were committed since the last call.
    pub fn read_logs(&mut self) -> TestResult {
        // A member may rewrite a file while it is read. The members' whole logs are compared again when they have stopped.
        self.logs.read_on(&self.ensemble).or_else(|_| {
            self.settle()?;
            self.logs.read_on(&self.ensemble)
        })
    }

    /// Copies what the members have printed into a folder.
    pub fn save_output(&self, folder: &Path) -> io::Result<()> {
        let mut members = self.ensemble.members().iter();
        members.try_for_each(|member| fs::write(folder.join(format!("member-{}.log", member.place().id)), member.log()))
    }
}

/// One for each member, or none at all.
fn one_each<T>(make: fn() -> io::Result<T>) -> BTreeMap<i64, T> {
    (1..=i64::from(MEMBERS)).map(|id| Ok((id, make()?))).collect::<io::Result<_>>().unwrap_or_default()
}
