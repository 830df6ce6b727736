//! One member of the service simulation: its replica, its clocks, and its crashes and recoveries.

use std::collections::BTreeMap;
use std::sync::Arc;

use menagerie_core::replica::{
    self, ConnId, MonotonicAndWallTime, Replica, ReplicaConfig, SharedReplicaState, TreeIntegrityStatus,
};
use menagerie_core::state::auth::AuthConfig;
use menagerie_core::zab::{self, DiskWriteSeq, QuorumLinkId, ZabDiskWrite, ZabRole};

use super::ServerSimState;
use super::file_damage::InjectedFileDamage;
use super::host::{SimReplicaOutbox, SimServerConnection};
use super::options::{ServerSimBug, ServerSimOptions};
use super::storage::{CrashRecoveryOutcome, SimMemberDataDir, replaces_history};
use super::txns::{SimTreeSnapshot, last_config, last_zxid_of, replay_log};
use crate::sim::disk::SimEncodedTxn;
use crate::sim::world::{self, TICK_MS};

/// Number of transactions that a member keeps in memory for learners. It is small, so that snapshots are common.
const RECENT_LOG_ENTRIES: usize = 12;

/// One member of the service simulation.
pub type ServerSimMember = world::SimMember<ServerSimState>;

/// The state of a member that survives a crash, besides its simulated disk.
#[derive(Default)]
pub struct SimMemberPersistentState {
    /// The files of the real storage code, which receive the same writes as the simulated disk. `None` in runs without
    /// real storage.
    storage: Option<SimMemberDataDir>,
    /// The inconsistency that the last crash left in the files, if any.
    storage_error: Option<String>,
    /// The damage that the next crash does to the files.
    pub(super) next_damage: Option<InjectedFileDamage>,
    /// The virtual time at which the member's monotonic clock started.
    started_ms: u64,
    /// The replica's work budget per iteration. It is usually tiny, so that operations are often interrupted.
    work_per_iteration: u64,
    pub(super) has_local_sessions: bool,
    /// The offset of the member's wall clock, in milliseconds.
    pub wall_offset_ms: i64,
    /// The serialized tree, possibly fuzzy or corrupt, that the member's state is rebuilt from. If `None`, the state is
    /// rebuilt by replaying all transactions.
    pub image: Option<SimTreeSnapshot>,
}

/// The volatile state of a running member, which a crash destroys.
pub struct SimMemberVolatileState {
    /// The replica state machine.
    pub replica: Replica,
    /// The tree, sessions and watches, which the replica shares with the connections.
    pub shared: Arc<SharedReplicaState>,
    /// The replica's messages for its client connections.
    pub sink: SimReplicaOutbox,
    /// All transactions of the member, including the ones that are not durable yet.
    pub log: Vec<SimEncodedTxn>,
    /// Length of the prefix of `log` that the oracle has checked.
    pub verified: usize,
    /// Snapshots that have been received and not yet installed.
    pub received_snapshots: BTreeMap<QuorumLinkId, Vec<SimEncodedTxn>>,
    /// Pending state rebuilds: the log to replay, by the sequence number of the write that it reflects.
    pub pending_rebuilds: BTreeMap<DiskWriteSeq, Vec<SimEncodedTxn>>,
    /// The open client connections.
    pub connections: BTreeMap<ConnId, SimServerConnection>,
    /// The sessions that were active since the last report to the replica, each with its last activity in monotonic
    /// milliseconds.
    pub touched: BTreeMap<i64, u64>,
    /// The member's current role.
    pub role: ZabRole,
    /// True while the member has announced read-only mode.
    pub is_read_only: bool,
}

impl SimMemberPersistentState {
    /// Creates the persistent state of a member that has never run, and completes its Zab configuration.
    pub fn new(id: i64, config: &mut zab::ZabConfig, options: &ServerSimOptions) -> Self {
        config.window_entries = RECENT_LOG_ENTRIES;
        config.parse_reconfig = Some(replica::decode_reconfig);
        let work_per_iteration = [1, 5, 50, 2_000][options.seed.wrapping_add_signed(id) as usize % 4];
        SimMemberPersistentState {
            storage: options.has_real_storage().then(|| SimMemberDataDir::new(id, options)),
            work_per_iteration,
            has_local_sessions: options.has_local_sessions(),
            ..Self::default()
        }
    }
}

impl ServerSimMember {
    /// Returns the member's monotonic and wall clocks at the virtual time `now_ms`.
    pub fn time(&self, now_ms: u64) -> MonotonicAndWallTime {
        let wall_ms = 1_700_000_000_000_i64.saturating_add_unsigned(now_ms).saturating_add(self.machine.wall_offset_ms);
        MonotonicAndWallTime { monotonic_ms: now_ms - self.machine.started_ms, wall_ms }
    }

    /// Converts a time on the member's monotonic clock to virtual time.
    pub fn to_virtual_ms(&self, monotonic_ms: u64) -> u64 {
        monotonic_ms.saturating_add(self.machine.started_ms)
    }

    /// Returns true if the member is running and has no leader.
    pub fn is_looking(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.role == ZabRole::Looking)
    }

    /// Returns true if a storage fault has changed files that the member has not replaced yet.
    pub fn has_damaged_files(&self) -> bool {
        self.machine.storage.as_ref().is_some_and(SimMemberDataDir::is_damaged)
    }

    /// Recovers the member's state from its disk, and starts its replica.
    pub fn start(&mut self, now_ms: u64, options: &ServerSimOptions) -> Result<(), String> {
        let (planted_bug, settings) = (options.planted_bug, self.draw_settings(options));
        if planted_bug == Some(ServerSimBug::ZxidReused) {
            self.discard_last_epoch()?;
        }
        let (log, mut recovered) = self.disk.recover(&self.config)?;
        let rebuilt = self.machine.image.as_ref().and_then(|image| image.rebuild(&log));
        // If the log does not continue the snapshot image, a crash has undone its installation, so discard it.
        self.machine.image.take_if(|_| rebuilt.is_none());
        let (mut tree, mut sessions) = rebuilt.unwrap_or_else(|| replay_log(&log, planted_bug));
        if let Some(storage) = &mut self.machine.storage {
            if let Some(storage_error) = self.machine.storage_error.take() {
                return Err(storage_error);
            }
            let (state, zab_state) = storage.start(&self.config)?;
            storage.check_recovered(&state, &log)?;
            self.disk.set_epochs(zab_state.epochs.accepted(), zab_state.epochs.current());
            (tree, sessions, recovered) = (state.tree, state.sessions, zab_state);
            recovered.log.assume_committed(self.disk.recorded_committed());
        }
        self.machine.started_ms = now_ms;
        let sink = SimReplicaOutbox::default();
        self.config.next_ensemble = last_config(&log);
        let shared = Arc::new(SharedReplicaState::new(tree, sessions, Box::new(sink.clone())));
        // Some restarts have no secret, which makes the ensemble use ZooKeeper's session passwords. This tests
        // switching between the two kinds of password under faults.
        let has_secret = planted_bug.is_some() || self.incarnation % 4 != 3;
        let mut config = ReplicaConfig {
            session_secret: has_secret.then(|| format!("{} {now_ms}", self.id).into()),
            work_per_iteration: self.machine.work_per_iteration,
            local_sessions_enabled: self.machine.has_local_sessions,
            local_sessions_upgrading_enabled: self.machine.has_local_sessions,
            standalone_enabled: !options.has_unusual_quorums,
            ..config(u8::try_from(self.id).unwrap_or(u8::MAX))
        };
        if options.is_extended {
            config.extended_types_enabled = true;
            config.read_only_mode_enabled = true;
            config.container_check_interval_ms = TICK_MS;
            // Deletions are 30 ms apart, so that clients can write to a znode between the scan and its deletion.
            config.container_max_per_minute = 2_000;
        }
        if let Some(mut settings) = settings {
            settings.vary_replica(&mut config);
            // The checks expect a corrupt tree to be detected, and a single voter to serve clients.
            config.digest_enabled |= options.corrupts_tree;
            config.leader_serves |= options.has_unusual_quorums;
            // The check of persistent watches expects a session's ephemeral znodes to be deleted in path order, which
            // holds only if the transaction lists them.
            config.close_session_txn_enabled |= options.is_extended;
        }
        let now = self.time(now_ms);
        let replica = Replica::new_member(config, self.config.clone(), recovered, Arc::clone(&shared), now);
        self.running = Some(SimMemberVolatileState {
            replica: replica.map_err(|error| error.to_string())?,
            shared,
            sink,
            log,
            verified: 0,
            received_snapshots: BTreeMap::new(),
            pending_rebuilds: BTreeMap::new(),
            connections: BTreeMap::new(),
            touched: BTreeMap::new(),
            role: ZabRole::Looking,
            is_read_only: false,
        });
        Ok(())
    }

    fn discard_last_epoch(&mut self) -> Result<(), String> {
        let (log, _) = self.disk.recover(&self.config)?;
        let epoch = last_zxid_of(&log).epoch();
        let to = last_zxid_of(&log[..log.partition_point(|(zxid, _)| zxid.epoch() < epoch)]);
        let writes = [
            ZabDiskWrite::Truncate { to },
            ZabDiskWrite::CurrentEpoch(to.epoch()),
            ZabDiskWrite::AcceptedEpoch(to.epoch()),
        ];
        for write in writes {
            self.disk.write(DiskWriteSeq::MAX, Some(write), Vec::new());
        }
        self.disk.sync(DiskWriteSeq::MAX);
        Ok(())
    }

    /// Applies a crash to the disk. The first `kept` unsynced writes survive. With real storage, the recovered files
    /// determine the survivors instead.
    pub fn crash(&mut self, kept: usize) {
        if let Some(storage) = &mut self.machine.storage {
            let shared = self.running.as_ref().map(|running| running.shared.as_ref());
            let writes = self.disk.unsynced_writes(DiskWriteSeq::MAX);
            let outcome = storage.crash(&writes, shared, self.machine.next_damage.take());
            let is_explained = outcome.and_then(|outcome| match outcome {
                CrashRecoveryOutcome::Lost(reason) if !storage.is_damaged() && !self.disk.may_be_marked_lost() => {
                    Err(format!("recovery reports a loss although no file was damaged: {reason}"))
                }
                CrashRecoveryOutcome::Lost(_) | CrashRecoveryOutcome::Wiped => {
                    self.disk.forget(outcome != CrashRecoveryOutcome::Wiped);
                    Ok(())
                }
                CrashRecoveryOutcome::Recovered(found) => self.disk.crash_to(found).then_some(()).ok_or_else(|| {
                    format!("recovery found {found:?}, which matches no prefix of the unsynced writes {writes:?}")
                }),
            });
            self.machine.storage_error = is_explained.err();
        } else {
            self.disk.crash(kept);
        }
    }

    /// Makes all writes up to and including `through` durable. Returns false if the member must stop, because it
    /// found damaged files or the disk failed. The latter happens only if `may_fail` is true.
    pub fn sync(&mut self, through: DiskWriteSeq, may_fail: bool) -> Result<bool, String> {
        let (Some(storage), Some(running)) = (&mut self.machine.storage, &self.running) else {
            self.disk.sync(through);
            return Ok(true);
        };
        let writes = self.disk.unsynced_writes(through);
        let may_snapshot = running.pending_rebuilds.is_empty()
            && running.replica.peer().epochs().has_history()
            && running.shared.tree_status() != TreeIntegrityStatus::Fuzzy;
        if !storage.sync(&writes, &running.shared, may_snapshot, may_fail)? {
            return Ok(false);
        }
        self.disk.sync(through);
        // After a truncation or snapshot installation, a member reloads its state from the files.
        if writes.iter().any(|(write, _)| replaces_history(write)) {
            return storage.check(&self.disk.durable_txns());
        }
        Ok(true)
    }

    /// Applies a write to the in-memory log, and queues it for the disk.
    pub fn persist(&mut self, seq: DiskWriteSeq, write: ZabDiskWrite) {
        let Some(running) = &mut self.running else { return };
        let mut installed = Vec::new();
        match &write {
            ZabDiskWrite::Append { zxid, payload } => running.log.push((*zxid, payload.clone())),
            ZabDiskWrite::Truncate { to } => running.log.retain(|(zxid, _)| zxid <= to),
            ZabDiskWrite::InstallSnapshot { link, .. } => {
                installed = running.received_snapshots.remove(link).unwrap_or_default();
                running.log.clone_from(&installed);
            }
            ZabDiskWrite::AcceptedEpoch(_) | ZabDiskWrite::CurrentEpoch(_) | ZabDiskWrite::HistoryLost { .. } => {}
        }
        self.disk.write(seq, Some(write), installed);
    }
}

impl SimMemberVolatileState {
    /// Returns the transactions that have been applied to the tree.
    pub fn applied(&self) -> &[SimEncodedTxn] {
        let last = self.shared.tree().last_zxid();
        &self.log[..self.log.partition_point(|(zxid, _)| *zxid <= last)]
    }
}

fn config(server_id: u8) -> ReplicaConfig {
    ReplicaConfig {
        tick_ms: TICK_MS,
        min_session_timeout_ms: 200,
        // Before a leader admits a member that supports only ZooKeeper's session passwords, it waits up to this long
        // for clients to reconnect and get new passwords. Keep the wait short, so that the member can sync before the
        // run ends. No client asks for a longer timeout.
        max_session_timeout_ms: 3_000,
        extended_types_enabled: false,
        enforce_quota: false,
        reconfig_enabled: true,
        auth: AuthConfig { skip_acl: true, ..AuthConfig::default() },
        ..ReplicaConfig::new(server_id)
    }
}
