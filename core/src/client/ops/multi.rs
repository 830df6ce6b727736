//! Multi-operation requests: atomic write transactions, and batches of reads that share a round trip.

use std::iter;

use bytes::Bytes;

use super::options::CreateRequestBody;
use super::reads::into_owned_data;
use crate::client::call::{Call, ReplyDecodeContext, SentMultiOps};
use crate::client::error::ClientErrorCause;
use crate::client::session::request::RawCallResult;
use crate::client::{Client, CreateOptions, Error, Version};
use crate::wire::proto::{
    MultiOp, MultiRequest, MultiResponse, MultiResult, PathVersionRequest, SetDataRequest, WatchableReadRequest,
};
use crate::wire::{ErrorCode, OpCode, Stat, path};

/// Builder for an atomic transaction. See [`Client::multi`].
#[derive(Debug)]
#[must_use = "nothing is sent before `commit`"]
pub struct MultiBuilder {
    client: Client,
    operations: MultiOpsOrError,
}

/// Builder for a batch of reads sent in one round trip. See [`Client::multi_read`].
#[derive(Debug)]
#[must_use = "nothing is sent before `commit`"]
pub struct MultiReadBuilder {
    client: Client,
    operations: MultiOpsOrError,
}

/// The operations added so far, or the error of the first invalid one.
type MultiOpsOrError = Result<MultiOpsWithHiddenIndices, Error>;

/// The operations to send, including any that the client adds itself.
#[derive(Debug, Default)]
struct MultiOpsWithHiddenIndices {
    ops: Vec<MultiOp>,
    /// Indices of the operations that the client added itself and hides from the caller.
    hidden: Vec<usize>,
}

impl MultiOpsWithHiddenIndices {
    fn push(&mut self, steps: impl IntoIterator<Item = MultiOp>) {
        let first = self.ops.len();
        self.ops.extend(steps);
        self.hidden.extend(first + 1..self.ops.len());
    }
}

/// The outcome of one operation of a [`MultiBuilder`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MultiOpOutcome {
    /// The znode was created.
    Created {
        /// The znode's path, including the sequence number if it is sequential.
        path: String,
        /// The znode's `Stat`, if [`MultiBuilder::create_with_stat`] requested it. A server may also return it for a
        /// container or TTL znode.
        stat: Option<Stat>,
    },
    /// The data was set.
    Set {
        /// The znode's new `Stat`.
        stat: Stat,
    },
    /// The znode was deleted.
    Deleted,
    /// The version check passed.
    Checked,
}

/// The outcome of one operation of a [`MultiReadBuilder`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MultiReadOutcome {
    /// A znode's data.
    Data {
        /// The data. Null data is returned as empty.
        data: Bytes,
        /// The znode's `Stat`.
        stat: Stat,
    },
    /// A znode's children.
    Children {
        /// The children's names, in no particular order.
        children: Vec<String>,
    },
}

impl Client {
    /// Starts a transaction. Its operations are applied atomically, and each sees the effects of the earlier ones.
    pub fn multi(&self) -> MultiBuilder {
        MultiBuilder { client: self.clone(), operations: Ok(MultiOpsWithHiddenIndices::default()) }
    }

    /// Starts a transaction that is applied only if all of the given znodes exist.
    ///
    /// These preconditions do not count as operations. If a znode is missing, the transaction fails with NONODE and
    /// [`Error::multi_failure`] returns `None`.
    pub fn multi_while<'a>(&self, exist: impl IntoIterator<Item = &'a str>) -> MultiBuilder {
        exist.into_iter().fold(self.multi(), MultiBuilder::require_exists)
    }

    /// Starts a batch of reads, each of which can fail independently. Requires ZooKeeper 3.6 or later.
    pub fn multi_read(&self) -> MultiReadBuilder {
        MultiReadBuilder { client: self.clone(), operations: Ok(MultiOpsWithHiddenIndices::default()) }
    }
}

impl MultiBuilder {
    /// Requires that the znode exists and has this version.
    ///
    /// Version −1, which a znode reaches by wraparound after 2³² − 1 writes, cannot be checked: the
    /// transaction fails with BADARGUMENTS. Instead, write the znode's current data back with that expected version.
    pub fn check(mut self, path: &str, version: impl Into<Version>) -> Self {
        let version = version.into();
        if version == WRAPPED_VERSION {
            self.operations = self.operations.and(Err(Error::invalid(format_args!(
                "{path}: cannot check version −1, which the protocol treats as any version"
            ))));
            return self;
        }
        self.with(path, |path| [MultiOp::Check(PathVersionRequest { path, version: version.code() })])
    }

    /// Creates a znode; see [`Client::create`]. Like the Java client's `Op.create`, this does not request a `Stat`.
    pub fn create(self, path: &str, data: impl Into<Bytes>, options: impl Into<CreateOptions>) -> Self {
        self.create_nullable(path, Some(data.into()), options.into())
    }

    /// Like [`MultiBuilder::create`], but stores null data if `data` is `None`.
    #[doc(hidden)]
    pub fn create_nullable(self, path: &str, data: Option<Bytes>, options: CreateOptions) -> Self {
        self.push_create(OpCode::Create, path, data, options)
    }

    /// Creates a znode and requests its `Stat`. Requires Menagerie, or ZooKeeper 3.8.2 or later on every member.
    pub fn create_with_stat(self, path: &str, data: impl Into<Bytes>, options: impl Into<CreateOptions>) -> Self {
        self.push_create(OpCode::Create2, path, Some(data.into()), options.into())
    }

    /// Sets a znode's data; see [`Client::set_data`].
    pub fn set_data(self, path: &str, data: impl Into<Bytes>, version: impl Into<Version>) -> Self {
        self.set_nullable_data(path, Some(data.into()), version.into())
    }

    /// Like [`MultiBuilder::set_data`], but stores null data if `data` is `None`.
    #[doc(hidden)]
    pub fn set_nullable_data(self, path: &str, data: Option<Bytes>, version: Version) -> Self {
        self.with(path, |path| set(path, data, version))
    }

    /// Deletes a znode; see [`Client::delete`].
    pub fn delete(self, path: &str, version: impl Into<Version>) -> Self {
        let version = version.into();
        self.with(path, |path| delete(path, version))
    }

    /// Queues the transaction. The outcomes are in the order of the operations, and an empty transaction succeeds.
    ///
    /// If an operation fails, none is applied. [`Error::multi_failure`] identifies the failed operation, and
    /// [`Error::multi_codes`] has the code of each.
    pub fn commit(self) -> Call<Vec<MultiOpOutcome>> {
        send(self.operations, |request| self.client.write(OpCode::Multi, "", request, outcomes))
    }

    /// Adds a create. `plain_op` is its opcode unless the znode is a container or has a TTL.
    fn push_create(mut self, plain_op: OpCode, path: &str, data: Option<Bytes>, options: CreateOptions) -> Self {
        let record = self.client.create_record(path, data, options);
        self.operations = self.operations.and_then(|mut operations| {
            operations.push([match record? {
                (OpCode::Create2, CreateRequestBody::Plain(record)) => MultiOp::Create(plain_op, record),
                (op, CreateRequestBody::Plain(record)) => MultiOp::Create(op, record),
                (_, CreateRequestBody::Ttl(record)) => MultiOp::CreateTtl(record),
            }]);
            Ok(operations)
        });
        self
    }

    /// Adds a hidden existence check. Must be called before any operation is added.
    fn require_exists(self, path: &str) -> Self {
        let mut multi = self.check(path, Version::Any);
        if let Ok(MultiOpsWithHiddenIndices { ops, hidden }) = &mut multi.operations {
            hidden.push(ops.len() - 1);
        }
        multi
    }

    fn with<S: IntoIterator<Item = MultiOp>>(mut self, path: &str, steps: impl FnOnce(String) -> S) -> Self {
        self.operations = add(&self.client, self.operations, path, steps);
        self
    }
}

impl MultiReadBuilder {
    /// Reads a znode's data and `Stat`.
    pub fn get_data(self, path: &str) -> Self {
        self.with(path, |path| [MultiOp::GetData(WatchableReadRequest { path, watch: false })])
    }

    /// Reads the names of a znode's children.
    pub fn get_children(self, path: &str) -> Self {
        self.with(path, |path| [MultiOp::GetChildren(WatchableReadRequest { path, watch: false })])
    }

    /// Queues the reads. The outcomes are in the order of the operations.
    pub fn commit(self) -> Call<Vec<Result<MultiReadOutcome, Error>>> {
        send(self.operations, |request| self.client.read(OpCode::MultiRead, "", request, read_outcomes))
    }

    fn with(mut self, path: &str, operation: impl FnOnce(String) -> [MultiOp; 1]) -> Self {
        self.operations = add(&self.client, self.operations, path, operation);
        self
    }
}

/// Queues the operations with `submit`, or returns a failed call if one of them was invalid.
fn send<T>(operations: MultiOpsOrError, submit: impl FnOnce(&MultiRequest) -> Call<T>) -> Call<T> {
    let MultiOpsWithHiddenIndices { ops, hidden } = match operations {
        Ok(operations) => operations,
        Err(error) => return Call::failed(error),
    };
    let request = MultiRequest { ops };
    let call = submit(&request);
    call.with_operations(SentMultiOps { operations: request.ops.into_iter().map(opcode_and_path).collect(), hidden })
}

/// Returns an operation's opcode and path.
fn opcode_and_path(operation: MultiOp) -> (OpCode, String) {
    let op = operation.op_code();
    let path = match operation {
        MultiOp::Create(_, request) => request.path,
        MultiOp::CreateTtl(request) => request.path,
        MultiOp::Delete(request) | MultiOp::Check(request) | MultiOp::CheckNotExists(request) => request.path,
        MultiOp::RemoveRecursive(request) => request.path,
        MultiOp::SetData(request) => request.path,
        MultiOp::GetData(request) | MultiOp::GetChildren(request) => request.path,
    };
    (op, path)
}

fn add<S: IntoIterator<Item = MultiOp>>(
    client: &Client,
    previous: MultiOpsOrError,
    path: &str,
    steps: impl FnOnce(String) -> S,
) -> MultiOpsOrError {
    let mut operations = previous?;
    let number = operations.ops.len() - operations.hidden.len();
    path::validate(path).map_err(|error| Error::invalid(format_args!("operation {number}, {path:?}: {error}")))?;
    operations.push(steps(client.chroot.to_server_path(path).into_owned()));
    Ok(operations)
}

/// The version that a znode reaches by wraparound after 2³² − 1 writes. On the wire, −1 means *any* version.
pub(crate) const WRAPPED_VERSION: Version = Version::Is(-1);

/// Returns the operations that set a znode's data.
///
/// An expected version of −1 cannot be sent, so it becomes an unconditional write followed by a check for version 0.
/// The check passes only if the version was −1, or −2 on a server that skips −1.
pub(crate) fn set(path: String, data: Option<Bytes>, version: Version) -> impl Iterator<Item = MultiOp> {
    let check =
        (version == WRAPPED_VERSION).then(|| MultiOp::Check(PathVersionRequest { path: path.clone(), version: 0 }));
    let write = MultiOp::SetData(SetDataRequest { path, data, version: version.code() });
    iter::once(write).chain(check)
}

/// Returns the operations that delete a znode. An expected version of −1 cannot be sent, so it becomes an unconditional
/// write, a check for version 0 and a delete of version 0. See [`set`].
pub(crate) fn delete(path: String, version: Version) -> impl Iterator<Item = MultiOp> {
    let write = (version == WRAPPED_VERSION).then(|| set(path.clone(), Some(Bytes::new()), version));
    let version = if version == WRAPPED_VERSION { 0 } else { version.code() };
    write.into_iter().flatten().chain(iter::once(MultiOp::Delete(PathVersionRequest { path, version })))
}

pub(crate) fn outcomes(meta: &mut ReplyDecodeContext, raw_result: RawCallResult) -> Result<Vec<MultiOpOutcome>, Error> {
    let results = meta.decode::<MultiResponse>(raw_result)?.results;
    // In a failed multi, every result is an error. The failed operation is the one whose code is neither OK (rolled
    // back) nor RUNTIMEINCONSISTENCY (not attempted).
    let code = |result: &MultiResult| match result {
        MultiResult::Error { err } => ErrorCode::from_i32(*err),
        _ => ErrorCode::Ok,
    };
    let failure = results
        .iter()
        .map(code)
        .enumerate()
        .find(|(_, code)| !matches!(code, ErrorCode::Ok | ErrorCode::RuntimeInconsistency));
    let is_visible = |at: usize| !meta.multi_ops.as_ref().is_some_and(|sent| sent.hidden.contains(&at));
    if let Some((at, failure)) = failure {
        let Some(index) = (0..=at).filter(|at| is_visible(*at)).count().checked_sub(1) else {
            // A precondition from `multi_while` failed. Preconditions come before all of the caller's operations.
            return Err(meta.operation_error(at, ClientErrorCause::Code { code: failure, write: true }));
        };
        let mut codes: Vec<_> =
            results.iter().map(code).enumerate().filter(|(at, _)| is_visible(*at)).map(|(_, code)| code).collect();
        codes[index] = failure;
        return Err(meta.operation_error(at, ClientErrorCause::Multi { index, code: failure, codes: codes.into() }));
    }
    let mut outcomes = Vec::with_capacity(results.len());
    for (at, result) in results.into_iter().enumerate() {
        let outcome = match result {
            MultiResult::Created { path, stat } => {
                MultiOpOutcome::Created { path: meta.chroot.to_client_path(path), stat }
            }
            MultiResult::DataSet { stat } => MultiOpOutcome::Set { stat },
            MultiResult::Deleted => MultiOpOutcome::Deleted,
            MultiResult::Checked => MultiOpOutcome::Checked,
            MultiResult::Error { .. } | MultiResult::Data { .. } | MultiResult::Children { .. } => {
                return Err(meta.error(ClientErrorCause::Code { code: ErrorCode::RuntimeInconsistency, write: true }));
            }
        };
        if is_visible(at) {
            outcomes.push(outcome);
        } else if outcome == MultiOpOutcome::Deleted {
            // A delete of version −1: report the deletion instead of the write that verified the version.
            outcomes.pop();
            outcomes.push(outcome);
        }
    }
    Ok(outcomes)
}

fn read_outcomes(
    meta: &mut ReplyDecodeContext,
    raw_result: RawCallResult,
) -> Result<Vec<Result<MultiReadOutcome, Error>>, Error> {
    let results = meta.decode::<MultiResponse>(raw_result)?.results;
    let outcome = |(at, result)| {
        let code = match result {
            MultiResult::Data { data, stat } => {
                return Ok(MultiReadOutcome::Data { data: into_owned_data(data), stat });
            }
            MultiResult::Children { children } => return Ok(MultiReadOutcome::Children { children }),
            MultiResult::Error { err } => ErrorCode::from_i32(err),
            _ => ErrorCode::RuntimeInconsistency,
        };
        Err(meta.operation_error(at, ClientErrorCause::Code { code, write: false }))
    };
    Ok(results.into_iter().enumerate().map(outcome).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::client::chroot::Chroot;
    use crate::wire::jute::Encode;

    fn meta() -> ReplyDecodeContext {
        meta_with(Vec::new())
    }

    fn meta_with(hidden: Vec<usize>) -> ReplyDecodeContext {
        let operations = [OpCode::Check, OpCode::SetData, OpCode::Delete].map(|op| (op, format!("/app/{op:?}")));
        let chroot = Chroot::root().nested("/app").unwrap();
        let multi_ops = Some(Box::new(SentMultiOps { operations: operations.into(), hidden }));
        ReplyDecodeContext { write: true, chroot, multi_ops, ..ReplyDecodeContext::for_tests(OpCode::Multi, "") }
    }

    fn reply(results: Vec<MultiResult>) -> Bytes {
        MultiResponse { results }.to_bytes()
    }

    #[test]
    fn a_failed_multi_names_the_operation_that_failed() {
        let errors = [0, -103, -2].map(|err| MultiResult::Error { err }).to_vec();
        let error = outcomes(&mut meta(), Ok(reply(errors))).unwrap_err();
        assert_eq!(error.multi_failure(), Some((1, ErrorCode::BadVersion)));
        let codes = [ErrorCode::Ok, ErrorCode::BadVersion, ErrorCode::RuntimeInconsistency];
        assert_eq!(error.multi_codes(), Some(&codes[..]));
        assert!(error.is_bad_version() && !error.may_have_applied());
        let expected = "SetData /SetData: BADVERSION, in operation 1 of a multi, counted from 0: none was applied";
        assert_eq!((error.to_string().as_str(), error.path()), (expected, Some("/SetData")));
    }

    #[test]
    fn outcomes_are_in_order_and_relative_to_the_chroot() {
        let results = vec![
            MultiResult::Created { path: "/app/a".into(), stat: None },
            MultiResult::Checked,
            MultiResult::DataSet { stat: Stat::default() },
            MultiResult::Deleted,
        ];
        let expected = vec![
            MultiOpOutcome::Created { path: "/a".into(), stat: None },
            MultiOpOutcome::Checked,
            MultiOpOutcome::Set { stat: Stat::default() },
            MultiOpOutcome::Deleted,
        ];
        assert_eq!(outcomes(&mut meta(), Ok(reply(results))).unwrap(), expected);
    }

    /// A znode's version can wrap around to −1, which means "any version" on the wire. The client adds operations to
    /// check for that version, and they must be invisible to the caller.
    #[test]
    fn hidden_operations_do_not_appear_in_results() {
        let mut steps = MultiOpsWithHiddenIndices::default();
        steps.push(set("/a".into(), None, Version::Is(3)));
        steps.push(set("/b".into(), None, WRAPPED_VERSION));
        steps.push(delete("/c".into(), WRAPPED_VERSION));
        steps.push(delete("/d".into(), Version::Any));
        assert_eq!((steps.ops.len(), &steps.hidden[..]), (7, &[2, 4, 5][..]));
        let mut meta = meta_with(steps.hidden);
        let (set, check) = (MultiResult::DataSet { stat: Stat::default() }, MultiResult::Checked);
        let results =
            [&set, &set, &check, &set, &check, &MultiResult::Deleted, &MultiResult::Deleted].map(Clone::clone);
        let is_set = MultiOpOutcome::Set { stat: Stat::default() };
        let expected = [is_set.clone(), is_set, MultiOpOutcome::Deleted, MultiOpOutcome::Deleted];
        assert_eq!(outcomes(&mut meta, Ok(reply(results.to_vec()))).unwrap(), expected);
        let errors = [0, 0, 0, 0, -103, -2, -2].map(|err| MultiResult::Error { err }).to_vec();
        let error = outcomes(&mut meta, Ok(reply(errors))).unwrap_err();
        assert_eq!(error.multi_failure(), Some((2, ErrorCode::BadVersion)));
        let codes = [ErrorCode::Ok, ErrorCode::Ok, ErrorCode::BadVersion, ErrorCode::RuntimeInconsistency];
        assert_eq!(error.multi_codes(), Some(&codes[..]));
    }

    #[test]
    fn preconditions_do_not_count_as_operations() {
        let mut meta = meta_with(vec![0, 1]);
        let results = vec![MultiResult::Checked, MultiResult::Checked, MultiResult::Deleted];
        assert_eq!(outcomes(&mut meta, Ok(reply(results))).unwrap(), [MultiOpOutcome::Deleted]);
        let mut fail = |errors: [i32; 3]| {
            let errors = errors.map(|err| MultiResult::Error { err }).to_vec();
            outcomes(&mut meta, Ok(reply(errors))).unwrap_err()
        };
        assert_eq!(fail([0, 0, -101]).multi_failure(), Some((0, ErrorCode::NoNode)));
        let missing = fail([0, -101, -2]);
        assert_eq!((missing.multi_failure(), missing.code()), (None, Some(ErrorCode::NoNode)));
        assert_eq!(missing.to_string(), "SetData /SetData: NONODE");
    }

    #[test]
    fn reads_fail_independently() {
        let results = vec![MultiResult::Error { err: -101 }, MultiResult::Children { children: vec!["x".into()] }];
        let outcomes = read_outcomes(&mut meta(), Ok(reply(results))).unwrap();
        let missing = outcomes[0].as_ref().unwrap_err();
        assert!(missing.is_no_node() && missing.to_string() == "Check /Check: NONODE", "{missing}");
        assert_eq!(outcomes[1].as_ref().unwrap(), &MultiReadOutcome::Children { children: vec!["x".into()] });
    }
}
