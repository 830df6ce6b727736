//! Audit records. Record fields have the same names and order as in ZooKeeper.

use std::net::IpAddr;

use tracing::Level;

use super::AuditConfig;
use crate::state::auth;
use crate::wire::{ErrorCode, Id};

/// The `tracing` target of audit records.
pub(super) const TARGET: &str = AuditConfig::TARGET;
/// Client-supplied strings are truncated to this many bytes.
const MAX_FIELD_BYTES: usize = 4096;

/// The outcome of an audited operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuditOutcome {
    Success,
    Failure(ErrorCode),
    /// The operation was started, but this server does not know its outcome.
    Invoked,
}

/// One entry of the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AuditRecord {
    pub(super) session: i64,
    pub(super) user: String,
    pub(super) ip: Option<IpAddr>,
    pub(super) operation: &'static str,
    pub(super) znode: Option<String>,
    pub(super) znode_type: Option<&'static str>,
    pub(super) acl: Option<String>,
    /// The identity that the client authenticated as, or tried to.
    pub(super) identity: Option<String>,
    /// The arguments of an operator action or an admin command.
    pub(super) arguments: Option<String>,
    pub(super) result: AuditOutcome,
}

impl AuditRecord {
    pub(crate) fn new(user: String, operation: &'static str, result: AuditOutcome) -> Self {
        let (znode, znode_type, acl, identity) = (None, None, None, None);
        AuditRecord { session: 0, user, ip: None, operation, znode, znode_type, acl, identity, arguments: None, result }
    }

    /// Creates a record for a client's operation.
    pub(crate) fn for_client(
        session: i64,
        ids: &[Id],
        ip: IpAddr,
        operation: &'static str,
        result: AuditOutcome,
    ) -> Self {
        AuditRecord { session, ip: Some(ip), ..AuditRecord::new(users(ids), operation, result) }
    }

    pub(crate) fn session(self, session: i64) -> Self {
        AuditRecord { session, ..self }
    }

    pub(crate) fn znode(self, path: &str) -> Self {
        AuditRecord { znode: Some(sanitize(path)), ..self }
    }

    /// Sets the identity to `scheme:name`. `name` must not contain a secret.
    pub(crate) fn identity(self, scheme: &str, name: &str) -> Self {
        AuditRecord { identity: Some(sanitize(&format!("{scheme}:{name}"))), ..self }
    }

    /// Sets the arguments of an operator action or an admin command. They must not contain a secret.
    pub(crate) fn arguments(self, arguments: Option<&str>) -> Self {
        AuditRecord { arguments: arguments.map(sanitize), ..self }
    }

    /// Emits the record as a `tracing` event.
    pub(super) fn write(&self) {
        let session = (self.session != 0).then(|| format!("0x{:x}", self.session));
        let ip = self.ip.map(|ip| ip.to_string());
        let (result, error) = match self.result {
            AuditOutcome::Success => ("success", None),
            AuditOutcome::Failure(code) => ("failure", Some(code.name())),
            AuditOutcome::Invoked => ("invoked", None),
        };
        macro_rules! emit {
            ($level:expr) => {
                tracing::event!(
                    target: TARGET,
                    $level,
                    session = session.as_deref(),
                    user = self.user.as_str(),
                    ip = ip.as_deref(),
                    operation = self.operation,
                    znode = self.znode.as_deref(),
                    znode_type = self.znode_type,
                    acl = self.acl.as_deref(),
                    identity = self.identity.as_deref(),
                    arguments = self.arguments.as_deref(),
                    result,
                    error,
                )
            };
        }
        if error.is_some() { emit!(Level::ERROR) } else { emit!(Level::INFO) }
    }
}

/// Joins the caller's user names with commas, with the IP address last.
fn users(ids: &[Id]) -> String {
    let (addresses, names): (Vec<&Id>, Vec<&Id>) = ids.iter().partition(|id| id.scheme == "ip");
    let all = names.into_iter().chain(addresses).map(auth::loggable_name).filter(|name| !name.is_empty());
    sanitize(&all.collect::<Vec<_>>().join(","))
}

/// Truncates `text` and replaces control characters and line separators, so that client input cannot forge a field or
/// a record.
pub(super) fn sanitize(text: &str) -> String {
    let end = text.floor_char_boundary(MAX_FIELD_BYTES);
    let is_unsafe = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
    let mut kept: String = text[..end].chars().map(|c| if is_unsafe(c) { '\u{fffd}' } else { c }).collect();
    if end < text.len() {
        kept.push('…');
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_list_omits_secrets_and_ends_with_the_address() {
        let ids =
            [Id::new("ip", "127.0.0.1"), Id::new("digest", "bob:hash"), Id::new("super", ""), Id::new("sasl", "ann")];
        assert_eq!(users(&ids), "bob,ann,127.0.0.1");
    }

    #[test]
    fn client_input_cannot_forge_fields_or_records() {
        assert_eq!(sanitize("/a\tresult=success\n/b"), "/a\u{fffd}result=success\u{fffd}/b");
        assert_eq!(sanitize(&"é".repeat(MAX_FIELD_BYTES)).len(), MAX_FIELD_BYTES + '…'.len_utf8());
    }
}
