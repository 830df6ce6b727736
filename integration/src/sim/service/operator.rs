//! The reconfiguration workload: a simulated operator sends random `reconfig` requests to the current leader.

use menagerie_core::replica::{ConnId, ReplicaClientRequest, ReplicaInput};
use menagerie_core::wire::OpCode;
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::proto::{ConnectRequest, ConnectResponse, ReconfigRequest};
use menagerie_core::zab::ZabRole;

use super::{ServerSimEvent, ServerSimWorld, SimViolation};
use crate::sim::network::SimMemberIndex;
use crate::sim::world::SimEvent;

/// Base of the operator's connection ids, far above any id that a client uses.
const CONN_ID_BASE: ConnId = 1 << 40;

/// The state of the simulated operator: its connection (member, incarnation and id), and its session once that is open.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimReconfigClient {
    connections: u64,
    connection: Option<(SimMemberIndex, u64, ConnId)>,
    session: Option<i64>,
    xid: i32,
}

impl ServerSimWorld {
    /// Runs one step of the operator. It sends a `reconfig` to the leader, or opens a session there if it has none.
    pub(super) fn step_operator(&mut self) -> Result<(), SimViolation> {
        if self.options.reconfig_interval_ms == 0 || self.faults_have_ended() {
            return Ok(());
        }
        let pause = self.rng.u64(1..self.options.reconfig_interval_ms * 2);
        self.schedule(pause, SimEvent::Model(ServerSimEvent::OperatorStep));
        let is_active_leader = |at: &SimMemberIndex| {
            let running = self.members[*at].running.as_ref().filter(|_| !self.members[*at].is_paused());
            running.is_some_and(|it| matches!(it.role, ZabRole::Leading { .. }))
        };
        let Some(leader) = (0..self.members.len()).find(is_active_leader) else { return Ok(()) };
        let incarnation = self.members[leader].incarnation;
        match self.model.operator {
            SimReconfigClient { connection: Some((at, conn_incarnation, conn)), session: Some(session), .. }
                if (at, conn_incarnation) == (leader, incarnation) =>
            {
                self.model.operator.xid += 1;
                let (xid, body) = (self.model.operator.xid, self.draw_reconfig().to_bytes());
                let request = ReplicaClientRequest { conn, session, ids: [].into(), xid, op: OpCode::Reconfig, body };
                self.input(leader, ReplicaInput::Request(request))
            }
            _ => {
                self.model.operator.connections += 1;
                let conn = CONN_ID_BASE + self.model.operator.connections;
                (self.model.operator.connection, self.model.operator.session) =
                    (Some((leader, incarnation, conn)), None);
                let request = ConnectRequest { timeout_ms: 1_000, ..ConnectRequest::default() };
                self.input(leader, ReplicaInput::Connect { conn, request })
            }
        }
    }

    /// Records the operator's session id if `conn` is the operator's connection.
    pub(super) fn operator_connected(&mut self, conn: ConnId, response: &ConnectResponse) {
        if self.model.operator.connection.is_some_and(|(_, _, operator_conn)| operator_conn == conn) {
            self.model.operator.session = Some(response.session_id);
        }
    }

    /// Draws a `reconfig` request. Most add or remove one server or change its role, and a quarter replace the whole
    /// membership.
    fn draw_reconfig(&mut self) -> ReconfigRequest {
        if self.rng.u8(..4) == 0 {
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
        ids.truncate(self.rng.usize(2..=self.members.len().max(2)));
        let list: Vec<String> = ids.iter().map(|id| format!("server.{id}=host{id}:2888:3888;2181")).collect();
        ReconfigRequest { new_members: Some(list.join(",")), config_version: -1, ..ReconfigRequest::default() }
    }
}
