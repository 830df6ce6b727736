//! One run: advances the simulated ensemble in step with the clients' virtual clock, and carries bytes between them.

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use menagerie_core::client::{Client, ClientBuilder};
use menagerie_core::replica::ConnId;
use menagerie_core::wire::frame;
use menagerie_recipes::testing::SeededRngGuard;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::faults::{SimClientFaultSchedule, SimRequestFault};
use super::options::RecipeSimOptions;
use super::planted::BuggyLockScenario;
use super::transport::{SimClientNetwork, SimClientStreamState};
use crate::scenarios::actor::{FAULTS_OVER, POLL_INTERVAL, RecipeScenarioActor};
use crate::scenarios::check::RecipeHistory;
use crate::scenarios::check::commits::SimCommittedState;
use crate::scenarios::failure::{ScenarioStepResult, require, tolerate};
use crate::scenarios::history::{RecipeHistoryLine, RecipeHistoryRecorder, SESSION_ENDED};
use crate::scenarios::recipes;
use crate::scenarios::scenario::DynRecipeScenario;
use crate::sim::SimViolation;
use crate::sim::service::oracle::violated;
use crate::sim::service::{ServerSimWorld, SimConnectionMessage};

/// How long background cleanup may take after the actors have finished, in milliseconds of virtual time.
const CLEANUP_TIMEOUT_MS: u64 = 15_000;

/// The name under which violations of a scenario's invariants are reported.
const RECIPE_INVARIANT: &str = "a recipe's invariants";

/// The statistics of one run of the recipe simulation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecipeSimReport {
    /// How many transactions were committed.
    pub committed: usize,
    /// How many leaders were established.
    pub epochs: usize,
    /// How many sessions expired.
    pub expired: usize,
    /// The total number of requests and replies that fault injection dropped.
    pub lost_messages: usize,
    /// How many operations succeeded.
    pub done: usize,
    /// A hash of all frames between clients and members, with their times.
    pub trace_hash: u64,
}

/// One run of the recipe simulation, with its virtual clock, in-memory network and history.
struct RecipeSimRun {
    start: Instant,
    network: SimClientNetwork,
    journal: RecipeHistoryRecorder,
    state: RefCell<RecipeSimState>,
}

/// The mutable state of a run.
struct RecipeSimState {
    world: ServerSimWorld,
    faults: SimClientFaultSchedule,
    /// The id of the client stream of each connection.
    conns: BTreeMap<ConnId, u64>,
    /// Messages for clients that are cut off, delivered when they are reachable again.
    delayed: Vec<(ConnId, SimConnectionMessage)>,
    trace_hasher: DefaultHasher,
    faults_are_over: bool,
    /// The sessions that were alive after the previous step.
    sessions: BTreeSet<i64>,
    /// The number of history lines that were copied to the ensemble's trace.
    traced_lines: usize,
}

/// Runs the scenario called `name` with one seed.
///
/// # Errors
/// An invariant was violated.
pub fn run(name: &str, options: &RecipeSimOptions) -> Result<RecipeSimReport, SimViolation> {
    play(name, options).0
}

/// Repeats a run with tracing on, and returns its last events, one per line.
pub fn trace(name: &str, options: &RecipeSimOptions) -> Vec<String> {
    play(name, &RecipeSimOptions { trace: true, ..options.clone() }).1
}

fn play(name: &str, options: &RecipeSimOptions) -> (Result<RecipeSimReport, SimViolation>, Vec<String>) {
    let scenario: Option<Box<dyn DynRecipeScenario>> = match options.planted {
        Some(bug) if name == "lock" && bug.server_bug().is_none() => Some(Box::new(BuggyLockScenario(bug))),
        _ => recipes::all(Some(options.seed)).into_iter().find(|scenario| scenario.name() == name),
    };
    let Some(scenario) = scenario else { return (violated(0, "a known recipe", name.to_owned()), Vec::new()) };
    let seeded_rng = SeededRngGuard::seeded(options.seed);
    let built = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = match built {
        Ok(runtime) => runtime,
        Err(error) => return (violated(0, "a runtime", error.to_string()), Vec::new()),
    };
    let played = runtime.block_on(async {
        let play = RecipeSimRun::new(options, scenario.needs_accurate_clocks());
        let ended = tokio::select! {
            biased;
            violated = play.drive_network() => violated.map(|()| RecipeSimReport::default()),
            ended = play.run_actors(scenario.into(), options) => ended,
        };
        (ended, play.state.into_inner().world.into_trace())
    });
    drop(runtime);
    drop(seeded_rng);
    played
}

impl RecipeSimRun {
    fn new(options: &RecipeSimOptions, has_accurate_clocks: bool) -> Self {
        let mut world = ServerSimWorld::new(options.service(has_accurate_clocks));
        world.schedule_initial_events();
        let faults = SimClientFaultSchedule::new(options.seed, options.actors);
        let (conns, delayed, trace_hasher, sessions) = Default::default();
        let state = RecipeSimState {
            world,
            faults,
            conns,
            delayed,
            trace_hasher,
            faults_are_over: false,
            sessions,
            traced_lines: 0,
        };
        RecipeSimRun {
            start: Instant::now(),
            network: SimClientNetwork::default(),
            journal: RecipeHistoryRecorder::simulated(),
            state: RefCell::new(state),
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn world(&self) -> RefMut<'_, ServerSimWorld> {
        RefMut::map(self.state.borrow_mut(), |state| &mut state.world)
    }

    /// Advances the ensemble and delivers messages. Only returns if an invariant is violated.
    async fn drive_network(&self) -> Result<(), SimViolation> {
        loop {
            let next_ms = self.step(self.now_ms())?;
            tokio::select! {
                biased;
                () = self.network.activity() => {}
                () = tokio::time::sleep_until(self.start + Duration::from_millis(next_ms)) => {}
            }
        }
    }

    /// Processes all events up to `now_ms`, and returns the time of the next scheduled one.
    fn step(&self, now_ms: u64) -> Result<u64, SimViolation> {
        let state = &mut *self.state.borrow_mut();
        let faults_ms = state.world.options.faults_ms;
        if now_ms >= faults_ms && !state.faults_are_over {
            state.world.run_until(faults_ms)?;
            state.world.repair_faults()?;
            state.faults.stop();
            state.faults_are_over = true;
            self.journal.record_fact(FAULTS_OVER, now_ms);
        }
        state.faults.advance(now_ms);
        state.deliver_to_members(&self.network);
        state.world.run_until(now_ms)?;
        state.deliver_to_clients(&self.network);
        let alive = state.world.oracle.sessions();
        if !state.sessions.iter().eq(alive.keys()) {
            for ended in state.sessions.iter().filter(|session| !alive.contains_key(session)) {
                self.journal.record_fact(SESSION_ENDED, ended);
            }
            state.sessions = alive.keys().copied().collect();
        }
        if state.world.options.trace {
            for line in self.journal.simulated_lines(state.traced_lines) {
                state.world.record_trace(&line.to_string());
                state.traced_lines += 1;
            }
        }
        if now_ms >= state.world.ends_ms() {
            let lines = self.journal.simulated_lines(0);
            let last_lines: BTreeMap<&str, &RecipeHistoryLine> =
                lines.iter().map(|line| (line.client.as_str(), line)).collect();
            let last_lines: Vec<String> = last_lines.values().map(ToString::to_string).collect();
            return violated(now_ms, "the run terminates", format!("the last events were {last_lines:?}"));
        }
        let ahead = [state.world.next_ms(), state.faults.next_ms(), (!state.faults_are_over).then_some(faults_ms)];
        Ok(ahead.into_iter().flatten().min().unwrap_or(u64::MAX).clamp(now_ms, state.world.ends_ms()))
    }

    /// Runs the actors to the end and checks the result.
    async fn run_actors(
        &self,
        scenario: Arc<dyn DynRecipeScenario>,
        options: &RecipeSimOptions,
    ) -> Result<RecipeSimReport, SimViolation> {
        let mut tasks = JoinSet::new();
        for number in 0..options.actors {
            let (actor, builder) = self.actor(number, options)?;
            tasks.spawn(run_actor(Arc::clone(&scenario), actor, builder));
        }
        let mut actors = Vec::new();
        while let Some(joined) = tasks.join_next().await {
            actors.push(self.or_violation(require(joined).flatten())?);
        }
        if let Some(actor) = actors.last_mut() {
            self.or_violation(finish(&*scenario, actor).await)?;
        }
        // This drops the stashed handles. The sessions stay open, so that their end cannot hide a leak.
        let clients: Vec<Client> = actors.into_iter().map(|actor| actor.client).collect();
        let history = RecipeHistory { lines: self.journal.simulated_lines(0) };
        let done = self.or_violation(require(scenario.check(&history)))?;
        let may_remain = [scenario.required_paths(options.actors), scenario.lasting_paths()].concat();
        self.eventually(RECIPE_INVARIANT, || {
            let world = self.world();
            let commits = SimCommittedState { log: world.oracle.records(), tree: world.oracle.tree() };
            let checked = commits.check_no_leftovers(&may_remain);
            checked.and_then(|()| scenario.check_commits(&history, &commits)).map_err(|failure| failure.to_string())
        })
        .await?;
        self.eventually("no watch leaks", || self.check_no_watches()).await?;
        for client in clients {
            // The check below reports a session that this fails to close.
            let _ = client.close().await;
        }
        self.eventually("sessions end", || match self.world().oracle.sessions().len() {
            0 => Ok(()),
            left => Err(format!("{left} sessions remain")),
        })
        .await?;
        self.eventually("the ensemble recovers", || {
            self.world().check_recovered().map_err(|broken| broken.to_string())
        })
        .await?;
        let state = self.state.borrow();
        let report = state.world.report()?;
        let (lost_messages, trace_hash) = (state.faults.lost_messages, state.trace_hasher.finish());
        let (committed, epochs, expired) = (report.committed, report.epochs, report.expired);
        Ok(RecipeSimReport { committed, epochs, expired, lost_messages, done, trace_hash })
    }

    fn or_violation<T>(&self, outcome: ScenarioStepResult<T>) -> Result<T, SimViolation> {
        outcome.or_else(|failure| violated(self.now_ms(), RECIPE_INVARIANT, failure.to_string()))
    }

    /// Returns an actor, and the builder of its client.
    fn actor(
        &self,
        number: usize,
        options: &RecipeSimOptions,
    ) -> Result<(RecipeScenarioActor, ClientBuilder), SimViolation> {
        let mut rng = fastrand::Rng::with_seed(options.seed ^ ((number as u64 + 1) << 32));
        let hosts: Vec<String> = (1..=options.voters + options.observers).map(|id| format!("member:{id}")).collect();
        let timeout = Duration::from_millis([1_000, 2_000, 3_000][rng.usize(..3)]);
        let builder = Client::builder().hosts(hosts.join(",")).session_timeout(timeout).seed(rng.u64(..));
        let builder = builder.connector(self.network.connector(number)).dedicated_thread(false);
        let client = builder.clone().connect_lazily();
        let client = client.or_else(|error| violated(0, "a client starts", error.to_string()))?;
        let journal = self.journal.for_client(format!("actor-{number}"));
        Ok((RecipeScenarioActor::new(number, options.actors, client, journal, rng), builder))
    }

    /// Repeats a check until it passes. Reports a violation of `invariant` once [`CLEANUP_TIMEOUT_MS`] has elapsed.
    async fn eventually(
        &self,
        invariant: &'static str,
        check: impl Fn() -> Result<(), String>,
    ) -> Result<(), SimViolation> {
        let end_ms = self.now_ms() + CLEANUP_TIMEOUT_MS;
        loop {
            match check() {
                Ok(()) => return Ok(()),
                Err(detail) if self.now_ms() >= end_ms => return violated(self.now_ms(), invariant, detail),
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    fn check_no_watches(&self) -> Result<(), String> {
        let world = self.world();
        let left: usize =
            world.members.iter().filter_map(|it| it.running.as_ref()).map(|it| it.shared.watches().len()).sum();
        if left == 0 { Ok(()) } else { Err(format!("{left} watches")) }
    }
}

/// Runs an actor through the fault phase and the settle phase.
async fn run_actor(
    scenario: Arc<dyn DynRecipeScenario>,
    mut actor: RecipeScenarioActor,
    builder: ClientBuilder,
) -> ScenarioStepResult<RecipeScenarioActor> {
    let required = scenario.required_paths(actor.actors);
    while tolerate(actor.create_all(&required).await)?.is_none() {
        prepare_step(&mut actor, &builder).await?;
    }
    while !actor.faults_are_over() {
        tolerate(scenario.act_boxed(&actor).await)?;
        prepare_step(&mut actor, &builder).await?;
    }
    actor.is_settling = true;
    while tolerate(scenario.settle_boxed(&actor).await)?.is_none() {
        prepare_step(&mut actor, &builder).await?;
    }
    Ok(actor)
}

async fn finish(scenario: &dyn DynRecipeScenario, actor: &mut RecipeScenarioActor) -> ScenarioStepResult {
    while tolerate(actor.client.sync("/").await)?.is_none() || tolerate(scenario.finish_boxed(actor).await)?.is_none() {
        actor.idle(100).await;
    }
    Ok(())
}

/// Sleeps for a random time, and starts a new client if the last step closed the actor's, as a restart would.
async fn prepare_step(actor: &mut RecipeScenarioActor, builder: &ClientBuilder) -> ScenarioStepResult {
    actor.idle(100).await;
    if actor.client.has_ended() {
        actor.client = require(builder.clone().connect_lazily())?;
    }
    Ok(())
}

impl RecipeSimState {
    /// Delivers new connections, frames and closes to the members, except from clients that are cut off.
    fn deliver_to_members(&mut self, network: &SimClientNetwork) {
        let mut pipes = network.pipes();
        for (id, pipe) in &mut pipes.all {
            if self.faults.is_partitioned(pipe.client) {
                continue;
            }
            let conn = *pipe.conn.get_or_insert_with(|| {
                let conn = self.world.connect_external(pipe.member);
                self.conns.insert(conn, *id);
                conn
            });
            if pipe.to_member.is_empty() && !pipe.dropped {
                pipe.wake();
            }
            self.forward_requests(conn, pipe);
            if pipe.dropped {
                self.conns.remove(&conn);
                self.world.send_to_member(conn, SimConnectionMessage::Closed);
            }
        }
        pipes.all.retain(|_, pipe| !pipe.dropped || self.faults.is_partitioned(pipe.client));
    }

    fn forward_requests(&mut self, conn: ConnId, pipe: &mut SimClientStreamState) {
        while let Ok(Some(frame)) = frame::take(&mut pipe.to_member, usize::MAX) {
            if pipe.closed {
                continue;
            }
            self.hash(conn, true, &frame);
            let fault = self.faults.next_request_fault();
            if fault == SimRequestFault::RequestLost {
                self.world.record_trace(&("cut before", conn));
                self.world.send_to_member(conn, SimConnectionMessage::Closed);
                pipe.close();
                continue;
            }
            pipe.loses_reply |= fault == SimRequestFault::ReplyLost;
            self.world.send_to_member(conn, SimConnectionMessage::Frame(frame));
        }
    }

    /// Delivers the members' output to the clients, and holds it back for clients that are cut off.
    fn deliver_to_clients(&mut self, network: &SimClientNetwork) {
        let mut pipes = network.pipes();
        let mut messages = std::mem::take(&mut self.delayed);
        messages.append(&mut self.world.take_external());
        for (conn, message) in messages {
            let Some(pipe) = self.conns.get(&conn).and_then(|id| pipes.all.get_mut(id)) else { continue };
            if self.faults.is_partitioned(pipe.client) {
                self.delayed.push((conn, message));
                continue;
            }
            let SimConnectionMessage::Frame(frame) = message else {
                pipe.close();
                continue;
            };
            if pipe.closed {
                continue;
            }
            if pipe.loses_reply {
                self.world.record_trace(&("reply lost", conn));
                self.world.send_to_member(conn, SimConnectionMessage::Closed);
                pipe.close();
                continue;
            }
            self.hash(conn, false, &frame);
            pipe.to_client.put_u32(u32::try_from(frame.len()).unwrap_or(u32::MAX));
            pipe.to_client.extend_from_slice(&frame);
            pipe.wake();
        }
    }

    fn hash(&mut self, conn: ConnId, is_to_member: bool, frame: &Bytes) {
        (self.world.now_ms, conn, is_to_member, frame).hash(&mut self.trace_hasher);
    }
}
