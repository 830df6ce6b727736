//! Applies all concurrent updates of a register on one session with a single compare-and-set.

use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::wire::{ErrorCode, Stat};

use super::parents::MissingParentPolicy;
use super::register::ZnodeCasRegister;
use crate::common::error::Error;
use crate::session::binding::across_sessions;
use crate::session::combiner::{self, CallCombinerReceiver, CombinerCallerId};

/// A register whose concurrent updates are combined.
#[derive(Clone)]
pub(crate) struct BatchingCasRegister {
    pub(crate) client: Client,
    pub(crate) path: String,
    pub(crate) without_receipts: bool,
    pub(crate) parents: MissingParentPolicy,
    pub(crate) mode: CasVersionCheckMode,
}

/// How the updates of a register depend on its current value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CasVersionCheckMode {
    /// A batch is written only if the version is unchanged.
    Versioned,
    /// Like `Versioned`, but each batch begins with a sync. A recreated znode starts again at version 0, so the version
    /// check does not always reject a deleted value that a lagging server returned.
    SyncFirst,
    /// The updates ignore the current value, so they do not conflict with other clients' writes.
    Overwrite,
}

/// One caller's update of a [`BatchingCasRegister`], queued to be written in one compare-and-set with other updates.
#[derive(Clone)]
struct CasUpdateRequest {
    /// The value to pass to `apply` if the znode does not exist.
    initial: Bytes,
    apply: CasUpdateFn,
}

impl CasUpdateRequest {
    /// Returns `true` if the update writes its initial value, so that creating the znode applies it.
    fn is_completed_by_create(&self) -> bool {
        (self.apply)(&self.initial).as_ref() == Some(&self.initial)
    }
}

/// A function that computes a register's new value from its current one, or returns `None` to leave it unchanged.
type CasUpdateFn = Arc<dyn Fn(&Bytes) -> Option<Bytes> + Send + Sync>;

/// The result of applying a batch of updates to one value, in order.
struct CasBatchResult {
    /// Each caller with the value that its update was applied to.
    inputs: Vec<(CombinerCallerId, Bytes)>,
    /// The callers whose updates did not decline to write, with the length of their values. The last one produced
    /// `data`.
    writers: Vec<(CombinerCallerId, usize)>,
    /// The final value.
    data: Bytes,
}

impl BatchingCasRegister {
    /// Atomically replaces the value with the result of `apply`, and returns the value before. If `apply` returns
    /// `None`, the value stays as it is. A missing znode has the value `initial`.
    ///
    /// `apply` may be called several times. If the future is dropped, the update may or may not be applied.
    ///
    /// # Errors
    /// [`Error::Indeterminate`] with `description` if the update may or may not have been applied.
    pub(crate) async fn update(
        &self,
        description: String,
        initial: Bytes,
        apply: impl Fn(&Bytes) -> Option<Bytes> + Send + Sync + 'static,
    ) -> Result<Bytes, Error> {
        let update = &CasUpdateRequest { initial, apply: Arc::new(apply) };
        let update_in = |session: Client| async move {
            let options = format!("{} {:?} {:?}", self.without_receipts, self.parents, self.mode);
            let start = |callers| BatchingCasRegister { client: session.clone(), ..self.clone() }.serve(callers);
            combiner::call(&session, &self.path, options, update.clone(), start).await
        };
        match across_sessions(&self.client, update_in).await {
            Err(Error::Indeterminate { source, .. }) => Err(Error::Indeterminate { detail: description, source }),
            before => before,
        }
    }

    /// Returns a register for a single write to the same znode through `client`.
    pub(crate) fn unbatched<'a>(&'a self, client: &'a Client) -> ZnodeCasRegister<'a> {
        ZnodeCasRegister::new(client, &self.path, self.without_receipts, self.parents)
    }

    async fn serve(self, callers: CallCombinerReceiver<CasUpdateRequest, Bytes>) -> ! {
        loop {
            let (oldest, _) = callers.oldest().await;
            // Use a new register for each batch. Unless `without_receipts` is set, a register detects a retry by a
            // marker znode that its write creates, so it would mistake a second write for a retry of the first.
            let mut register = self.unbatched(&self.client);
            register.ignores_version = self.mode == CasVersionCheckMode::Overwrite;
            let (mut batch, sync_first) = (vec![oldest], self.mode == CasVersionCheckMode::SyncFirst);
            if let Err(error) = commit_batch(&mut register, &callers, &mut batch, sync_first).await {
                for id in batch {
                    callers.reply(id, Err(error.clone()));
                }
            }
        }
    }
}

/// Applies the updates of all waiting callers, and replies to them. On an error, `batch` lists the callers that must
/// receive it.
async fn commit_batch(
    register: &mut ZnodeCasRegister<'_>,
    callers: &CallCombinerReceiver<CasUpdateRequest, Bytes>,
    batch: &mut Vec<CombinerCallerId>,
    sync_first: bool,
) -> Result<(), Error> {
    let mut current = if sync_first { register.read_latest().await? } else { register.read().await? };
    let mut batch_end = CombinerCallerId::MAX;
    loop {
        // Each attempt includes new callers before `batch_end`, and leaves out cancelled ones.
        let updates: Vec<_> = callers.waiting().into_iter().take_while(|(id, _)| *id < batch_end).collect();
        let Some((creator, first)) = updates.first() else { return Ok(()) };
        let CasBatchResult { mut inputs, writers, data } = plan(current.as_ref(), first, &updates);
        *batch = updates.iter().map(|(id, _)| *id).collect();
        let is_done = match (writers.last().copied(), &current) {
            (Some((writer, _)), Some((_, stat))) => match register.compare_and_set("", stat, &data).await {
                // Fail only the callers whose value has this length, because another length may fit. Retry without
                // later callers, so that a caller that repeats its oversized write cannot starve the earlier ones.
                Err(error) if is_too_large(&error) => {
                    for (id, _) in writers.iter().filter(|(_, len)| *len == data.len()) {
                        callers.reply(*id, Err(error.clone()));
                    }
                    batch_end = writer;
                    continue;
                }
                // Fail only the callers whose updates produced a value. An update that returned `None` had no part in
                // the write, and stays queued for the next batch.
                applied => applied.inspect_err(|_| *batch = writers.iter().map(|(id, _)| *id).collect())?,
            },
            // Create the znode with the initial value, not with `data`. After a lost reply, `create_if_missing` cannot
            // tell which client created the znode, so an increment that was included in `data` would be applied again.
            (Some(_), None) => match create_initial(register, first).await {
                Err(error) => {
                    // The create contains only one caller's value. An update that returned `None` did not need it.
                    let is_own = is_too_large(&error) || matches!(error, Error::Indeterminate { .. });
                    *batch = writers.iter().take(if is_own { 1 } else { usize::MAX }).map(|(id, _)| *id).collect();
                    return Err(error);
                }
                Ok(false) => false,
                Ok(true) if data == first.initial => true,
                Ok(true) => {
                    // If the first update only writes its initial value, the create has applied it. Reply now, so that
                    // its caller gets no error if the write for the remaining updates fails.
                    if first.is_completed_by_create() {
                        callers.reply(*creator, Ok(first.initial.clone()));
                    }
                    false
                }
            },
            (None, _) => {
                // A lagging server may have returned a stale value, so plan again after a sync. All these callers were
                // waiting before the sync, which makes that read current for each of them.
                let latest = plan(register.read_latest().await?.as_ref(), first, &updates);
                inputs = latest.inputs;
                latest.writers.is_empty()
            }
        };
        if is_done {
            for (id, input) in inputs {
                callers.reply(id, Ok(input));
            }
            return Ok(());
        }
        current = register.read().await?;
    }
}

/// Creates the znode with the initial value of `update`, and returns `true` if this call is known to have created it.
async fn create_initial(register: &ZnodeCasRegister<'_>, update: &CasUpdateRequest) -> Result<bool, Error> {
    if update.is_completed_by_create() {
        // The create is the caller's write, so it must not be repeated after a lost reply.
        register.create_once(&update.initial).await
    } else {
        register.create_if_missing(&update.initial).await
    }
}

/// Returns `true` if a quota or the request size limit refused a write.
fn is_too_large(error: &Error) -> bool {
    let (Error::Client(source) | Error::Indeterminate { source, .. }) = error else { return false };
    error.is_quota_exceeded() || source.code() == Some(ErrorCode::BadArguments)
}

/// Applies `updates` to the `current` value, or to the initial value of `first` if the znode is missing.
fn plan(
    current: Option<&(Bytes, Stat)>,
    first: &CasUpdateRequest,
    updates: &[(CombinerCallerId, CasUpdateRequest)],
) -> CasBatchResult {
    let mut value = current.map_or(&first.initial, |(data, _)| data).clone();
    let (mut inputs, mut writers) = (Vec::with_capacity(updates.len()), Vec::new());
    for (id, update) in updates {
        inputs.push((*id, value.clone()));
        if let Some(next) = (update.apply)(&value) {
            value = next;
            writers.push((*id, value.len()));
        }
    }
    CasBatchResult { inputs, writers, data: value }
}
