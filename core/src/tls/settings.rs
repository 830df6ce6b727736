//! What TLS is told before it starts: which files, which versions, whose names are looked at. It reads no file.

use std::fmt;
use std::path::PathBuf;

use crate::wire::Secret;

/// How one side of a connection talks TLS: with which certificates, to whom.
///
/// A client that trusts what an authority has signed, and shows a certificate of its own:
///
/// ```
/// use menagerie_core::tls::TlsConfig;
/// let tls = TlsConfig::trusting("/etc/pki/ca.pem").identity("/etc/pki/client.pem");
/// ```
///
/// The files are PEM, PKCS#12 or JKS, whatever their names say. They are read when the first connection is made, and again when they have
/// changed: certificates can be replaced while a program runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// `keyStore.*`: the own key, and the certificates that go with it.
    pub key_store: Option<Store>,
    /// `trustStore.*`: the certificates of those who may sign others', or of single peers.
    pub trust_store: Option<Store>,
    /// `crlFile`: lists of revoked certificates, in PEM. Nothing is fetched from anywhere.
    pub revoked: Option<PathBuf>,
    /// `enabledProtocols`, or `protocol`. Empty: 1.3 and 1.2.
    pub versions: Vec<TlsVersion>,
    /// `ciphersuites`, by the names that Java and the standards have for them. Empty: all that are safe.
    pub cipher_suites: Vec<String>,
    /// `clientAuth`: whether a server asks clients for certificates.
    pub client_auth: ClientAuth,
    /// `hostnameVerification`: whether the server's certificate must be for the host that was dialled.
    pub verify_server_names: bool,
    /// `clientHostnameVerification`: whether the certificate of who dials must be for the machine it comes from. A server has it off for clients unless told.
    pub verify_client_names: bool,
}

impl Default for TlsConfig {
    fn default() -> Self {
        TlsConfig {
            key_store: None,
            trust_store: None,
            revoked: None,
            versions: Vec::new(),
            cipher_suites: Vec::new(),
            client_auth: ClientAuth::Need,
            verify_server_names: true,
            verify_client_names: true,
        }
    }
}

impl TlsConfig {
    /// Trusts whom the certificates in this file have signed.
    pub fn trusting(file: impl Into<PathBuf>) -> Self {
        TlsConfig { trust_store: Some(Store::file(file)), ..TlsConfig::default() }
    }

    /// Trusts whom these certificates, in PEM, have signed.
    pub fn trusting_pem(certificates: impl Into<Secret>) -> Self {
        TlsConfig { trust_store: Some(Store::pem(certificates)), ..TlsConfig::default() }
    }

    /// Shows the certificate in this file, which has its key too. For one with a password, or with its key elsewhere, set
    /// [`key_store`](Self::key_store).
    pub fn identity(mut self, file: impl Into<PathBuf>) -> Self {
        self.key_store = Some(Store::file(file));
        self
    }

    /// Shows this certificate; the text, in PEM, has its key too.
    pub fn identity_pem(mut self, certificate_and_key: impl Into<Secret>) -> Self {
        self.key_store = Some(Store::pem(certificate_and_key));
        self
    }
}

/// A file with certificates, and with a key where there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    /// `location`: where it is.
    pub location: Location,
    /// `keyLocation`: the key, in PEM, where it has a file of its own.
    pub key_file: Option<PathBuf>,
    /// `password`: what it was locked with. Empty: nothing.
    pub password: Secret,
    /// `passwordPath`: a file whose first line is the password; it counts more than `password`.
    pub password_file: Option<PathBuf>,
}

/// Where a [`Store`] is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A file: PEM, PKCS#12 or JKS, as its content says.
    File(PathBuf),
    /// PEM in memory.
    Pem(Secret),
}

impl Default for Location {
    fn default() -> Self {
        Location::File(PathBuf::new())
    }
}

impl Store {
    /// A file without a password.
    pub fn file(location: impl Into<PathBuf>) -> Self {
        Store { location: Location::File(location.into()), ..Store::default() }
    }

    /// PEM in memory.
    pub fn pem(text: impl Into<Secret>) -> Self {
        Store { location: Location::Pem(text.into()), ..Store::default() }
    }

    /// With a password.
    pub fn password(mut self, password: impl Into<Secret>) -> Self {
        self.password = password.into();
        self
    }

    /// Whether it says where it is.
    #[cfg(feature = "tls")]
    pub(super) fn is_located(&self) -> bool {
        !matches!(&self.location, Location::File(file) if file.as_os_str().is_empty())
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Location::File(file) => file.display().fmt(f),
            Location::Pem(_) => f.write_str("the PEM that was given"),
        }
    }
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2, which Java clients before 3.9 speak.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// Whether a server asks clients for certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// It does not ask.
    None,
    /// It asks, and serves those that have none, too. One that is not to be trusted is refused.
    Want,
    /// Who has none is refused.
    #[default]
    Need,
}
