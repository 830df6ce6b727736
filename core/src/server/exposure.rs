//! Tells the operator when everybody on a network may change everything. It changes nothing.

use std::net::SocketAddr;

use super::ServerConfig;
use crate::auth;
use crate::tls::ClientAuth;
use crate::tree::DataTree;
use crate::wire::Perms;

/// What strangers need to make znodes at the root, or to remove them.
const CHANGES: Perms = Perms::CREATE.union(Perms::DELETE).union(Perms::ADMIN);

/// Warns when strangers may change what is at the root, and can reach the server from other machines. `plain` is the port without TLS.
pub(super) fn warn(config: &ServerConfig, plain: Option<SocketAddr>, tree: &DataTree) {
    if let Some(address) = for_strangers(config, plain).find(|address| is_open(config, *address, tree)) {
        tracing::warn!(
            %address,
            "everybody who reaches this address may create and delete znodes below /: give / an access list (`menagerie cli setAcl /`), demand a login \
             (sessionRequireClientSASLAuth), or keep strangers off that network"
        );
    }
}

/// The ports that let in who has no certificate.
fn for_strangers(config: &ServerConfig, plain: Option<SocketAddr>) -> impl Iterator<Item = SocketAddr> {
    let secure = config.tls.client_address.filter(|_| config.tls.clients.client_auth != ClientAuth::Need);
    plain.into_iter().chain(secure)
}

fn is_open(config: &ServerConfig, address: SocketAddr, tree: &DataTree) -> bool {
    let auth = &config.auth;
    let demands_proof = auth.enforced_schemes.iter().any(|scheme| scheme != "ip");
    !address.ip().is_loopback()
        && !demands_proof
        && tree.node("/").is_some_and(|root| auth::permits(auth, root.acl(), &[], CHANGES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::txn::{Txn, TxnHeader};
    use crate::wire::{Acl, Zxid};

    #[test]
    fn a_secure_port_is_for_strangers_unless_it_needs_certificates() {
        let (mut config, everywhere) = (ServerConfig::default(), SocketAddr::from(([0, 0, 0, 0], 1)));
        config.tls.client_address = Some(everywhere);
        assert_eq!(for_strangers(&config, None).next(), None);
        config.tls.clients.client_auth = ClientAuth::Want;
        assert_eq!(for_strangers(&config, None).next(), Some(everywhere));
    }

    #[test]
    fn a_root_that_is_open_on_a_network_is_warned_of() {
        let (config, mut tree) = (ServerConfig::default(), DataTree::new());
        let (here, everywhere) = (SocketAddr::from(([127, 0, 0, 1], 1)), SocketAddr::from(([0, 0, 0, 0], 1)));
        assert!(is_open(&config, everywhere, &tree) && !is_open(&config, here, &tree));
        let mut strict = config.clone();
        strict.auth.enforced_schemes = vec!["sasl".to_owned()];
        assert!(!is_open(&strict, everywhere, &tree));
        let acl = vec![Acl::new(Perms::READ, "world", "anyone"), Acl::new(Perms::ALL, "digest", "a:b")];
        let txn = Txn::SetAcl { path: "/".to_owned(), acl, version: 1 };
        tree.apply(&TxnHeader { zxid: Zxid(1), ..TxnHeader::default() }, &txn, &mut Vec::new());
        assert!(!is_open(&config, everywhere, &tree));
    }
}
