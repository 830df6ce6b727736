//! Stores as `keytool` and OpenSSL have made them: the same key and certificate come out of each.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "stores are files")]

use super::*;

const KEY_JKS: &[u8] = include_bytes!("../../../tests/tls_stores/key.jks");
const KEY_P12: &[u8] = include_bytes!("../../../tests/tls_stores/key.p12");
const TRUST_JKS: &[u8] = include_bytes!("../../../tests/tls_stores/trust.jks");
const TRUST_P12: &[u8] = include_bytes!("../../../tests/tls_stores/trust.p12");
const OPENSSL_P12: &[u8] = include_bytes!("../../../tests/tls_stores/openssl.p12");
const OPENSSL_TRUST_P12: &[u8] = include_bytes!("../../../tests/tls_stores/openssl-trust.p12");
const LEGACY_P12: &[u8] = include_bytes!("../../../tests/tls_stores/legacy.p12");
const PKCS8: &str = include_str!("../../../tests/tls_stores/pkcs8.pem");
const SEC1: &str = include_str!("../../../tests/tls_stores/sec1.pem");
const LOCKED: &str = include_str!("../../../tests/tls_stores/locked.pem");
const LOCKED_3DES: &str = include_str!("../../../tests/tls_stores/locked-3des.pem");
const CERTIFICATE: &str = include_str!("../../../tests/tls_stores/own.crt");

fn certificate() -> CertificateDer<'static> {
    parse(CERTIFICATE.as_bytes(), &Secret::default()).unwrap().certificates.remove(0)
}

/// The public key says whether it is the one that the certificate is for.
fn assert_is_the_key(contents: &Contents, file: &str) {
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let [(key, chain)] = &contents.keys[..] else { panic!("{file}: {contents:?}") };
    assert_eq!(chain[..], [certificate()], "{file}");
    rustls::sign::CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider).unwrap();
}

#[test]
fn a_key_is_read_from_every_kind_of_store() {
    for (file, bytes) in
        [("key.jks", KEY_JKS), ("key.p12", KEY_P12), ("openssl.p12", OPENSSL_P12), ("legacy.p12", LEGACY_P12)]
    {
        assert_is_the_key(&parse(bytes, &"secret1".into()).unwrap(), file);
        assert_eq!(parse(bytes, &"secret2".into()).unwrap_err(), Unreadable::Password, "{file}");
    }
    for (file, key) in
        [("pkcs8.pem", PKCS8), ("sec1.pem", SEC1), ("locked.pem", LOCKED), ("locked-3des.pem", LOCKED_3DES)]
    {
        let store = Store::pem(format!("{key}\n{CERTIFICATE}")).password("secret1");
        assert_is_the_key(&read(&store).unwrap(), file);
    }
    assert_eq!(parse(LOCKED_3DES.as_bytes(), &"secret2".into()).unwrap_err(), Unreadable::Password);
    let locked = format!("{LOCKED}{CERTIFICATE}");
    assert_eq!(parse(locked.as_bytes(), &"secret2".into()).unwrap_err(), Unreadable::Password);
    let open = parse(locked.as_bytes(), &Secret::default()).unwrap_err();
    assert!(open.to_string().contains("its key has a password"), "{open}");
}

#[test]
fn certificates_to_trust_are_read_from_every_kind_of_store() {
    for (file, bytes) in [("trust.jks", TRUST_JKS), ("trust.p12", TRUST_P12), ("openssl-trust.p12", OPENSSL_TRUST_P12)]
    {
        let contents = parse(bytes, &"secret1".into()).unwrap();
        assert_eq!((contents.certificates, contents.keys.len()), (vec![certificate()], 0), "{file}");
    }
    // Java reads what is in clear without a password.
    assert_eq!(parse(TRUST_JKS, &Secret::default()).unwrap().certificates, [certificate()]);
}

#[test]
fn a_key_may_have_a_file_of_its_own_and_so_may_the_password() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    let store = Store {
        key_file: Some(write("tls.key", LOCKED)),
        password_file: Some(write("password", "secret1\n")),
        ..Store::file(write("tls.crt", CERTIFICATE)).password("not this one")
    };
    assert_is_the_key(&read(&store).unwrap(), "tls.crt and tls.key");
    assert_eq!(files(&store).count(), 3);
}

#[test]
fn what_is_damaged_is_an_error_that_names_the_file() {
    for bytes in [KEY_JKS, TRUST_JKS, KEY_P12, TRUST_P12] {
        for length in 0..bytes.len() {
            assert!(parse(&bytes[..length], &"secret1".into()).is_err(), "{length}");
            // Without a password nothing says that it is whole, and a part may be read.
            let _ = parse(&bytes[..length], &Secret::default());
        }
    }
    for (text, words) in [
        ("", "neither PEM nor PKCS#12"),
        ("\u{ce}", "neither PEM"),
        ("-----BEGIN CERTIFICATE-----\nMII", "no whole PEM"),
    ] {
        let error = read(&Store::pem(text)).unwrap_err().to_string();
        assert!(error.contains(words) && error.starts_with("the PEM that was given: "), "{text}: {error}");
    }
    let jceks = parse(&[0xce; 40], &Secret::default()).unwrap_err().to_string();
    assert!(jceks.contains("keytool -importkeystore"), "{jceks}");
    let missing = read(&Store::file("/no/such/store.p12")).unwrap_err().to_string();
    assert!(missing.starts_with("cannot read /no/such/store.p12"), "{missing}");
}
