//! An authority that signs whatever a test needs, and the files that servers and clients of either software read.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose, SanType};

/// Somebody who signs certificates, and the folder with all files.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: PathBuf,
    keys: Keys,
}

/// A kind of keys.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Keys {
    /// ECDSA on the curve P-256
    P256,
    /// RSA with 2048 bits
    Rsa2048,
}

impl Keys {
    fn generate(self) -> Result<KeyPair, rcgen::Error> {
        match self {
            Keys::P256 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256),
            Keys::Rsa2048 => KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256),
        }
    }
}

/// A key and the certificate for it.
pub struct Own {
    /// In PEM.
    pub certificate: String,
    /// In PEM, as PKCS#8.
    pub key: String,
}

impl Own {
    /// Both, as a PEM store has them.
    pub fn pem(&self) -> String {
        format!("{}{}", self.key, self.certificate)
    }
}

impl Authority {
    /// One that puts its files into `folder`.
    pub fn new(folder: &Path) -> io::Result<Self> {
        Self::with_keys(folder, Keys::P256)
    }

    /// The same, with keys of this kind for itself and for others.
    pub fn with_keys(folder: &Path, keys: Keys) -> io::Result<Self> {
        let issuer = keys.generate().and_then(|key| CertifiedIssuer::self_signed(signer("Test Authority"), key));
        Ok(Authority { issuer: issuer.map_err(io::Error::other)?, folder: folder.to_owned(), keys })
    }

    /// One that it has signed; `change` makes its certificate another.
    pub fn intermediate(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> io::Result<Self> {
        let mut params = signer(name);
        change(&mut params);
        let issuer = self.keys.generate().and_then(|key| CertifiedIssuer::signed_by(params, key, &self.issuer));
        Ok(Authority { issuer: issuer.map_err(io::Error::other)?, folder: self.folder.clone(), keys: self.keys })
    }

    /// Its own certificate, in PEM.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// A certificate for `name`, and for this machine; `change` makes it another.
    pub fn sign(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> io::Result<Own> {
        let mut params = subject(name);
        let local = "localhost".try_into().map_err(io::Error::other)?;
        params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into()), SanType::DnsName(local)];
        change(&mut params);
        let key = self.keys.generate().map_err(io::Error::other)?;
        let signed = params.signed_by(&key, &self.issuer).map_err(io::Error::other)?;
        Ok(Own { certificate: signed.pem(), key: key.serialize_pem() })
    }

    /// A file with such a certificate and its key, as [`Authority::sign`] makes it.
    pub fn store(&self, name: &str) -> io::Result<PathBuf> {
        self.write(&format!("{name}.pem"), &self.sign(name, |_| {})?.pem())
    }

    /// The file with its own certificate.
    pub fn trust(&self) -> io::Result<PathBuf> {
        self.write("trust.pem", &self.pem())
    }

    /// The properties of a Java client that speaks TLS, with a certificate for this name or with none.
    pub fn java_properties(&self, name: Option<&str>) -> io::Result<PathBuf> {
        let own = name.map(|name| self.store(name)).transpose()?;
        let own = own.map(|own| format!("zookeeper.ssl.keyStore.location={}\n", own.display())).unwrap_or_default();
        let text = format!(
            "zookeeper.client.secure=true\nzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty\n\
             zookeeper.ssl.trustStore.location={}\n{own}",
            self.trust()?.display()
        );
        self.write("client.properties", &text)
    }

    /// A file with a list that revokes its certificate of this serial number.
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

    /// Writes a file into the folder, in one step for whoever reads it.
    pub fn write(&self, name: &str, text: &str) -> io::Result<PathBuf> {
        let (path, unfinished) = (self.folder.join(name), self.folder.join(format!("{name}.new")));
        fs::write(&unfinished, text)?;
        fs::rename(&unfinished, &path)?;
        Ok(path)
    }
}

fn signer(name: &str) -> CertificateParams {
    let mut params = subject(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    params
}

/// Of a certificate for nobody in particular.
pub fn subject(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Menagerie");
    params.distinguished_name.push(DnType::CommonName, name);
    params
}
