//! A certificate authority for tests. It writes key stores and trust stores that both Menagerie and ZooKeeper can read.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose, SanType};
use tempfile::TempDir;

/// A test CA, and the temporary directory to which it writes its files.
pub struct CertificateAuthority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: Arc<TempDir>,
    key_type: KeyAlgorithm,
}

/// A key algorithm.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum KeyAlgorithm {
    /// ECDSA on the curve P-256
    P256,
    /// RSA with 2048 bits
    Rsa2048,
}

impl KeyAlgorithm {
    fn generate(self) -> Result<KeyPair, rcgen::Error> {
        match self {
            KeyAlgorithm::P256 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256),
            KeyAlgorithm::Rsa2048 => KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256),
        }
    }
}

/// A certificate and its private key.
pub struct CertificateAndKey {
    /// The certificate, in PEM format.
    pub certificate: String,
    /// The private key, as PKCS#8 in PEM format.
    pub key: String,
}

impl CertificateAndKey {
    /// Returns the key followed by the certificate, as in a PEM key store.
    pub fn pem(&self) -> String {
        format!("{}{}", self.key, self.certificate)
    }
}

impl CertificateAuthority {
    /// Creates a root CA with P-256 keys.
    pub fn new() -> io::Result<Self> {
        Self::with_key_type(KeyAlgorithm::P256)
    }

    /// Creates a root CA that uses `key_type` for its own key and for the keys that it issues.
    pub fn with_key_type(key_type: KeyAlgorithm) -> io::Result<Self> {
        let issuer = key_type.generate().and_then(|key| CertifiedIssuer::self_signed(ca_params("Test Authority"), key));
        let folder = Arc::new(tempfile::tempdir()?);
        Ok(CertificateAuthority { issuer: issuer.map_err(io::Error::other)?, folder, key_type })
    }

    /// Creates an intermediate CA signed by this one. `customize` can modify its certificate before signing.
    pub fn intermediate(&self, name: &str, customize: impl FnOnce(&mut CertificateParams)) -> io::Result<Self> {
        let mut params = ca_params(name);
        customize(&mut params);
        let issuer = self.key_type.generate().and_then(|key| CertifiedIssuer::signed_by(params, key, &self.issuer));
        Ok(CertificateAuthority {
            issuer: issuer.map_err(io::Error::other)?,
            folder: Arc::clone(&self.folder),
            key_type: self.key_type,
        })
    }

    /// Returns the CA's certificate in PEM format.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Issues a certificate with the common name `name`, valid for `localhost` and 127.0.0.1. `customize` can modify it
    /// before signing.
    pub fn sign(&self, name: &str, customize: impl FnOnce(&mut CertificateParams)) -> io::Result<CertificateAndKey> {
        let mut params = subject_params(name);
        let local = "localhost".try_into().map_err(io::Error::other)?;
        params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into()), SanType::DnsName(local)];
        customize(&mut params);
        let key = self.key_type.generate().map_err(io::Error::other)?;
        let signed = params.signed_by(&key, &self.issuer).map_err(io::Error::other)?;
        Ok(CertificateAndKey { certificate: signed.pem(), key: key.serialize_pem() })
    }

    /// Issues a certificate with the common name `name` that is valid only for the IP address `address`.
    pub fn sign_for_address(&self, name: &str, address: [u8; 4]) -> io::Result<CertificateAndKey> {
        self.sign(name, |params| params.subject_alt_names = vec![SanType::IpAddress(address.into())])
    }

    /// Issues a certificate as [`CertificateAuthority::sign`] does, writes it with its key to a PEM file, and returns
    /// the path.
    pub fn key_store(&self, name: &str) -> io::Result<PathBuf> {
        self.write(&format!("{name}.pem"), &self.sign(name, |_| {})?.pem())
    }

    /// Writes the CA's certificate to a PEM file, and returns the path.
    pub fn trust_store(&self) -> io::Result<PathBuf> {
        self.write("trust.pem", &self.pem())
    }

    /// Writes the properties file of a Java TLS client, and returns the path. The client has a certificate only if
    /// `name` is given.
    pub fn java_properties(&self, name: Option<&str>) -> io::Result<PathBuf> {
        let key_store = name.map(|name| self.key_store(name)).transpose()?;
        let key_store =
            key_store.map_or_default(|key_store| format!("zookeeper.ssl.keyStore.location={}\n", key_store.display()));
        let text = format!(
            "zookeeper.client.secure=true\nzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty\n\
             zookeeper.ssl.trustStore.location={}\n{key_store}",
            self.trust_store()?.display()
        );
        self.write("client.properties", &text)
    }

    /// Writes a CRL that revokes the certificate with this serial number, and returns the path.
    pub fn revoke(&self, serial: u64) -> io::Result<PathBuf> {
        let since = rcgen::date_time_ymd(2020, 1, 1);
        let revoked = rcgen::RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: since,
            reason_code: None,
            invalidity_date: None,
        };
        let list = rcgen::CertificateRevocationListParams {
            this_update: since,
            next_update: rcgen::date_time_ymd(2120, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        self.write("revoked.pem", &list.signed_by(&self.issuer).and_then(|list| list.pem()).map_err(io::Error::other)?)
    }

    /// Atomically writes a file in the CA's directory, and returns the path.
    pub fn write(&self, name: &str, text: &str) -> io::Result<PathBuf> {
        let (path, temp_path) = (self.folder.path().join(name), self.folder.path().join(format!("{name}.new")));
        fs::write(&temp_path, text)?;
        fs::rename(&temp_path, &path)?;
        Ok(path)
    }
}

fn ca_params(name: &str) -> CertificateParams {
    let mut params = subject_params(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    params
}

/// Returns default certificate parameters with the common name `name` and no subject alternative names.
pub fn subject_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Menagerie");
    params.distinguished_name.push(DnType::CommonName, name);
    params
}
