//! Parser for Java's JKS format. Certificates are stored unencrypted, keys are encrypted with a SHA-1 key stream, and
//! the file ends with a digest of its contents.

use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};

use super::{KeyStoreContents, KeyStoreDecodeError};
use crate::wire::Secret;

/// Fixed string that Java mixes into the integrity digest of a store.
const WHITENER: &[u8] = b"Mighty Aphrodite";
const DIGEST_LEN: usize = 20;
const PRIVATE_KEY_TAG: i32 = 1;
const CERTIFICATE_TAG: i32 = 2;
/// The DER-encoded OID of the JKS key protection algorithm, 1.3.6.1.4.1.42.2.17.1.1.
const KEY_PROTECTOR: [u8; 12] = [0x06, 0x0a, 0x2b, 0x06, 0x01, 0x04, 0x01, 0x2a, 0x02, 0x11, 0x01, 0x01];
const OTHER_KEY_PASSWORD: &str =
    "one of its keys has a different password than the store: give it the store's password with `keytool -keypasswd`";

/// Parses a JKS store. Without a password, the digest is not checked and only the trusted certificate entries are
/// returned. Java also reads these without a password.
pub(in crate::security::tls) fn parse(
    bytes: &[u8],
    password: &Secret,
) -> Result<KeyStoreContents, KeyStoreDecodeError> {
    let password = utf16(password);
    let (body, digest) = bytes.split_last_chunk::<DIGEST_LEN>().ok_or_else(corrupt)?;
    if !password.is_empty() && Sha1::digest([&password, WHITENER, body].concat())[..] != digest[..] {
        return Err(KeyStoreDecodeError::Password);
    }
    entries(body, &password)
}

/// Parses the entries of a store, given the bytes before its digest. `password` is in UTF-16BE.
pub(in crate::security::tls) fn entries(body: &[u8], password: &[u8]) -> Result<KeyStoreContents, KeyStoreDecodeError> {
    let mut input = JksByteCursor(body);
    let (_magic, version) = (input.int()?, input.int()?);
    let mut contents = KeyStoreContents::default();
    for _ in 0..input.int()? {
        let kind = input.int()?;
        let (_alias, _created) = (input.text()?, input.take(8)?);
        match kind {
            PRIVATE_KEY_TAG => {
                let encrypted = input.buffer()?;
                let chain = (0..input.int()?).map(|_| input.certificate(version)).collect::<Result<_, _>>()?;
                if !password.is_empty() {
                    contents.keys.push((PrivatePkcs8KeyDer::from(decrypt_key(encrypted, password)?).into(), chain));
                }
            }
            CERTIFICATE_TAG => contents.certificates.push(input.certificate(version)?),
            _ => return Err(corrupt()),
        }
    }
    Ok(contents)
}

fn corrupt() -> KeyStoreDecodeError {
    KeyStoreDecodeError::Other("it starts as a JKS file but is corrupt".into())
}

/// Encodes a password as UTF-16BE, as Java does for JKS.
fn utf16(password: &Secret) -> Vec<u8> {
    String::from_utf8_lossy(password).encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Decrypts a private key. The payload is a salt, the key XOR-ed with a SHA-1 stream seeded by the salt, and a digest
/// of the plain key.
fn decrypt_key(encrypted: &[u8], password: &[u8]) -> Result<Vec<u8>, KeyStoreDecodeError> {
    // The DER envelope is a sequence of the algorithm and an octet string, so find the algorithm's OID and read on from
    // there.
    let at = encrypted.windows(KEY_PROTECTOR.len()).position(|window| window == KEY_PROTECTOR).ok_or_else(corrupt)?;
    let after_oid = &encrypted[at + KEY_PROTECTOR.len()..];
    let after_oid = after_oid.trim_prefix(&[0x05, 0x00]);
    let bytes = octets(after_oid).ok_or_else(corrupt)?;
    let (salt, rest) = bytes.split_first_chunk::<DIGEST_LEN>().ok_or_else(corrupt)?;
    let (encrypted, check) = rest.split_last_chunk::<DIGEST_LEN>().ok_or_else(corrupt)?;
    let mut stream = salt.to_vec();
    let mut plain = Vec::with_capacity(encrypted.len());
    for chunk in encrypted.chunks(DIGEST_LEN) {
        stream = Sha1::digest([password, &stream].concat()).to_vec();
        plain.extend(chunk.iter().zip(&stream).map(|(byte, key)| byte ^ key));
    }
    let is_valid = Sha1::digest([password, &plain].concat())[..] == check[..];
    // The store's digest has already confirmed the store's password.
    if is_valid { Ok(plain) } else { Err(KeyStoreDecodeError::Other(OTHER_KEY_PASSWORD.into())) }
}

/// Returns the contents of a DER octet string, which must span all of `der`.
fn octets(der: &[u8]) -> Option<&[u8]> {
    let (length, content) = match der {
        [0x04, 0x82, high, low, content @ ..] => (u16::from_be_bytes([*high, *low]), content),
        [0x04, length @ 0..=0x7f, content @ ..] | [0x04, 0x81, length, content @ ..] => (u16::from(*length), content),
        _ => return None,
    };
    (content.len() == usize::from(length)).then_some(content)
}

/// Reads big-endian values like Java's `DataInputStream`.
struct JksByteCursor<'a>(&'a [u8]);

impl<'a> JksByteCursor<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], KeyStoreDecodeError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or_else(corrupt)?;
        self.0 = rest;
        Ok(taken)
    }

    fn int(&mut self) -> Result<i32, KeyStoreDecodeError> {
        let bytes = self.take(4)?;
        Ok(bytes.iter().fold(0, |number, byte| number << 8 | i32::from(*byte)))
    }

    fn text(&mut self) -> Result<&'a [u8], KeyStoreDecodeError> {
        let length = self.take(2)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte));
        self.take(length)
    }

    fn buffer(&mut self) -> Result<&'a [u8], KeyStoreDecodeError> {
        let length = usize::try_from(self.int()?).map_err(|_| corrupt())?;
        self.take(length)
    }

    fn certificate(&mut self, version: i32) -> Result<CertificateDer<'static>, KeyStoreDecodeError> {
        if version > 1 {
            // Skip the certificate type, which is always X.509.
            self.text()?;
        }
        Ok(self.buffer()?.to_vec().into())
    }
}
