//! Deletes old dead letters, and the receipts of submitters that have died.

use std::time::Duration;

use menagerie_core::client::{Error, Version};
use menagerie_core::wire::{ErrorCode, Stat};
use tracing::{info, warn};
use uuid::Uuid;

use super::term::MasterTerm;
use crate::common::pipeline::PipelinedReads;
use crate::common::retry::{children_or_empty, until_answered};
use crate::master_worker::batch::{
    MAX_READ_ITEMS, MasterWorkerMultiOp, MasterWorkerMultiOutcome, SizeLimitedMultiWriter,
};
use crate::master_worker::transition::dead_letter_znodes;

const SWEEPS_PER_TTL: u32 = 10;
const MIN_SWEEP_INTERVAL: Duration = Duration::from_millis(100);
const MAX_SWEEP_INTERVAL: Duration = Duration::from_hours(1);

enum SweepOutcome {
    Finished,
    /// The reply to a multi was lost. Another sweep must find out which znodes remain.
    ReplyLost,
}

/// Periodically deletes the children of `directory` that are older than `ttl`.
pub(super) async fn sweep_periodically(term: &MasterTerm, directory: &str, ttl: Duration) -> ! {
    // The writer learns the server's request limit from lost replies, so it must outlive the sweep that lost them.
    let mut writer = SizeLimitedMultiWriter::new();
    loop {
        match sweep(term, &mut writer, directory, ttl).await {
            // Sweep again at once, because the writer's lowered limit expires sooner than the usual interval.
            Ok(SweepOutcome::ReplyLost) => {
                tokio::time::sleep(MIN_SWEEP_INTERVAL).await;
                continue;
            }
            Err(error) if !term.client.has_ended() => {
                warn!(directory, %error, "cannot delete expired znodes; retrying later");
            }
            _ => {}
        }
        // The server's limit may change before the next sweep.
        writer = SizeLimitedMultiWriter::new();
        tokio::time::sleep((ttl / SWEEPS_PER_TTL).clamp(MIN_SWEEP_INTERVAL, MAX_SWEEP_INTERVAL)).await;
    }
}

/// Deletes the expired children once. If a child's own ACL denies its deletion, deletes the others and then fails.
async fn sweep(
    term: &MasterTerm,
    writer: &mut SizeLimitedMultiWriter,
    directory: &str,
    ttl: Duration,
) -> Result<SweepOutcome, Error> {
    let mut names = children_or_empty(&term.client, directory).await?;
    // Submitters name their receipts with a UUID, so keep any other child: it may belong to another application. Dead
    // letters cannot be filtered by name, because a manually created task can have any name.
    if directory == term.paths.receipts {
        names.retain(|name| Uuid::try_parse(name).is_ok());
    }
    if names.is_empty() {
        return Ok(SweepOutcome::Finished);
    }
    let paths: Vec<_> = names.iter().map(|name| format!("{directory}/{name}")).collect();
    let now_ms = term.server_ms().await?;
    let (mut expired, mut newest) = (Vec::new(), 0);
    for chunk in paths.chunks(MAX_READ_ITEMS) {
        // A multi cannot read a `Stat` without the data, so pipeline single requests.
        let read = |path: &&String| term.client.exists(path);
        let mut reads = PipelinedReads::send(chunk, read);
        while let Some((path, result)) = reads.next(read).await {
            if let Some(stat) = skip_denied(result)?
                && Duration::from_millis(now_ms.saturating_sub(stat.ctime.unsigned_abs())) >= ttl
                && let Some(deletes) = skip_denied(plan_deletes(term, path, &stat).await)?
            {
                expired.push(deletes);
                newest = newest.max(stat.czxid.0);
            }
        }
    }
    if expired.is_empty() {
        return Ok(SweepOutcome::Finished);
    }
    let mut prefix = term.fence();
    // After a lost reply, a submitter looks for the receipt znode that its multi would have created. Store the highest
    // czxid of any expired receipt in `/receipts`, so that the submitter knows whether a missing receipt may have been
    // deleted here. Skip this write for dead letters: they do not need it, and a quota could reject it.
    if directory == term.paths.receipts {
        let (data, _) = until_answered(|| term.client.get_data(directory)).await?;
        let newest = newest.max(String::from_utf8_lossy(&data).parse().unwrap_or(0));
        prefix.push(MasterWorkerMultiOp::Set(directory.to_owned(), newest.to_string().into(), Version::Any));
    }
    info!(directory, znodes = expired.len(), "deleting expired znodes");
    delete_in_batches(term, writer, directory, &prefix, expired).await
}

/// Deletes children of `directory` in multis that start with `prefix`. `rest` has one list of operations per child.
async fn delete_in_batches(
    term: &MasterTerm,
    writer: &mut SizeLimitedMultiWriter,
    directory: &str,
    prefix: &[MasterWorkerMultiOp],
    mut rest: Vec<Vec<MasterWorkerMultiOp>>,
) -> Result<SweepOutcome, Error> {
    let mut denied = None;
    while !rest.is_empty() {
        let batch = writer.fit(rest.iter().rev().map(Vec::as_slice));
        let count = batch.len();
        match writer.commit(&term.client, prefix, &batch).await? {
            MasterWorkerMultiOutcome::Committed(_) => rest.truncate(rest.len() - count),
            MasterWorkerMultiOutcome::Rejected { item, op, error } => {
                let deletes = rest.swap_remove(rest.len() - 1 - item);
                if !error.is_no_node() && !error.is_not_empty() {
                    // An item's last operation deletes a direct child of `directory`, which the directory's ACL
                    // controls. If that is denied, all other items would be denied too, so stop.
                    if op + 1 == deletes.len() {
                        return Err(error);
                    }
                    denied = Some(error);
                }
            }
            MasterWorkerMultiOutcome::Retry => {}
            MasterWorkerMultiOutcome::PrefixRejected { error, .. } => return Err(error),
            MasterWorkerMultiOutcome::Unknown(_) => return Ok(SweepOutcome::ReplyLost),
            MasterWorkerMultiOutcome::TooLarge(limit) => {
                warn!(
                    directory,
                    reason = limit,
                    "the multi that deletes an expired znode is probably too large for jute.maxbuffer or the client's \
                     request limit; the znode stays until the next sweep. If this repeats, raise the limit"
                );
                break;
            }
        }
    }
    denied.map_or(Ok(SweepOutcome::Finished), Err)
}

/// Converts `NOAUTH` into `None`, so that one unreadable znode does not stop the sweep.
fn skip_denied<T>(read: Result<Option<T>, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => Ok(None),
        read => read,
    }
}

/// Returns the operations that delete the znode that `stat` describes.
///
/// If `stat` shows children, reads the znode again, and returns `None` if it was deleted or replaced.
async fn plan_deletes(term: &MasterTerm, path: &str, stat: &Stat) -> Result<Option<Vec<MasterWorkerMultiOp>>, Error> {
    if stat.num_children == 0 {
        return Ok(Some(vec![MasterWorkerMultiOp::Delete(path.to_owned())]));
    }
    let found = dead_letter_znodes(&term.client, path).await?.filter(|(_, current)| current.czxid == stat.czxid);
    Ok(found.map(|(znodes, _)| znodes.into_iter().map(MasterWorkerMultiOp::Delete).collect()))
}
