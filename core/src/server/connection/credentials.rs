//! Who a client says it is: answered at once, ahead of what stands in line, as the reference does. It never decides what an
//! identity may do.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::Connection;
use crate::auth;
use crate::jute::{DecodeError, Reader};
use crate::wire::{ErrorCode, Id, Zxid};

/// How many identities one connection may have, and how many bytes they: each request carries them, and each check compares them.
const IDS_AT_MOST: usize = 64;
const ID_BYTES_AT_MOST: usize = 16 * 1024;

impl Connection {
    /// Takes credentials; refused ones end the connection after their reply.
    pub(super) fn authenticate(&mut self, xid: i32, body: &Bytes) {
        let remote = self.handle.remote.ip().to_string();
        let Ok((scheme, credentials)) = packet(body) else {
            tracing::warn!(remote = %self.handle.remote, "closing a connection that sent credentials of no form");
            self.closing = true;
            return;
        };
        if scheme == "ensemble"
            && let Some(names) = &self.context.auth.ensemble
        {
            let is_right = self.is_of_this_ensemble(names, credentials.as_deref().unwrap_or_default());
            return if is_right { self.answer_header(xid, Zxid::ZERO, ErrorCode::Ok) } else { self.closing = true };
        }
        let proved = auth::authenticate(&self.context.auth, &scheme, credentials.as_deref(), &remote);
        let err = if proved.is_some_and(|proved| self.add_ids(proved)) {
            ErrorCode::Ok
        } else {
            self.context.metrics.auth_failed.add(1);
            tracing::warn!(remote = %self.handle.remote, "closing a connection whose credentials were refused, or are too many");
            self.closing = true;
            ErrorCode::AuthFailed
        };
        let name = if scheme == "digest" { user_of(credentials.as_deref()) } else { String::new() };
        self.audit_login(&scheme, &name, err);
        self.answer_header(xid, Zxid::ZERO, err);
    }

    /// Whether a client is where it wants to be. One that is not gets no answer: it then turns to another server, where a refusal would end it.
    fn is_of_this_ensemble(&self, names: &BTreeSet<String>, wanted: &[u8]) -> bool {
        let metrics = &self.context.metrics;
        if names.is_empty() || wanted.is_empty() {
            metrics.ensemble_unasked.add(1);
            return true;
        }
        let is_right = std::str::from_utf8(wanted).is_ok_and(|wanted| names.contains(wanted));
        if is_right {
            metrics.ensemble_right.add(1);
        } else {
            metrics.ensemble_wrong.add(1);
            let wanted = String::from_utf8_lossy(&wanted[..wanted.len().min(100)]);
            self.audit_login("ensemble", &wanted, ErrorCode::AuthFailed);
            tracing::warn!(remote = %self.handle.remote, %wanted, ?names, "closing a connection of a client that wants another ensemble");
        }
        is_right
    }

    /// The client has proved these identities too. False, and nothing is changed, when it has too many.
    pub(super) fn add_ids(&mut self, proved: Vec<Id>) -> bool {
        let new: Vec<Id> = proved.into_iter().filter(|id| !self.ids.contains(id)).collect();
        let ids = [&self.ids, &new[..]].concat();
        if !may_be(&ids) {
            return false;
        }
        self.ids_bytes = bytes_of(&ids);
        self.ids = ids.into();
        self.handle.set_ids(Arc::clone(&self.ids));
        true
    }

    /// Answers a request of a client without an identity of an enforced scheme, and ends the connection: nothing that was
    /// asked before can have been admitted either.
    pub(super) fn turn_away(&mut self, xid: i32) {
        let schemes = &self.context.auth.enforced_schemes;
        tracing::warn!(remote = %self.handle.remote, ?schemes, "closing a connection without an identity of an enforced scheme: the client must log in, by enforce.auth.schemes or sessionRequireClientSASLAuth");
        self.audit_login(&schemes.join(","), "", ErrorCode::SessionClosedRequireSaslAuth);
        self.answer_header(xid, Zxid::ZERO, ErrorCode::SessionClosedRequireSaslAuth);
        self.closing = true;
    }
}

/// What stands before the password, and nothing where there is no colon: it may be the password then.
fn user_of(credentials: Option<&[u8]>) -> String {
    let text = String::from_utf8_lossy(credentials.unwrap_or_default());
    text.split_once(':').map_or(String::new(), |(user, _)| user.to_owned())
}

fn may_be(ids: &[Id]) -> bool {
    ids.len() <= IDS_AT_MOST && bytes_of(ids) <= ID_BYTES_AT_MOST
}

fn bytes_of(ids: &[Id]) -> usize {
    ids.iter().map(|id| id.id.len()).sum()
}

/// Scheme and proof of an auth packet. A scheme that is null is one that there is not.
fn packet(body: &Bytes) -> Result<(String, Option<Bytes>), DecodeError> {
    let mut reader = Reader::new(body);
    reader.int()?;
    Ok((reader.str()?.unwrap_or_default().into_owned(), reader.buffer()?))
}
