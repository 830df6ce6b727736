//! Maps sessions to the member they are connected to and their client address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use maud::{Markup, html};

use crate::inspect::connections::addresses;
use crate::replica::ConnId;
use crate::server::ServerId;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::context::registry::ConnectionHandle;

/// Maximum age of the other members' cached `cons` output, which can be large.
const MAX_AGE_MS: u64 = 5000;

pub(super) struct ClientLocations {
    pub(super) local: BTreeMap<i64, (ConnId, Arc<ConnectionHandle>)>,
    remote: BTreeMap<i64, (ServerId, String)>,
    is_standalone: bool,
}

impl ClientLocations {
    pub(super) fn of(request: &ConsoleRequest) -> Self {
        let context = &request.context;
        let connections = context.registry.by_id().into_iter();
        let local =
            connections.map(|(conn, handle)| (handle.session.load(Ordering::Relaxed), (conn, handle))).collect();
        let mut remote = BTreeMap::new();
        for (member, answer) in request.console.members.query(context, "cons", MAX_AGE_MS).iter() {
            let found = addresses(answer.as_deref().unwrap_or_default());
            remote.extend(found.into_iter().map(|(session, address)| (session, (*member, address))));
        }
        ClientLocations { local, remote, is_standalone: !context.config.is_distributed() }
    }

    pub(super) fn address(&self, session: i64) -> Option<String> {
        let local = self.local.get(&session).map(|(_, handle)| handle.remote.to_string());
        local.or_else(|| self.remote.get(&session).map(|(_, address)| address.clone()))
    }

    /// Renders the address and member of a session's client, as far as they are known.
    pub(super) fn origin(&self, session: i64) -> Markup {
        html! {
            @if let Some((_, handle)) = self.local.get(&session) {
                span.id { (handle.remote) }
            } @else if let Some((member, address)) = self.remote.get(&session) {
                span.id { (address) } " " small.time { "at member " (member) }
            } @else if self.is_standalone {
                span.badge.warn { "disconnected" }
            } @else {
                // The top byte of a session id is the id of the member that created the session.
                small title="Other members report client addresses only if cons is in their 4lw.commands.whitelist" {
                    "not connected here; created on member " (session as u64 >> 56)
                }
            }
        }
    }
}
