//! What a server is told about TLS: `ssl.*`, `ssl.quorum.*`, and where each of them counts.

use std::net::SocketAddr;

use crate::tls::TlsConfig;

/// TLS with clients and between members. Nothing of it is on unless given.
#[derive(Clone, Debug, PartialEq)]
pub struct ServerTlsConfig {
    /// `secureClientPort`, `secureClientPortAddress`: where clients connect that speak TLS. Port 0: any free port.
    pub client_address: Option<SocketAddr>,
    /// `client.portUnification`: clients may speak TLS at `clientPort`, too.
    pub client_port_unification: bool,
    /// `ssl.*`: the certificates for clients.
    pub clients: TlsConfig,
    /// `netty.server.outstandingHandshake.limit`: handshakes with clients in progress at once, a quarter of them from one address. Others wait.
    pub handshakes_at_most: u32,
    /// `X509AuthenticationProvider.identity`: what of a client's certificate is its id in access lists.
    pub certificate_id: CertificateId,
    /// `X509AuthenticationProvider.superUser`: the id of the one whom no access list binds.
    pub super_user: Option<String>,
    /// `sslQuorum`: this member speaks TLS to the others.
    pub quorum: bool,
    /// `portUnification`: others may speak to this member with TLS or without.
    pub quorum_port_unification: bool,
    /// `ssl.quorum.*`: the certificates for members.
    pub members: TlsConfig,
}

/// What of a certificate is its owner's id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CertificateId {
    /// The subject, as Java writes it: `CN=alice,OU=Ops,O=Example,C=DE`.
    #[default]
    Subject,
    /// The first URI among the alternative names: `spiffe://example.org/app`. Who has none has no id.
    Uri,
}

impl Default for ServerTlsConfig {
    fn default() -> Self {
        ServerTlsConfig {
            client_address: None,
            client_port_unification: false,
            clients: TlsConfig { verify_client_names: false, ..TlsConfig::default() },
            handshakes_at_most: 256,
            certificate_id: CertificateId::default(),
            super_user: None,
            quorum: false,
            quorum_port_unification: false,
            members: TlsConfig::default(),
        }
    }
}

impl ServerTlsConfig {
    /// Whether clients may come with TLS.
    pub(in crate::server) fn has_clients(&self) -> bool {
        self.client_address.is_some() || self.client_port_unification
    }

    /// Whether members may.
    pub(in crate::server) fn has_members(&self) -> bool {
        self.quorum || self.quorum_port_unification
    }
}
