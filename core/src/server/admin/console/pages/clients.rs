//! Maps sessions to the member they are connected to and their client address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use maud::{Html, html};

use crate::replica::ConnId;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::members::{EnsembleConnectionsSample, SessionConnectionSample};
use crate::server::context::registry::ConnectionHandle;

pub(super) struct SessionConnectionLookup {
    pub(super) local: BTreeMap<i64, (ConnId, Arc<ConnectionHandle>)>,
    samples: Arc<EnsembleConnectionsSample>,
    is_standalone: bool,
}

impl SessionConnectionLookup {
    pub(super) fn of(request: &ConsoleRequest) -> Self {
        Self::new(request, false)
    }

    /// Looks up the member and address of each session's client, and its request rate. Unlike [`Self::of`], this may
    /// block for a second to take another sample.
    pub(super) fn with_rates(request: &ConsoleRequest) -> Self {
        Self::new(request, true)
    }

    fn new(request: &ConsoleRequest, needs_rates: bool) -> Self {
        let context = &request.context;
        let samples = request.console.members.sessions(context, needs_rates);
        let connections = context.registry.by_id().into_iter();
        let local =
            connections.map(|(conn, handle)| (handle.session.load(Ordering::Relaxed), (conn, handle))).collect();
        SessionConnectionLookup { local, samples, is_standalone: !context.config.is_distributed() }
    }

    pub(super) fn sample(&self, session: i64) -> Option<&SessionConnectionSample> {
        self.samples.by_session.get(&session)
    }

    pub(super) fn address(&self, session: i64) -> Option<String> {
        let local = self.local.get(&session).map(|(_, handle)| handle.remote.to_string());
        local.or_else(|| self.sample(session).map(|sample| sample.address.clone()))
    }

    /// Renders the address and member of a session's client, as far as they are known.
    pub(super) fn origin(&self, session: i64) -> Html {
        html! {
            @if let Some((_, handle)) = self.local.get(&session) {
                span.id { (handle.remote) }
            } @else if let Some(SessionConnectionSample { remote_member: Some(member), address, .. }) =
                self.sample(session)
            {
                span.id { (address) } " " small.time { "at member " (member) }
            } @else if self.is_standalone {
                span.badge.warn { "disconnected" }
            } @else {
                // The top byte of a session id is the id of the member that created the session.
                small title="ZooKeeper members report client addresses only if cons is in their 4lw.commands.whitelist" {
                    "not connected here; created on member " (session as u64 >> 56)
                }
            }
        }
    }
}
