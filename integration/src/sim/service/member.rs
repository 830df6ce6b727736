//! One member of the service simulation: its replica, its clocks, and its crashes and recoveries.

use std::collections::BTreeMap;
use std::sync::Arc;

use menagerie_core::replica::{self, ConnId, Replica, ReplicaConfig, SharedReplicaState, Timestamp};
use menagerie_core::state::auth::AuthConfig;
use menagerie_core::zab::{self, DiskWrite, LinkId, WriteSeq, ZabRole};

use super::ServiceModel;
use super::host::{MessageSink, SimConnection};
use super::options::{ServiceBug, ServiceOptions};
use super::storage::{RealStorage, check_recovered};
use super::txns::{last_config, last_zxid_of, replay_log};
use crate::sim::disk::EncodedTxn;
use crate::sim::world::{self, TICK_MS};

/// Number of transactions that a member keeps in memory for learners. It is small, so that snapshots are common.
const RECENT_LOG_ENTRIES: usize = 12;

/// One member of the service simulation.
pub type ServiceMember = world::SimMember<ServiceModel>;

/// The state of a member that survives a crash, besides its simulated disk.
pub struct SimMachineState {
    /// A mirror of the simulated disk, in runs that use the real storage code.
    storage: Option<RealStorage>,
    /// The inconsistency that the last crash left in the files, if any.
    storage_error: Option<String>,
    /// The virtual time at which the member's monotonic clock started.
    started_ms: u64,
    /// The replica's work budget per iteration. It is usually tiny, so that operations are often interrupted.
    work_per_iteration: u64,
    /// The offset of the member's wall clock, in milliseconds.
    pub wall_offset_ms: i64,
}

/// The volatile state of a running member, which a crash destroys.
pub struct ReplicaProcess {
    /// The replica state machine.
    pub replica: Replica,
    /// The tree, sessions and watches, which the replica shares with the connections.
    pub shared: Arc<SharedReplicaState>,
    /// The replica's messages for its client connections.
    pub sink: MessageSink,
    /// All transactions of the member, including the ones that are not durable yet.
    pub log: Vec<EncodedTxn>,
    /// Length of the prefix of `log` that the oracle has checked.
    pub verified: usize,
    /// Snapshots that have been received and not yet installed.
    pub received_snapshots: BTreeMap<LinkId, Vec<EncodedTxn>>,
    /// Pending state rebuilds: the log to replay, by the sequence number of the write that it reflects.
    pub pending_rebuilds: BTreeMap<WriteSeq, Vec<EncodedTxn>>,
    /// The open client connections.
    pub connections: BTreeMap<ConnId, SimConnection>,
    /// The sessions that were active since the last report to the replica, each with its last activity in monotonic
    /// milliseconds.
    pub touched: BTreeMap<i64, u64>,
    /// The member's current role.
    pub role: ZabRole,
}

impl SimMachineState {
    /// Creates the persistent state of a member that has never run, and completes its Zab configuration.
    pub fn new(id: i64, config: &mut zab::ZabConfig, options: &ServiceOptions) -> Self {
        config.window_entries = RECENT_LOG_ENTRIES;
        config.parse_reconfig = Some(replica::decode_reconfig);
        // Runs with other planted bugs use only the simulated disk, because the real files would contradict it.
        let uses_real_storage =
            options.uses_real_storage && matches!(options.planted_bug, None | Some(ServiceBug::LogNotSynced));
        let storage = || RealStorage::new(options.seed.wrapping_add_signed(id << 32), options.planted_bug.is_none());
        let work_per_iteration = [1, 5, 50, 2_000][options.seed.wrapping_add_signed(id) as usize % 4];
        SimMachineState {
            storage: uses_real_storage.then(storage),
            storage_error: None,
            started_ms: 0,
            work_per_iteration,
            wall_offset_ms: 0,
        }
    }
}

impl ServiceMember {
    /// Returns the member's monotonic and wall clocks at the virtual time `now_ms`.
    pub fn time(&self, now_ms: u64) -> Timestamp {
        let wall_ms = 1_700_000_000_000_i64.saturating_add_unsigned(now_ms).saturating_add(self.machine.wall_offset_ms);
        Timestamp { monotonic_ms: now_ms - self.machine.started_ms, wall_ms }
    }

    /// Converts a time on the member's monotonic clock to virtual time.
    pub fn to_virtual_ms(&self, monotonic_ms: u64) -> u64 {
        monotonic_ms.saturating_add(self.machine.started_ms)
    }

    /// Recovers the member's state from its disk, and starts its replica.
    pub fn start(&mut self, now_ms: u64, planted_bug: Option<ServiceBug>) -> Result<(), String> {
        if planted_bug == Some(ServiceBug::ZxidReused) {
            self.discard_last_epoch()?;
        }
        let (log, mut recovered) = self.disk.recover(RECENT_LOG_ENTRIES)?;
        let (mut tree, mut sessions) = replay_log(&log, planted_bug);
        if let Some(storage) = &mut self.machine.storage {
            if let Some(storage_error) = self.machine.storage_error.take() {
                return Err(storage_error);
            }
            let (state, zab_state) = storage.start(RECENT_LOG_ENTRIES)?;
            check_recovered(&state, &log)?;
            self.disk.set_epochs(zab_state.epochs.accepted(), zab_state.epochs.current());
            (tree, sessions, recovered) = (state.tree, state.sessions, zab_state);
        }
        self.machine.started_ms = now_ms;
        let sink = MessageSink::default();
        self.config.next_ensemble = last_config(&log);
        let shared = Arc::new(SharedReplicaState::new(tree, sessions, Box::new(sink.clone())));
        let config = ReplicaConfig {
            work_per_iteration: self.machine.work_per_iteration,
            ..config(u8::try_from(self.id).unwrap_or(u8::MAX))
        };
        let now = self.time(now_ms);
        let replica = Replica::new_member(config, self.config.clone(), recovered, Arc::clone(&shared), now);
        self.running = Some(ReplicaProcess {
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
        });
        Ok(())
    }

    fn discard_last_epoch(&mut self) -> Result<(), String> {
        let (log, _) = self.disk.recover(RECENT_LOG_ENTRIES)?;
        let epoch = last_zxid_of(&log).epoch();
        let to = last_zxid_of(&log[..log.partition_point(|(zxid, _)| zxid.epoch() < epoch)]);
        let writes =
            [DiskWrite::Truncate { to }, DiskWrite::CurrentEpoch(to.epoch()), DiskWrite::AcceptedEpoch(to.epoch())];
        for write in writes {
            self.disk.write(WriteSeq::MAX, Some(write), Vec::new());
        }
        self.disk.sync(WriteSeq::MAX);
        Ok(())
    }

    /// Applies a crash to the disk. The first `kept` unsynced writes survive. With real storage, the recovered files
    /// determine the survivors instead.
    pub fn crash(&mut self, kept: usize) {
        if let Some(storage) = &mut self.machine.storage {
            let shared = self.running.as_ref().map(|running| running.shared.as_ref());
            let writes = self.disk.unsynced_writes(WriteSeq::MAX);
            let is_explained = storage.crash(&writes, shared).and_then(|found| {
                let is_explained = self.disk.crash_to(found);
                is_explained.then_some(()).ok_or_else(|| {
                    format!("recovery found {found:?}, which matches no prefix of the unsynced writes {writes:?}")
                })
            });
            self.machine.storage_error = is_explained.err();
        } else {
            self.disk.crash(kept);
        }
    }

    /// Makes all writes up to and including `through` durable. Returns false if the disk failed and the member must
    /// stop, which happens only if `may_fail` is true.
    pub fn sync(&mut self, through: WriteSeq, may_fail: bool) -> Result<bool, String> {
        let (Some(storage), Some(running)) = (&mut self.machine.storage, &self.running) else {
            self.disk.sync(through);
            return Ok(true);
        };
        let writes = self.disk.unsynced_writes(through);
        if !storage.sync(&writes, &running.shared, running.pending_rebuilds.is_empty(), may_fail)? {
            return Ok(false);
        }
        self.disk.sync(through);
        // After a truncation or snapshot installation, a member reloads its state from the files.
        if writes
            .iter()
            .any(|(write, _)| matches!(write, DiskWrite::Truncate { .. } | DiskWrite::InstallSnapshot { .. }))
        {
            storage.check(&self.disk.durable_txns())?;
        }
        Ok(true)
    }

    /// Applies a write to the in-memory log, and queues it for the disk.
    pub fn persist(&mut self, seq: WriteSeq, write: DiskWrite) {
        let Some(running) = &mut self.running else { return };
        let mut installed = Vec::new();
        match &write {
            DiskWrite::Append { zxid, payload } => running.log.push((*zxid, payload.clone())),
            DiskWrite::Truncate { to } => running.log.retain(|(zxid, _)| zxid <= to),
            DiskWrite::InstallSnapshot { link, .. } => {
                installed = running.received_snapshots.remove(link).unwrap_or_default();
                running.log.clone_from(&installed);
            }
            DiskWrite::AcceptedEpoch(_) | DiskWrite::CurrentEpoch(_) => {}
        }
        self.disk.write(seq, Some(write), installed);
    }
}

impl ReplicaProcess {
    /// Returns the transactions that have been applied to the tree.
    pub fn applied(&self) -> &[EncodedTxn] {
        let last = self.shared.tree().last_zxid();
        &self.log[..self.log.partition_point(|(zxid, _)| *zxid <= last)]
    }
}

fn config(server_id: u8) -> ReplicaConfig {
    ReplicaConfig {
        tick_ms: TICK_MS,
        min_session_timeout_ms: 200,
        max_session_timeout_ms: 10_000,
        extended_types_enabled: false,
        enforce_quota: false,
        reconfig_enabled: true,
        auth: AuthConfig { skip_acl: true, ..AuthConfig::default() },
        ..ReplicaConfig::new(server_id)
    }
}
