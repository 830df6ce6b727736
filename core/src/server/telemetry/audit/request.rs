//! Request details that are kept until the reply arrives, and their conversion to audit records. Reads are not audited.

use bytes::Bytes;

use super::record::{AuditOutcome, AuditRecord, sanitize};
use crate::state::tree::CONFIG_PATH;
use crate::wire::jute::{Decode, JuteReader};
use crate::wire::proto::{
    CreateRequest, CreateTtlRequest, MultiOp, MultiRequest, MultiResponse, MultiResult, ReplyHeader, SetAclRequest,
};
use crate::wire::{Acl, CreateMode, ErrorCode, OpCode};

/// The auditable changes in one client request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AuditedRequest {
    Single(AuditedChange),
    /// A `multi` request, with one entry per operation. Operations that change nothing are `None`.
    Multi(Vec<Option<AuditedChange>>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AuditedChange {
    operation: &'static str,
    path: String,
    kind: Option<&'static str>,
    acl: Option<String>,
}

impl AuditedRequest {
    /// Extracts the changes from a request. Returns `None` if it is not a znode write or cannot be decoded.
    pub(crate) fn parse(op: OpCode, body: &Bytes) -> Option<Self> {
        Some(AuditedRequest::Single(match op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer => {
                let request = CreateRequest::from_bytes(body).ok()?;
                created(&request.path, request.flags)
            }
            OpCode::CreateTtl => {
                let request = CreateTtlRequest::from_bytes(body).ok()?;
                created(&request.path, request.flags)
            }
            OpCode::Delete => AuditedChange::new("delete", &decode_path(body)?),
            OpCode::CreateIfNotExists => created_if_missing(&CreateRequest::from_bytes(body).ok()?),
            OpCode::RemoveRecursive => AuditedChange::new("removeRecursive", &decode_path(body)?),
            OpCode::SetData => AuditedChange::new("setData", &decode_path(body)?),
            OpCode::SetAcl => {
                let request = SetAclRequest::from_bytes(body).ok()?;
                AuditedChange { acl: Some(format_acl(&request.acl)), ..AuditedChange::new("setAcl", &request.path) }
            }
            OpCode::Reconfig => AuditedChange::new("reconfig", CONFIG_PATH),
            OpCode::Multi => {
                let ops = MultiRequest::from_bytes(body).ok()?.ops;
                return Some(AuditedRequest::Multi(ops.iter().map(change_of).collect()));
            }
            _ => return None,
        }))
    }

    /// Returns the audit records for this request given its `reply`. `new_record` builds a record with the caller's
    /// identity.
    pub(crate) fn answered(
        &self,
        reply: &Bytes,
        new_record: impl Fn(&'static str, AuditOutcome) -> AuditRecord,
    ) -> Vec<AuditRecord> {
        let mut reader = JuteReader::new(reply);
        let Ok(header) = ReplyHeader::decode(&mut reader) else { return self.unanswered(new_record) };
        let refused = |code| vec![self.refused(code, &new_record)];
        match (ErrorCode::from_i32(header.err), self) {
            (ErrorCode::Ok, AuditedRequest::Single(change)) => {
                // Take the path from the reply, because the request lacks the suffix of a sequential znode.
                let path = if change.operation == "create" { reader.str().ok().flatten() } else { None };
                let path = path.as_deref().unwrap_or(&change.path);
                vec![change.record(path, new_record(change.operation, AuditOutcome::Success))]
            }
            (ErrorCode::Ok, AuditedRequest::Multi(changes)) => {
                let Ok(response) = MultiResponse::decode(&mut reader) else { return self.unanswered(new_record) };
                multi_records(changes, &response.results, new_record)
            }
            (code, _) => refused(code),
        }
    }

    /// Returns the audit records for a request that never got a reply.
    pub(crate) fn unanswered(
        &self,
        new_record: impl Fn(&'static str, AuditOutcome) -> AuditRecord,
    ) -> Vec<AuditRecord> {
        let changes = match self {
            AuditedRequest::Single(change) => vec![change],
            AuditedRequest::Multi(changes) => changes.iter().flatten().collect(),
        };
        changes
            .into_iter()
            .map(|change| change.record(&change.path, new_record(change.operation, AuditOutcome::Invoked)))
            .collect()
    }

    /// Returns the audit record for a request that was rejected as a whole.
    pub(crate) fn refused(
        &self,
        code: ErrorCode,
        new_record: impl Fn(&'static str, AuditOutcome) -> AuditRecord,
    ) -> AuditRecord {
        match self {
            AuditedRequest::Single(change) => {
                change.record(&change.path, new_record(change.operation, AuditOutcome::Failure(code)))
            }
            AuditedRequest::Multi(_) => new_record("multiOperation", AuditOutcome::Failure(code)),
        }
    }
}

/// Returns one record per change of a successful `multi`, or a single failure record if any operation failed.
fn multi_records(
    changes: &[Option<AuditedChange>],
    results: &[MultiResult],
    new_record: impl Fn(&'static str, AuditOutcome) -> AuditRecord,
) -> Vec<AuditRecord> {
    let failed = results.iter().zip(changes).find_map(|(result, change)| match result {
        MultiResult::Error { err } if *err != 0 => Some((ErrorCode::from_i32(*err), change)),
        _ => None,
    });
    if let Some((code, change)) = failed {
        let record = new_record("multiOperation", AuditOutcome::Failure(code));
        return vec![change.as_ref().map_or_else(|| record.clone(), |change| record.clone().znode(&change.path))];
    }
    let done = results.iter().zip(changes).filter_map(|(result, change)| Some((result, change.as_ref()?)));
    done.map(|(result, change)| {
        let path = if let MultiResult::Created { path, .. } = result { path } else { &change.path };
        change.record(path, new_record(change.operation, AuditOutcome::Success))
    })
    .collect()
}

impl AuditedChange {
    fn new(operation: &'static str, path: &str) -> Self {
        AuditedChange { operation, path: sanitize(path), kind: None, acl: None }
    }

    fn record(&self, path: &str, record: AuditRecord) -> AuditRecord {
        AuditRecord { znode_type: self.kind, acl: self.acl.clone(), ..record.znode(path) }
    }
}

fn change_of(op: &MultiOp) -> Option<AuditedChange> {
    Some(match op {
        MultiOp::Create(OpCode::CreateIfNotExists, request) => created_if_missing(request),
        MultiOp::Create(_, request) => created(&request.path, request.flags),
        MultiOp::CreateTtl(request) => created(&request.path, request.flags),
        MultiOp::Delete(request) => AuditedChange::new("delete", &request.path),
        MultiOp::SetData(request) => AuditedChange::new("setData", &request.path),
        MultiOp::RemoveRecursive(request) => AuditedChange::new("removeRecursive", &request.path),
        MultiOp::Check(_) | MultiOp::CheckNotExists(_) | MultiOp::GetData(_) | MultiOp::GetChildren(_) => return None,
    })
}

fn created(path: &str, flags: i32) -> AuditedChange {
    AuditedChange { kind: kind(flags), ..AuditedChange::new("create", path) }
}

fn created_if_missing(request: &CreateRequest) -> AuditedChange {
    AuditedChange { operation: "createIfNotExists", ..created(&request.path, request.flags) }
}

/// Returns the name that ZooKeeper's audit log uses for a create mode.
fn kind(flags: i32) -> Option<&'static str> {
    CreateMode::from_flags(flags).map(|mode| match mode {
        CreateMode::Persistent => "persistent",
        CreateMode::Ephemeral => "ephemeral",
        CreateMode::PersistentSequential => "persistent_sequential",
        CreateMode::EphemeralSequential => "ephemeral_sequential",
        CreateMode::Container => "container",
        CreateMode::PersistentWithTtl => "persistent_with_ttl",
        CreateMode::PersistentSequentialWithTtl => "persistent_sequential_with_ttl",
    })
}

/// Formats an ACL without credentials. A password can often be brute-forced from a digest hash, and users commonly put
/// a plain `user:password` into `auth` and `digest` entries.
fn format_acl(acl: &[Acl]) -> String {
    let entries = acl.iter().map(|entry| match (entry.id.scheme.as_str(), entry.id.id.split_once(':')) {
        ("world" | "ip" | "sasl" | "x509", _) => entry.to_string(),
        (scheme, Some((user, _))) => Acl::new(entry.perms, scheme, format!("{user}:x")).to_string(),
        (scheme, None) => Acl::new(entry.perms, scheme, if entry.id.id.is_empty() { "" } else { "x" }).to_string(),
    });
    sanitize(&entries.collect::<Vec<_>>().join(","))
}

fn decode_path(body: &Bytes) -> Option<String> {
    Some(JuteReader::new(body).str().ok()??.into_owned())
}
