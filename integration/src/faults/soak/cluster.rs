//! The soak test's ensemble: three members, each with its own network namespace, disk and wall clock if the machine
//! supports that.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::{fs, io};

use super::wall_clock::LibfaketimeWallClock;
use crate::TestResult;
use crate::faults::stress::disk::FreezableFilesystem;
use crate::harness::binary::MenagerieBinary;
use crate::harness::ensemble::logs::MergedEnsembleTxnLog;
use crate::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::harness::software::ServerSoftware;

/// Number of members.
pub const MEMBERS: u8 = 3;

/// An ensemble and the devices used to inject faults into it. The ensemble is declared first, so that it stops before
/// its disks are unmounted.
#[derive(Debug)]
pub struct SoakCluster {
    /// The member processes.
    pub ensemble: ProcessEnsemble,
    /// The committed transactions collected so far.
    pub logs: MergedEnsembleTxnLog,
    /// Whether the members run in network namespaces.
    pub has_network: bool,
    /// Each member's disk, by id. Empty if file systems cannot be mounted.
    pub disks: BTreeMap<i64, FreezableFilesystem>,
    /// Each member's clock, by id. Empty if libfaketime is not installed.
    pub clocks: BTreeMap<i64, LibfaketimeWallClock>,
}

impl SoakCluster {
    /// Starts the members and waits until all serve. They run in the namespaces with the prefix `network`, or on
    /// loopback if it is `None`.
    pub fn start(binary: &MenagerieBinary, network: Option<&str>) -> io::Result<Self> {
        let (disks, clocks) = (one_per_member(FreezableFilesystem::new), one_per_member(LibfaketimeWallClock::new));
        let mut builder =
            ProcessEnsembleBuilder::new(&vec![ServerSoftware::Menagerie(binary.clone()); MEMBERS.into()])?;
        if let Some(prefix) = network {
            builder = builder.in_network(prefix);
        }
        // Members time out on each other after two seconds, take frequent snapshots, and keep their transaction logs
        // for the checker.
        builder = builder.set("syncLimit", "4").set("initLimit", "20");
        let mut ensemble = builder.set("snapCount", "3000").set("autopurge.purgeInterval", "0").prepare()?;
        for (id, clock) in &clocks {
            ensemble.member_mut(*id).set_software(ServerSoftware::Menagerie(clock.attach(binary.clone())));
        }
        for (id, disk) in &disks {
            let data = ensemble.member(*id).data_dir();
            fs::copy(data.join("myid"), disk.mount_point().join("myid"))?;
            fs::remove_dir_all(&data)?;
            symlink(disk.mount_point(), data)?;
        }
        ensemble.start_all()?;
        let (logs, has_network) = (MergedEnsembleTxnLog::default(), network.is_some());
        let mut cluster = SoakCluster { ensemble, logs, has_network, disks, clocks };
        cluster.wait_for_stable_leader()?;
        Ok(cluster)
    }

    /// Waits until one member leads and all others follow, and returns the leader's id. After a pause, two members may
    /// briefly both claim to lead.
    pub fn wait_for_stable_leader(&mut self) -> io::Result<i64> {
        let leader = self.ensemble.wait("the members did not converge on one leader", |ensemble| {
            let leader = ensemble.leader()?;
            let mut others = ensemble.members().iter().filter(|member| member.spec().id != leader);
            others.all(|member| member.health().is_some_and(|health| health.mode == "follower")).then_some(leader)
        })?;
        for pid in self.clocks.keys().filter_map(|id| self.ensemble.member(*id).pid()) {
            LibfaketimeWallClock::unlink_shared_memory(pid);
        }
        Ok(leader)
    }

    /// Collects the transactions that were committed since the last call.
    pub fn read_logs(&mut self) -> TestResult {
        // Retry once: a member may rewrite a file during the read. The complete logs are compared again after the
        // members have stopped.
        self.logs.read_new(&self.ensemble).or_else(|_| {
            self.wait_for_stable_leader()?;
            self.logs.read_new(&self.ensemble)
        })
    }

    /// Saves each member's standard output and error in `folder`.
    pub fn save_output(&self, folder: &Path) -> io::Result<()> {
        let mut members = self.ensemble.members().iter();
        members.try_for_each(|member| fs::write(folder.join(format!("member-{}.log", member.spec().id)), member.log()))
    }
}

/// Creates one value per member. Returns an empty map if any creation fails.
fn one_per_member<T>(make: fn() -> io::Result<T>) -> BTreeMap<i64, T> {
    (1..=i64::from(MEMBERS)).map(|id| Ok((id, make()?))).collect::<io::Result<_>>().unwrap_or_default()
}
