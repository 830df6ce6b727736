//! PKCS#8 keys under a password: by PBES2, as OpenSSL writes them today, or by triple DES, as ZooKeeper reads them.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, KeyIvInit};
use pkcs8::der::Decode;
use pkcs8::{EncryptedPrivateKeyInfoRef, ObjectIdentifier, PrivateKeyInfoRef};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use sha1::Sha1;

use super::Unreadable;
use crate::wire::Secret;

/// OpenSSL's `PBE-SHA1-3DES`.
const TRIPLE_DES: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.1.3");

/// The key in clear, as PKCS#8.
pub(super) fn open(der: &[u8], password: &Secret) -> Result<Vec<u8>, Unreadable> {
    if let Ok(locked) = EncryptedPrivateKeyInfo::from_der(der)
        && locked.encryption_algorithm.oid == TRIPLE_DES
    {
        return open_triple_des(&locked, &String::from_utf8_lossy(password)).ok_or(Unreadable::Password);
    }
    let locked = EncryptedPrivateKeyInfoRef::try_from(der).map_err(|_| Unreadable::Cipher)?;
    if locked.encryption_algorithm.pbes2().is_none() {
        return Err(Unreadable::Cipher);
    }
    let opened = locked.decrypt(&password[..]).map_err(|_| Unreadable::Password)?;
    Ok(opened.as_bytes().to_vec())
}

fn open_triple_des(locked: &EncryptedPrivateKeyInfo, password: &str) -> Option<Vec<u8>> {
    let Pkcs12PbeParams { salt, iterations } = locked.encryption_algorithm.parameters.as_ref()?.decode_as().ok()?;
    let derive = |kind, bytes| derive_key_utf8::<Sha1>(password, salt.as_bytes(), kind, iterations, bytes).ok();
    let (key, iv) = (derive(Pkcs12KeyType::EncryptionKey, 24)?, derive(Pkcs12KeyType::Iv, 8)?);
    let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&key, &iv).ok()?;
    let opened = cipher.decrypt_padded_vec::<Pkcs7>(locked.encrypted_data.as_bytes()).ok()?;
    // One wrong password in 256 leaves a padding that fits.
    PrivateKeyInfoRef::from_der(&opened).is_ok().then_some(opened)
}
