//! The loop that creates task znodes. Submits that arrive while a multi is in flight are batched into the next one, up
//! to its size limit.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{self, Client, SessionState};
use menagerie_core::wire::{CreateMode, ErrorCode, Stat, Zxid, path};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::receipt::{self, ObsoleteTaskSubmitReceipts, UnconfirmedSubmitOutcome};
use super::task_ref::TaskRef;
use crate::common::error::{Error, GuardLossReason, is_session_over};
use crate::common::number::{SequenceNumber, children_created, synthetic_number};
use crate::common::request_channel::DrainOnDropReceiver;
use crate::common::retry::{pause_after, until_answered};
use crate::master_worker::batch::{
    MAX_WRITE_ITEMS, MasterWorkerMultiOp, MasterWorkerMultiOutcome, SizeLimitedMultiWriter,
};
use crate::master_worker::paths::{ID_PREFIX, MasterWorkerPaths, TASK_PREFIX};
use crate::master_worker::record::TaskRecord;
use crate::reliable_write::acl::AclForZnodeCopy;
use crate::reliable_write::sequential::created_name;

/// How long an idle submitter waits before it deletes its last receipt znode. A write during that time includes the
/// deletion, which saves a transaction.
const RECEIPT_LINGER: Duration = Duration::from_secs(1);

/// How often cancelled requests are discarded while a batch waits for a server. Otherwise callers that time out and
/// submit again would use more and more memory during an outage.
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);

/// The sequence number from which submitters choose the task names themselves. The server's counter stops at
/// `i32::MAX`, and the margin covers the tasks that can be created during [`MAX_COUNTER_AGE`].
const MAX_SERVER_NUMBER: u32 = i32::MAX as u32 - (1 << 24);
/// How long a reading of the sequence counter is used.
const MAX_COUNTER_AGE: Duration = Duration::from_secs(10);
/// The number of task names that a submitter derives from one zxid.
const NAMES_PER_ZXID: usize = 100_000;

/// The task size above which the submit request must have [`HEADROOM_BYTES`] to spare.
const LARGE_TASK_BYTES: usize = 32 << 10;
/// The space that a task's later multis need for error messages. A submit multi with a large task includes it as
/// padding, so that a task that could not be retried is rejected at once, even if the limit is the server's.
const HEADROOM_BYTES: usize = 16 << 10;

pub(super) struct TaskCreateRequest {
    pub(super) data: Bytes,
    /// The task's name, if it has an idempotency key.
    pub(super) name: Option<String>,
    /// The znodes of a dead letter to delete in the same multi.
    pub(super) replaces: Vec<String>,
    pub(super) acl: AclForZnodeCopy,
    pub(super) reply: oneshot::Sender<Result<TaskRef, Error>>,
}

/// Creates the znodes of submitted tasks in batches, with one multi for all submits that arrived during the previous
/// multi.
pub(super) struct TaskZnodeCreator<'a> {
    client: &'a Client,
    paths: &'a MasterWorkerPaths,
    receipts: &'a ObsoleteTaskSubmitReceipts,
    queue: VecDeque<TaskCreateRequest>,
    writer: SizeLimitedMultiWriter,
    counter: Option<TaskSequenceLowerBound>,
    /// The highest zxid that the client has seen in any session.
    last_zxid: Zxid,
    has_overflowed: bool,
    /// Task numbers that no other submitter uses. They replace the server's sequence numbers once its counter is nearly
    /// exhausted.
    own_numbers: Range<SequenceNumber>,
}

/// A reading of the server's sequence counter for task znodes, and the time of that reading. Tasks that are created
/// later get at least this number.
#[derive(Clone, Copy)]
struct TaskSequenceLowerBound {
    number: u32,
    at: Instant,
}

impl<'a> TaskZnodeCreator<'a> {
    pub(super) fn new(
        client: &'a Client,
        paths: &'a MasterWorkerPaths,
        receipts: &'a ObsoleteTaskSubmitReceipts,
    ) -> Self {
        let (queue, writer) = (VecDeque::new(), SizeLimitedMultiWriter::new());
        TaskZnodeCreator {
            client,
            paths,
            receipts,
            queue,
            writer,
            counter: None,
            last_zxid: Zxid(0),
            has_overflowed: false,
            own_numbers: 0..0,
        }
    }

    /// Serves requests until all senders are gone.
    pub(super) async fn run(mut self, mut requests: DrainOnDropReceiver<TaskCreateRequest>) {
        // Requests stay in order: first `self.queue`, then the backlog, then the channel.
        let mut backlog: VecDeque<TaskCreateRequest> = VecDeque::new();
        loop {
            if self.queue.is_empty() && backlog.is_empty() {
                let next = if self.receipts.is_empty() {
                    Ok(requests.recv().await)
                } else {
                    timeout(RECEIPT_LINGER, requests.recv()).await
                };
                match next {
                    Ok(Some(request)) => self.queue.push_back(request),
                    Ok(None) => return self.delete_receipts().await,
                    Err(_idle) => self.delete_receipts().await,
                }
            }
            while self.queue.len() < MAX_WRITE_ITEMS
                && let Some(request) = backlog.pop_front().or_else(|| requests.try_recv().ok())
            {
                self.queue.push_back(request);
            }
            self.queue.retain(|request| !request.reply.is_closed());
            if self.queue.is_empty() {
                continue;
            }
            let created = {
                let client = self.client;
                let mut batch = pin!(self.create_batch());
                loop {
                    if let Ok(created) = timeout(PRUNE_INTERVAL, batch.as_mut()).await {
                        break created;
                    }
                    // The batch is waiting for a server. A closed channel means that all its callers have given up,
                    // because each one keeps the sender alive. Stop now: a caller that retries starts a new background
                    // task, so these tasks would pile up during an outage. The master expires any leftover receipts.
                    if requests.is_closed() && client.state() != SessionState::Connected {
                        return;
                    }
                    backlog.extend(std::iter::from_fn(|| requests.try_recv().ok()));
                    backlog.retain(|request| !request.reply.is_closed());
                }
            };
            if let Err(error) = created {
                self.reply(self.queue.len(), |_| Err(error.clone()));
            }
        }
    }

    /// Deletes the obsolete receipts. Gives up during an outage, because the master deletes them eventually.
    async fn delete_receipts(&mut self) {
        let (client, receipts) = (self.client.unbound(), self.receipts);
        let delete = async {
            while !receipts.is_empty() && receipts.commit(&mut self.writer, &client, Vec::new(), &[]).await.is_ok() {}
        };
        timeout(client.negotiated_timeout(), delete).await.unwrap_or(());
    }

    /// Sends one multi, and answers the requests that it decides. On an error, no queued task was created.
    async fn create_batch(&mut self) -> Result<(), Error> {
        let is_recent = self.counter.is_some_and(|counter| counter.at.elapsed() < MAX_COUNTER_AGE);
        if !is_recent {
            self.read_counter().await?;
        }
        let items = self.items().await?;
        let batch = self.writer.fit(items.iter().map(Vec::as_slice));
        let items = &items[..batch.len()];
        let is_large = self.queue.iter().take(batch.len()).any(|request| request.data.len() > LARGE_TASK_BYTES);
        let padding = if is_large { vec![b' '; HEADROOM_BYTES].into() } else { Bytes::new() };
        let receipt = receipt::new_path(self.paths);
        // Refresh the sequence counter of `/tasks`. If the multi's reply is lost, the search for its tasks starts at
        // that number. The read is pipelined with the multi, so it adds no round trip.
        let reading = is_recent.then(|| self.client.exists(&self.paths.tasks));
        let (prefix, before) = (vec![MasterWorkerMultiOp::Create(receipt.clone(), padding)], self.last_zxid());
        let outcome = self.receipts.commit(&mut self.writer, self.client, prefix, &batch).await?;
        if let Some(reading) = reading
            && let Ok(Some(stat)) = reading.await
        {
            self.record_counter(Some(&stat));
        }
        match outcome {
            MasterWorkerMultiOutcome::Committed(outcomes) => {
                self.receipts.add(receipt);
                // The first created znode is the receipt.
                let created = outcomes.into_iter().filter_map(created_name).skip(1);
                let mut names = created.filter(|name| !name.starts_with(ID_PREFIX));
                self.reply(items.len(), |_| Ok(names.next().unwrap_or_default()));
            }
            MasterWorkerMultiOutcome::Retry => self.counter = None,
            MasterWorkerMultiOutcome::Unknown(source) => self.resolve(receipt, items, before, source).await,
            MasterWorkerMultiOutcome::TooLarge(limit) => {
                self.reply(1, |request| Err(Error::TaskTooLarge { bytes: request.data.len(), limit: limit.clone() }));
            }
            MasterWorkerMultiOutcome::PrefixRejected { error, .. }
            | MasterWorkerMultiOutcome::Rejected { op: 0, error, .. }
                if error.is_no_node() =>
            {
                self.paths.ensure(self.client).await?;
            }
            // The small tasks may fit in the quota without a large task's padding, so reject only a task sent alone.
            MasterWorkerMultiOutcome::PrefixRejected { error, .. }
            | MasterWorkerMultiOutcome::Rejected { error, .. }
                if is_large && error.code() == Some(ErrorCode::QuotaExceeded) =>
            {
                if items.len() == 1 {
                    self.on_rejection(0, error);
                }
                self.writer.send_next_item_alone();
            }
            MasterWorkerMultiOutcome::PrefixRejected { error, .. } => return Err(error.into()),
            MasterWorkerMultiOutcome::Rejected { item, error, .. } => self.on_rejection(item, error),
        }
        Ok(())
    }

    fn on_rejection(&mut self, item: usize, error: client::Error) {
        if error.is_node_exists() && self.queue[item].name.is_none() {
            // The server's counter has overflowed, or tasks were copied without it. Numbers from the client are safe in
            // both cases, because tasks are ordered by czxid.
            self.has_overflowed = true;
        } else if let Some(request) = self.queue.remove(item) {
            let existing = request.name.filter(|_| error.is_node_exists()).map(|name| TaskRef::new(name, self.client));
            drop(request.reply.send(existing.ok_or_else(|| error.into())));
        }
    }

    /// Returns the operations for the first queued requests. Stops before a repeated idempotency key, so that
    /// `NODEEXISTS` always refers to an existing task and not to an earlier create in the same multi.
    async fn items(&mut self) -> Result<Vec<Vec<MasterWorkerMultiOp>>, client::Error> {
        if self.has_overflowed && self.own_numbers.end - self.own_numbers.start < MAX_WRITE_ITEMS as SequenceNumber {
            self.reserve_numbers().await?;
        }
        let (mut keyed, mut items) = (BTreeSet::new(), Vec::new());
        for request in self.queue.iter().take(self.writer.max_items()) {
            let (path, mode) = match &request.name {
                Some(name) if !keyed.insert(name) => break,
                Some(name) => (self.paths.task(name), CreateMode::Persistent),
                None => match self.own_numbers.next() {
                    Some(number) => (self.paths.task(&format!("{TASK_PREFIX}{number}")), CreateMode::Persistent),
                    None => (self.paths.task(TASK_PREFIX), CreateMode::PersistentSequential),
                },
            };
            let create = MasterWorkerMultiOp::CreateTask(path, request.data.clone(), mode, request.acl.clone());
            let create_id = request.name.as_ref().and_then(|name| {
                let id = TaskRecord::decode(&request.data).id?;
                Some(MasterWorkerMultiOp::Create(self.paths.task_id(name, id), Bytes::new()))
            });
            let delete_letter = request.replaces.iter().cloned().map(MasterWorkerMultiOp::Delete);
            items.push([create].into_iter().chain(create_id).chain(delete_letter).collect());
        }
        Ok(items)
    }

    /// Reserves a range of unique task numbers, by creating a receipt znode and deriving the range from its czxid.
    async fn reserve_numbers(&mut self) -> Result<(), client::Error> {
        loop {
            let path = receipt::new_path(self.paths);
            match self.client.create(&path, "", CreateMode::Persistent).await {
                Ok(created) => {
                    self.receipts.add(path);
                    let first = synthetic_number(created.stat.czxid, 0);
                    self.own_numbers = first..first + NAMES_PER_ZXID as SequenceNumber;
                    return Ok(());
                }
                Err(error) if error.is_no_node() => self.paths.ensure(self.client).await?,
                Err(error) if error.is_retryable() => {
                    self.receipts.add(path);
                    pause_after(&error).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Checks whether a multi whose reply was lost was applied. If so, answers its requests. If not, leaves them
    /// pending. If the outcome cannot be determined, fails them with `Error::Indeterminate`.
    async fn resolve(
        &mut self,
        receipt: String,
        items: &[Vec<MasterWorkerMultiOp>],
        before: Zxid,
        source: client::Error,
    ) {
        // Any tasks that the multi created outlive the session. Check with an `unbound` handle, which continues in a
        // new session after an expiry even if `self.client` is tied to the old one.
        let (client, paths) = (self.client.unbound(), self.paths);
        let lowest = self.counter.take().map_or(0, |counter| counter.number);
        let is_sequential = |item: &Vec<MasterWorkerMultiOp>| {
            matches!(item[0], MasterWorkerMultiOp::CreateTask(_, _, CreateMode::PersistentSequential, _))
        };
        let found = match receipt::resolve(&client, paths, &receipt, before).await {
            Ok(UnconfirmedSubmitOutcome::NotApplied) => return self.receipts.add(receipt),
            Ok(UnconfirmedSubmitOutcome::Applied(zxid)) if items.iter().any(is_sequential) => {
                receipt::find_tasks(&client, paths, zxid, lowest, items.len() as u32).await
            }
            Ok(UnconfirmedSubmitOutcome::Applied(_)) => Ok(Vec::new()),
            Ok(UnconfirmedSubmitOutcome::Expired) => Err(source),
            Err(error) => Err(error),
        };
        self.receipts.add(receipt);
        let mut found = match found {
            Ok(found) => VecDeque::from(found),
            Err(source) => {
                let error = Error::Indeterminate { detail: format!("submitting a task to {}", paths.tasks), source };
                return self.reply(items.len(), |_| Err(error.clone()));
            }
        };
        let is_complete = found.len() == items.iter().filter(|item| is_sequential(item)).count();
        let mut creates = items.iter().map(|item| &item[0]);
        self.reply(items.len(), |request| {
            if let Some(MasterWorkerMultiOp::CreateTask(path, _, CreateMode::Persistent, _)) = creates.next() {
                return Ok(path::name(path).to_owned());
            }
            // If some tasks have already finished and been deleted, the others are recognized by their content.
            let task = found.pop_front_if(|(_, data, stat)| is_complete || is_same_task(data, stat, &request.data));
            task.map(|(name, ..)| name).ok_or_else(|| Error::lost(&paths.tasks, GuardLossReason::NodeDeleted))
        });
    }

    async fn read_counter(&mut self) -> Result<(), client::Error> {
        match until_answered(|| self.client.exists(&self.paths.tasks)).await {
            Err(error) if is_session_over(&error) => return Err(error),
            // A submitter that may not read `/tasks` can still create tasks.
            read => self.record_counter(read.ok().flatten().as_ref()),
        }
        Ok(())
    }

    fn last_zxid(&mut self) -> Zxid {
        self.last_zxid = self.last_zxid.max(self.client.last_zxid());
        self.last_zxid
    }

    fn record_counter(&mut self, tasks: Option<&Stat>) {
        let number = tasks.map_or(0, |stat| children_created(stat) as u32);
        self.last_zxid = self.last_zxid.max(tasks.map_or(Zxid(0), |stat| stat.pzxid));
        self.has_overflowed |= number >= MAX_SERVER_NUMBER;
        self.counter = Some(TaskSequenceLowerBound { number, at: Instant::now() });
    }

    fn reply(&mut self, count: usize, mut answer: impl FnMut(&TaskCreateRequest) -> Result<String, Error>) {
        for request in self.queue.drain(..count) {
            let answer = answer(&request).map(|name| TaskRef::new(name, self.client));
            drop(request.reply.send(answer));
        }
    }
}

/// Returns `true` if the record `stored` may be the `submitted` one. Ignores the history, and the delay once the end of
/// an assignment may have replaced it.
fn is_same_task(stored: &Bytes, stat: &Stat, submitted: &Bytes) -> bool {
    let (mut stored, submitted) = (TaskRecord::decode(stored), TaskRecord::decode(submitted));
    if stat.mzxid != stat.czxid {
        stored.options.delay = submitted.options.delay;
    }
    stored.kind == submitted.kind && stored.payload == submitted.payload && stored.options == submitted.options
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;

    use futures_util::FutureExt;

    use super::*;
    use crate::common::request_channel::request_channel;

    /// Regression test: the input of every submit that its caller gave up stayed in memory until the outage ended.
    #[tokio::test]
    async fn cancelled_submit_is_freed_during_an_outage() {
        let client = Client::builder().hosts("127.0.0.1:1").connect_lazily().unwrap();
        let (paths, receipts) = (MasterWorkerPaths::new("/"), ObsoleteTaskSubmitReceipts::default());
        let (sender, requests) = request_channel();
        let submit = |data: Bytes| {
            let (reply, answer) = oneshot::channel();
            let acl = AclForZnodeCopy::default();
            sender.send(TaskCreateRequest { data, name: None, replaces: Vec::new(), acl, reply }).unwrap();
            answer
        };
        let mut run = Box::pin(TaskZnodeCreator::new(&client, &paths, &receipts).run(requests));
        // The first batch waits for a server.
        let _first = submit(Bytes::new());
        assert!(run.as_mut().now_or_never().is_none());
        let (mut waiting, input) = (submit(Bytes::new()), Bytes::from(vec![0_u8; 8]));
        drop(submit(input.clone()));
        for _ in 0..100 {
            assert!(timeout(Duration::from_millis(50), run.as_mut()).await.is_err());
            if input.is_unique() {
                break;
            }
        }
        assert!(input.is_unique(), "the cancelled submit is still queued");
        assert_matches!(waiting.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    }
}
