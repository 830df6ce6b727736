//! PEM: certificates, lists of revoked ones, and keys in all the forms that programs write.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};

use super::{Contents, Unreadable, encrypted};
use crate::wire::Secret;

const LOCKED: (&str, &str) = ("-----BEGIN ENCRYPTED PRIVATE KEY-----", "-----END ENCRYPTED PRIVATE KEY-----");

/// Reads what is in the text, in its order; what it does not know it passes over.
pub(in crate::tls) fn parse(text: &[u8], password: &Secret) -> Result<Contents, Unreadable> {
    if String::from_utf8_lossy(text).contains("Proc-Type: 4,ENCRYPTED") {
        return Err(Unreadable::Cipher);
    }
    let mut contents = Contents::default();
    for section in <(SectionKind, Vec<u8>)>::pem_slice_iter(text) {
        let (kind, der) = section.map_err(|error| Unreadable::Other(format!("it is no whole PEM: {error}")))?;
        match kind {
            SectionKind::Certificate => contents.certificates.push(CertificateDer::from(der)),
            SectionKind::Crl => contents.revocations.push(der.into()),
            SectionKind::PrivateKey => add(&mut contents, PrivatePkcs8KeyDer::from(der).into()),
            SectionKind::RsaPrivateKey => add(&mut contents, PrivatePkcs1KeyDer::from(der).into()),
            SectionKind::EcPrivateKey => add(&mut contents, PrivateSec1KeyDer::from(der).into()),
            _ => {}
        }
    }
    for der in locked_keys(&String::from_utf8_lossy(text))? {
        if password.is_empty() {
            return Err(Unreadable::Other("its key has a password, and none is given".into()));
        }
        add(&mut contents, PrivatePkcs8KeyDer::from(encrypted::open(&der, password)?).into());
    }
    if contents.keys.is_empty() && contents.certificates.is_empty() && contents.revocations.is_empty() {
        return Err(Unreadable::Other("it is neither PEM nor PKCS#12 nor JKS".into()));
    }
    Ok(contents)
}

fn add(contents: &mut Contents, key: PrivateKeyDer<'static>) {
    contents.keys.push((key, Vec::new()));
}

/// Keys under a password, for which the reader of PEM has no name.
fn locked_keys(text: &str) -> Result<Vec<Vec<u8>>, Unreadable> {
    let keys = text.split(LOCKED.0).skip(1).map(|behind| {
        let body: String = behind.split(LOCKED.1).next().unwrap_or_default().split_whitespace().collect();
        STANDARD.decode(body).map_err(|error| Unreadable::Other(format!("its key is no base64: {error}")))
    });
    keys.collect()
}
