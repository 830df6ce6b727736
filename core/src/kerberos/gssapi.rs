//! The calls into the system's GSSAPI library. They block: on files, and the first step of an initiator on the KDC.

use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext, ServerCtx};
use libgssapi::credential::{Cred, CredUsage};
use libgssapi::error::Error;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE, GSS_NT_KRB5_PRINCIPAL, OidSet};

use super::Target;
use super::error::KerberosError;
use crate::wire::Secret;

/// One end of a security context.
#[derive(Debug)]
pub(super) enum Context {
    Initiator(ClientCtx),
    Acceptor(ServerCtx),
}

impl Context {
    /// Gets a ticket; returns the first token too.
    pub(super) fn initiate(own: Option<&str>, target: &Target) -> Result<(Self, Secret), KerberosError> {
        let failed = |error| KerberosError::Ticket(words(error));
        let target = match target {
            Target::Service(name) => Name::new(name.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)),
            Target::Principal(name) => principal(name),
        };
        let own = credentials(own, CredUsage::Initiate)?;
        let flags = CtxFlags::GSS_C_MUTUAL_FLAG | CtxFlags::GSS_C_INTEG_FLAG;
        let mut context = ClientCtx::new(Some(own), target.map_err(failed)?, flags, Some(GSS_MECH_KRB5));
        let token = context.step(None, None).map_err(failed)?;
        Ok((Context::Initiator(context), token.as_deref().unwrap_or_default().to_vec().into()))
    }

    /// Looks for the own keys.
    pub(super) fn accept(own: Option<&str>) -> Result<Self, KerberosError> {
        Ok(Context::Acceptor(ServerCtx::new(Some(credentials(own, CredUsage::Accept)?))))
    }

    /// Takes the other end's token; returns the answer, which is empty where there is none.
    pub(super) fn step(&mut self, token: &[u8]) -> Result<Secret, KerberosError> {
        let answer = match self {
            Context::Initiator(context) => context.step(Some(token), None),
            Context::Acceptor(context) => context.step(token, None),
        };
        Ok(answer.map_err(refused)?.as_deref().unwrap_or_default().to_vec().into())
    }

    pub(super) fn is_complete(&self) -> bool {
        match self {
            Context::Initiator(context) => context.is_complete(),
            Context::Acceptor(context) => context.is_complete(),
        }
    }

    pub(super) fn sign(&mut self, message: &[u8]) -> Result<Secret, KerberosError> {
        Ok(self.either().wrap(false, message).map_err(refused)?.to_vec().into())
    }

    /// The message that the other end has signed.
    pub(super) fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        Ok(self.either().unwrap(token).map_err(refused)?.to_vec())
    }

    /// The initiator's principal, and the default realm of this machine.
    pub(super) fn names(&mut self) -> Result<(String, Option<String>), KerberosError> {
        let initiator = text(self.either().source_name())?;
        // The library adds the default realm to a name that has none.
        let local = text(principal("name").and_then(|name| name.canonicalize(Some(GSS_MECH_KRB5)))).ok();
        Ok((initiator, local.and_then(|local| Some(local.split_once('@')?.1.to_owned()))))
    }

    fn either(&mut self) -> &mut dyn SecurityContext {
        match self {
            Context::Initiator(context) => context,
            Context::Acceptor(context) => context,
        }
    }
}

/// For Kerberos alone, whatever other mechanisms the system has.
fn credentials(own: Option<&str>, usage: CredUsage) -> Result<Cred, KerberosError> {
    let acquire = || {
        let own = own.map(principal).transpose()?;
        Cred::acquire(own.as_ref(), None, usage, Some(&OidSet::singleton(GSS_MECH_KRB5)?))
    };
    acquire().map_err(|error| KerberosError::Credentials(words(error)))
}

fn principal(name: &str) -> Result<Name, Error> {
    Name::new(name.as_bytes(), Some(GSS_NT_KRB5_PRINCIPAL))
}

fn text(name: Result<Name, Error>) -> Result<String, KerberosError> {
    let bytes = name.and_then(|name| name.display_name()).map_err(refused)?;
    String::from_utf8(bytes.to_vec()).map_err(|_| KerberosError::Token("its principal is not UTF-8".to_owned()))
}

fn refused(error: Error) -> KerberosError {
    KerberosError::Token(words(error))
}

/// In one line, and at once: the library keeps the details of an error only for the thread that met it.
fn words(error: Error) -> String {
    error.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}
