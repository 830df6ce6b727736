//! Checks which ports are open to unauthenticated network clients, and logs startup warnings about them.

use std::net::SocketAddr;

use crate::security::tls::ClientAuth;
use crate::server::ServerConfig;
use crate::state::auth;
use crate::state::tree::DataTree;
use crate::wire::Perms;

/// The permissions that let a client create or delete children of the root, directly or by changing its ACL.
const MODIFY_PERMS: Perms = Perms::CREATE.union(Perms::DELETE).union(Perms::ADMIN);

/// Logs a warning if unauthenticated clients on other machines can create or delete children of `/`, or change its ACL.
/// Logs another if `session.zookeeperPasswords` is on and a client port does not listen on loopback. `plain` is the
/// address on which the server accepts plaintext client connections.
pub(crate) fn warn(config: &ServerConfig, plain: Option<SocketAddr>, tree: &DataTree) {
    if let Some(address) = addresses_without_client_auth(config, plain).find(|address| is_open(config, *address, tree))
    {
        if config.auth.skip_acl {
            tracing::warn!(
                %address,
                "any client that reaches this address can read or change any znode, because ACLs are not checked: \
                 remove skipACL, require authentication (sessionRequireClientSASLAuth), or restrict network access"
            );
        } else {
            tracing::warn!(
                %address,
                "any client that reaches this address can create or delete znodes below /: set an ACL on / \
                 (`menagerie cli setAcl /`), require authentication (sessionRequireClientSASLAuth), or restrict \
                 network access"
            );
        }
    }
    let is_on_network = plain.into_iter().chain(config.tls.client_address).any(|address| !address.ip().is_loopback());
    if is_on_network && config.zookeeper_session_passwords {
        tracing::warn!(
            "session passwords can be computed from session ids, as in ZooKeeper: remove session.zookeeperPasswords \
             unless you may go back to ZooKeeper"
        );
    }
}

/// Returns whether a client port that needs no certificate is as reachable as the HTTP port. If not, serving a peer
/// without a verified identity would make the HTTP port more open than the client ports.
#[cfg(feature = "admin")]
pub(crate) fn client_port_is_as_open_as_http(config: &ServerConfig, plain: Option<SocketAddr>) -> bool {
    let is_http_local = is_http_on_loopback(config);
    addresses_without_client_auth(config, plain).any(|address| is_http_local || !address.ip().is_loopback())
}

/// Returns whether the HTTP port listens on loopback only. The peer's address would not do, because a local proxy
/// makes every peer look local.
#[cfg(feature = "admin")]
pub(crate) fn is_http_on_loopback(config: &ServerConfig) -> bool {
    config.admin.address.is_some_and(|address| address.ip().is_loopback())
}

/// Returns whether no authentication scheme is enforced and some client port, even on loopback, needs no certificate.
pub(crate) fn admits_anonymous_clients(config: &ServerConfig, plain: Option<SocketAddr>) -> bool {
    config.auth.enforced_schemes.is_empty() && addresses_without_client_auth(config, plain).next().is_some()
}

/// Returns the client addresses that do not require a client certificate.
fn addresses_without_client_auth(config: &ServerConfig, plain: Option<SocketAddr>) -> impl Iterator<Item = SocketAddr> {
    let secure = config.tls.client_address.filter(|_| config.tls.clients.client_auth != ClientAuth::Need);
    plain.into_iter().chain(secure)
}

fn is_open(config: &ServerConfig, address: SocketAddr, tree: &DataTree) -> bool {
    let auth = &config.auth;
    // One of the schemes is enough, and neither `ip` nor `digest` has a list of users.
    let has_users = |scheme: &String| !matches!(scheme.as_str(), "ip" | "digest");
    let requires_auth = !auth.enforced_schemes.is_empty() && auth.enforced_schemes.iter().all(has_users);
    !address.ip().is_loopback()
        && !requires_auth
        && tree.node("/").is_some_and(|root| auth::permits(auth, root.acl(), &[], MODIFY_PERMS))
}

#[cfg(test)]
mod tests {
    use std::io::Seek;
    use std::sync::Arc;

    use super::*;
    use crate::wire::txn::{Txn, TxnHeader};
    use crate::wire::{Acl, Zxid};

    #[test]
    fn tls_port_is_exposed_unless_it_requires_certificates() {
        let (mut config, everywhere) = (ServerConfig::default(), SocketAddr::from(([0, 0, 0, 0], 1)));
        config.tls.client_address = Some(everywhere);
        assert_eq!(addresses_without_client_auth(&config, None).next(), None);
        config.tls.clients.client_auth = ClientAuth::Want;
        assert_eq!(addresses_without_client_auth(&config, None).next(), Some(everywhere));
    }

    #[test]
    fn open_root_on_a_non_loopback_address_is_detected() {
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

    /// Regression test: enforcing a scheme that has no list of users suppressed the warning about an open port.
    #[test]
    fn port_is_open_if_an_enforced_scheme_admits_everyone() {
        for schemes in [&["sasl", "ip"][..], &["sasl", "digest"], &["digest"]] {
            let mut config = ServerConfig::default();
            config.auth.enforced_schemes = schemes.iter().map(|&scheme| scheme.to_owned()).collect();
            assert!(is_open(&config, SocketAddr::from(([0, 0, 0, 0], 1)), &DataTree::new()), "{schemes:?}");
        }
    }

    /// Regression test: the warning advised setting an ACL on `/`, which has no effect with `skipACL=yes`.
    #[test]
    fn warning_names_skip_acl_if_acls_are_not_checked() {
        let mut config = ServerConfig::default();
        config.auth.skip_acl = true;
        let file = Arc::new(tempfile::tempfile().unwrap());
        let subscriber = tracing_subscriber::fmt().with_writer(Arc::clone(&file)).finish();
        let everywhere = SocketAddr::from(([0, 0, 0, 0], 1));
        tracing::subscriber::with_default(subscriber, || warn(&config, Some(everywhere), &DataTree::new()));
        let mut file = &*file;
        file.rewind().unwrap();
        let log = std::io::read_to_string(file).unwrap();
        assert!(log.contains("remove skipACL"), "{log}");
    }
}
