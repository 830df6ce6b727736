//! Accounts for every queue item by comparing the clients' observations with the committed transactions.

use std::collections::{BTreeMap, BTreeSet};

use menagerie_core::wire::txn::{Txn, TxnRecord};
use menagerie_recipes::queue::QueueDelivery;
use tokio::time::Instant;

use super::commits::operations;

/// A queue item: the id of its put, its index in the batch, and the batch size.
pub type QueueScenarioItemId = (i64, usize, usize);

/// The results that the queue's producers and consumers have observed.
#[derive(Default)]
pub struct QueueScenarioClientResults {
    /// The znode path of each delivered item.
    pub items: BTreeMap<QueueScenarioItemId, String>,
    /// The earliest allowed delivery time of each delayed put.
    pub due: BTreeMap<i64, Instant>,
    /// The items whose acknowledgement succeeded.
    pub acknowledged: BTreeSet<QueueScenarioItemId>,
    /// The items whose acknowledgement has an unknown outcome.
    pub maybe_acknowledged: BTreeSet<QueueScenarioItemId>,
    /// By put id: the number of items that `Queue::remove` reported as removed, and whether any such call had an
    /// unknown outcome.
    pub removed: BTreeMap<i64, (usize, bool)>,
}

impl QueueScenarioClientResults {
    /// Checks a delivery against the earlier observations of its item.
    ///
    /// # Errors
    /// The item was delivered too early, too often, or with a different sequence number than before.
    pub fn check_delivery(
        &mut self,
        delivery: &QueueDelivery<QueueScenarioItemId>,
        max_deliveries: Option<u32>,
    ) -> Result<(), String> {
        let item = *delivery.payload();
        if self.due.get(&item.0).is_some_and(|due| Instant::now() < *due) {
            return Err(format!("{item:?} was delivered before its delay elapsed"));
        }
        if max_deliveries.is_some_and(|max| delivery.attempt() > max) {
            return Err(format!("{item:?} exceeded the delivery limit with attempt {}", delivery.attempt()));
        }
        let known = self.items.entry(item).or_insert_with(|| delivery.item().to_owned());
        // `nack_after` renames the znode, but keeps the ten digits of its sequence number.
        if known.as_bytes().last_chunk::<10>() != delivery.item().as_bytes().last_chunk::<10>() {
            return Err(format!("{item:?} was stored at both {known} and {}", delivery.item()));
        }
        delivery.item().clone_into(known);
        Ok(())
    }
}

/// The znode paths and the capacity of a queue.
pub struct QueuePathsAndCapacity {
    /// The directory of the items.
    pub items: String,
    /// The directory of the item locks.
    pub locks: String,
    /// The directory of the dead letters.
    pub dead: String,
    /// The maximum number of items, if the queue is bounded.
    pub limit: Option<usize>,
}

/// The state of every queue item, according to the committed transactions.
#[derive(Default)]
pub struct CommittedQueueItemStates {
    /// The ids of the committed puts, in order.
    pub put: Vec<i64>,
    /// The items in the queue, by znode path.
    queued: BTreeMap<String, QueueScenarioItemId>,
    /// The session that has locked each item, by znode name.
    locked: BTreeMap<String, i64>,
    deleted: BTreeSet<QueueScenarioItemId>,
    dead: BTreeSet<QueueScenarioItemId>,
}

impl CommittedQueueItemStates {
    /// Replays the committed transactions.
    ///
    /// # Errors
    /// A put was applied partially, the queue exceeded its capacity, or a session removed an item that it had not
    /// locked.
    pub fn read(paths: &QueuePathsAndCapacity, committed: &[TxnRecord]) -> Result<Self, String> {
        let mut log = CommittedQueueItemStates::default();
        for record in committed {
            let put = log.apply(paths, record)?;
            let Some(&(number, _, count)) = put.first() else { continue };
            if !put.iter().copied().eq((0..count).map(|at| (number, at, count))) {
                return Err(format!("a put was applied partially: {put:?}"));
            }
            log.put.push(number);
            if paths.limit.is_some_and(|limit| log.queued.len() > limit) {
                return Err(format!("the queue has {} items, but its capacity is {:?}", log.queued.len(), paths.limit));
            }
        }
        Ok(log)
    }

    /// Applies a transaction, and returns the items that it added.
    fn apply(&mut self, paths: &QueuePathsAndCapacity, record: &TxnRecord) -> Result<Vec<QueueScenarioItemId>, String> {
        let session = record.header.client_id;
        if matches!(&record.txn, Txn::Multi(all) if all.iter().any(|txn| matches!(txn, Txn::Error { .. }))) {
            return Ok(Vec::new());
        }
        let (mut put, mut unlocked, mut removed) = (Vec::new(), Vec::new(), None);
        for txn in operations(&record.txn) {
            match txn {
                Txn::Create(_, created) => {
                    let Some((directory, name)) = created.path.rsplit_once('/') else { continue };
                    let item = created.data.as_deref().and_then(decode);
                    if directory == paths.locks {
                        self.locked.insert(name.to_owned(), session);
                    } else if let Some(moved) = removed.take_if(|_| directory == paths.items) {
                        // `nack_after` and a consumer's shutdown delete and recreate an item in one multi.
                        self.queued.insert(created.path.clone(), moved);
                        self.deleted.remove(&moved);
                    } else if directory == paths.items {
                        self.queued.extend(item.map(|item| (created.path.clone(), item)));
                        put.extend(item);
                    } else if directory == paths.dead {
                        self.dead.extend(item);
                    }
                }
                Txn::Delete { path } => {
                    let Some((directory, name)) = path.rsplit_once('/') else { continue };
                    if directory == paths.locks {
                        unlocked.push(name);
                    } else if let Some(item) = self.queued.remove(path) {
                        self.deleted.insert(item);
                        removed = Some(item);
                        if self.locked.get(name) != Some(&session) {
                            return Err(format!(
                                "{item:?} was removed by session 0x{session:x}, which had not locked it"
                            ));
                        }
                    }
                }
                Txn::CloseSession { .. } => self.locked.retain(|_, owner| *owner != session),
                _ => {}
            }
        }
        // Release the locks last, because a multi can delete an item and its lock in either order.
        for name in unlocked {
            self.locked.remove(name);
        }
        Ok(put)
    }

    /// Checks that each deleted item was either acknowledged, removed by id, or moved to the dead letters, and that
    /// each acknowledged item was deleted and is not a dead letter.
    ///
    /// # Errors
    /// Describes the item or the put that is not accounted for.
    pub fn check(&self, observations: &QueueScenarioClientResults) -> Result<(), String> {
        if let Some(item) =
            observations.acknowledged.iter().find(|item| !self.deleted.contains(item) || self.dead.contains(item))
        {
            return Err(format!("{item:?} was acknowledged, but is still queued or is a dead letter"));
        }
        // For each put, count the deleted items that are neither acknowledged nor dead letters, and the subset that was
        // certainly not acknowledged.
        let mut unexplained: BTreeMap<i64, (usize, usize)> =
            observations.removed.keys().map(|put| (*put, (0, 0))).collect();
        for item in self.deleted.difference(&self.dead).filter(|item| !observations.acknowledged.contains(item)) {
            let (all, certain) = unexplained.entry(item.0).or_default();
            *all += 1;
            *certain += usize::from(!observations.maybe_acknowledged.contains(item));
        }
        for (put, (all, certain)) in unexplained {
            let (removed, maybe_more) = observations.removed.get(&put).copied().unwrap_or_default();
            if removed > all || removed < certain && !maybe_more {
                return Err(format!(
                    "put {put} lost between {certain} and {all} items, but {removed} were removed by id"
                ));
            }
        }
        Ok(())
    }
}

/// Decodes an item from a znode's data, ignoring the framing that some layouts add.
fn decode(data: &[u8]) -> Option<QueueScenarioItemId> {
    let start = data.iter().position(|byte| *byte == b'[')?;
    let end = data.iter().rposition(|byte| *byte == b']')?;
    serde_json::from_slice(data.get(start..=end)?).ok()
}
