//! Server TLS settings: `ssl.*`, `ssl.quorum.*` and the keys that enable TLS on each port.

use std::net::SocketAddr;

use crate::security::tls::TlsConfig;

/// TLS settings for client and quorum connections. TLS is off by default.
#[derive(Clone, Debug, PartialEq)]
pub struct ServerTlsConfig {
    /// `secureClientPort`, `secureClientPortAddress`: the TLS client address. Port 0 picks a free port, but
    /// `secureClientPort=0` in `zoo.cfg` counts as not set.
    pub client_address: Option<SocketAddr>,
    /// `client.portUnification`: also accept TLS on `clientPort`.
    pub client_port_unification: bool,
    /// `ssl.*`: the certificates for client connections.
    pub clients: TlsConfig,
    /// `netty.server.outstandingHandshake.limit`: maximum number of concurrent client handshakes. One address may use a
    /// quarter of them. Further handshakes wait.
    pub max_concurrent_handshakes: u32,
    /// `X509AuthenticationProvider.identity`: the certificate field used as the client's ID in ACLs.
    pub certificate_id: CertificateIdField,
    /// `X509AuthenticationProvider.superUser`: the certificate ID that bypasses ACL checks.
    pub super_user: Option<String>,
    /// `sslQuorum`: use TLS for connections to other members.
    pub quorum: bool,
    /// `portUnification`: accept both TLS and plaintext connections from other members.
    pub quorum_port_unification: bool,
    /// `ssl.quorum.*`: the certificates for connections between members.
    pub members: TlsConfig,
}

/// The certificate field that identifies a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CertificateIdField {
    /// The subject, in Java's format: `CN=alice,OU=Ops,O=Example,C=DE`.
    #[default]
    Subject,
    /// The first URI subject alternative name, such as `spiffe://example.org/app`. A certificate without one has no ID.
    Uri,
}

impl Default for ServerTlsConfig {
    fn default() -> Self {
        ServerTlsConfig {
            client_address: None,
            client_port_unification: false,
            clients: TlsConfig { verify_client_names: false, ..TlsConfig::default() },
            max_concurrent_handshakes: 256,
            certificate_id: CertificateIdField::default(),
            super_user: None,
            quorum: false,
            quorum_port_unification: false,
            members: TlsConfig::default(),
        }
    }
}

impl ServerTlsConfig {
    /// Returns whether any client port accepts TLS.
    pub(crate) fn accepts_client_tls(&self) -> bool {
        self.client_address.is_some() || self.client_port_unification
    }

    /// Returns whether the quorum and election ports accept TLS.
    pub(crate) fn accepts_quorum_tls(&self) -> bool {
        self.quorum || self.quorum_port_unification
    }
}
