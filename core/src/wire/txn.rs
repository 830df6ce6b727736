//! Transactions, as encoded in the transaction log and in Zab proposals.

use bytes::{Bytes, BytesMut};

use super::jute::{Decode, DecodeError, Encode, JuteBufMutExt, JuteReader};
use super::proto::PASSWORD_LENGTH;
use super::{Acl, OpCode, Zxid, frame};

records! {
    /// The header of every transaction.
    pub struct TxnHeader {
        /// Id of the session that sent the request.
        pub client_id: i64,
        /// The xid of the client's request.
        pub cxid: i32,
        /// Zxid of the transaction.
        pub zxid: Zxid,
        /// The leader's wall-clock time in milliseconds since the Unix epoch.
        pub time_ms: i64,
        /// The opcode, which determines the type of the record that follows.
        pub kind: i32,
    }

    /// The digest of the whole data tree after a transaction.
    pub struct TxnDigest {
        /// The version of the digest algorithm, currently 2.
        pub version: i32,
        /// The digest value.
        pub tree_digest: i64,
    }
}

/// The version of the digest algorithm that Menagerie implements.
pub const DIGEST_VERSION: i32 = 2;

/// The password of a session. `Debug` omits the bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SessionPassword(
    /// The bytes of the password.
    pub [u8; PASSWORD_LENGTH],
);

impl SessionPassword {
    /// The encoded size in bytes, including the length prefix.
    const ENCODED_BYTES: usize = 4 + PASSWORD_LENGTH;

    /// Decodes the optional password that ends a `createSession` transaction or request. Returns `None` unless the
    /// remaining input is exactly one password.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if the length prefix exceeds the input.
    pub fn decode_trailing(reader: &mut JuteReader<'_>) -> Result<Option<Self>, DecodeError> {
        if reader.remaining() != Self::ENCODED_BYTES {
            return Ok(None);
        }
        Ok(reader.buffer()?.and_then(|bytes| bytes.as_ref().try_into().ok()).map(SessionPassword))
    }
}

impl Encode for SessionPassword {
    fn encode(&self, out: &mut BytesMut) {
        out.put_buffer(Some(&self.0));
    }
}

impl std::fmt::Debug for SessionPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SessionPassword(..)")
    }
}

/// The record of a transaction that creates a znode.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CreateTxn {
    /// Full path of the new znode, including any sequence number.
    pub path: String,
    /// The initial data.
    pub data: Option<Bytes>,
    /// The ACL, with `auth` entries expanded.
    pub acl: Vec<Acl>,
    /// Whether the znode is ephemeral and owned by the session in the header.
    pub ephemeral: bool,
    /// The parent's persisted `cversion` after the creation, or -1 if the record predates this field.
    pub parent_cversion: i32,
}

/// The change that a transaction applies to the data tree or the sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Txn {
    /// Creates a znode (`create` or `create2`). Inside a multi it is always encoded as `create`, which all ZooKeeper
    /// versions can read.
    Create(
        /// Whether the opcode is `create2`.
        bool,
        /// The znode to create.
        CreateTxn,
    ),
    /// Creates a container znode. `ephemeral` is not encoded and is always false.
    CreateContainer(
        /// The znode to create.
        CreateTxn,
    ),
    /// Creates a TTL znode. `ephemeral` is not encoded and is always false.
    CreateTtl(
        /// The znode to create.
        CreateTxn,
        /// The time to live in milliseconds.
        i64,
    ),
    /// Deletes a znode.
    Delete {
        /// Path of the znode.
        path: String,
    },
    /// Deletes an empty container or an expired TTL znode on the server's own initiative.
    DeleteContainer {
        /// Path of the znode.
        path: String,
    },
    /// Sets a znode's data.
    SetData {
        /// Path of the znode.
        path: String,
        /// The new data.
        data: Option<Bytes>,
        /// The new data version.
        version: i32,
    },
    /// Changes the membership by setting the data of the configuration znode.
    Reconfig {
        /// Path of the configuration znode.
        path: String,
        /// The new configuration as text, including its version.
        data: Option<Bytes>,
        /// The new data version, which is always -1 for the configuration znode.
        version: i32,
    },
    /// Sets a znode's ACL.
    SetAcl {
        /// Path of the znode.
        path: String,
        /// The new ACL, with `auth` entries expanded.
        acl: Vec<Acl>,
        /// The new ACL version.
        version: i32,
    },
    /// An operation inside a multi that succeeded without changing anything, such as a `check`, or a
    /// `createIfNotExists` of an existing znode.
    Check {
        /// Path of the znode.
        path: String,
        /// For a `check`, the znode's version plus one, to match ZooKeeper's `PrepRequestProcessor`. For an extension
        /// operation such as `createIfNotExists`, -1. Applying the transaction ignores this field.
        version: i32,
    },
    /// Applies several transactions atomically. If any of them is a [`Txn::Error`], none is applied.
    Multi(
        /// The transactions, in order.
        Vec<Txn>,
    ),
    /// Opens a session.
    CreateSession {
        /// The session timeout in milliseconds.
        timeout_ms: i32,
        /// The session's unguessable password, or `None` if the session uses ZooKeeper's password scheme. It is encoded
        /// at the very end of the [`TxnRecord`], where ZooKeeper ignores it.
        password: Option<SessionPassword>,
    },
    /// Closes a session and deletes its ephemeral znodes.
    CloseSession {
        /// Paths of the session's ephemeral znodes, or `None` for the older record format that does not list them.
        paths: Option<Vec<String>>,
    },
    /// A failed write. It consumes a zxid and changes nothing else.
    Error {
        /// The error code.
        err: i32,
    },
}

impl Txn {
    /// Returns the opcode for the transaction's header.
    pub fn kind(&self) -> OpCode {
        match self {
            Txn::Create(false, _) => OpCode::Create,
            Txn::Create(true, _) => OpCode::Create2,
            Txn::CreateContainer(_) => OpCode::CreateContainer,
            Txn::CreateTtl(..) => OpCode::CreateTtl,
            Txn::Delete { .. } => OpCode::Delete,
            Txn::DeleteContainer { .. } => OpCode::DeleteContainer,
            Txn::SetData { .. } => OpCode::SetData,
            Txn::Reconfig { .. } => OpCode::Reconfig,
            Txn::SetAcl { .. } => OpCode::SetAcl,
            Txn::Check { .. } => OpCode::Check,
            Txn::Multi(_) => OpCode::Multi,
            Txn::CreateSession { .. } => OpCode::CreateSession,
            Txn::CloseSession { .. } => OpCode::CloseSession,
            Txn::Error { .. } => OpCode::Error,
        }
    }

    /// Returns whether ZooKeeper can log a wrong digest for this transaction, so that a mismatch says nothing about the
    /// tree. That is the case for a multi that sets the data of the root and also creates or deletes a child of the
    /// root: `PrepRequestProcessor` tracks the two changes to the root separately. It is also the case for a
    /// `closeSession` without a path list, whose digest may really be the start of the leader's list.
    pub fn has_unreliable_digest(&self) -> bool {
        let Txn::Multi(txns) = self else { return matches!(self, Txn::CloseSession { paths: None }) };
        let changes_children_of_root = |txn: &Txn| match txn {
            Txn::Create(_, CreateTxn { path, .. })
            | Txn::CreateContainer(CreateTxn { path, .. })
            | Txn::CreateTtl(CreateTxn { path, .. }, _)
            | Txn::Delete { path } => path.rfind('/') == Some(0),
            _ => false,
        };
        txns.iter().any(|txn| matches!(txn, Txn::SetData { path, .. } if path == "/"))
            && txns.iter().any(changes_children_of_root)
    }

    /// Estimates the encoded size in bytes. The estimate is an upper bound unless the transaction contains long ACL
    /// entries.
    pub fn length_hint(&self) -> usize {
        const FIXED: usize = 64;
        let of = |path: &String, data: &Option<Bytes>| FIXED + path.len() + data.as_ref().map_or(0, Bytes::len);
        match self {
            Txn::Create(_, create) | Txn::CreateContainer(create) | Txn::CreateTtl(create, _) => {
                of(&create.path, &create.data) + create.acl.len() * FIXED
            }
            Txn::SetData { path, data, .. } | Txn::Reconfig { path, data, .. } => of(path, data),
            Txn::SetAcl { path, acl, .. } => FIXED + path.len() + acl.len() * FIXED,
            Txn::Delete { path } | Txn::DeleteContainer { path } | Txn::Check { path, .. } => FIXED + path.len(),
            Txn::Multi(txns) => FIXED + txns.iter().map(Txn::length_hint).sum::<usize>(),
            Txn::CloseSession { paths } => FIXED + paths.iter().flatten().map(|path| 4 + path.len()).sum::<usize>(),
            Txn::CreateSession { .. } | Txn::Error { .. } => FIXED,
        }
    }

    /// Decodes the transaction record that follows a header with opcode `kind`.
    ///
    /// # Errors
    /// Returns [`DecodeError::BadValue`] if `kind` is not a transaction type, or another error if the record is
    /// malformed.
    pub fn decode(kind: i32, reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        match OpCode::from_i32(kind) {
            Some(OpCode::Multi) => decode_multi(reader),
            Some(OpCode::CreateSession) => Ok(Txn::CreateSession { timeout_ms: reader.int()?, password: None }),
            Some(OpCode::CloseSession) => {
                let paths = if ends_without_paths(reader)? { None } else { Some(Vec::decode(reader)?) };
                Ok(Txn::CloseSession { paths })
            }
            Some(OpCode::SetAcl) => {
                Ok(Txn::SetAcl { path: reader.string()?, acl: Vec::decode(reader)?, version: reader.int()? })
            }
            Some(OpCode::Reconfig) => {
                Ok(Txn::Reconfig { path: reader.string()?, data: reader.buffer()?, version: reader.int()? })
            }
            _ => decode_nested(kind, reader),
        }
    }
}

/// Returns whether a `closeSession` record has no path list, so that the remaining input is empty or only a digest.
///
/// The only valid list of a digest's size has one path of four bytes. Other input counts as a digest of any
/// version, because ZooKeeper with `closeSessionTxn.enabled=false` logs the start of its leader's list as the digest.
fn ends_without_paths(reader: &JuteReader<'_>) -> Result<bool, DecodeError> {
    const DIGEST_BYTES: usize = 12;
    Ok(match reader.remaining() {
        0 => true,
        DIGEST_BYTES => {
            let mut list = reader.clone();
            (list.int()?, list.int()?) != (1, 4)
        }
        _ => false,
    })
}

/// Decodes the transaction types that can also appear inside a multi.
fn decode_nested(kind: i32, reader: &mut JuteReader<'_>) -> Result<Txn, DecodeError> {
    Ok(match OpCode::from_i32(kind) {
        Some(OpCode::Create) => Txn::Create(false, decode_create(reader, true)?),
        Some(OpCode::Create2) => Txn::Create(true, decode_create(reader, true)?),
        Some(OpCode::CreateContainer) => Txn::CreateContainer(decode_create(reader, false)?),
        Some(OpCode::CreateTtl) => {
            let create = decode_create(reader, false)?;
            Txn::CreateTtl(create, reader.long()?)
        }
        Some(OpCode::Delete) => Txn::Delete { path: reader.string()? },
        Some(OpCode::DeleteContainer) => Txn::DeleteContainer { path: reader.string()? },
        Some(OpCode::SetData) => {
            Txn::SetData { path: reader.string()?, data: reader.buffer()?, version: reader.int()? }
        }
        Some(OpCode::Check) => Txn::Check { path: reader.string()?, version: reader.int()? },
        Some(OpCode::Error) => Txn::Error { err: reader.int()? },
        _ => {
            return Err(DecodeError::BadValue { field: "transaction type", value: kind.into() });
        }
    })
}

fn decode_create(reader: &mut JuteReader<'_>, has_ephemeral: bool) -> Result<CreateTxn, DecodeError> {
    let path = reader.string()?;
    let data = reader.buffer()?;
    let acl = Vec::decode(reader)?;
    let ephemeral = has_ephemeral && reader.bool()?;
    // Records written before ZooKeeper 3.4 have no `parentCVersion`.
    let parent_cversion = if reader.remaining() == 0 { -1 } else { reader.int()? };
    Ok(CreateTxn { path, data, acl, ephemeral, parent_cversion })
}

fn decode_multi(reader: &mut JuteReader<'_>) -> Result<Txn, DecodeError> {
    let txns = reader.vector(|reader| {
        let kind = reader.int()?;
        let record = reader.buffer()?.unwrap_or_default();
        decode_nested(kind, &mut JuteReader::new(&record))
    })?;
    Ok(Txn::Multi(txns))
}

/// Encodes only the transaction record. Its type is stored in the `TxnHeader`.
impl Encode for Txn {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Txn::Create(_, create) => {
                encode_create(create, out);
                out.put_bool(create.ephemeral);
                out.put_int(create.parent_cversion);
            }
            Txn::CreateContainer(create) => {
                encode_create(create, out);
                out.put_int(create.parent_cversion);
            }
            Txn::CreateTtl(create, ttl_ms) => {
                encode_create(create, out);
                out.put_int(create.parent_cversion);
                out.put_long(*ttl_ms);
            }
            Txn::Delete { path } | Txn::DeleteContainer { path } => out.put_str(path),
            Txn::SetData { path, data, version } | Txn::Reconfig { path, data, version } => {
                out.put_str(path);
                out.put_buffer(data.as_deref());
                out.put_int(*version);
            }
            Txn::SetAcl { path, acl, version } => {
                out.put_str(path);
                out.put_vector(acl);
                out.put_int(*version);
            }
            Txn::Check { path, version } => {
                out.put_str(path);
                out.put_int(*version);
            }
            Txn::Multi(txns) => encode_multi(txns, out),
            Txn::CreateSession { timeout_ms, .. } => out.put_int(*timeout_ms),
            Txn::CloseSession { paths: None } => {}
            Txn::CloseSession { paths: Some(paths) } => out.put_vector(paths),
            Txn::Error { err } => out.put_int(*err),
        }
    }
}

fn encode_create(create: &CreateTxn, out: &mut BytesMut) {
    out.put_str(&create.path);
    out.put_buffer(create.data.as_deref());
    out.put_vector(&create.acl);
}

/// Encodes a multi. A nested `create2` is written as `create`, which has the same record, because ZooKeeper 3.8.0
/// cannot read a `create2` inside a multi.
fn encode_multi(txns: &[Txn], out: &mut BytesMut) {
    out.put_int(txns.len() as i32);
    for txn in txns {
        let kind = if matches!(txn, Txn::Create(..)) { OpCode::Create } else { txn.kind() };
        out.put_int(kind.code());
        frame::put(out, |out| txn.encode(out));
    }
}

/// A complete log entry or proposal payload: the header, the transaction and, if digests are enabled, the digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnRecord {
    /// The transaction header.
    pub header: TxnHeader,
    /// The change to apply.
    pub txn: Txn,
    /// The tree digest after the transaction.
    pub digest: Option<TxnDigest>,
}

impl Encode for TxnRecord {
    fn encode(&self, out: &mut BytesMut) {
        self.header.encode(out);
        self.txn.encode(out);
        if let Some(digest) = &self.digest {
            digest.encode(out);
        }
        // ZooKeeper ignores bytes after the digest. If there is no digest, it reads the password's length as an unknown
        // digest version, and so ignores the password in that case too.
        if let Txn::CreateSession { password: Some(password), .. } = &self.txn {
            password.encode(out);
        }
    }
}

impl Decode for TxnRecord {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        let header = TxnHeader::decode(reader)?;
        let mut txn = Txn::decode(header.kind, reader)?;
        let has_only_password =
            matches!(txn, Txn::CreateSession { .. }) && reader.remaining() == SessionPassword::ENCODED_BYTES;
        let digest = if reader.remaining() == 0 || has_only_password { None } else { Some(TxnDigest::decode(reader)?) };
        if let Txn::CreateSession { password, .. } = &mut txn {
            *password = SessionPassword::decode_trailing(reader)?;
        }
        Ok(TxnRecord { header, txn, digest })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    fn hex(text: &str) -> Bytes {
        hex::decode(text.replace(char::is_whitespace, "")).unwrap().into()
    }

    fn assert_round_trip(bytes: &Bytes) -> TxnRecord {
        let record = TxnRecord::from_bytes(bytes).unwrap();
        assert_eq!(&record.to_bytes(), bytes);
        record
    }

    /// The inputs are the first two records of a log written by ZooKeeper 3.8.0.
    #[test]
    fn zookeeper_records_round_trip_exactly() {
        let session = assert_round_trip(&hex(
            "01000016371f0000 00000000 0000000000000001 000001a20ab6b98b fffffff6 00002710 00000002 0000000051c6d660",
        ));
        assert_eq!(session.txn, Txn::CreateSession { timeout_ms: 10_000, password: None });
        assert_eq!(session.digest.unwrap().tree_digest, 0x51c6_d660);
        let create = assert_round_trip(&hex("01000016371f0000 00000001 0000000000000002 000001a20ab6b993 0000000f
             000000022f61 000000026869 000000010000001f00000005776f726c6400000006616e796f6e65 00 00000001
             00000002 000000007b7763f5"));
        let Txn::Create(true, record) = create.txn else { panic!("not create2") };
        assert_eq!((record.path.as_str(), record.data.as_deref()), ("/a", Some(&b"hi"[..])));
        assert_eq!((record.acl, record.parent_cversion), (Acl::open(), 1));
    }

    #[test]
    fn session_password_follows_the_bytes_that_zookeeper_reads() {
        let header = TxnHeader { kind: OpCode::CreateSession.code(), ..TxnHeader::default() };
        for digest in [None, Some(TxnDigest { version: DIGEST_VERSION, tree_digest: 9 })] {
            let [plain, protected] = [None, Some(SessionPassword([7; 16]))].map(|password| TxnRecord {
                header: header.clone(),
                txn: Txn::CreateSession { timeout_ms: 4_000, password },
                digest: digest.clone(),
            });
            assert!(protected.to_bytes().starts_with(&plain.to_bytes()));
            assert_eq!(assert_round_trip(&protected.to_bytes()), protected);
        }
    }

    #[test]
    fn a_failed_multi_is_a_list_of_errors() {
        let bytes = hex("00000003 ffffffff 0000000400000000 ffffffff 00000004ffffff99 ffffffff 00000004fffffffe");
        let txn = Txn::decode(OpCode::Multi.code(), &mut JuteReader::new(&bytes)).unwrap();
        assert_eq!(txn, Txn::Multi(vec![Txn::Error { err: 0 }, Txn::Error { err: -103 }, Txn::Error { err: -2 }]));
        assert_eq!(txn.to_bytes(), bytes);
    }

    /// Regression test: ZooKeeper 3.8.0 could not read a `create2` inside a multi in a log written by Menagerie.
    #[test]
    fn a_create2_inside_a_multi_is_written_as_a_create() {
        let create = CreateTxn { path: "/a".into(), ..CreateTxn::default() };
        let written = Txn::Multi(vec![Txn::Create(true, create.clone())]).to_bytes();
        let read = Txn::decode(OpCode::Multi.code(), &mut JuteReader::new(&written)).unwrap();
        assert_eq!(read, Txn::Multi(vec![Txn::Create(false, create)]));
    }

    #[test]
    fn close_session_from_before_3_6_has_no_paths() {
        let nothing = Bytes::new();
        let txn = Txn::decode(OpCode::CloseSession.code(), &mut JuteReader::new(&nothing)).unwrap();
        assert_eq!(txn, Txn::CloseSession { paths: None });
    }

    /// Regression test: ZooKeeper writes this record with `closeSessionTxn.enabled=false`, and it was rejected as
    /// corrupt.
    #[test]
    fn close_session_with_a_digest_and_no_paths_is_decoded() {
        let bytes =
            hex("01000016371f0000 00000001 0000000000000002 000001a20ab6b993 fffffff5 00000002 000000007b7763f5");
        let record = assert_round_trip(&bytes);
        assert_eq!(record.txn, Txn::CloseSession { paths: None });
        assert_eq!(record.digest, Some(TxnDigest { version: DIGEST_VERSION, tree_digest: 0x7b77_63f5 }));
        // A record of the same length, but with one path and no digest.
        let bytes =
            hex("01000016371f0000 00000001 0000000000000002 000001a20ab6b993 fffffff5 00000001 00000004 2f616263");
        assert_eq!(assert_round_trip(&bytes).txn, Txn::CloseSession { paths: Some(vec!["/abc".into()]) });
    }

    /// Regression test: with `closeSessionTxn.enabled=false`, a ZooKeeper follower takes the first 12 bytes of the path
    /// list for the digest, and logs only these bytes. Such a record was rejected as corrupt.
    #[test]
    fn close_session_with_a_truncated_path_list_is_decoded() {
        for rest in ["00000000 00000002 00000000", "00000001 00000007 2f6c6561", "00000003 00000002 2f610000"] {
            let bytes = hex(&format!("0100001802c50000 00000002 0000000000000003 000001a2e99bc0a2 fffffff5 {rest}"));
            assert_eq!(assert_round_trip(&bytes).txn, Txn::CloseSession { paths: None }, "{rest}");
        }
        // A list of two paths looks like a digest of the current version.
        assert!(Txn::CloseSession { paths: None }.has_unreliable_digest());
    }

    #[test]
    fn nested_multi_is_rejected() {
        let bytes = hex("00000001 0000000e 00000004 00000000");
        assert!(Txn::decode(OpCode::Multi.code(), &mut JuteReader::new(&bytes)).is_err());
    }
}
