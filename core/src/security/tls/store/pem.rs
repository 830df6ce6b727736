//! Parser for PEM files: certificates, revocation lists, and private keys in PKCS#1, SEC1, PKCS#8 or encrypted PKCS#8
//! form.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, KeyIvInit};
use pkcs8::der::Decode;
use pkcs8::{EncryptedPrivateKeyInfoRef, ObjectIdentifier, PrivateKeyInfoRef};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use sha1::Sha1;

use super::{KeyStoreContents, KeyStoreDecodeError};
use crate::wire::Secret;

const ENCRYPTED_KEY_MARKERS: (&str, &str) =
    ("-----BEGIN ENCRYPTED PRIVATE KEY-----", "-----END ENCRYPTED PRIVATE KEY-----");

const MALFORMED: &str =
    "malformed PEM: each section needs a BEGIN line, lines of base64 and an END line; check for lost line breaks";

/// Parses the PEM sections in `text` in order, and skips sections of unknown types.
pub(in crate::security::tls) fn parse(text: &[u8], password: &Secret) -> Result<KeyStoreContents, KeyStoreDecodeError> {
    // rustls finds a section only at the start of a line. ZooKeeper also reads one after a byte order mark, or in files
    // that were concatenated without a final newline.
    let text = String::from_utf8_lossy(text).replace('\u{feff}', "").replace("----------BEGIN ", "-----\n-----BEGIN ");
    if text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(KeyStoreDecodeError::Cipher);
    }
    let mut contents = KeyStoreContents::default();
    for section in <(SectionKind, Vec<u8>)>::pem_slice_iter(text.as_bytes()) {
        // The parser's error quotes the input, which may be a private key.
        let (kind, der) = section.map_err(|_| KeyStoreDecodeError::Other(MALFORMED.into()))?;
        match kind {
            SectionKind::Certificate => contents.certificates.push(CertificateDer::from(der)),
            SectionKind::Crl => contents.revocations.push(der.into()),
            SectionKind::PrivateKey => add_key(&mut contents, PrivatePkcs8KeyDer::from(der).into()),
            SectionKind::RsaPrivateKey => add_key(&mut contents, PrivatePkcs1KeyDer::from(der).into()),
            SectionKind::EcPrivateKey => add_key(&mut contents, PrivateSec1KeyDer::from(der).into()),
            _ => {}
        }
    }
    for der in encrypted_keys(&text)? {
        if password.is_empty() {
            return Err(KeyStoreDecodeError::Other("its key is encrypted, but no password is configured".into()));
        }
        add_key(&mut contents, PrivatePkcs8KeyDer::from(decrypt_pkcs8(&der, password)?).into());
    }
    if contents.keys.is_empty() && contents.certificates.is_empty() && contents.revocations.is_empty() {
        return Err(KeyStoreDecodeError::NotPem);
    }
    Ok(contents)
}

/// Returns whether `text` has certificates only in `TRUSTED CERTIFICATE` sections, which [`parse`] skips.
pub(super) fn has_only_openssl_trusted_certificates(text: &[u8]) -> bool {
    let text = String::from_utf8_lossy(text);
    text.contains("-----BEGIN TRUSTED CERTIFICATE-----") && !text.contains("-----BEGIN CERTIFICATE-----")
}

fn add_key(contents: &mut KeyStoreContents, key: PrivateKeyDer<'static>) {
    contents.keys.push((key, Vec::new()));
}

/// Extracts the `ENCRYPTED PRIVATE KEY` sections, which rustls's PEM parser does not recognise.
fn encrypted_keys(text: &str) -> Result<Vec<Vec<u8>>, KeyStoreDecodeError> {
    let keys = text.split(ENCRYPTED_KEY_MARKERS.0).skip(1).map(|after_marker| {
        let body: String =
            after_marker.split(ENCRYPTED_KEY_MARKERS.1).next().unwrap_or_default().split_whitespace().collect();
        STANDARD
            .decode(body)
            .map_err(|error| KeyStoreDecodeError::Other(format!("its encrypted key is not valid base64: {error}")))
    });
    keys.collect()
}

/// The OID of the scheme that OpenSSL calls `PBE-SHA1-3DES`.
const TRIPLE_DES: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.1.3");

/// Decrypts a PKCS#8 key and returns it as DER. Supports PBES2, which current OpenSSL writes, and triple DES, which
/// ZooKeeper reads.
pub(super) fn decrypt_pkcs8(der: &[u8], password: &Secret) -> Result<Vec<u8>, KeyStoreDecodeError> {
    if let Ok(encrypted) = EncryptedPrivateKeyInfo::from_der(der)
        && encrypted.encryption_algorithm.oid == TRIPLE_DES
    {
        return decrypt_triple_des(&encrypted, &String::from_utf8_lossy(password)).ok_or(KeyStoreDecodeError::Password);
    }
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(der).map_err(|_| KeyStoreDecodeError::Cipher)?;
    if encrypted.encryption_algorithm.pbes2().is_none() {
        return Err(KeyStoreDecodeError::Cipher);
    }
    let decrypted = encrypted.decrypt(&password[..]).map_err(|_| KeyStoreDecodeError::Password)?;
    Ok(decrypted.as_bytes().to_vec())
}

fn decrypt_triple_des(encrypted: &EncryptedPrivateKeyInfo, password: &str) -> Option<Vec<u8>> {
    let Pkcs12PbeParams { salt, iterations } = encrypted.encryption_algorithm.parameters.as_ref()?.decode_as().ok()?;
    let derive = |kind, bytes| derive_key_utf8::<Sha1>(password, salt.as_bytes(), kind, iterations, bytes).ok();
    let (key, iv) = (derive(Pkcs12KeyType::EncryptionKey, 24)?, derive(Pkcs12KeyType::Iv, 8)?);
    let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&key, &iv).ok()?;
    let decrypted = cipher.decrypt_padded_vec::<Pkcs7>(encrypted.encrypted_data.as_bytes()).ok()?;
    // About one wrong password in 256 yields valid padding, so also check that the result parses.
    PrivateKeyInfoRef::from_der(&decrypted).is_ok().then_some(decrypted)
}
