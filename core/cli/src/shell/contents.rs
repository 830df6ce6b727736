//! A subtree walk that also fetches each znode's data and ACL, with pipelined requests.

use std::collections::VecDeque;

use bytes::Bytes;
use menagerie_core::client::{Call, Client, Error, TreeWalk, VisitedNode};
use menagerie_core::replica::rate_limits::LIMITS_PATH;
use menagerie_core::state::tree::CONFIG_PATH;
use menagerie_core::wire::path::parent;
use menagerie_core::wire::quota::{self, QuotaNodeKind};
use menagerie_core::wire::{Acl, ErrorCode, Stat};

/// Maximum number of znodes whose data and ACL requests are in flight.
const MAX_INFLIGHT: usize = 32;
/// No further znode is prefetched once this many bytes of data are in flight.
const MAX_INFLIGHT_BYTES: usize = 4 * 1024 * 1024;

/// Yields the data and ACL of each znode in a subtree, in the order of a [`TreeWalk`].
///
/// Memory use is that of the walk plus the prefetch window (`MAX_INFLIGHT` and `MAX_INFLIGHT_BYTES`).
pub(super) struct ZnodeContentsWalk {
    client: Client,
    walk: TreeWalk,
    /// Whether to skip the `/zookeeper` subtree, which holds server metadata.
    skips_system: bool,
    inflight: VecDeque<InflightZnodeWalkItem>,
    inflight_bytes: usize,
    is_exhausted: bool,
}

/// One item of a `ZnodeContentsWalk`: a znode, or the path of a znode that the session may not read.
#[derive(Debug)]
pub(super) enum ZnodeWalkItem {
    Znode(ZnodeContents),
    Denied(String),
}

/// A znode with its Stat, data and ACL.
#[derive(Debug)]
pub(super) struct ZnodeContents {
    pub(super) path: String,
    pub(super) stat: Stat,
    /// The data, or `None` if it is null.
    pub(super) data: Option<Bytes>,
    pub(super) acl: Vec<Acl>,
}

impl ZnodeContents {
    /// Returns the size of the data in bytes, which is 0 for null data.
    pub(super) fn data_len(&self) -> usize {
        self.data.as_ref().map_or(0, Bytes::len)
    }
}

struct PendingZnodeRead {
    node: VisitedNode,
    data: Call<(Option<Bytes>, Stat)>,
    acl: Call<(Vec<Acl>, Stat)>,
}

enum InflightZnodeWalkItem {
    Znode(Box<PendingZnodeRead>),
    Denied(String),
}

impl ZnodeContentsWalk {
    /// Starts a walk at `path`, which must exist. `/zookeeper` is skipped unless `path` is inside it.
    pub(super) fn new(client: &Client, path: &str) -> Self {
        let skips_system = !is_system(client, path);
        let (client, walk) = (client.clone(), client.walk(path));
        Self { client, walk, skips_system, inflight: VecDeque::new(), inflight_bytes: 0, is_exhausted: false }
    }

    /// Returns the next znode, or `None` at the end. Descendants that are deleted during the walk are skipped.
    ///
    /// # Errors
    /// `NONODE` if the root does not exist, or any error that aborts the walk, such as a connection loss.
    pub(super) async fn next(&mut self) -> Result<Option<ZnodeWalkItem>, Error> {
        loop {
            self.prefetch().await?;
            let PendingZnodeRead { node, data, acl } = match self.inflight.pop_front() {
                None => return Ok(None),
                Some(InflightZnodeWalkItem::Denied(path)) => return Ok(Some(ZnodeWalkItem::Denied(path))),
                Some(InflightZnodeWalkItem::Znode(fetch)) => *fetch,
            };
            self.inflight_bytes -= node.stat.data_length.max(0) as usize;
            let (data, acl) = (data.await, acl.await);
            match data.and_then(|data| acl.map(|acl| (data, acl))) {
                Ok(((data, stat), (acl, _))) => {
                    return Ok(Some(ZnodeWalkItem::Znode(ZnodeContents { path: node.path, stat, data, acl })));
                }
                Err(error) if error.is_no_node() && node.depth > 0 => {}
                Err(error) if is_denied(&error) => return Ok(Some(ZnodeWalkItem::Denied(node.path))),
                Err(error) => return Err(error),
            }
        }
    }

    async fn prefetch(&mut self) -> Result<(), Error> {
        while !self.is_exhausted
            && self.inflight.len() < MAX_INFLIGHT
            && (self.inflight.is_empty() || self.inflight_bytes < MAX_INFLIGHT_BYTES)
        {
            match self.walk.next().await {
                None => self.is_exhausted = true,
                Some(Ok(node)) if self.skips_system && is_system(&self.client, &node.path) => {}
                Some(Ok(node)) => {
                    self.inflight_bytes += node.stat.data_length.max(0) as usize;
                    let (data, acl) = (self.client.get_nullable_data(&node.path), self.client.get_acl(&node.path));
                    let read = Box::new(PendingZnodeRead { node, data, acl });
                    self.inflight.push_back(InflightZnodeWalkItem::Znode(read));
                }
                Some(Err(error)) => {
                    let path = denied_path(error)?;
                    if !(self.skips_system && is_system(&self.client, &path)) {
                        self.inflight.push_back(InflightZnodeWalkItem::Denied(path));
                    }
                }
            }
        }
        Ok(())
    }
}

/// Returns whether `path`, with the client's chroot applied, is `/zookeeper` or below it.
pub(super) fn is_system(client: &Client, path: &str) -> bool {
    let complete = client.complete_path(path);
    complete.strip_prefix("/zookeeper").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns whether `path` is `/zookeeper/limits` or one of its children. Servers stop enforcing all rate limits once
/// the ACL of that directory has changed.
pub(super) fn is_rate_limit(client: &Client, path: &str) -> bool {
    let complete = client.complete_path(path);
    complete == LIMITS_PATH || parent(&complete) == LIMITS_PATH
}

/// Returns whether the servers write the data of `path` themselves: it is the member list or the usage of a quota.
pub(super) fn is_maintained_by_servers(client: &Client, path: &str) -> bool {
    let complete = client.complete_path(path);
    complete == CONFIG_PATH || matches!(quota::subject(&complete), Some((_, QuotaNodeKind::Stats)))
}

/// Returns whether `acl` has a digest that the server masked as `x` for a session without admin permission.
pub(super) fn has_masked_digest(acl: &[Acl]) -> bool {
    acl.iter().any(Acl::is_masked)
}

/// Returns whether the error is `NOAUTH`.
pub(super) fn is_denied(error: &Error) -> bool {
    error.code() == Some(ErrorCode::NoAuth)
}

/// Returns the next znode of `walk` that the session may read. Adds the number of skipped znodes to `denied`.
pub(super) async fn next_readable(walk: &mut TreeWalk, denied: &mut u64) -> Result<Option<VisitedNode>, Error> {
    loop {
        match walk.next().await {
            Some(Err(error)) => {
                denied_path(error)?;
                *denied += 1;
            }
            node => return node.transpose(),
        }
    }
}

/// Returns the path of a `NOAUTH` error, and passes any other error through.
fn denied_path(error: Error) -> Result<String, Error> {
    match error.path() {
        Some(path) if is_denied(&error) => Ok(path.to_owned()),
        _ => Err(error),
    }
}
