//! Reads and writes for many tasks in one request, within the size limits of the client and the server.

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, Error, MultiBuilder, MultiOpOutcome, MultiReadOutcome, Version};
use menagerie_core::wire::{CreateMode, Stat};
use tokio::time::Instant;

use crate::common::error::is_session_over;
use crate::common::request_size::{MIN_SERVER_LIMIT_BYTES, SIZE_PROBES, exceeds_server_limit, is_too_large};
use crate::common::retry::{if_exists, pause_after};
use crate::reliable_write::acl::AclForZnodeCopy;

/// The maximum number of items in one multi. An item is the list of operations for one task.
pub(super) const MAX_WRITE_ITEMS: usize = 256;
/// The size at which a multi takes no more items. A single item may be larger.
const MAX_WRITE_BYTES: usize = 256 << 10;
/// The estimated encoded size of an operation without its path and data.
const OP_OVERHEAD_BYTES: usize = 48;
/// The encoded size of the header that precedes each operation of a multi.
const OP_HEADER_BYTES: usize = 9;
/// How long a lowered byte limit applies. The connection losses that lowered it may have had another cause.
const LOWERED_LIMIT_TIMEOUT: Duration = Duration::from_mins(1);

/// The maximum number of znodes in one read. It also limits the reply's size if the znodes are larger than expected.
pub(super) const MAX_READ_ITEMS: usize = 64;
/// The reply size to aim for, given the size of the znodes in the previous reply.
const TARGET_REPLY_BYTES: usize = 2 << 20;

/// One operation of a multi.
#[derive(Debug, Clone)]
pub(super) enum MasterWorkerMultiOp {
    Check(String, Version),
    Create(String, Bytes),
    CreateTask(String, Bytes, CreateMode, AclForZnodeCopy),
    Set(String, Bytes, Version),
    Delete(String),
}

impl MasterWorkerMultiOp {
    /// Estimates the size for filling a batch. Leaves out the client's chroot and default ACL.
    fn size(&self) -> usize {
        OP_OVERHEAD_BYTES
            + match self {
                Self::Check(path, _) | Self::Delete(path) => path.len(),
                Self::CreateTask(path, data, _, acl) => path.len() + data.len() + acl.size(),
                Self::Create(path, data) | Self::Set(path, data, _) => path.len() + data.len(),
            }
    }

    /// Returns the size in a request from `client`, which adds its chroot and its default ACL.
    fn encoded_size(&self, client: &Client) -> usize {
        // The integers are lengths, versions and create flags.
        let (path, integers, payload) = match self {
            Self::Check(path, _) | Self::Delete(path) => (path, 2, 0),
            Self::Set(path, data, _) => (path, 3, data.len()),
            Self::Create(path, data) => (path, 4, data.len() + AclForZnodeCopy::default().size_for(client)),
            Self::CreateTask(path, data, _, acl) => (path, 4, data.len() + acl.size_for(client)),
        };
        OP_HEADER_BYTES + integers * size_of::<i32>() + client.complete_path(path).len() + payload
    }

    fn add_to(&self, multi: MultiBuilder) -> MultiBuilder {
        match self {
            Self::Check(path, version) => multi.check(path, *version),
            Self::Create(path, data) => multi.create(path, data.clone(), CreateMode::Persistent),
            Self::CreateTask(path, data, mode, acl) => multi.create(path, data.clone(), acl.options(*mode)),
            Self::Set(path, data, version) => multi.set_data(path, data.clone(), *version),
            Self::Delete(path) => multi.delete(path, Version::Any),
        }
    }
}

fn size_of_ops(ops: &[MasterWorkerMultiOp]) -> usize {
    ops.iter().map(MasterWorkerMultiOp::size).sum()
}

fn add_ops(multi: MultiBuilder, ops: &[MasterWorkerMultiOp]) -> MultiBuilder {
    ops.iter().fold(multi, |multi, op| op.add_to(multi))
}

/// The result of one multi. Unless it is `Committed` or `Unknown`, nothing was applied.
#[derive(Debug)]
pub(super) enum MasterWorkerMultiOutcome {
    Committed(Vec<MultiOpOutcome>),
    /// The server rejected operation `op` of the prefix, the operations that precede the items.
    PrefixRejected {
        op: usize,
        error: Error,
    },
    /// The server rejected operation `op` of item `item`. The other items can be sent again.
    Rejected {
        item: usize,
        op: usize,
        error: Error,
    },
    /// The first item is too large even by itself. The value describes the limit.
    TooLarge(String),
    /// The items can be sent again, possibly in smaller batches.
    Retry,
    /// The reply was lost.
    Unknown(Error),
}

/// Sends multis, and adapts their size to earlier failures.
///
/// A rejection halves the number of items and a success doubles it, so the work that rejections waste is linear in the
/// number of items.
#[derive(Debug)]
pub(super) struct SizeLimitedMultiWriter {
    max_items: usize,
    /// A byte limit below [`MAX_WRITE_BYTES`], and the time at which it was set.
    lowered: Option<(usize, Instant)>,
    /// The largest encoded size of the operations of one multi that the server is known to accept.
    largest_accepted: usize,
    /// How many requests above `largest_accepted` have lost their reply in a row. Smaller ones do not change this.
    losses: u32,
}

impl SizeLimitedMultiWriter {
    pub(super) fn new() -> Self {
        let largest_accepted = MIN_SERVER_LIMIT_BYTES;
        SizeLimitedMultiWriter { max_items: MAX_WRITE_ITEMS, lowered: None, largest_accepted, losses: 0 }
    }

    pub(super) fn max_items(&self) -> usize {
        self.max_items
    }

    pub(super) fn send_next_item_alone(&mut self) {
        self.max_items = 1;
    }

    /// Returns the leading items that fit into one multi. The first item is included even if it is too large.
    pub(super) fn fit<'a>(
        &self,
        items: impl IntoIterator<Item = &'a [MasterWorkerMultiOp]>,
    ) -> Vec<&'a [MasterWorkerMultiOp]> {
        let lowered = self.lowered.filter(|(_, since)| since.elapsed() < LOWERED_LIMIT_TIMEOUT);
        let max_bytes = lowered.map_or(MAX_WRITE_BYTES, |(bytes, _)| bytes);
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for item in items.into_iter().take(self.max_items) {
            bytes += size_of_ops(item);
            if bytes > max_bytes && !batch.is_empty() {
                break;
            }
            batch.push(item);
        }
        batch
    }

    /// Sends `prefix` and `items` as one multi. After `Unknown`, the caller must check whether the items were applied
    /// before it sends them again.
    ///
    /// # Errors
    /// Fails if `client` has ended, or if `items` is empty and the request is rejected with a non-retryable error that
    /// names no operation. In both cases nothing was applied.
    pub(super) async fn commit(
        &mut self,
        client: &Client,
        prefix: &[MasterWorkerMultiOp],
        items: &[&[MasterWorkerMultiOp]],
    ) -> Result<MasterWorkerMultiOutcome, Error> {
        let bytes: usize = prefix.iter().chain(items.iter().copied().flatten()).map(|op| op.encoded_size(client)).sum();
        if let [item] = items
            && self.losses > 0
            && bytes > self.largest_accepted
            && let ops = [prefix, item].concat()
            && exceeds_server_limit(client, Box::new(move |multi| add_ops(multi, &ops))).await
        {
            self.losses = 0;
            return Ok(MasterWorkerMultiOutcome::TooLarge(format!(
                "the server closed the connection {SIZE_PROBES} times, probably because of its jute.maxbuffer"
            )));
        }
        let multi = items.iter().copied().fold(add_ops(client.multi(), prefix), add_ops);
        let result = multi.commit().await;
        // The outcome of a small request says nothing about the size of the lost ones.
        if bytes > self.largest_accepted && !result.as_ref().is_err_and(Error::may_have_applied) {
            self.losses = 0;
        }
        let error = match result {
            Ok(outcomes) => {
                self.max_items = (self.max_items * 2).min(MAX_WRITE_ITEMS);
                self.largest_accepted = self.largest_accepted.max(bytes);
                return Ok(MasterWorkerMultiOutcome::Committed(outcomes));
            }
            Err(error) => error,
        };
        if error.may_have_applied() {
            self.record_loss(bytes, items);
            return Ok(MasterWorkerMultiOutcome::Unknown(error));
        }
        if is_session_over(&error) && !error.is_retryable() {
            return Err(error);
        }
        if let Some((index, _)) = error.multi_failure() {
            return Ok(self.locate_rejection(index, prefix.len(), items, error));
        }
        if error.is_retryable() {
            pause_after(&error).await;
            return Ok(MasterWorkerMultiOutcome::Retry);
        }
        match items.len() {
            0 => Err(error),
            1 if is_too_large(&error) => Ok(MasterWorkerMultiOutcome::TooLarge(error.reason().to_string())),
            1 => Ok(MasterWorkerMultiOutcome::Rejected { item: 0, op: 0, error }),
            count => {
                self.max_items = count / 2;
                Ok(MasterWorkerMultiOutcome::Retry)
            }
        }
    }

    fn record_loss(&mut self, bytes: usize, items: &[&[MasterWorkerMultiOp]]) {
        if bytes <= self.largest_accepted {
            return;
        }
        self.losses += 1;
        if items.len() > 1 && self.losses > 1 {
            // Measure the batch as `fit` does, so that the next one is certain to be smaller.
            let estimate: usize = items.iter().copied().map(size_of_ops).sum();
            self.lowered = Some(((estimate / 2).min(MAX_WRITE_BYTES), Instant::now()));
        }
    }

    fn locate_rejection(
        &mut self,
        index: usize,
        prefix: usize,
        items: &[&[MasterWorkerMultiOp]],
        error: Error,
    ) -> MasterWorkerMultiOutcome {
        let Some(mut op) = index.checked_sub(prefix) else {
            return MasterWorkerMultiOutcome::PrefixRejected { op: index, error };
        };
        self.max_items = (items.len() / 2).max(1);
        let mut item = 0;
        while item + 1 < items.len() && op >= items[item].len() {
            op -= items[item].len();
            item += 1;
        }
        MasterWorkerMultiOutcome::Rejected { item, op, error }
    }
}

/// Returns `true` if a write was rejected because a znode has changed, rather than by an ACL or a quota.
pub(super) fn is_conflict(error: &Error) -> bool {
    error.is_no_node() || error.is_node_exists() || error.is_bad_version()
}

/// The data and `Stat` of one znode of a batch, or `None` if the znode does not exist.
pub(super) type ZnodeReadResult = Result<Option<(Bytes, Stat)>, Error>;

/// Reads znodes in batches whose length adapts to the size of their data.
#[derive(Debug)]
pub(super) struct ZnodeBatchReader {
    max_items: usize,
}

impl ZnodeBatchReader {
    pub(super) fn new() -> Self {
        ZnodeBatchReader { max_items: MAX_READ_ITEMS }
    }

    /// Reads the leading `paths` that fit into one request: at least one, unless `paths` is empty.
    pub(super) async fn read_some(&mut self, client: &Client, paths: &[String]) -> Result<Vec<ZnodeReadResult>, Error> {
        while !paths.is_empty() {
            let paths = &paths[..paths.len().min(self.max_items)];
            let request = paths.iter().fold(client.multi_read(), |request, path| request.get_data(path)).commit();
            let error = match request.await {
                Ok(outcomes) => {
                    let reads: Vec<_> = outcomes.into_iter().map(to_node_read).collect();
                    let largest = reads.iter().flatten().flatten().map(|(data, _)| data.len()).max().unwrap_or(0);
                    let by_size = TARGET_REPLY_BYTES / largest.max(1);
                    self.max_items = by_size.min(self.max_items * 2).clamp(1, MAX_READ_ITEMS);
                    return Ok(reads);
                }
                Err(error) => error,
            };
            if error.is_retryable() {
                pause_after(&error).await;
            } else if paths.len() == 1 && is_too_large(&error) {
                // The server limits the reply to a `multiRead` to 16 MiB, but not the reply to a `getData`.
                return match if_exists(|| client.get_data(&paths[0])).await {
                    Err(error) if is_session_over(&error) => Err(error),
                    read => Ok(vec![read]),
                };
            } else if is_session_over(&error) || paths.len() == 1 {
                return Err(error);
            }
            // The request or its reply may have been too large.
            self.max_items = (self.max_items / 2).max(1);
        }
        Ok(Vec::new())
    }

    /// Reads all `paths`. The caller must be able to hold all their data.
    pub(super) async fn read_all(&mut self, client: &Client, paths: &[String]) -> Result<Vec<ZnodeReadResult>, Error> {
        let mut reads = Vec::with_capacity(paths.len());
        while reads.len() < paths.len() {
            let more = self.read_some(client, &paths[reads.len()..]).await?;
            reads.extend(more);
        }
        Ok(reads)
    }
}

fn to_node_read(outcome: Result<MultiReadOutcome, Error>) -> ZnodeReadResult {
    match outcome {
        Ok(MultiReadOutcome::Data { data, stat }) => Ok(Some((data, stat))),
        Err(error) if !error.is_no_node() => Err(error),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use menagerie_core::embedded::Server;
    use menagerie_core::wire::{Acl, Perms};

    use super::*;
    use crate::common::retry::until_answered;

    /// Regression test: the computed size of a multi left out the client's default ACL and chroot. A multi that
    /// exceeded the server's limit only because of them seemed small, so it was resent instead of being split.
    #[tokio::test]
    async fn batch_that_is_oversized_by_the_default_acl_or_chroot_is_split() -> Result<(), Box<dyn std::error::Error>> {
        let server = Server::builder().max_request_bytes(10_000).start().await?;
        let (hosts, chroot) = (server.connect_string(), format!("/{}", "x".repeat(300)));
        let mut acl = Acl::open();
        acl.extend((10..22).map(|host| Acl::new(Perms::READ, "ip", format!("192.0.2.{host}"))));
        let with_acl = Client::builder().hosts(&hosts).acl(acl).connect().await?;
        with_acl.create(&chroot, "", CreateMode::Persistent).await?;
        let with_chroot = Client::connect(format!("{hosts}{chroot}")).await?;
        // Both clients encode these items in about 14,000 bytes.
        let items: Vec<_> =
            (0..40).map(|index| vec![MasterWorkerMultiOp::Create(format!("/{index}"), Bytes::new())]).collect();
        for client in [with_acl, with_chroot] {
            let mut writer = SizeLimitedMultiWriter::new();
            for attempt in 1.. {
                until_answered(|| client.sync("/")).await?;
                let batch = writer.fit(items.iter().map(Vec::as_slice));
                match writer.commit(&client, &[], &batch).await? {
                    MasterWorkerMultiOutcome::Committed(_) => break,
                    outcome => assert!(attempt < 6, "{} items: {outcome:?}", batch.len()),
                }
            }
        }
        Ok(())
    }

    /// Regression test: a small write between two tries of an oversized output prevented the size probe, so a busy
    /// worker kept resending the output and losing its connection.
    #[tokio::test]
    async fn oversized_item_is_detected_between_small_writes() -> Result<(), Box<dyn std::error::Error>> {
        let server = Server::builder().max_request_bytes(10_000).start().await?;
        let client = Client::connect(server.connect_string()).await?;
        let create = |path: &str, bytes| [MasterWorkerMultiOp::Create(path.to_owned(), vec![0; bytes].into())];
        let (large, small) = (create("/large", 20_000), create("/small", 0));
        let mut writer = SizeLimitedMultiWriter::new();
        assert_matches!(writer.commit(&client, &[], &[&large]).await?, MasterWorkerMultiOutcome::Unknown(_));
        until_answered(|| client.sync("/")).await?;
        assert_matches!(writer.commit(&client, &[], &[&small]).await?, MasterWorkerMultiOutcome::Committed(_));
        assert_matches!(writer.commit(&client, &[], &[&large]).await?, MasterWorkerMultiOutcome::TooLarge(_));
        Ok(())
    }

    /// Regression test: a task or an output above 16 MiB could be written but not read, because the server limits the
    /// reply to a `multiRead`.
    #[tokio::test]
    async fn znode_above_the_multi_read_limit_is_read() -> Result<(), Box<dyn std::error::Error>> {
        const DATA_BYTES: usize = 16 << 20;
        let server = Server::builder().max_request_bytes(2 * DATA_BYTES).start().await?;
        let builder = Client::builder().hosts(server.connect_string()).max_request_bytes(2 * DATA_BYTES);
        let client = builder.connect().await?;
        client.create("/large", vec![0_u8; DATA_BYTES], CreateMode::Persistent).await?;
        let reads = ZnodeBatchReader::new().read_all(&client, &["/large".to_owned()]).await?;
        assert_matches!(&reads[..], [Ok(Some((data, _)))] if data.len() == DATA_BYTES);
        Ok(())
    }
}
