//! Tests with stores created by `keytool` and OpenSSL. The key stores all contain the same private key and certificate.
//! The trust stores contain only that certificate.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "tests read and write store files")]

use super::*;

const KEY_JKS: &[u8] = include_bytes!("../../../../tests/tls_stores/key.jks");
const KEY_P12: &[u8] = include_bytes!("../../../../tests/tls_stores/key.p12");
const TRUST_JKS: &[u8] = include_bytes!("../../../../tests/tls_stores/trust.jks");
const TRUST_P12: &[u8] = include_bytes!("../../../../tests/tls_stores/trust.p12");
const OPENSSL_P12: &[u8] = include_bytes!("../../../../tests/tls_stores/openssl.p12");
const OPENSSL_TRUST_P12: &[u8] = include_bytes!("../../../../tests/tls_stores/openssl-trust.p12");
const LEGACY_P12: &[u8] = include_bytes!("../../../../tests/tls_stores/legacy.p12");
const RC2_P12: &[u8] = include_bytes!("../../../../tests/tls_stores/rc2-128.p12");
const PBES2_3DES_P12: &[u8] = include_bytes!("../../../../tests/tls_stores/pbes2-3des.p12");
const PKCS8: &str = include_str!("../../../../tests/tls_stores/pkcs8.pem");
const SEC1: &str = include_str!("../../../../tests/tls_stores/sec1.pem");
const ENCRYPTED: &str = include_str!("../../../../tests/tls_stores/locked.pem");
const ENCRYPTED_3DES: &str = include_str!("../../../../tests/tls_stores/locked-3des.pem");
const CERTIFICATE: &str = include_str!("../../../../tests/tls_stores/own.crt");

fn certificate() -> CertificateDer<'static> {
    parse(CERTIFICATE.as_bytes(), &Secret::default()).unwrap().certificates.remove(0)
}

/// Asserts that the store has exactly one key, with the expected certificate, and that their public keys match.
fn assert_has_expected_key(contents: &KeyStoreContents, file: &str) {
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
        assert_has_expected_key(&parse(bytes, &"secret1".into()).unwrap(), file);
        assert_eq!(parse(bytes, &"secret2".into()).unwrap_err(), KeyStoreDecodeError::Password, "{file}");
    }
    for (file, key) in
        [("pkcs8.pem", PKCS8), ("sec1.pem", SEC1), ("locked.pem", ENCRYPTED), ("locked-3des.pem", ENCRYPTED_3DES)]
    {
        let store = CertificateStoreConfig::pem(format!("{key}\n{CERTIFICATE}")).password("secret1");
        assert_has_expected_key(&read(&store).unwrap(), file);
    }
    assert_eq!(parse(ENCRYPTED_3DES.as_bytes(), &"secret2".into()).unwrap_err(), KeyStoreDecodeError::Password);
    let encrypted = format!("{ENCRYPTED}{CERTIFICATE}");
    assert_eq!(parse(encrypted.as_bytes(), &"secret2".into()).unwrap_err(), KeyStoreDecodeError::Password);
    let no_password = parse(encrypted.as_bytes(), &Secret::default()).unwrap_err();
    assert!(no_password.to_string().contains("its key is encrypted"), "{no_password}");
}

#[test]
fn trusted_certificates_are_read_from_every_kind_of_store() {
    for (file, bytes) in [("trust.jks", TRUST_JKS), ("trust.p12", TRUST_P12), ("openssl-trust.p12", OPENSSL_TRUST_P12)]
    {
        let contents = parse(bytes, &"secret1".into()).unwrap();
        assert_eq!((contents.certificates, contents.keys.len()), (vec![certificate()], 0), "{file}");
    }
    // As in Java, JKS certificates can be read without the password.
    assert_eq!(parse(TRUST_JKS, &Secret::default()).unwrap().certificates, [certificate()]);
}

#[test]
fn key_and_password_can_be_in_separate_files() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    let store = CertificateStoreConfig {
        key_file: Some(write("tls.key", ENCRYPTED)),
        password_file: Some(write("password", "secret1\n")),
        ..CertificateStoreConfig::file(write("tls.crt", CERTIFICATE)).password("not this one")
    };
    assert_has_expected_key(&read(&store).unwrap(), "tls.crt and tls.key");
    assert_eq!(files(&store).count(), 3);
}

#[test]
fn corrupt_store_error_names_the_source() {
    for bytes in [KEY_JKS, TRUST_JKS, KEY_P12, TRUST_P12] {
        for length in 0..bytes.len() {
            assert!(parse(&bytes[..length], &"secret1".into()).is_err(), "{length}");
            // Without a password the digest is not checked, so a truncated store may parse. It must not panic.
            let _ = parse(&bytes[..length], &Secret::default());
        }
    }
    for (text, words) in [
        ("", "neither PEM nor PKCS#12"),
        ("\u{ce}", "neither PEM"),
        ("-----BEGIN CERTIFICATE-----\nMII", "malformed PEM"),
    ] {
        let error = read(&CertificateStoreConfig::pem(text)).unwrap_err().to_string();
        assert!(error.contains(words) && error.starts_with("the in-memory PEM: "), "{text}: {error}");
    }
    let jceks = parse(&[0xce; 40], &Secret::default()).unwrap_err().to_string();
    assert!(jceks.contains("keytool -importkeystore"), "{jceks}");
    let missing = read(&CertificateStoreConfig::file("/no/such/store.p12")).unwrap_err().to_string();
    assert!(missing.starts_with("cannot read /no/such/store.p12"), "{missing}");
}

/// Regression test: the size limit was checked against the file's reported length, which is 0 for a pipe.
#[test]
#[cfg(unix)]
fn size_limit_applies_to_a_pipe() {
    use std::os::fd::AsRawFd;
    let (reader, mut writer) = std::io::pipe().unwrap();
    let mut content = std::io::repeat(b' ').take(MAX_FILE_BYTES + 1);
    std::thread::spawn(move || std::io::copy(&mut content, &mut writer));
    let error = read(&CertificateStoreConfig::file(format!("/dev/fd/{}", reader.as_raw_fd()))).unwrap_err().to_string();
    assert!(error.contains("too large for a key or trust store"), "{error}");
}

/// Regression test: a section was skipped or rejected if it followed a byte order mark, or a file that had been
/// concatenated without a final newline. ZooKeeper reads both.
#[test]
fn pem_section_may_follow_a_byte_order_mark_or_another_section() {
    for text in [format!("\u{feff}{PKCS8}{CERTIFICATE}"), format!("{}{CERTIFICATE}", PKCS8.trim_end())] {
        assert_has_expected_key(&read(&CertificateStoreConfig::pem(text.clone())).unwrap(), &text);
    }
}

/// Regression test: if the line breaks of a PEM file had been lost, the error listed the bytes of the private key.
#[test]
fn malformed_pem_error_does_not_quote_the_file() {
    for text in [PKCS8.replace('\n', " "), PKCS8.replace('\n', "\\n")] {
        let error = parse(text.as_bytes(), &Secret::default()).unwrap_err().to_string();
        assert!(error.contains("malformed PEM") && error.len() < 200, "{error}");
    }
}

/// Regression test: these stores were refused with a wrong cause, such as a wrong password, or without a next step.
#[test]
fn unusable_store_error_names_the_cause_and_the_next_step() {
    let trusted = CERTIFICATE.replace(" CERTIFICATE", " TRUSTED CERTIFICATE");
    let decode_error = |bytes: &[u8]| parse(bytes, &"secret1".into()).unwrap_err().to_string();
    for (error, cause, next_step) in [
        (decode_error(RC2_P12), "unsupported algorithm", "openssl pkcs12"),
        (decode_error(PBES2_3DES_P12), "unsupported algorithm", "openssl pkcs12"),
        // Bouncy Castle writes indefinite lengths.
        (decode_error(&[&[0x30, 0x80], &KEY_P12[4..], &[0, 0]].concat()), "BER", "keytool -importkeystore"),
        (decode_error(trusted.as_bytes()), "TRUSTED CERTIFICATE", "openssl x509"),
        (decode_error(format!("{PKCS8}{trusted}").as_bytes()), "TRUSTED CERTIFICATE", "openssl x509"),
        // `entries` runs after the store's password has been verified.
        (jks::entries(KEY_JKS, b"other").unwrap_err().to_string(), "a different password", "keytool -keypasswd"),
    ] {
        assert!(error.contains(cause) && error.contains(next_step), "{error}");
    }
    assert_eq!(parse(RC2_P12, &"secret2".into()).unwrap_err(), KeyStoreDecodeError::Password);
    let mixed = parse(format!("{trusted}{CERTIFICATE}").as_bytes(), &Secret::default()).unwrap();
    assert_eq!(mixed.certificates, [certificate()]);
}

/// Regression test: a DER certificate was taken for a PKCS#12 store with a wrong password.
#[test]
fn der_certificate_is_not_reported_as_a_wrong_password() {
    let error = parse(&certificate(), &Secret::default()).unwrap_err().to_string();
    assert!(error.contains("openssl x509 -inform DER"), "{error}");
}

/// Regression test: the error for `keyLocation` and `crlFile` suggested PKCS#12 and JKS, which they do not accept.
#[test]
fn key_file_and_crl_file_errors_ask_for_pem() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("key.p12");
    fs::write(&file, KEY_P12).unwrap();
    let store = CertificateStoreConfig { key_file: Some(file.clone()), ..CertificateStoreConfig::pem(CERTIFICATE) };
    for error in [read(&store).unwrap_err(), revocations(&file).unwrap_err()] {
        assert!(error.to_string().contains("convert it to PEM"), "{error}");
    }
}
