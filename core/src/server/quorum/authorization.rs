//! Decides whether a connecting peer may act as the server whose id it claims.
//!
//! A trusted certificate proves only that the CA knows the peer, and the same CA may sign the certificates of clients.
//! So if members must authenticate, the id must also be in the member list or in `quorum.allowedObservers`. If client
//! hostname verification is on, the certificate must also belong to that server's host.

use std::io;
use std::net::IpAddr;

#[cfg(feature = "tls")]
use rustls::pki_types::CertificateDer;

use super::QuorumTransportState;
use super::security::{self, PeerStream};
#[cfg(feature = "tls")]
use crate::security::tls::certificate_belongs_to_host;
use crate::zab::ServerId;

/// The address and the certificate of the peer of an accepted connection.
pub(super) struct InboundPeerIdentity {
    address: Option<IpAddr>,
    #[cfg(feature = "tls")]
    certificate: Option<CertificateDer<'static>>,
}

impl InboundPeerIdentity {
    pub(super) fn of(stream: &PeerStream) -> Self {
        InboundPeerIdentity {
            address: security::tcp(stream).peer_addr().ok().map(|address| address.ip().to_canonical()),
            #[cfg(feature = "tls")]
            certificate: security::certificate(stream).cloned(),
        }
    }

    /// Checks that the peer may act as server `id`.
    ///
    /// # Errors
    /// Members must authenticate, and the id is not listed or the certificate belongs to another host. Also fails if
    /// the peer's address is unknown. The caller must close the connection.
    #[cfg_attr(
        not(feature = "tls"),
        expect(
            clippy::unused_async,
            clippy::unused_async_trait_impl,
            reason = "without TLS there is nothing to wait for"
        )
    )]
    pub(super) async fn authorize(&self, shared: &QuorumTransportState, id: ServerId) -> io::Result<()> {
        let address = self.address.ok_or(io::ErrorKind::NotConnected)?;
        check_membership(shared, id, address)?;
        #[cfg(feature = "tls")]
        if let Some(certificate) = &self.certificate
            && shared.settings.requires_authentication()
            && shared.settings.tls.members.verify_client_names
        {
            let hosts = shared.addresses.hosts_of(id);
            if !certificate_belongs_to_host(certificate, address, &hosts).await {
                return Err(io::Error::other(format!(
                    "the peer at {address} claims to be server {id}, but its certificate is not for {}: if it is that \
                     server, reissue the certificate with that name",
                    hosts.join(" or ")
                )));
            }
            // A reconfig may have removed the server during the DNS lookups.
            check_membership(shared, id, address)?;
        }
        Ok(())
    }
}

fn check_membership(shared: &QuorumTransportState, id: ServerId, address: IpAddr) -> io::Result<()> {
    if shared.may_join(id) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "server {id} at {address} is not a member: add it with reconfig or a server.{id} line, or list it in \
         quorum.allowedObservers"
    )))
}
