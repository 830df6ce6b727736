//! Files with keys and certificates: PEM, PKCS#12 and JKS, told apart by what is in them. Nobody is trusted here yet.

mod encrypted;
pub(super) mod jks;
pub(super) mod pem;
mod pkcs12;

use std::fs;
use std::path::{Path, PathBuf};

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};

use super::error::TlsError;
use super::settings::{Location, Store};
use crate::wire::Secret;

/// Nobody has a longer one, and whoever names a device by mistake is told so.
const MOST_BYTES: u64 = 64 << 20;

/// What a file has.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// Keys, each with its certificates, the own one first, where the file says which they are.
    pub(super) keys: Vec<(PrivateKeyDer<'static>, Vec<CertificateDer<'static>>)>,
    /// All other certificates.
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) revocations: Vec<CertificateRevocationListDer<'static>>,
}

/// Why the bytes of a file are of no use.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unreadable {
    #[error("the password does not open it, or it is damaged")]
    Password,
    #[error("its key is encrypted in a way that is not read here: `openssl pkcs8 -topk8` writes it anew")]
    Cipher,
    #[error("{0}")]
    Other(String),
}

/// Reads a store. Blocks.
pub(super) fn read(store: &Store) -> Result<Contents, TlsError> {
    let password = password(store)?;
    let bytes = match &store.location {
        Location::File(file) => read_file(file)?,
        Location::Pem(text) => text.clone(),
    };
    let failed = |origin: String| |what: Unreadable| TlsError::Content { origin, what: what.to_string() };
    let mut contents = parse(&bytes, &password).map_err(failed(store.to_string()))?;
    if let Some(file) = &store.key_file {
        let apart = pem::parse(&read_file(file)?, &password).map_err(failed(file.display().to_string()))?;
        contents.keys = apart.keys;
    }
    // In PEM the certificates behind a key are those of the key.
    if let [(_, chain)] = &mut contents.keys[..]
        && chain.is_empty()
    {
        chain.clone_from(&contents.certificates);
    }
    Ok(contents)
}

/// The lists of revoked certificates in a PEM file.
pub(super) fn revocations(file: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    let error = |what: Unreadable| TlsError::Content { origin: file.display().to_string(), what: what.to_string() };
    let lists = pem::parse(&read_file(file)?, &Secret::default()).map_err(error)?.revocations;
    if lists.is_empty() { Err(error(Unreadable::Other("it has no `BEGIN X509 CRL`".into()))) } else { Ok(lists) }
}

/// The files that a store is read from.
pub(super) fn files(store: &Store) -> impl Iterator<Item = &PathBuf> {
    let location = match &store.location {
        Location::File(file) => Some(file),
        Location::Pem(_) => None,
    };
    location.into_iter().chain(&store.key_file).chain(&store.password_file)
}

fn parse(bytes: &[u8], password: &Secret) -> Result<Contents, Unreadable> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks::parse(bytes, password),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(Unreadable::Other(
            "JCEKS is not read here: `keytool -importkeystore -deststoretype PKCS12` makes PKCS#12 of it".into(),
        )),
        // A sequence in DER.
        [0x30, 0x80..=0xff, ..] => pkcs12::parse(bytes, password),
        _ => pem::parse(bytes, password),
    }
}

/// The password as it counts: of a file its first line.
fn password(store: &Store) -> Result<Secret, TlsError> {
    let Some(file) = &store.password_file else { return Ok(store.password.clone()) };
    let bytes = read_file(file)?;
    let line = bytes.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    Ok(line.to_vec().into())
}

#[allow(clippy::disallowed_methods, reason = "certificates come from files")]
fn read_file(file: &Path) -> Result<Secret, TlsError> {
    let failed = |source| TlsError::Read { file: file.to_owned(), source };
    let length = fs::metadata(file).map_err(failed)?.len();
    if length > MOST_BYTES {
        let what = format!("{length} bytes are no keys and certificates");
        return Err(TlsError::Content { origin: file.display().to_string(), what });
    }
    fs::read(file).map(Secret::from).map_err(failed)
}

#[cfg(test)]
mod tests;
