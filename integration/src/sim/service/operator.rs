//! The reconfiguration workload: a simulated operator sends random `reconfig` requests through any member.

use menagerie_core::replica::{ConnId, ReplicaClientRequest, ReplicaInput};
use menagerie_core::wire::OpCode;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::proto::{ConnectRequest, ConnectResponse, ReconfigRequest};
use menagerie_core::zab::ZabRole;

use super::{ServerSimEvent, ServerSimWorld, SimViolation};
use crate::sim::hierarchy::draw_hierarchy;
use crate::sim::network::SimMemberIndex;
use crate::sim::world::SimEvent;

/// Base of the operator's connection ids, far above any id that a client uses.
const CONN_ID_BASE: ConnId = 1 << 40;
/// The operator sends no pings, so its session timeout must exceed the longest pause between two of its requests.
const SESSION_TIMEOUT_MS: i32 = 3_000;

/// A simulated client that acts as the operator: it sends random `reconfig` requests to change the membership.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimReconfigClient {
    connections: u64,
    /// The member that the client is connected to, that member's incarnation, and the connection id.
    connection: Option<(SimMemberIndex, u64, ConnId)>,
    session: Option<i64>,
    xid: i32,
}

impl ServerSimWorld {
    /// Runs one step of the operator. It sends a `reconfig`, or opens a session if it has no usable one.
    pub(super) fn step_operator(&mut self) -> Result<(), SimViolation> {
        if self.options.reconfig_interval_ms == 0 || self.faults_have_ended() {
            return Ok(());
        }
        let pause = self.rng.u64(1..self.options.reconfig_interval_ms * 2);
        self.schedule(pause, SimEvent::Model(ServerSimEvent::OperatorStep));
        let SimReconfigClient { connection, session, .. } = self.model.operator;
        let connection = connection.filter(|(at, incarnation, _)| self.is_current(*at, *incarnation));
        let Some(((at, _, conn), session)) = connection.filter(|(at, ..)| self.is_serving(*at)).zip(session) else {
            return self.connect_operator();
        };
        self.model.operator.xid += 1;
        let (xid, body) = (self.model.operator.xid, self.draw_reconfig().to_bytes());
        let request = ReplicaClientRequest { conn, session, ids: [].into(), xid, op: OpCode::Reconfig, body };
        let touch = ReplicaInput::Touched(vec![(session, self.members[at].time(self.now_ms).monotonic_ms)]);
        self.inputs(at, [touch, ReplicaInput::Request(request)])
    }

    /// Opens a new session on a random member. The previous session is left to expire.
    fn connect_operator(&mut self) -> Result<(), SimViolation> {
        let serving: Vec<_> = (0..self.members.len()).filter(|at| self.is_serving(*at)).collect();
        let Some(at) = self.rng.choice(serving) else { return Ok(()) };
        let operator = &mut self.model.operator;
        operator.connections += 1;
        let conn = CONN_ID_BASE + operator.connections;
        (operator.connection, operator.session) = (Some((at, self.members[at].incarnation, conn)), None);
        let request = ConnectRequest { timeout_ms: SESSION_TIMEOUT_MS, ..ConnectRequest::default() };
        self.input(at, ReplicaInput::Connect { conn, request })
    }

    fn is_serving(&self, at: SimMemberIndex) -> bool {
        let member = &self.members[at];
        !member.is_paused() && member.running.as_ref().is_some_and(|running| running.role != ZabRole::Looking)
    }

    /// Makes the operator reconnect at its next step if `conn` is its connection.
    pub(super) fn operator_disconnected(&mut self, conn: ConnId) {
        self.model.operator.connection.take_if(|(_, _, operator_conn)| *operator_conn == conn);
    }

    /// Records the operator's session id if `conn` is the operator's connection.
    pub(super) fn operator_connected(&mut self, conn: ConnId, response: &ConnectResponse) {
        if self.model.operator.connection.is_some_and(|(_, _, operator_conn)| operator_conn == conn) {
            self.model.operator.session = Some(response.session_id);
        }
    }

    /// Draws a `reconfig` request. Most add or remove one server or change its role, and a quarter replace the whole
    /// membership. With unusual quorums, all replace it, because groups cannot be changed incrementally.
    fn draw_reconfig(&mut self) -> ReconfigRequest {
        if self.options.has_unusual_quorums || self.rng.u8(..4) == 0 {
            return self.draw_full_reconfig();
        }
        let id = self.rng.usize(..self.members.len()) + 1;
        let role = if self.rng.u8(..4) == 0 { "observer" } else { "participant" };
        let joins = self.rng.u8(..3) > 0;
        ReconfigRequest {
            joining: joins.then(|| format!("server.{id}=host{id}:2888:3888:{role};2181")),
            leaving: (!joins).then(|| id.to_string()),
            new_members: None,
            config_version: -1,
        }
    }

    fn draw_full_reconfig(&mut self) -> ReconfigRequest {
        let mut ids: Vec<usize> = (1..=self.members.len()).collect();
        self.rng.shuffle(&mut ids);
        let min_voters = if self.options.has_unusual_quorums { 1 } else { 2 };
        ids.truncate(self.rng.usize(min_voters..=self.members.len().max(2)));
        let mut list: Vec<String> = ids.iter().map(|id| format!("server.{id}=host{id}:2888:3888;2181")).collect();
        if self.options.has_unusual_quorums {
            let mut next: EnsembleConfig = list.join("\n").parse().unwrap_or_default();
            next.hierarchy = draw_hierarchy(&mut self.rng, &next);
            list = next.to_string().lines().map(str::to_owned).collect();
        }
        ReconfigRequest { new_members: Some(list.join(",")), config_version: -1, ..ReconfigRequest::default() }
    }
}
