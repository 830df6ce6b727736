//! Parser for PKCS#12 stores written by `keytool` or OpenSSL.

use p12_keystore::error::Error;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use pkcs8::der::ErrorKind;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use super::{KeyStoreContents, KeyStoreDecodeError};
use crate::wire::Secret;

const UNSUPPORTED_ALGORITHM: &str = "it is protected with an unsupported algorithm, such as 128-bit RC2 or DES: \
    convert it to PEM with `openssl pkcs12 -legacy -aes256 -in OLD -out NEW`";

pub(super) fn parse(bytes: &[u8], password: &Secret) -> Result<KeyStoreContents, KeyStoreDecodeError> {
    let contents = read(bytes, password, Pkcs12ImportPolicy::Strict)?;
    if contents.keys.is_empty() && contents.certificates.is_empty() {
        // Java marks trusted certificates with an attribute. OpenSSL does not, so fall back to importing all of them.
        return read(bytes, password, Pkcs12ImportPolicy::Raw);
    }
    Ok(contents)
}

fn read(bytes: &[u8], password: &Secret, policy: Pkcs12ImportPolicy) -> Result<KeyStoreContents, KeyStoreDecodeError> {
    let password = String::from_utf8_lossy(password);
    let store = KeyStore::from_pkcs12(bytes, &password, policy).map_err(|error| decode_error(&error))?;
    let mut contents = KeyStoreContents::default();
    for (_alias, entry) in store.entries() {
        match entry {
            KeyStoreEntry::PrivateKeyChain(chain) => {
                let certificates = chain.certs().iter().map(|certificate| der(certificate.as_der())).collect();
                let key = PrivatePkcs8KeyDer::from(chain.key().as_der().to_vec());
                contents.keys.push((key.into(), certificates));
            }
            KeyStoreEntry::Certificate(certificate) => contents.certificates.push(der(certificate.as_der())),
            KeyStoreEntry::Secret(_) => {}
        }
    }
    Ok(contents)
}

fn decode_error(error: &Error) -> KeyStoreDecodeError {
    let is_unsupported = match error {
        Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm => true,
        // An unknown cipher within PBES2.
        Error::DerError(cause) => matches!(cause.kind(), ErrorKind::OidUnknown { .. }),
        _ => false,
    };
    // A wrong password causes several different errors, so report all others as a password error.
    if is_unsupported {
        KeyStoreDecodeError::Other(UNSUPPORTED_ALGORITHM.into())
    } else {
        KeyStoreDecodeError::Password
    }
}

fn der(bytes: &[u8]) -> CertificateDer<'static> {
    bytes.to_vec().into()
}
