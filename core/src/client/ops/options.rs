//! Create options and expected versions.

use std::time::Duration;

use bytes::Bytes;

use crate::client::error::ClientErrorCause;
use crate::client::{Client, Error};
use crate::wire::proto::{CreateRequest, CreateTtlRequest};
use crate::wire::{Acl, CreateMode, EphemeralOwnerCodec, OpCode};

/// The mode, ACL and TTL of a new znode. A [`CreateMode`] converts into this type:
/// `client.create(path, data, CreateMode::Ephemeral)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateOptions {
    pub(crate) mode: CreateMode,
    /// The ACL of the new znode. `None` means the client's default ACL.
    pub(crate) acl: Option<Vec<Acl>>,
    pub(crate) ttl: Option<Duration>,
}

impl CreateOptions {
    /// Creates options with this mode and the client's default ACL
    /// ([`ClientBuilder::acl`](crate::client::ClientBuilder::acl)), which is open unless configured.
    pub fn new(mode: CreateMode) -> Self {
        CreateOptions { mode, acl: None, ttl: None }
    }

    /// Sets the ACL, overriding the client's default.
    #[must_use]
    pub fn acl(mut self, acl: Vec<Acl>) -> Self {
        self.acl = Some(acl);
        self
    }

    /// Sets how long the znode lives after its last write while it has no children, from 1 ms to about 34 years.
    ///
    /// Converts a persistent mode to its TTL form. The create fails with BADARGUMENTS if the mode is ephemeral or
    /// container, or if `ttl` is out of range. It fails with UNIMPLEMENTED unless the server has `extendedTypesEnabled`
    /// set.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self.mode = match self.mode {
            CreateMode::Persistent => CreateMode::PersistentWithTtl,
            CreateMode::PersistentSequential => CreateMode::PersistentSequentialWithTtl,
            other => other,
        };
        self
    }

    /// Returns the create mode.
    pub fn kind(&self) -> CreateMode {
        self.mode
    }

    /// Validates the TTL and returns it in milliseconds, or `None` for modes without one.
    pub(crate) fn ttl_ms(&self) -> Result<Option<i64>, Error> {
        match (self.mode.is_ttl(), self.ttl) {
            (false, None) => Ok(None),
            (false, Some(_)) => Err(Error::invalid(format_args!("{:?} znodes have no time to live", self.mode))),
            (true, None) => Err(Error::invalid(format_args!("{:?} needs a time to live", self.mode))),
            (true, Some(ttl)) => match i64::try_from(ttl.as_millis()) {
                Ok(ms @ 1..=EphemeralOwnerCodec::MAX_TTL_MS) => Ok(Some(ms)),
                _ => Err(Error::invalid(format_args!("time to live {ttl:?} is out of range (1 ms to about 34 years)"))),
            },
        }
    }
}

impl From<CreateMode> for CreateOptions {
    fn from(mode: CreateMode) -> Self {
        CreateOptions::new(mode)
    }
}

impl Default for CreateOptions {
    fn default() -> Self {
        CreateOptions::new(CreateMode::Persistent)
    }
}

/// The znode version that a write expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Version {
    /// Matches any version.
    #[default]
    Any,
    /// Matches exactly this version. Otherwise the call fails with BADVERSION.
    ///
    /// After 2³² − 1 writes a znode's version wraps around to −1 on ZooKeeper up to 3.9.5; Menagerie skips −1. The
    /// protocol treats −1 as *any*, so the client sends a write that expects −1 as a transaction that still checks the
    /// version. On a server that skips −1, that check also accepts −2. `set_acl` cannot be part of a transaction, so
    /// there −1 matches any version.
    Is(
        /// The version, as reported in a [`Stat`](crate::wire::Stat).
        i32,
    ),
}

impl Version {
    /// Returns the wire value.
    pub(crate) fn code(self) -> i32 {
        match self {
            Version::Any => -1,
            Version::Is(version) => version,
        }
    }
}

/// Converts −1 to [`Version::Any`], as on the wire. Use [`Version::Is`] for a version taken from a
/// [`Stat`](crate::wire::Stat).
impl From<i32> for Version {
    fn from(version: i32) -> Self {
        if version == -1 { Version::Any } else { Version::Is(version) }
    }
}

/// The body of a create request.
pub(crate) enum CreateRequestBody {
    /// Body of `create`, `create2` and `createContainer`.
    Plain(CreateRequest),
    /// Body of `createTTL`.
    Ttl(CreateTtlRequest),
}

impl Client {
    /// Validates the path and options, and builds the request that creates `path`.
    pub(crate) fn create_record(
        &self,
        path: &str,
        data: Option<Bytes>,
        options: CreateOptions,
    ) -> Result<(OpCode, CreateRequestBody), Error> {
        let invalid = |error: &dyn std::fmt::Display| {
            Error::for_call(ClientErrorCause::Invalid(error.to_string().into()), OpCode::Create, path)
        };
        let ttl_ms = options.ttl_ms().map_err(|error| invalid(&error))?;
        let mode = options.mode;
        // These names become valid when the server appends the sequence number.
        let validity = match crate::wire::path::split(path) {
            Some(("", "" | "." | "..")) if mode.is_sequential() => Ok(()),
            Some((parent, "" | "." | "..")) if mode.is_sequential() && parent != "/" => {
                crate::wire::path::validate(parent)
            }
            _ => crate::wire::path::validate(path),
        };
        validity.map_err(|error| invalid(&error))?;
        let path = if path == "/" && mode.is_sequential() {
            crate::wire::path::join(&self.chroot.to_server_path("/"), "")
        } else {
            self.chroot.to_server_path(path).into_owned()
        };
        let acl = options.acl.unwrap_or_else(|| self.inner.defaults.acl.clone());
        let flags = mode.flags();
        Ok(match (ttl_ms, mode) {
            (Some(ttl_ms), _) => {
                (OpCode::CreateTtl, CreateRequestBody::Ttl(CreateTtlRequest { path, data, acl, flags, ttl_ms }))
            }
            (None, CreateMode::Container) => {
                (OpCode::CreateContainer, CreateRequestBody::Plain(CreateRequest { path, data, acl, flags }))
            }
            (None, _) => (OpCode::Create2, CreateRequestBody::Plain(CreateRequest { path, data, acl, flags })),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn ttl_is_valid_only_with_ttl_modes() {
        let options = CreateOptions::from(CreateMode::PersistentSequential).ttl(Duration::from_secs(2));
        assert_eq!(options.mode, CreateMode::PersistentSequentialWithTtl);
        assert_eq!(options.ttl_ms().unwrap(), Some(2000));
        assert!(CreateOptions::from(CreateMode::Ephemeral).ttl(Duration::from_secs(2)).ttl_ms().is_err());
        assert!(CreateOptions::new(CreateMode::PersistentWithTtl).ttl_ms().is_err());
        assert!(CreateOptions::default().ttl(Duration::ZERO).ttl_ms().is_err());
        assert_eq!(CreateOptions::default().ttl_ms().unwrap(), None);
    }

    #[test]
    fn minus_one_is_any_version() {
        assert_eq!(Version::from(-1), Version::Any);
        assert_eq!((Version::Any.code(), Version::from(3).code()), (-1, 3));
    }

    /// Regression test: the reason included the operation and the path.
    #[tokio::test]
    async fn reason_of_an_invalid_create_has_no_prefix() {
        let client = Client::builder().hosts("127.0.0.1:1").connect_lazily().unwrap();
        let error = client.create("/a", "", CreateMode::PersistentWithTtl).await.unwrap_err();
        assert_eq!(error.reason().to_string(), "PersistentWithTtl needs a time to live");
        assert_eq!(error.to_string(), "Create /a: PersistentWithTtl needs a time to live");
        assert_eq!(error.path(), Some("/a"));
    }
}
