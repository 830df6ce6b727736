//! Reads key stores and trust stores in PEM, PKCS#12 or JKS format, detected from the contents. Certificates are not
//! verified here.

pub(super) mod jks;
pub(super) mod pem;
mod pkcs12;

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};

use super::certificate::ParsedCertificate;
use super::error::TlsConfigError;
use super::settings::{CertificateStoreConfig, CertificateStoreSource};
use crate::wire::Secret;

/// Maximum size of a store file. Far above any real store; it catches a path that points to the wrong file.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// The keys, certificates and revocation lists in a store.
#[derive(Debug, Default)]
pub(super) struct KeyStoreContents {
    /// Private keys, each with its certificate chain (leaf first) if the format records one.
    pub(super) keys: Vec<(PrivateKeyDer<'static>, Vec<CertificateDer<'static>>)>,
    /// Certificates that are not part of a key entry.
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) revocations: Vec<CertificateRevocationListDer<'static>>,
}

/// The reason why a store cannot be decoded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum KeyStoreDecodeError {
    #[error("the password is wrong, or the file is corrupt")]
    Password,
    #[error("its key is encrypted with an unsupported scheme: re-encrypt it with `openssl pkcs8 -topk8`")]
    Cipher,
    #[error("it has no usable PEM section, and keyLocation and crlFile accept no other format: convert it to PEM")]
    NotPem,
    #[error("{0}")]
    Other(String),
}

/// Reads and decodes a store. Blocks on file I/O.
pub(super) fn read(store: &CertificateStoreConfig) -> Result<KeyStoreContents, TlsConfigError> {
    let password = password(store)?;
    let bytes = match &store.location {
        CertificateStoreSource::File(file) => read_file(file)?,
        CertificateStoreSource::Pem(text) => text.clone(),
    };
    let failed =
        |origin: String| |reason: KeyStoreDecodeError| TlsConfigError::Content { origin, reason: reason.to_string() };
    let mut contents = parse(&bytes, &password).map_err(failed(store.to_string()))?;
    if let Some(file) = &store.key_file {
        let key_contents = pem::parse(&read_file(file)?, &password).map_err(failed(file.display().to_string()))?;
        contents.keys = key_contents.keys;
    }
    // PEM does not link keys to certificates, so a single key gets all of the file's certificates as its chain.
    if let [(_, chain)] = &mut contents.keys[..]
        && chain.is_empty()
    {
        chain.clone_from(&contents.certificates);
    }
    Ok(contents)
}

/// Reads the certificate revocation lists in a PEM file.
pub(super) fn revocations(file: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsConfigError> {
    let error = |reason: KeyStoreDecodeError| TlsConfigError::Content {
        origin: file.display().to_string(),
        reason: reason.to_string(),
    };
    let lists = pem::parse(&read_file(file)?, &Secret::default()).map_err(error)?.revocations;
    if lists.is_empty() {
        Err(error(KeyStoreDecodeError::Other("it has no `BEGIN X509 CRL`".into())))
    } else {
        Ok(lists)
    }
}

/// Returns the paths of all files that a store is read from.
pub(super) fn files(store: &CertificateStoreConfig) -> impl Iterator<Item = &PathBuf> {
    let location = match &store.location {
        CertificateStoreSource::File(file) => Some(file),
        CertificateStoreSource::Pem(_) => None,
    };
    location.into_iter().chain(&store.key_file).chain(&store.password_file)
}

fn parse(bytes: &[u8], password: &Secret) -> Result<KeyStoreContents, KeyStoreDecodeError> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks::parse(bytes, password),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(KeyStoreDecodeError::Other(
            "JCEKS is not supported: convert it with `keytool -importkeystore -deststoretype PKCS12`".into(),
        )),
        _ if ParsedCertificate::parse(&CertificateDer::from(bytes)).is_some() => Err(KeyStoreDecodeError::Other(
            "a DER certificate is not supported: convert it to PEM with `openssl x509 -inform DER -in FILE`".into(),
        )),
        // PKCS#12 starts with a sequence. Bouncy Castle gives it an indefinite length, which DER does not allow.
        [0x30, 0x80, ..] => Err(KeyStoreDecodeError::Other(
            "BER-encoded PKCS#12 is not supported: convert it with `keytool -importkeystore -deststoretype PKCS12`"
                .into(),
        )),
        [0x30, 0x81..=0xff, ..] => pkcs12::parse(bytes, password),
        _ if pem::has_only_openssl_trusted_certificates(bytes) => Err(KeyStoreDecodeError::Other(
            "OpenSSL's `TRUSTED CERTIFICATE` format is not supported: convert each one with `openssl x509 -in FILE`"
                .into(),
        )),
        _ => pem::parse(bytes, password).map_err(|error| match error {
            KeyStoreDecodeError::NotPem => KeyStoreDecodeError::Other("it is neither PEM nor PKCS#12 nor JKS".into()),
            other => other,
        }),
    }
}

/// Returns the store's password: the first line of `password_file` if that is set, otherwise `password`.
fn password(store: &CertificateStoreConfig) -> Result<Secret, TlsConfigError> {
    let Some(file) = &store.password_file else { return Ok(store.password.clone()) };
    let bytes = read_file(file)?;
    let line = bytes.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    Ok(line.to_vec().into())
}

#[allow(clippy::disallowed_methods, reason = "reads certificate files, not server storage")]
fn read_file(file: &Path) -> Result<Secret, TlsConfigError> {
    // A pipe or a device reports a length of 0, so limit the read instead of checking the length.
    let mut bytes = Vec::new();
    fs::File::open(file)
        .and_then(|opened| opened.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|source| TlsConfigError::Read { file: file.to_owned(), source })?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        let reason = format!("more than {MAX_FILE_BYTES} bytes is too large for a key or trust store");
        return Err(TlsConfigError::Content { origin: file.display().to_string(), reason });
    }
    Ok(Secret::from(bytes))
}

#[cfg(test)]
mod tests;
