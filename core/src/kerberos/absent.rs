//! What a program has in the place of the GSSAPI library that was built without it: no context can be made.

use super::Target;
use super::error::KerberosError;
use crate::wire::Secret;

#[derive(Debug)]
pub(super) struct Context(std::convert::Infallible);

impl Context {
    pub(super) fn initiate(_: Option<&str>, _: &Target) -> Result<(Self, Secret), KerberosError> {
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
