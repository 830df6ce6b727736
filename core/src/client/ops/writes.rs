//! Write operations, authentication and persistent watches.

use bytes::Bytes;

use super::multi::{WRAPPED_VERSION, delete, outcomes, set};
use super::options::CreateRequestBody;
use crate::client::call::{Call, ReplyDecodeContext};
use crate::client::created::CreatedNode;
use crate::client::error::ClientErrorCause;
use crate::client::handle::UnencodedClientRequest;
use crate::client::session::request::{ClientControlRequestKind, RawCallResult, WatchKind, encode_frame};
use crate::client::{Client, CreateOptions, Error, MultiOpOutcome, PersistentWatch, Version};
use crate::wire::proto::{
    AddWatchRequest, AuthPacket, Create2Response, MultiRequest, PathVersionRequest, SetAclRequest, SetDataRequest,
    StatResponse,
};
use crate::wire::{Acl, AddWatchMode, ErrorCode, OpCode, Secret, Stat};

/// Writes. They fail with NOAUTH without the required permission, and with [`Error::may_have_applied`] if the
/// connection is lost between request and reply.
impl Client {
    /// Creates a znode. Fails with NODEEXISTS, NONODE (missing parent), NOCHILDRENFOREPHEMERALS or INVALIDACL.
    ///
    /// The path of a sequential znode may end with `/`, in which case its name is just the sequence number. Requires
    /// ZooKeeper 3.5 or later.
    pub fn create(&self, path: &str, data: impl Into<Bytes>, options: impl Into<CreateOptions>) -> Call<CreatedNode> {
        self.create_nullable(path, Some(data.into()), options.into())
    }

    /// Like [`Client::create`], but stores null data if `data` is `None`.
    #[doc(hidden)]
    pub fn create_nullable(&self, path: &str, data: Option<Bytes>, options: CreateOptions) -> Call<CreatedNode> {
        fn decode_created(meta: &mut ReplyDecodeContext, result: RawCallResult) -> Result<CreatedNode, Error> {
            let Create2Response { path, stat } = meta.decode(result)?;
            Ok(CreatedNode { path: meta.chroot.to_client_path(path), stat })
        }
        match self.create_record(path, data, options) {
            Ok((op, CreateRequestBody::Plain(record))) => self.write(op, path, record, decode_created),
            Ok((op, CreateRequestBody::Ttl(record))) => self.write(op, path, record, decode_created),
            Err(error) => Call::failed(error),
        }
    }

    /// Checks the arguments and the request size of a [`Client::create`], without sending it.
    ///
    /// # Errors
    /// BADARGUMENTS if the client would refuse to send the request.
    #[doc(hidden)]
    pub fn validate_create(&self, path: &str, data: Bytes, options: CreateOptions) -> Result<(), Error> {
        let (op, record) = self.create_record(path, Some(data), options)?;
        let frame = match record {
            CreateRequestBody::Plain(record) => encode_frame(0, op, &record),
            CreateRequestBody::Ttl(record) => encode_frame(0, op, &record),
        };
        self.check_request_size(op, path, frame.len() - 4)
    }

    /// Deletes a znode. Fails with NONODE, BADVERSION or NOTEMPTY.
    pub fn delete(&self, path: &str, version: impl Into<Version>) -> Call<()> {
        self.with_server_path(OpCode::Delete, path, |server_path| match version.into() {
            WRAPPED_VERSION => {
                let ops = delete(server_path, WRAPPED_VERSION).collect();
                self.write(OpCode::Multi, path, MultiRequest { ops }, |meta, result| {
                    decode_single_write(meta, result).map(drop)
                })
            }
            version => {
                let record = PathVersionRequest { path: server_path, version: version.code() };
                self.write(OpCode::Delete, path, record, decode_empty)
            }
        })
    }

    /// Sets a znode's data and returns its new `Stat`. Fails with NONODE or BADVERSION.
    pub fn set_data(&self, path: &str, data: impl Into<Bytes>, version: impl Into<Version>) -> Call<Stat> {
        self.set_nullable_data(path, Some(data.into()), version.into())
    }

    /// Like [`Client::set_data`], but stores null data if `data` is `None`.
    #[doc(hidden)]
    pub fn set_nullable_data(&self, path: &str, data: Option<Bytes>, version: Version) -> Call<Stat> {
        self.with_server_path(OpCode::SetData, path, |server_path| match version {
            WRAPPED_VERSION => {
                let ops = set(server_path, data, WRAPPED_VERSION).collect();
                self.write(OpCode::Multi, path, MultiRequest { ops }, decode_single_write)
            }
            version => {
                let record = SetDataRequest { path: server_path, data, version: version.code() };
                self.write(OpCode::SetData, path, record, stat)
            }
        })
    }

    /// Sets a znode's ACL and returns its new `Stat`. `version` is the ACL version (`aversion`). Fails with NONODE,
    /// BADVERSION or INVALIDACL.
    pub fn set_acl(&self, path: &str, acl: Vec<Acl>, version: impl Into<Version>) -> Call<Stat> {
        self.with_server_path(OpCode::SetAcl, path, |server_path| {
            let record = SetAclRequest { path: server_path, acl, version: version.into().code() };
            self.write(OpCode::SetAcl, path, record, stat)
        })
    }
}

impl Client {
    /// Adds credentials to the client, such as `user:password` for the `digest` scheme.
    ///
    /// The credentials are resent after every reconnect, so this call waits through a connection loss instead of
    /// failing. If the server rejects them, the client ends in
    /// [`SessionState::AuthFailed`](crate::client::SessionState::AuthFailed). Later sessions use them too, even if the
    /// current session expires before this call completes.
    ///
    /// A client with a chroot checks that znode as soon as it connects. If the server rejects all requests before a
    /// login, pass the credentials to [`ClientBuilder::auth`](crate::client::ClientBuilder::auth) instead. Otherwise
    /// that check causes a disconnect.
    ///
    /// # Cancel safety
    /// Unlike with other calls, dropping the call does not cancel it.
    pub fn add_auth(&self, scheme: &str, credentials: impl Into<Secret>) -> Call<()> {
        let credentials = credentials.into();
        let record = AuthPacket { kind: 0, scheme: scheme.to_owned(), auth: Some(credentials.clone()) };
        // Check the size first, so that credentials that cannot be sent are not stored for later sessions.
        let length = encode_frame(0, OpCode::Auth, &record).len() - 4;
        if let Err(error) = self.check_request_size(OpCode::Auth, "", length) {
            return Call::failed(error);
        }
        let session = self.inner.chain.add_auth(self.bound.as_ref(), (scheme.to_owned(), credentials));
        let special = Some(ClientControlRequestKind::Auth);
        self.submit_to(
            &session,
            UnencodedClientRequest { op: OpCode::Auth, write: false, special, path: "", record, watch: None },
            decode_empty,
        )
    }

    /// Sets a persistent watch on `path`, which need not exist. [`AddWatchMode::PersistentRecursive`] also watches all
    /// descendants. The watch lasts until the returned stream is dropped or the session ends.
    ///
    /// Requires ZooKeeper 3.6 or later. Servers before 3.9 keep one watch mode per path and client, so a persistent and
    /// a one-shot watch on the same path replace each other.
    pub fn watch(&self, path: &str, mode: AddWatchMode) -> Call<PersistentWatch> {
        let record = match self.server_path(OpCode::AddWatch, path) {
            Ok(server_path) => AddWatchRequest { path: server_path, mode: mode.code() },
            Err(error) => return Call::failed(error),
        };
        let kind = match mode {
            AddWatchMode::Persistent => WatchKind::Persistent,
            AddWatchMode::PersistentRecursive => WatchKind::PersistentRecursive,
        };
        self.submit_with_watch(OpCode::AddWatch, kind, path, record, |meta, result| {
            result.map_err(|cause| meta.error(cause))?;
            Ok(PersistentWatch::new(meta.take_registration()?))
        })
    }
}

pub(super) fn decode_empty(meta: &mut ReplyDecodeContext, result: RawCallResult) -> Result<(), Error> {
    result.map(|_| ()).map_err(|cause| meta.error(cause))
}

/// Decodes the reply to a single write that was sent as a multi. Returns the `Stat` from its first operation.
fn decode_single_write(meta: &mut ReplyDecodeContext, result: RawCallResult) -> Result<Stat, Error> {
    let first = outcomes(meta, result).map_err(|error| match error.code() {
        // The caller made a single write, so hide the multi in the error.
        Some(code) if error.multi_failure().is_some() => meta.error(ClientErrorCause::Code { code, write: true }),
        _ => error,
    })?;
    match first.into_iter().next() {
        Some(MultiOpOutcome::Set { stat }) => Ok(stat),
        _ => Err(meta.error(ClientErrorCause::Code { code: ErrorCode::RuntimeInconsistency, write: true })),
    }
}

fn stat(meta: &mut ReplyDecodeContext, result: RawCallResult) -> Result<Stat, Error> {
    meta.decode::<StatResponse>(result).map(|response| response.stat)
}
