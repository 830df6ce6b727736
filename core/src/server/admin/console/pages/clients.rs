//! Where sessions are connected, and from which address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use maud::{Markup, html};

use super::super::visit::Visit;
use crate::inspect::connections::addresses;
use crate::replica::ConnId;
use crate::server::ServerId;
use crate::server::registry::Handle;

/// How old the other members' lists of connections may be: they are long.
const AGE_MS: u64 = 5000;

pub(super) struct Clients {
    pub(super) here: BTreeMap<i64, (ConnId, Arc<Handle>)>,
    elsewhere: BTreeMap<i64, (ServerId, String)>,
    is_standalone: bool,
}

impl Clients {
    pub(super) fn of(visit: &Visit) -> Self {
        let context = &visit.context;
        let connections = context.registry.by_id().into_iter();
        let here = connections.map(|(conn, handle)| (handle.session.load(Ordering::Relaxed), (conn, handle))).collect();
        let mut elsewhere = BTreeMap::new();
        for (member, answer) in visit.console.members.ask(context, "cons", AGE_MS).iter() {
            let found = addresses(answer.as_deref().unwrap_or_default());
            elsewhere.extend(found.into_iter().map(|(session, address)| (session, (*member, address))));
        }
        Clients { here, elsewhere, is_standalone: !context.config.is_distributed() }
    }

    pub(super) fn address(&self, session: i64) -> Option<String> {
        let here = self.here.get(&session).map(|(_, handle)| handle.remote.to_string());
        here.or_else(|| self.elsewhere.get(&session).map(|(_, address)| address.clone()))
    }

    /// All that is known of where a session's client is.
    pub(super) fn origin(&self, session: i64) -> Markup {
        html! {
            @if let Some((_, handle)) = self.here.get(&session) {
                span.id { (handle.remote) }
            } @else if let Some((member, address)) = self.elsewhere.get(&session) {
                span.id { (address) } " " small.time { "at member " (member) }
            } @else if self.is_standalone {
                span.badge.warn { "disconnected" }
            } @else {
                // A session's id begins with the member that opened it.
                small title="Other members tell addresses when cons is in their 4lw.commands.whitelist" {
                    "not here; opened at member " (session as u64 >> 56)
                }
            }
        }
    }
}
