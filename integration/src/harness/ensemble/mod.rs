//! Test ensembles of Menagerie processes, ZooKeeper processes, or both. Members start on free ports with their own
//! directories, and can be killed, paused, wiped and replaced individually.
//!
//! Dropping an ensemble kills its processes and deletes its directories. If `MENAGERIE_KEEP` is set or the test is
//! panicking, the directories are kept and their path is printed.
//!
//! ```no_run
//! # use menagerie_integration::harness::ensemble::ProcessEnsembleBuilder;
//! let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.set("snapCount", "1000").start()?;
//! let leader = ensemble.wait_for_leader()?;
//! ensemble.member_mut(leader).kill9()?;
//! # Ok::<(), std::io::Error>(())
//! ```

pub mod builder;
pub mod chaos;
pub mod client;
pub mod failover;
pub mod logs;
pub mod member;
pub mod member_spec;
pub mod network;
pub mod rejoin;
pub mod workload;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{io, thread};

use menagerie_core::wire::Zxid;
use tempfile::TempDir;

use super::four_letter::SrvrStatus;
use super::software::ServerSoftware;

pub use builder::ProcessEnsembleBuilder;
pub use member::MemberProcess;
pub use member_spec::{MemberVotingRole, TestMemberSpec};

/// Timeout for conditions that must eventually hold. It is generous because several JVMs may start at once on a loaded
/// machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_mins(3);

/// Number of lines of each member's log to include in an error message.
const LOG_LINES: usize = 25;
/// Interval between polls of the members.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An ensemble of server processes under test.
#[derive(Debug)]
pub struct ProcessEnsemble {
    builder: ProcessEnsembleBuilder,
    /// Declared before `home`, so that the processes are killed before their directories are removed.
    members: Vec<MemberProcess>,
    /// The root directory. `Drop` takes it out if the files are to be kept.
    home: Option<TempDir>,
}

impl ProcessEnsemble {
    /// Returns all members, ordered by id.
    pub fn members(&self) -> &[MemberProcess] {
        &self.members
    }

    /// Returns the members whose process is running, ordered by id.
    pub fn running(&self) -> impl Iterator<Item = &MemberProcess> {
        self.members.iter().filter(|member| member.pid().is_some())
    }

    /// Returns the ids of all members.
    pub fn ids(&self) -> Vec<i64> {
        self.members.iter().map(|member| member.spec().id).collect()
    }

    /// Returns the ids of all members except `id`.
    pub fn ids_except(&self, id: i64) -> Vec<i64> {
        self.ids().into_iter().filter(|other| *other != id).collect()
    }

    /// Returns member `id`.
    ///
    /// # Panics
    /// Panics if there is no such member.
    #[expect(clippy::expect_used, reason = "an unknown member id is a bug in the test")]
    pub fn member(&self, id: i64) -> &MemberProcess {
        self.members.iter().find(|member| member.spec().id == id).expect("no member has this id")
    }

    /// Returns member `id` mutably, so that it can be started or stopped.
    ///
    /// # Panics
    /// Panics if there is no such member.
    #[expect(clippy::expect_used, reason = "an unknown member id is a bug in the test")]
    pub fn member_mut(&mut self, id: i64) -> &mut MemberProcess {
        self.members.iter_mut().find(|member| member.spec().id == id).expect("no member has this id")
    }

    /// Returns a connect string that lists all members.
    pub fn connect_string(&self) -> String {
        self.connect_string_of(&self.ids())
    }

    /// Returns a connect string that lists the members `ids`.
    pub fn connect_string_of(&self, ids: &[i64]) -> String {
        ids.iter().map(|id| self.member(*id).connect_string()).collect::<Vec<_>>().join(",")
    }

    /// Starts every member that is not running, without waiting for it to serve.
    pub fn start_all(&mut self) -> io::Result<()> {
        self.members.iter_mut().try_for_each(MemberProcess::start)
    }

    /// Starts the members `ids`, without waiting for them to serve.
    pub fn start_members(&mut self, ids: &[i64]) -> io::Result<()> {
        ids.iter().try_for_each(|id| self.member_mut(*id).start())
    }

    /// Starts every member that is not running, and waits until all serve. Returns the leader's id.
    pub fn start_all_and_wait(&mut self) -> io::Result<i64> {
        self.start_and_wait(&self.ids())
    }

    /// Starts the members `ids`, and waits until all running members serve. Returns the leader's id.
    pub fn start_and_wait(&mut self, ids: &[i64]) -> io::Result<i64> {
        self.start_members(ids)?;
        self.wait_until_all_serve()
    }

    /// Kills the members `ids` with `SIGKILL`.
    pub fn kill_members(&mut self, ids: &[i64]) -> io::Result<()> {
        ids.iter().try_for_each(|id| self.member_mut(*id).kill9())
    }

    /// Starts member `id` and waits until it and all other running members serve. Returns the leader's id.
    pub fn rejoin(&mut self, id: i64) -> io::Result<i64> {
        self.member_mut(id).start()?;
        self.wait_until_serving(id)?;
        self.wait_until_all_serve()
    }

    /// Adds a member without starting it, and returns its id. Its configuration lists the current members and itself.
    /// It joins the ensemble only after a `reconfig`.
    pub fn add(&mut self, software: ServerSoftware, role: MemberVotingRole) -> io::Result<i64> {
        let id = self.ids().into_iter().max().unwrap_or(0) + 1;
        let spec = TestMemberSpec { role, ..TestMemberSpec::on_loopback(id)? };
        let mut all: Vec<TestMemberSpec> = self.members.iter().map(|member| member.spec().clone()).collect();
        all.push(spec.clone());
        let home = self.home.as_ref().map_or_else(std::env::temp_dir, |home| home.path().to_owned());
        self.members.push(self.builder.create_member(&home, software, spec, &all)?);
        Ok(id)
    }

    /// Returns the id of the first member that reports itself as leader, if any.
    pub fn leader(&self) -> Option<i64> {
        self.members.iter().find(|member| member.is_leader()).map(|member| member.spec().id)
    }

    /// Waits until there is a leader, and returns its id.
    pub fn wait_for_leader(&mut self) -> io::Result<i64> {
        self.wait("no leader was elected", ProcessEnsemble::leader)
    }

    /// Waits until there is a leader, and returns the ids of all members with the leader's last.
    pub fn ids_with_leader_last(&mut self) -> io::Result<Vec<i64>> {
        let leader = self.wait_for_leader()?;
        let mut ids = self.ids();
        ids.sort_by_key(|id| *id == leader);
        Ok(ids)
    }

    /// Waits until there is a leader, and returns the lowest id of any other member.
    pub fn follower(&mut self) -> io::Result<i64> {
        let leader = self.wait_for_leader()?;
        self.ids().into_iter().find(|id| *id != leader).ok_or_else(|| io::Error::other("the ensemble has no follower"))
    }

    /// Returns the highest epoch in any member's last zxid. Members that do not respond are ignored.
    pub fn latest_epoch(&self) -> u32 {
        self.members.iter().filter_map(MemberProcess::health).map(|health| health.zxid.epoch()).max().unwrap_or(0)
    }

    /// Waits until every running member serves and one of them leads. Returns the leader's id. Fails if a member exits
    /// meanwhile.
    pub fn wait_until_all_serve(&mut self) -> io::Result<i64> {
        self.wait("not all members serve", |ensemble| {
            let mut leader = None;
            for member in ensemble.running() {
                if member.health()?.mode == "leader" {
                    leader = Some(member.spec().id);
                }
            }
            leader
        })
    }

    /// Waits until member `id` serves as a leader, follower or observer.
    pub fn wait_until_serving(&mut self, id: i64) -> io::Result<SrvrStatus> {
        let serves = |mode: &str| matches!(mode, "leader" | "follower" | "observer");
        self.wait(&format!("member {id} does not serve"), |ensemble| {
            ensemble.member(id).health().filter(|health| serves(&health.mode))
        })
    }

    /// Waits until member `id` is in read-only mode.
    pub fn wait_until_read_only(&mut self, id: i64) -> io::Result<()> {
        let is_read_only = |it: &Self| it.member(id).health().is_some_and(|health| health.mode == "read-only");
        self.wait_until(&format!("member {id} did not enter read-only mode"), is_read_only)
    }

    /// Waits until the output of member `id` contains `text`.
    pub fn wait_for_log(&mut self, id: i64, text: &str) -> io::Result<()> {
        self.wait_until(&format!("member {id} did not log `{text}`"), |it| it.member(id).log().contains(text))
    }

    /// Waits until all running members have the same last zxid and znode count, and returns that zxid. Then checks that
    /// no two members report different digests for one zxid, and that none has counted a digest mismatch. Clients must
    /// be idle.
    pub fn wait_until_consistent(&mut self) -> io::Result<Zxid> {
        let zxid = self.wait_until_in_sync()?;
        self.compare_digests()?;
        Ok(zxid)
    }

    /// Like [`ProcessEnsemble::wait_until_consistent`], but compares only the latest digest that all members report,
    /// and ignores the mismatch counters.
    ///
    /// Use it if a member received a snapshot while clients were writing. Such a snapshot is fuzzy: it contains changes
    /// after its zxid, so the digests can differ until replay has caught up.
    pub fn wait_until_latest_digests_match(&mut self) -> io::Result<Zxid> {
        let zxid = self.wait_until_in_sync()?;
        let histories = self.running().map(MemberProcess::digests).collect::<io::Result<Vec<_>>>()?;
        let mut first = histories.first().into_iter().flatten().rev();
        let at = |zxid: &String| {
            histories.iter().map(|digests| digests.iter().find(|(at, _)| at == zxid)).collect::<Option<Vec<_>>>()
        };
        let last = first.find_map(|(zxid, _)| at(zxid));
        let last = last.ok_or_else(|| io::Error::other("there is no zxid for which all members report a digest"))?;
        if last.iter().any(|digest| Some(digest) != last.first()) {
            return Err(io::Error::other(format!("digests differ: {last:?}\n{}", self.log_tails())));
        }
        Ok(zxid)
    }

    /// Waits until every running member has recorded a digest for a zxid later than the current one. Clients must be
    /// writing.
    pub fn wait_for_new_digests(&mut self) -> io::Result<()> {
        let since = self.members.iter().filter_map(|member| Some(member.health()?.zxid)).max().unwrap_or(Zxid::ZERO);
        self.wait("not all members recorded a new digest", |ensemble| {
            let last = |member: &MemberProcess| {
                member.digests().ok()?.pop().and_then(|(at, _)| i64::from_str_radix(&at, 16).ok())
            };
            ensemble.running().all(|member| last(member).is_some_and(|last| last > since.0)).then_some(())
        })
    }

    /// Waits until all running members have the same last zxid and znode count, and returns that zxid.
    pub fn wait_until_in_sync(&mut self) -> io::Result<Zxid> {
        self.wait_until_in_sync_with(&|| ())
    }

    /// Like [`ProcessEnsemble::wait_until_in_sync`], but calls `on_mismatch` after each poll in which the members
    /// differ.
    pub fn wait_until_in_sync_with(&mut self, on_mismatch: &dyn Fn()) -> io::Result<Zxid> {
        self.wait("the members did not converge on the same state", |ensemble| {
            let states: Option<Vec<(Zxid, u64)>> =
                ensemble.running().map(|member| member.health().map(|health| (health.zxid, health.znodes))).collect();
            let states = states?;
            let first = states.first()?;
            let agree = states.iter().all(|state| state == first);
            if !agree {
                on_mismatch();
            }
            agree.then_some(first.0)
        })
    }

    fn compare_digests(&self) -> io::Result<()> {
        let mut known: BTreeMap<String, (i64, String)> = BTreeMap::new();
        for member in self.running() {
            let id = member.spec().id;
            for (zxid, digest) in member.digests()? {
                let (first, first_digest) = known.entry(zxid.clone()).or_insert_with(|| (id, digest.clone()));
                if *first_digest != digest {
                    let message =
                        format!("at zxid {zxid}, member {first} has {first_digest} and member {id} has {digest}");
                    return Err(io::Error::other(format!("digests differ: {message}\n{}", self.log_tails())));
                }
            }
            let mismatches = member.metric("digest_mismatches_count")?;
            if mismatches.as_deref() != Some("0") {
                return Err(io::Error::other(format!("member {id} reports {mismatches:?} digest mismatches")));
            }
        }
        Ok(())
    }

    /// Calls `poll` until it returns a value. Fails with the message `failure` if a member exits meanwhile or
    /// [`WAIT_TIMEOUT`] passes.
    pub fn wait<T>(&mut self, failure: &str, poll: impl Fn(&ProcessEnsemble) -> Option<T>) -> io::Result<T> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            if let Some(found) = poll(self) {
                return Ok(found);
            }
            for member in &mut self.members {
                if let Some(status) = member.try_wait()? {
                    let id = member.spec().id;
                    let message = format!("{failure}: member {id} exited with {status}\n{}", self.log_tails());
                    return Err(io::Error::other(message));
                }
            }
            if Instant::now() > deadline {
                return Err(io::Error::new(io::ErrorKind::TimedOut, format!("{failure}\n{}", self.log_tails())));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Like [`ProcessEnsemble::wait`], for a condition that has no value.
    pub fn wait_until(&mut self, failure: &str, condition: impl Fn(&ProcessEnsemble) -> bool) -> io::Result<()> {
        self.wait(failure, |ensemble| condition(ensemble).then_some(()))
    }

    /// Returns the last lines of every member's log, for a failure message.
    pub fn log_tails(&self) -> String {
        let tail = |member: &MemberProcess| {
            let (id, state) = (member.spec().id, if member.pid().is_some() { "running" } else { "stopped" });
            format!("-- member {id} ({}, {state}):\n{}", member.software().name(), member.log_tail(LOG_LINES))
        };
        self.members.iter().map(tail).collect::<Vec<_>>().join("\n")
    }
}

impl Drop for ProcessEnsemble {
    fn drop(&mut self) {
        if (thread::panicking() || std::env::var_os("MENAGERIE_KEEP").is_some())
            && let Some(home) = self.home.take()
        {
            println!("ensemble files kept in {}\n{}", home.keep().display(), self.log_tails());
        }
    }
}
