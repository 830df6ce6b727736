//! TLS settings: key and trust stores, protocol versions, and peer verification. The files are read later, when the
//! settings are used.

use std::fmt;
use std::path::PathBuf;

use crate::wire::Secret;

/// The TLS settings of one side of a connection.
///
/// For example, a client that trusts a CA and presents its own certificate:
///
/// ```
/// use menagerie_core::security::tls::TlsConfig;
/// let tls = TlsConfig::trusting("/etc/pki/ca.pem").identity("/etc/pki/client.pem");
/// ```
///
/// Files may be PEM, PKCS#12 or JKS; the format is detected from the contents, not the file name. They are read when
/// the client or server starts and reloaded when they change, so certificates can be rotated without a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// `keyStore.*`: the local private key and its certificate chain.
    pub key_store: Option<CertificateStoreConfig>,
    /// `trustStore.*`: the certificates of trusted CAs, or of individual trusted peers.
    pub trust_store: Option<CertificateStoreConfig>,
    /// `client.keyStore.*`: replaces `key_store` on outgoing connections, for a CA that issues separate server and
    /// client certificates.
    pub client_key_store: Option<CertificateStoreConfig>,
    /// `server.trustStore.*`: replaces `trust_store` on accepted connections.
    pub server_trust_store: Option<CertificateStoreConfig>,
    /// `crlFile`: a PEM file of certificate revocation lists. Lists are never fetched from the network.
    pub revoked: Option<PathBuf>,
    /// `enabledProtocols` or `protocol`: the enabled TLS versions. Empty means TLS 1.3 and 1.2.
    pub versions: Vec<TlsVersion>,
    /// `ciphersuites`: the enabled cipher suites, by their IANA (Java) names. Empty means the default, secure set.
    pub cipher_suites: Vec<String>,
    /// `clientAuth`: whether a server requests client certificates.
    pub client_auth: ClientAuth,
    /// `hostnameVerification`: whether the server's certificate must match the host that the client connected to.
    pub verify_server_names: bool,
    /// `clientHostnameVerification`: whether a connecting peer's certificate must match the host it connects from. A
    /// server's default for its client port is `false`. In `zoo.cfg`, `hostnameVerification=false` also turns it off.
    pub verify_client_names: bool,
}

impl Default for TlsConfig {
    fn default() -> Self {
        TlsConfig {
            key_store: None,
            trust_store: None,
            client_key_store: None,
            server_trust_store: None,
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
    /// Creates settings that trust the certificates in `file`.
    pub fn trusting(file: impl Into<PathBuf>) -> Self {
        TlsConfig { trust_store: Some(CertificateStoreConfig::file(file)), ..TlsConfig::default() }
    }

    /// Creates settings that trust the given PEM certificates.
    pub fn trusting_pem(certificates: impl Into<Secret>) -> Self {
        TlsConfig { trust_store: Some(CertificateStoreConfig::pem(certificates)), ..TlsConfig::default() }
    }

    /// Presents the certificate in `file`, which must also contain the private key. For a password-protected store or a
    /// separate key file, set [`key_store`](Self::key_store).
    pub fn identity(mut self, file: impl Into<PathBuf>) -> Self {
        self.key_store = Some(CertificateStoreConfig::file(file));
        self
    }

    /// Presents the given PEM certificate. The text must also contain the private key.
    pub fn identity_pem(mut self, certificate_and_key: impl Into<Secret>) -> Self {
        self.key_store = Some(CertificateStoreConfig::pem(certificate_and_key));
        self
    }

    /// Returns the settings for outgoing connections, whose `key_store` is the client key store if there is one.
    #[cfg(feature = "tls")]
    pub(super) fn for_connecting(&self) -> Self {
        let own = self.client_key_store.as_ref().filter(|store| store.has_location());
        TlsConfig { key_store: own.or(self.key_store.as_ref()).cloned(), ..self.clone() }
    }

    /// Returns the settings for accepted connections, whose `trust_store` is the server trust store if there is one.
    #[cfg(feature = "tls")]
    pub(super) fn for_accepting(&self) -> Self {
        let own = self.server_trust_store.as_ref().filter(|store| store.has_location());
        TlsConfig { trust_store: own.or(self.trust_store.as_ref()).cloned(), ..self.clone() }
    }
}

/// A key store or trust store: certificates, and optionally a private key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateStoreConfig {
    /// `location`: the source of the store's contents.
    pub location: CertificateStoreSource,
    /// `keyLocation`: a separate PEM file with the private key.
    pub key_file: Option<PathBuf>,
    /// `password`: the password of the store, or of an encrypted PEM key, also in `key_file`. Empty means none.
    pub password: Secret,
    /// `passwordPath`: a file whose first line is the password. Takes precedence over `password`.
    pub password_file: Option<PathBuf>,
}

/// The source of a [`CertificateStoreConfig`]'s contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateStoreSource {
    /// A PEM, PKCS#12 or JKS file. The format is detected from the contents.
    File(PathBuf),
    /// PEM text in memory.
    Pem(Secret),
}

impl Default for CertificateStoreSource {
    fn default() -> Self {
        CertificateStoreSource::File(PathBuf::new())
    }
}

impl CertificateStoreConfig {
    /// Creates a store that is read from a file, without a password.
    pub fn file(location: impl Into<PathBuf>) -> Self {
        CertificateStoreConfig {
            location: CertificateStoreSource::File(location.into()),
            ..CertificateStoreConfig::default()
        }
    }

    /// Creates a store from PEM text in memory.
    pub fn pem(text: impl Into<Secret>) -> Self {
        CertificateStoreConfig {
            location: CertificateStoreSource::Pem(text.into()),
            ..CertificateStoreConfig::default()
        }
    }

    /// Sets the store's password.
    pub fn password(mut self, password: impl Into<Secret>) -> Self {
        self.password = password.into();
        self
    }

    /// Returns whether a location is set, as opposed to the default empty path.
    #[cfg(feature = "tls")]
    pub(super) fn has_location(&self) -> bool {
        !matches!(&self.location, CertificateStoreSource::File(file) if file.as_os_str().is_empty())
    }
}

impl fmt::Display for CertificateStoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            CertificateStoreSource::File(file) => file.display().fmt(f),
            CertificateStoreSource::Pem(_) => f.write_str("the in-memory PEM"),
        }
    }
}

/// A TLS protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2, which Java clients before ZooKeeper 3.9 use by default.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// Whether a server requests or requires client certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Client certificates are not requested.
    None,
    /// Client certificates are requested but optional. An untrusted certificate is still rejected.
    Want,
    /// Clients without a trusted certificate are rejected.
    #[default]
    Need,
}
