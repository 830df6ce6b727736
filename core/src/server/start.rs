//! From a configuration to a running server: recover, mend, listen, and start the threads.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize};
use std::sync::mpsc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::audit::{self, Audit};
use super::client_ports::ClientPorts;
use super::clock::Clock;
use super::directories::{disk, version_dir};
use super::disk_space::DiskSpace;
use super::disk_writer::{DiskTask, DiskWriter};
use super::event::Event;
use super::event_loop::EventLoop;
use super::history::{HistoryReaders, LogPlace};
use super::mailbox::{self, Inbox, Mailbox};
use super::member_files::MemberFiles;
use super::metrics::{EnsembleMeter, Metrics};
use super::peers::{Own, Peers, ReceivedSnapshots, members_shown};
use super::quorum::{Inputs, MemberSettings, Quorum};
use super::recover::{Recovered, directories, recover, recover_options};
use super::registry::{Registry, Sink};
use super::secure::ClientTls;
use super::snapshotter::Snapshotter;
use super::throttle::{LargeRequests, NewSessions, RequestThrottle};
use super::{Context, DEFAULT_TRACE_MASK, Server, ServerConfig, ServerError, exposure, listener};
use crate::auth::AuthConfig;
use crate::replica::{self, Replica, Shared};
use crate::storage::{self, SnapshotDue, SnapshotPolicy, SnapshotTrigger};
use crate::tree::DataTree;
use crate::wire::HostPort;
use crate::zab;

pub(super) async fn start(mut config: ServerConfig) -> Result<Server, ServerError> {
    config.require_sense()?;
    config.auth.x509 = config.tls.has_clients();
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    // The port is taken before the data is read: two servers on one directory by mistake collide here.
    let (members_say, wanted) = watch::channel(None);
    let ports = ClientPorts::open(&config, wanted)?;
    let (address, secure_address) = (ports.address(), ports.secure_address());
    let of_clients = config.clone();
    let tls = blocking(move || ClientTls::new(&of_clients)).await?;
    super::keytab::check(&config).await?;
    let of_admin = config.clone();
    let serve_http = blocking(move || open_http(&of_admin)).await?;
    let clock = Clock::start();
    let metrics = Arc::new(Metrics::default());
    let member = MemberSettings::from_config(&config);
    let recovering = (config.clone(), member.as_ref().map(|member| member.zab.clone()));
    let recovered = blocking(move || recover(&recovering.0, recovering.1.as_ref())).await?;
    metrics.recovery_time.add(clock.monotonic_ms());
    if recovered.txns_replayed > 0 {
        metrics.recovered_txns.add(recovered.txns_replayed);
    }
    exposure::warn(&config, address.as_ref().map(|address| *address.borrow()), &recovered.tree);
    let (events, event_receiver) = mailbox::open();
    let peers = match &member {
        Some(member) => Some(open_quorum(&config, member, events.clone(), members_say).await?),
        None => None,
    };
    let started = Started { address, secure_address, tls, clock, metrics, events, event_receiver };
    // It may write a snapshot.
    let mut server = blocking(move || assemble(config, member, started, recovered, peers)).await?;
    if server.context.config.is_distributed() {
        tracing::info!(address = %server.address(), "listening for clients, who are served as soon as there is a leader");
    } else {
        tracing::info!(address = %server.address(), "serving clients");
    }
    if let Some(address) = server.secure_address() {
        tracing::info!(%address, "clients that speak TLS connect here");
    }
    server.context.audit.tell_of_server("serverStart", audit::Result::Success, |record| record);
    server.context.tasks.spawn(listener::run(Arc::clone(&server.context), ports));
    server.admin_address = serve_http(&server.context);
    Ok(server)
}

/// Takes the HTTP ports; what it returns begins to serve them, and tells where.
#[cfg(feature = "admin")]
fn open_http(config: &ServerConfig) -> Result<impl FnOnce(&Arc<Context>) -> Option<SocketAddr> + use<>, ServerError> {
    super::admin::Ports::open(config).map(|ports| |context: &Arc<Context>| ports.serve(context))
}

/// The reference, too, runs on without its HTTP library.
#[cfg(not(feature = "admin"))]
#[expect(clippy::unnecessary_wraps, reason = "with the feature it can fail")]
fn open_http(config: &ServerConfig) -> Result<impl FnOnce(&Arc<Context>) -> Option<SocketAddr> + use<>, ServerError> {
    if config.admin.address.or(config.admin.metrics_address).is_some() {
        tracing::warn!("running without the HTTP port: build this program with the feature `admin` to have it");
    }
    Ok(|_: &Arc<Context>| None)
}

/// Does what the runtime's workers must not wait for.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ServerError> + Send + 'static,
) -> Result<T, ServerError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(ServerError::Thread(std::io::Error::other(error))))
}

/// What there is before the state.
struct Started {
    address: Option<watch::Receiver<SocketAddr>>,
    secure_address: Option<SocketAddr>,
    tls: Option<ClientTls>,
    clock: Clock,
    metrics: Arc<Metrics>,
    events: Mailbox,
    event_receiver: Inbox,
}

/// The ports for the other members.
async fn open_quorum(
    config: &ServerConfig,
    member: &MemberSettings,
    events: Mailbox,
    client_port: watch::Sender<Option<HostPort>>,
) -> Result<Peers, ServerError> {
    let snapshots = ReceivedSnapshots::new(version_dir(&config.data_dir), recover_options(config), events.clone());
    let snapshots = Arc::new(snapshots);
    // Who sends to a thread that has ended is stopped itself.
    let arrivals = events.clone();
    let inputs: Inputs = Arc::new(move |arrival| {
        let pass_on = if arrival.is_broadcast() { Mailbox::deliver } else { Mailbox::send };
        let _ = pass_on(&arrivals, Event::Peer(arrival));
    });
    let store = Arc::clone(&snapshots);
    let quorum = Quorum::start(member.sockets.clone(), inputs, store).await?;
    let files = config.config_file.clone().zip(config.server_id).filter(|_| config.reconfig_enabled);
    let files = files.map(|(file, server_id)| MemberFiles::new(file, server_id));
    let quorum = Arc::new(quorum);
    let place = LogPlace {
        snapshot_dir: version_dir(&config.data_dir),
        log_dir: version_dir(&config.data_log_dir),
        max_entry_bytes: config.max_entry_bytes(),
    };
    let readers = HistoryReaders::new(place, events);
    let history = (readers, config.quorum.snapshot_size_factor);
    let own = Own { id: config.server_id, files, client_port };
    Ok(Peers::new(quorum, snapshots, history, own))
}

fn assemble(
    config: ServerConfig,
    member: Option<MemberSettings>,
    started: Started,
    recovered: Recovered,
    peers: Option<Peers>,
) -> Result<Server, ServerError> {
    let Started { address, secure_address, tls, clock, metrics, events, event_receiver } = started;
    let Recovered { tree, sessions, txns_replayed, needs_snapshot, history, locks, store, purge } = recovered;
    let (registry, auth) = (Arc::new(Registry::default()), config.auth.clone());
    let (audit, audit_thread) = open_audit(&config)?;
    let shared = share(&config, tree, sessions, Sink::new(&registry, &auth, &metrics, &audit));
    let replica = make_replica(&config, member.zip(history), &shared, clock.now())?;
    let snapshotter = Arc::new(Snapshotter::new(&config, purge, Arc::clone(&shared), Arc::clone(&metrics)));
    if needs_snapshot {
        snapshotter.write()?;
    }
    storage::remove_initialize_mark(disk().as_ref(), &directories(&config))?;
    snapshotter.purge_regularly();
    let writer = DiskWriter {
        store,
        _locks: locks,
        trigger: snapshot_trigger(&config, txns_replayed, needs_snapshot, &snapshotter),
        space: DiskSpace::new(&config, Arc::clone(&metrics)),
        snapshotter: Arc::clone(&snapshotter),
        slow: Duration::from_millis(config.fsync_warning_threshold_ms.into()),
        clock,
        metrics: Arc::clone(&metrics),
    };
    let ((role, roles), (disk, tasks)) = (watch::channel(replica.role()), mpsc::channel());
    let (quorum, read_only) = (peers.as_ref().map(Peers::quorum), Arc::new(AtomicBool::new(false)));
    let member = EventLoop {
        replica,
        shared: Arc::clone(&shared),
        clock,
        registry: Arc::clone(&registry),
        metrics: Arc::clone(&metrics),
        snapshotter: Arc::clone(&snapshotter),
        peers,
        role,
        disk,
        read_only: Arc::clone(&read_only),
        meter: EnsembleMeter::new(clock.monotonic_ms()),
        resigned: None,
        tasks: Vec::new(),
        to_close: VecDeque::new(),
    };
    let failed = CancellationToken::new();
    let mut threads = start_threads(member, event_receiver, writer, tasks, &events, &failed)?;
    threads.extend(audit_thread);
    let context = Context {
        auth,
        audit,
        shared,
        registry,
        metrics,
        clock,
        events,
        roles,
        read_only,
        outstanding: Arc::new(AtomicUsize::new(0)),
        requests: request_throttle(&config),
        large: Arc::new(LargeRequests::new(&config.throttle)),
        new_sessions: NewSessions::new(config.throttle.new_sessions.clone()),
        trace_mask: AtomicI64::new(DEFAULT_TRACE_MASK),
        stop: CancellationToken::new(),
        tasks: TaskTracker::new(),
        address,
        secure_address,
        tls,
        snapshot_dir: version_dir(&config.data_dir),
        log_dir: version_dir(&config.data_log_dir),
        snapshotter,
        restored: AtomicBool::new(false),
        config,
    };
    Ok(Server { context: Arc::new(context), threads, quorum, failed, admin_address: None })
}

/// The state as connections read it.
fn share(config: &ServerConfig, tree: DataTree, sessions: BTreeMap<i64, i32>, sink: Sink) -> Arc<Shared> {
    let shared = Shared::new(tree, sessions, Box::new(sink));
    if let Some(kb) = config.client_watch_limit_kb {
        shared.watches().set_room(usize::try_from(kb.saturating_mul(1024)).unwrap_or(usize::MAX));
    }
    Arc::new(shared)
}

/// The audit log and its thread, if there is to be one.
fn open_audit(config: &ServerConfig) -> Result<(Audit, Option<std::thread::JoinHandle<()>>), ServerError> {
    if !config.audit.enabled {
        return Ok((Audit::default(), None));
    }
    let (audit, writer) = Audit::open();
    let thread = spawn("menagerie-audit", move || writer.run())?;
    Ok((audit, Some(thread)))
}

/// What clients may have in work at this member.
fn request_throttle(config: &ServerConfig) -> RequestThrottle {
    let members = config.ensemble.as_ref().map_or(1, |ensemble| ensemble.members.len());
    RequestThrottle::new(&config.throttle).among(members)
}

fn make_replica(
    config: &ServerConfig,
    member: Option<(MemberSettings, zab::Recovered)>,
    shared: &Arc<Shared>,
    now: replica::Time,
) -> Result<Replica, ServerError> {
    let settings = replica_config(config, &config.auth);
    let Some((member, history)) = member else { return Ok(Replica::new(settings, Arc::clone(shared), now)) };
    let zab = ensemble_settings(member.zab, config, shared);
    Ok(Replica::member(settings, zab, history, Arc::clone(shared), now)?)
}

/// With `reconfigEnabled` members change by what is in the log, and by what the state shows.
fn ensemble_settings(mut zab: zab::Config, config: &ServerConfig, shared: &Shared) -> zab::Config {
    if config.reconfig_enabled {
        zab.read_members = Some(replica::members_in);
        zab.next_ensemble = members_shown(&shared.tree()).filter(|shown| shown.version > zab.ensemble.version);
    }
    zab
}

/// Says when a snapshot is due. One may be, after many transactions, unless it has just been written.
fn snapshot_trigger(
    config: &ServerConfig,
    replayed: u64,
    is_written: bool,
    snapshotter: &Arc<Snapshotter>,
) -> SnapshotTrigger {
    let mut trigger = SnapshotTrigger::new(snapshot_policy(config), fastrand::u64(..));
    if !is_written && trigger.logged(replayed, 0, 0) == SnapshotDue::RollAndSnapshot {
        snapshotter.start();
    }
    trigger
}

fn snapshot_policy(config: &ServerConfig) -> SnapshotPolicy {
    SnapshotPolicy {
        max_txns: u64::from(config.snap_count),
        max_log_bytes: config.snap_size_limit_kb.map(|kb| kb.saturating_mul(1024)),
        max_file_bytes: config.txn_log_size_limit_kb.map(|kb| kb.saturating_mul(1024)),
    }
}

/// The member's thread, and the disk's. When either ends, also by a panic, `failed` says so: without it nothing is acknowledged.
fn start_threads(
    member: EventLoop,
    event_receiver: Inbox,
    writer: DiskWriter,
    tasks: mpsc::Receiver<Vec<DiskTask>>,
    events: &Mailbox,
    failed: &CancellationToken,
) -> Result<Vec<std::thread::JoinHandle<()>>, ServerError> {
    let (disk_failed, events) = (failed.clone(), events.clone());
    let disk_thread = spawn("menagerie-disk", move || {
        let _failed = disk_failed.drop_guard();
        match writer.run(&tasks, &events) {
            Ok(()) => {}
            Err(error) => tracing::error!(%error, "the disk cannot be written; the server stops"),
        }
    })?;
    let member_ended = failed.clone();
    let member_thread = spawn("menagerie-member", move || {
        let _ended = member_ended.drop_guard();
        super::member::run(member, &event_receiver);
    })?;
    Ok(vec![member_thread, disk_thread])
}

fn replica_config(config: &ServerConfig, auth: &AuthConfig) -> replica::Config {
    replica::Config {
        server_id: config.session_server_id(),
        tick_ms: config.tick_time_ms.into(),
        min_session_timeout_ms: i32::try_from(config.min_session_timeout_ms).unwrap_or(i32::MAX),
        max_session_timeout_ms: i32::try_from(config.max_session_timeout_ms).unwrap_or(i32::MAX),
        digest_enabled: config.digest_enabled,
        close_session_txn_enabled: config.close_session_txn_enabled,
        extended_types_enabled: config.extended_types_enabled,
        enforce_quota: config.enforce_quota,
        reconfig_enabled: config.reconfig_enabled,
        standalone_enabled: config.standalone_enabled,
        multi_address: config.quorum.multi_address,
        leader_serves: config.quorum.leader_serves || !config.is_distributed(),
        read_only_mode_enabled: config.read_only_mode_enabled,
        max_txn_bytes: config.max_txn_bytes(),
        container_check_interval_ms: config.container_check_interval_ms.into(),
        container_max_per_minute: config.container_max_per_minute.into(),
        container_max_never_used_ms: config.container_max_never_used_ms.into(),
        auth: auth.clone(),
        ..replica::Config::new(config.session_server_id())
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<std::thread::JoinHandle<()>, ServerError> {
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map_err(ServerError::Thread)
}
