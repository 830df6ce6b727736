//! The addresses that many clients share because they connect through a proxy.

use std::net::IpAddr;

/// `proxyAddresses`: the addresses of known proxies. The watch memory limit (`clientWatchLimitInKb`) applies to each
/// connection from a proxy, instead of to all connections from its address together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownProxyAddresses {
    /// Whether connections from this host count as proxied, which covers a sidecar proxy. On by default.
    pub local: bool,
    /// The addresses of further proxies.
    pub listed: Vec<IpAddr>,
}

impl Default for KnownProxyAddresses {
    fn default() -> Self {
        KnownProxyAddresses { local: true, listed: Vec::new() }
    }
}

impl KnownProxyAddresses {
    /// Returns whether a connection from `remote` to this server's address `own` comes from a proxy.
    pub(crate) fn contains(&self, remote: IpAddr, own: Option<IpAddr>) -> bool {
        (self.local && (remote.is_loopback() || own == Some(remote))) || self.listed.contains(&remote)
    }
}
