//! Znode metadata: ACLs and stats.

use bytes::BytesMut;

use super::Zxid;
use super::jute::{Decode, DecodeError, Encode, JuteReader};

/// An identity, as used in ACL entries: an authentication scheme and an id within that scheme.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Id {
    /// The authentication scheme, such as `world`, `digest`, `ip`, `x509`, `sasl` or `auth`.
    pub scheme: String,
    /// The id in the scheme's own syntax, such as `anyone` or `bob:<digest>`.
    pub id: String,
}

records! {
    /// One entry of an ACL (access control list).
    pub struct Acl {
        /// The permissions granted.
        pub perms: Perms,
        /// The identity to which the permissions are granted.
        pub id: Id,
    }

    /// A znode's metadata, as returned to clients.
    pub struct Stat {
        /// Zxid of the transaction that created the znode.
        pub czxid: Zxid,
        /// Zxid of the transaction that last set the znode's data.
        pub mzxid: Zxid,
        /// Creation time in milliseconds since the Unix epoch, from the leader's clock.
        pub ctime: i64,
        /// Time of the last data change in milliseconds since the Unix epoch.
        pub mtime: i64,
        /// Number of changes to the znode's data.
        pub version: i32,
        /// Number of child creations plus child deletions.
        pub cversion: i32,
        /// Number of changes to the znode's ACL.
        pub aversion: i32,
        /// Id of the owning session if the znode is ephemeral, and otherwise 0.
        pub ephemeral_owner: i64,
        /// Length of the data in bytes, or 0 if the data is null.
        pub data_length: i32,
        /// Number of direct children.
        pub num_children: i32,
        /// Zxid of the transaction that last created or deleted a child.
        pub pzxid: Zxid,
    }

    /// A znode's metadata, as stored in snapshots.
    pub struct StatPersisted {
        /// Zxid of the transaction that created the znode.
        pub czxid: Zxid,
        /// Zxid of the transaction that last set the znode's data.
        pub mzxid: Zxid,
        /// Creation time in milliseconds since the Unix epoch.
        pub ctime: i64,
        /// Time of the last data change in milliseconds since the Unix epoch.
        pub mtime: i64,
        /// Number of changes to the znode's data.
        pub version: i32,
        /// Number of child creations. This counter supplies the sequence numbers of sequential children.
        pub cversion: i32,
        /// Number of changes to the znode's ACL.
        pub aversion: i32,
        /// Id of the owning session, 0 for a persistent znode, or a container or TTL marker (see
        /// `EphemeralOwnerCodec`).
        pub ephemeral_owner: i64,
        /// Zxid of the transaction that last created or deleted a child.
        pub pzxid: Zxid,
    }
}

/// The permission bits of an ACL entry. Unknown bits are preserved, because the server accepts them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Perms(pub i32);

impl Perms {
    /// Permission to read the data and list the children.
    pub const READ: Perms = Perms(1);
    /// Permission to set the data.
    pub const WRITE: Perms = Perms(2);
    /// Permission to create children.
    pub const CREATE: Perms = Perms(4);
    /// Permission to delete children.
    pub const DELETE: Perms = Perms(8);
    /// Permission to set the ACL.
    pub const ADMIN: Perms = Perms(16);
    /// All five permissions.
    pub const ALL: Perms = Perms(31);

    /// Returns whether `self` contains at least one of the permissions in `needed`.
    pub const fn intersects(self, needed: Perms) -> bool {
        self.0 & needed.0 != 0
    }

    /// Returns the permissions that are in `self` or in `other`.
    #[must_use]
    pub const fn union(self, other: Perms) -> Perms {
        Perms(self.0 | other.0)
    }

    /// Parses permission letters from the set `cdrwa`, in any order. Returns `None` if there is any other character.
    pub fn parse(letters: &str) -> Option<Perms> {
        letters.chars().try_fold(Perms(0), |perms, letter| {
            LETTERS.iter().find(|(_, l)| *l == letter).map(|(bit, _)| perms.union(*bit))
        })
    }
}

/// Returns the union of two permission sets.
impl std::ops::BitOr for Perms {
    type Output = Perms;

    fn bitor(self, other: Perms) -> Perms {
        self.union(other)
    }
}

const LETTERS: [(Perms, char); 5] =
    [(Perms::CREATE, 'c'), (Perms::DELETE, 'd'), (Perms::READ, 'r'), (Perms::WRITE, 'w'), (Perms::ADMIN, 'a')];

/// Formats the permissions as letters in the order `cdrwa`, like ZooKeeper.
impl std::fmt::Display for Perms {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        LETTERS.iter().filter(|(bit, _)| self.intersects(*bit)).try_for_each(|(_, letter)| write!(f, "{letter}"))
    }
}

impl std::fmt::Debug for Perms {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Perms({self})")
    }
}

impl Encode for Perms {
    fn encode(&self, out: &mut BytesMut) {
        self.0.encode(out);
    }
}

impl Decode for Perms {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        reader.int().map(Perms)
    }
}

impl Encode for Id {
    fn encode(&self, out: &mut BytesMut) {
        self.scheme.encode(out);
        self.id.encode(out);
    }
}

/// Decodes a null scheme or id as an empty string, because some clients encode every empty string as null.
impl Decode for Id {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        Ok(Id::new(reader.str()?.unwrap_or_default(), reader.str()?.unwrap_or_default()))
    }
}

impl Id {
    /// Creates an identity from a scheme and an id.
    pub fn new(scheme: impl Into<String>, id: impl Into<String>) -> Self {
        Id { scheme: scheme.into(), id: id.into() }
    }
}

impl Acl {
    /// Creates an ACL entry that grants `perms` to the given identity.
    pub fn new(perms: Perms, scheme: impl Into<String>, id: impl Into<String>) -> Self {
        Acl { perms, id: Id::new(scheme, id) }
    }

    /// Creates an ACL entry that grants `perms` to all clients (`world:anyone`).
    pub fn world(perms: Perms) -> Self {
        Acl::new(perms, "world", "anyone")
    }

    /// Creates an ACL entry that grants `perms` to the authenticated identities of the connection that sets the ACL.
    ///
    /// The server replaces it with one entry per identity. If the connection has none, the request fails with
    /// `INVALIDACL`.
    pub fn auth(perms: Perms) -> Self {
        Acl::new(perms, "auth", "")
    }

    /// Creates an ACL entry that grants `perms` to clients at an IP address or in a network, such as `10.0.0.0/8`.
    pub fn ip(perms: Perms, network: impl Into<String>) -> Self {
        Acl::new(perms, "ip", network)
    }

    /// Returns the default ACL, which grants all permissions to all clients (ZooKeeper's `OPEN_ACL_UNSAFE`).
    pub fn open() -> Vec<Acl> {
        vec![Acl::world(Perms::ALL)]
    }

    /// Returns whether this is a `digest` entry whose hash the server has replaced with `x`.
    ///
    /// `getAcl` masks the hashes for a client without admin permission. A masked entry matches no password.
    pub fn is_masked(&self) -> bool {
        self.id.scheme == "digest" && self.id.id.ends_with(":x")
    }

    /// Returns an ACL that grants read permission to all clients (ZooKeeper's `READ_ACL_UNSAFE`).
    pub fn read_only() -> Vec<Acl> {
        vec![Acl::world(Perms::READ)]
    }

    /// Returns an ACL that grants all permissions to the identities of the connection that sets it. See [`Acl::auth`].
    pub fn creator_all() -> Vec<Acl> {
        vec![Acl::auth(Perms::ALL)]
    }
}

/// Formats the entry as `scheme:id:perms`, the syntax used by the shell.
impl std::fmt::Display for Acl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}:{}", self.id.scheme, self.id.id, self.perms)
    }
}

/// Constants and functions that encode container and TTL znodes in the persisted `ephemeralOwner` field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EphemeralOwnerCodec;

impl EphemeralOwnerCodec {
    /// The persisted `ephemeralOwner` of a container znode.
    pub const CONTAINER_OWNER: i64 = i64::MIN;
    /// The maximum time to live in milliseconds (2^40 - 1).
    pub const MAX_TTL_MS: i64 = 0xff_ffff_ffff;
    const TTL_MARKER: i64 = 0xff00_0000_0000_0000_u64 as i64;

    /// Returns the persisted `ephemeralOwner` of a znode with a time to live of `ttl_ms` milliseconds.
    pub const fn encode_ttl(ttl_ms: i64) -> i64 {
        Self::TTL_MARKER | (ttl_ms & Self::MAX_TTL_MS)
    }

    /// Returns the time to live in milliseconds encoded in a persisted `ephemeralOwner`, or `None` if it is not a TTL
    /// marker.
    pub const fn decode_ttl(owner: i64) -> Option<i64> {
        // The top byte is not enough, because session ids from a ZooKeeper member with the id 255 also start with it.
        // In a TTL marker, the next 16 bits are zero (ZooKeeper's `EphemeralType`).
        if owner & !Self::MAX_TTL_MS == Self::TTL_MARKER { Some(owner & Self::MAX_TTL_MS) } else { None }
    }
}
