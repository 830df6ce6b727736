//! Stub GSSAPI context for builds without the `kerberos` feature. Its constructors always fail.

use super::GssTargetName;
use super::error::KerberosError;
use crate::wire::Secret;

#[derive(Debug)]
pub(super) struct GssContext(!);

impl GssContext {
    pub(super) fn initiate(_: Option<&str>, _: &GssTargetName) -> Result<(Self, Secret), KerberosError> {
        Err(KerberosError::NotBuilt)
    }

    pub(super) fn accept(_: Option<&str>) -> Result<Self, KerberosError> {
        Err(KerberosError::NotBuilt)
    }

    pub(super) fn step(&mut self, _: &[u8]) -> Result<Secret, KerberosError> {
        match self.0 {}
    }

    pub(super) fn is_complete(&self) -> bool {
        match self.0 {}
    }

    pub(super) fn sign(&mut self, _: &[u8]) -> Result<Secret, KerberosError> {
        match self.0 {}
    }

    pub(super) fn verify(&mut self, _: &[u8]) -> Result<Vec<u8>, KerberosError> {
        match self.0 {}
    }

    pub(super) fn names(&mut self) -> Result<(String, Option<String>), KerberosError> {
        match self.0 {}
    }
}
