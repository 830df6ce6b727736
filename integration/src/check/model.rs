//! A sequential model of ZooKeeper's data tree, built on plain maps and independent of the server's implementation.

use std::collections::BTreeMap;

use bytes::Bytes;
use menagerie_core::wire::txn::{CreateTxn, Txn};
use menagerie_core::wire::{CreateMode, ErrorCode, WatchEventType, Zxid};

use super::history::{ModelRequest, ModelResponse, ModelStat};

#[derive(Clone, Debug, Default)]
struct ModelNode {
    data: Bytes,
    stat: ModelStat,
    /// The number of children ever created, which is the next sequence number.
    next_sequence: i32,
}

/// A path and the type of watch event that its change triggers.
pub type ModelWatchTrigger = (String, WatchEventType);

/// The state of the tree after a prefix of the transactions.
#[derive(Clone, Debug)]
pub struct TreeModel {
    nodes: BTreeMap<String, ModelNode>,
    changes: Vec<ModelWatchTrigger>,
}

impl Default for TreeModel {
    fn default() -> Self {
        let root = (String::new(), ModelNode::default());
        TreeModel { nodes: BTreeMap::from([root]), changes: Vec::new() }
    }
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

fn key(path: &str) -> &str {
    if path == "/" { "" } else { path }
}

impl TreeModel {
    /// Returns the changes since the last call, in order.
    pub fn take_changes(&mut self) -> Vec<ModelWatchTrigger> {
        std::mem::take(&mut self.changes)
    }

    /// Returns the paths of the ephemeral znodes that `session` owns.
    pub fn owned_by(&self, session: i64) -> Vec<String> {
        let owned = self.nodes.iter().filter(|(_, node)| session != 0 && node.stat.owner == session);
        owned.map(|(path, _)| path.clone()).collect()
    }

    /// Applies a write of `session` as transaction `zxid`, and returns the expected response.
    pub fn write(&mut self, zxid: Zxid, session: i64, request: &ModelRequest) -> ModelResponse {
        if let ModelRequest::Multi(requests) = request {
            return self.multi(zxid, session, requests);
        }
        self.apply_op(zxid, session, request).unwrap_or_else(ModelResponse::Error)
    }

    fn multi(&mut self, zxid: Zxid, session: i64, requests: &[ModelRequest]) -> ModelResponse {
        let before = self.clone();
        let mut responses = Vec::new();
        for request in requests {
            match self.apply_op(zxid, session, request) {
                Ok(response) => responses.push(response),
                Err(code) => {
                    *self = before;
                    let err = |at: usize| match at.cmp(&responses.len()) {
                        std::cmp::Ordering::Less => ErrorCode::Ok,
                        std::cmp::Ordering::Equal => code,
                        std::cmp::Ordering::Greater => ErrorCode::RuntimeInconsistency,
                    };
                    return ModelResponse::Multi((0..requests.len()).map(|at| ModelResponse::Error(err(at))).collect());
                }
            }
        }
        ModelResponse::Multi(responses)
    }

    fn apply_op(&mut self, zxid: Zxid, session: i64, request: &ModelRequest) -> Result<ModelResponse, ErrorCode> {
        match request {
            ModelRequest::Create { path, data, mode } => {
                let parent_node = self.nodes.get(parent(path)).ok_or(ErrorCode::NoNode)?;
                let is_sequential = matches!(mode, CreateMode::PersistentSequential | CreateMode::EphemeralSequential);
                let path =
                    if is_sequential { format!("{path}{:010}", parent_node.next_sequence) } else { path.clone() };
                if self.nodes.contains_key(&path) {
                    return Err(ErrorCode::NodeExists);
                }
                if parent_node.stat.owner != 0 {
                    return Err(ErrorCode::NoChildrenForEphemerals);
                }
                let ephemeral = matches!(mode, CreateMode::Ephemeral | CreateMode::EphemeralSequential);
                let created = parent_node.next_sequence.wrapping_add(1);
                let stat = self.create(zxid, &path, data, if ephemeral { session } else { 0 }, created);
                Ok(ModelResponse::Created { path, stat })
            }
            ModelRequest::SetData { path, data, version } => {
                self.check_version(path, *version)?;
                Ok(ModelResponse::Stat(self.set(zxid, path, data)))
            }
            ModelRequest::Delete { path, version } => {
                if self.check_version(path, *version)?.stat.children > 0 {
                    return Err(ErrorCode::NotEmpty);
                }
                self.delete(zxid, path);
                Ok(ModelResponse::Done)
            }
            ModelRequest::Check { path, version } => self.check_version(path, *version).map(|_| ModelResponse::Done),
            ModelRequest::Close => {
                self.close(zxid, session);
                Ok(ModelResponse::Done)
            }
            _ => Err(ErrorCode::Unimplemented),
        }
    }

    fn check_version(&self, path: &str, version: i32) -> Result<&ModelNode, ErrorCode> {
        let node = self.nodes.get(key(path)).ok_or(ErrorCode::NoNode)?;
        if version == -1 || version == node.stat.version { Ok(node) } else { Err(ErrorCode::BadVersion) }
    }

    fn create(&mut self, zxid: Zxid, path: &str, data: &Bytes, owner: i64, created: i32) -> ModelStat {
        let stat = ModelStat { czxid: zxid, mzxid: zxid, pzxid: zxid, owner, ..ModelStat::default() };
        let parent_path = parent(path);
        if let Some(parent) = self.nodes.get_mut(parent_path) {
            parent.next_sequence = created;
            parent.stat.children += 1;
            parent.stat.pzxid = zxid;
        }
        self.nodes.insert(path.to_owned(), ModelNode { data: data.clone(), stat: stat.clone(), next_sequence: 0 });
        self.record_change(path, WatchEventType::NodeCreated);
        self.record_change(parent_path, WatchEventType::NodeChildrenChanged);
        stat
    }

    fn set(&mut self, zxid: Zxid, path: &str, data: &Bytes) -> ModelStat {
        let Some(node) = self.nodes.get_mut(key(path)) else { return ModelStat::default() };
        node.data = data.clone();
        node.stat.version = node.stat.version.wrapping_add(1);
        node.stat.mzxid = zxid;
        let stat = node.stat.clone();
        self.record_change(path, WatchEventType::NodeDataChanged);
        stat
    }

    fn delete(&mut self, zxid: Zxid, path: &str) {
        if self.nodes.remove(path).is_none() {
            return;
        }
        let parent_path = parent(path);
        if let Some(parent) = self.nodes.get_mut(parent_path) {
            parent.stat.children -= 1;
            parent.stat.pzxid = zxid;
        }
        self.record_change(path, WatchEventType::NodeDeleted);
        self.record_change(parent_path, WatchEventType::NodeChildrenChanged);
    }

    fn record_change(&mut self, path: &str, kind: WatchEventType) {
        let path = if path.is_empty() { "/" } else { path };
        self.changes.push((path.to_owned(), kind));
    }

    /// Closes a session and deletes its ephemeral znodes.
    pub fn close(&mut self, zxid: Zxid, session: i64) {
        for path in self.owned_by(session) {
            self.delete(zxid, &path);
        }
    }

    /// Applies a transaction whose request is not in any client's log.
    pub fn apply(&mut self, zxid: Zxid, session: i64, txn: &Txn) {
        let data_of = |data: &Option<Bytes>| data.clone().unwrap_or_default();
        match txn {
            Txn::Create(_, create) | Txn::CreateContainer(create) | Txn::CreateTtl(create, _) => {
                let CreateTxn { path, data, ephemeral, parent_cversion, .. } = create;
                self.create(zxid, path, &data_of(data), if *ephemeral { session } else { 0 }, *parent_cversion);
            }
            Txn::Delete { path } | Txn::DeleteContainer { path } => self.delete(zxid, path),
            Txn::SetData { path, data, .. } => {
                self.set(zxid, path, &data_of(data));
            }
            Txn::Multi(txns) if !txns.iter().any(|txn| matches!(txn, Txn::Error { .. })) => {
                for txn in txns {
                    self.apply(zxid, session, txn);
                }
            }
            _ => {}
        }
    }

    /// Returns the expected response to a read in the current state.
    pub fn read(&self, request: &ModelRequest) -> ModelResponse {
        match request {
            ModelRequest::GetData { path, .. } => {
                self.read_node(path, |node| ModelResponse::Data { data: node.data.clone(), stat: node.stat.clone() })
            }
            ModelRequest::Exists { path, .. } => self.read_node(path, |node| ModelResponse::Stat(node.stat.clone())),
            ModelRequest::GetChildren { path, .. } => {
                self.read_node(path, |_| ModelResponse::Children(self.children(key(path))))
            }
            ModelRequest::SetWatches { since, data, exist, child } => self.restore_watches(*since, data, exist, child),
            _ => ModelResponse::Done,
        }
    }

    fn read_node(&self, path: &str, response: impl FnOnce(&ModelNode) -> ModelResponse) -> ModelResponse {
        self.nodes.get(key(path)).map_or(ModelResponse::Error(ErrorCode::NoNode), response)
    }

    fn children(&self, path: &str) -> Vec<String> {
        let start = format!("{path}/");
        let below = self.nodes.range(start.clone()..).take_while(|(name, _)| name.starts_with(&start));
        let names = below.filter_map(|(name, _)| name.get(start.len()..)).filter(|name| !name.contains('/'));
        names.map(str::to_owned).collect()
    }

    fn restore_watches(&self, since: Zxid, data: &[String], exist: &[String], child: &[String]) -> ModelResponse {
        let mut events = Vec::new();
        let mut fire = |kind, path: &String| events.push((kind, path.clone()));
        for path in data {
            match self.nodes.get(key(path)) {
                None => fire(WatchEventType::NodeDeleted, path),
                Some(node) if node.stat.mzxid > since => fire(WatchEventType::NodeDataChanged, path),
                Some(_) => {}
            }
        }
        for path in exist.iter().filter(|path| self.nodes.contains_key(key(path))) {
            fire(WatchEventType::NodeCreated, path);
        }
        for path in child {
            match self.nodes.get(key(path)) {
                None => fire(WatchEventType::NodeDeleted, path),
                Some(node) if node.stat.pzxid > since => fire(WatchEventType::NodeChildrenChanged, path),
                Some(_) => {}
            }
        }
        ModelResponse::WatchesRestored(events)
    }
}
