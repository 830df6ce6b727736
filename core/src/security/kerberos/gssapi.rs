//! Calls into the system's GSSAPI library. They block on file I/O, and an initiator's first step also blocks on the
//! KDC.

use std::io::{self, ErrorKind};

use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext, ServerCtx};
use libgssapi::credential::{Cred, CredUsage};
use libgssapi::error::Error;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE, GSS_NT_KRB5_PRINCIPAL, OidSet};

use super::GssTargetName;
use super::error::KerberosError;
use crate::wire::Secret;

/// One side of a GSSAPI security context.
#[derive(Debug)]
pub(super) enum GssContext {
    Initiator(ClientCtx),
    Acceptor(ServerCtx),
}

impl GssContext {
    /// Gets a ticket for `target`, and returns the initiator context with its first token.
    ///
    /// If a principal without a realm is not available in the default realm, tries the realm that `krb5.conf` maps its
    /// host to, which ZooKeeper uses. That realm comes second because finding it can take a DNS lookup.
    pub(super) fn initiate(own: Option<&str>, target: &GssTargetName) -> Result<(Self, Secret), KerberosError> {
        let result = Self::request_ticket(own, target);
        if let (Err(KerberosError::Ticket(_)), GssTargetName::Principal(name)) = (&result, target)
            && let Some(realm) = mapped_realm(name).filter(|realm| Some(realm) != default_realm().as_ref())
        {
            return Self::request_ticket(own, &GssTargetName::Principal(format!("{name}@{realm}")));
        }
        result
    }

    fn request_ticket(own: Option<&str>, target: &GssTargetName) -> Result<(Self, Secret), KerberosError> {
        let failed = |error| KerberosError::Ticket(error_message(error));
        let target = match target {
            GssTargetName::Service(name) => Name::new(name.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)),
            GssTargetName::Principal(name) => principal(name),
        };
        let own = credentials(own, CredUsage::Initiate)?;
        let flags = CtxFlags::GSS_C_MUTUAL_FLAG | CtxFlags::GSS_C_INTEG_FLAG;
        let mut context = ClientCtx::new(Some(own), target.map_err(failed)?, flags, Some(GSS_MECH_KRB5));
        let token = context.step(None, None).map_err(failed)?;
        Ok((GssContext::Initiator(context), token.as_deref().unwrap_or_default().to_vec().into()))
    }

    /// Creates an acceptor context with the keys from the keytab.
    pub(super) fn accept(own: Option<&str>) -> Result<Self, KerberosError> {
        Ok(GssContext::Acceptor(ServerCtx::new(Some(credentials(own, CredUsage::Accept)?))))
    }

    /// Processes the peer's token and returns the response token, which is empty if none is needed.
    pub(super) fn step(&mut self, token: &[u8]) -> Result<Secret, KerberosError> {
        let answer = match self {
            GssContext::Initiator(context) => context.step(Some(token), None).map_err(token_error),
            GssContext::Acceptor(context) => context.step(token, None).map_err(accept_error),
        };
        Ok(answer?.as_deref().unwrap_or_default().to_vec().into())
    }

    pub(super) fn is_complete(&self) -> bool {
        match self {
            GssContext::Initiator(context) => context.is_complete(),
            GssContext::Acceptor(context) => context.is_complete(),
        }
    }

    pub(super) fn sign(&mut self, message: &[u8]) -> Result<Secret, KerberosError> {
        Ok(self.inner().wrap(false, message).map_err(token_error)?.to_vec().into())
    }

    /// Verifies a signed token from the peer and returns its message.
    pub(super) fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        Ok(self.inner().unwrap(token).map_err(token_error)?.to_vec())
    }

    /// Returns the initiator's principal and the local default realm.
    pub(super) fn names(&mut self) -> Result<(String, Option<String>), KerberosError> {
        Ok((display_name(self.inner().source_name())?, default_realm()))
    }

    fn inner(&mut self) -> &mut dyn SecurityContext {
        match self {
            GssContext::Initiator(context) => context,
            GssContext::Acceptor(context) => context,
        }
    }
}

/// Acquires credentials for the Kerberos mechanism only, even if the system has other mechanisms.
fn credentials(own: Option<&str>, usage: CredUsage) -> Result<Cred, KerberosError> {
    let acquire = || {
        let own = own.map(principal).transpose()?;
        Cred::acquire(own.as_ref(), None, usage, Some(&OidSet::singleton(GSS_MECH_KRB5)?))
    };
    acquire().map_err(|error| KerberosError::Credentials(error_message(error)))
}

fn principal(name: &str) -> Result<Name, Error> {
    Name::new(name.as_bytes(), Some(GSS_NT_KRB5_PRINCIPAL))
}

fn default_realm() -> Option<String> {
    realm_of(principal("name"))
}

/// Returns the realm in `[domain_realm]` for `name`, if it has the form `service/host` and names no realm.
fn mapped_realm(name: &str) -> Option<String> {
    let (service, host) = name.split_once('/').filter(|_| !name.contains('@'))?;
    realm_of(Name::new(format!("{service}@{host}").as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)))
}

/// Returns the realm that the library appends when it canonicalises `name`.
fn realm_of(name: Result<Name, Error>) -> Option<String> {
    let canonical = display_name(name.and_then(|name| name.canonicalize(Some(GSS_MECH_KRB5)))).ok()?;
    Some(canonical.split_once('@')?.1.to_owned()).filter(|realm| !realm.is_empty())
}

fn display_name(name: Result<Name, Error>) -> Result<String, KerberosError> {
    let bytes = name.and_then(|name| name.display_name()).map_err(token_error)?;
    String::from_utf8(bytes.to_vec()).map_err(|_| KerberosError::Token("its principal is not UTF-8".to_owned()))
}

/// Distinguishes a rejected ticket from a failure to access the keytab or the replay cache. For the latter, MIT's
/// library reports `errno` as the minor status.
fn accept_error(error: Error) -> KerberosError {
    /// `EIO`, `ENFILE` and `EMFILE`, which have no `ErrorKind`. The numbers are the same on Linux, macOS and the BSDs.
    const OTHER_FILE_ERRORS: [u32; 3] = [5, 23, 24];
    match io::Error::from_raw_os_error(error.minor.cast_signed()).kind() {
        ErrorKind::NotFound
        | ErrorKind::NotADirectory
        | ErrorKind::PermissionDenied
        | ErrorKind::ReadOnlyFilesystem
        | ErrorKind::StorageFull
        | ErrorKind::QuotaExceeded => KerberosError::File(error_message(error)),
        _ if OTHER_FILE_ERRORS.contains(&error.minor) => KerberosError::File(error_message(error)),
        _ => token_error(error),
    }
}

fn token_error(error: Error) -> KerberosError {
    KerberosError::Token(error_message(error))
}

/// Formats a GSSAPI error on one line. Call this immediately, because the library keeps error details in thread-local
/// storage.
fn error_message(error: Error) -> String {
    error.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}
