//! Validation across `zoo.cfg` keys: defaults that depend on other keys, and conflicting settings.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

use super::ServerConfigDraft;
use super::keys::WRONG_CASE_HINT;
use super::values::InvalidConfigValue;
use crate::dns::ipv4_first;
use crate::server::config::{ConfigError, ConfigWarning, ServerConfig};
use crate::wire::HostPort;
use crate::wire::ensemble::{ConfiguredMember, EnsembleConfig};

/// ZooKeeper's minimum for `autopurge.snapRetainCount`, so that a corrupt snapshot is never the only one.
const MIN_SNAP_RETAIN_COUNT: u32 = 3;
/// ZooKeeper's minimum for `commitLogCount`.
const MIN_COMMIT_LOG_COUNT: u32 = 500;
/// ZooKeeper's minimum for `snapCount`.
const MIN_SNAP_COUNT: u32 = 2;
/// A `preAllocSize` of 1 GiB or more was most likely meant in bytes instead of KiB.
const SUSPICIOUS_PRE_ALLOC_KB: u32 = 1 << 20;

impl ServerConfigDraft {
    /// Validates the draft and returns the configuration. `dynamic` is the content of `dynamicConfigFile`, and
    /// `server_id` the content of `myid`.
    pub(super) fn finish(
        mut self,
        dynamic: Option<EnsembleConfig>,
        server_id: Option<i64>,
    ) -> Result<ServerConfig, ConfigError> {
        let Err(mut error) = self.validate(dynamic, server_id) else { return Ok(self.config) };
        // Warnings are logged only for a valid configuration, but a key in the wrong case may be the missing setting.
        if let ConfigError::Contradiction { message, .. } = &mut error
            && let Some(warning) = self.config.warnings.iter().find(|found| found.message.ends_with(WRONG_CASE_HINT))
        {
            *message = format!("{message}. Also check {warning}");
        }
        Err(error)
    }

    fn validate(&mut self, dynamic: Option<EnsembleConfig>, server_id: Option<i64>) -> Result<(), ConfigError> {
        if self.config.data_dir.as_os_str().is_empty() {
            return Err(self.contradiction(
                "dataDir is missing: give the directory of the snapshots, such as dataDir=/var/lib/zookeeper",
            ));
        }
        self.config.data_log_dir = self.data_log_dir.take().unwrap_or_else(|| self.config.data_dir.clone());
        self.config.server_id = server_id;
        self.session_timeouts()?;
        self.check_sizes();
        self.config.quorum.auth = self.build_quorum_auth()?;
        self.config.ensemble = self.take_ensemble(dynamic)?;
        self.check_ensemble()?;
        self.config.tls.client_address = self.secure_address()?;
        self.config.client_address = self.client_address()?;
        self.check_client_ports()?;
        self.admin_addresses()?;
        // As in ZooKeeper, `hostnameVerification=false` turns off the checks in both directions.
        for tls in [&mut self.config.tls.clients, &mut self.config.tls.members] {
            tls.verify_client_names &= tls.verify_server_names;
        }
        self.config.auth.x509 |= self.config.tls.accepts_client_tls();
        self.authentication()?;
        self.add_ensemble_warnings();
        Ok(())
    }

    fn session_timeouts(&mut self) -> Result<(), ConfigError> {
        let tick = self.config.tick_time_ms;
        let min = self.min_session_timeout_ms.unwrap_or(2 * tick);
        let max = self.max_session_timeout_ms.unwrap_or(20 * tick);
        if min > max {
            return Err(self.contradiction(format!(
                "minSessionTimeout is {min} ms and maxSessionTimeout {max} ms: the minimum must not exceed the maximum \
                 (where not given they are 2 and 20 ticks of {tick} ms)"
            )));
        }
        self.config.min_session_timeout_ms = min;
        self.config.max_session_timeout_ms = max;
        Ok(())
    }

    fn check_sizes(&mut self) {
        let config = &mut self.config;
        let raised = [
            ("autopurge.snapRetainCount", &mut config.autopurge_snap_retain_count, MIN_SNAP_RETAIN_COUNT),
            ("snapCount", &mut config.snap_count, MIN_SNAP_COUNT),
            ("commitLogCount", &mut config.quorum.commit_log_count, MIN_COMMIT_LOG_COUNT),
        ];
        for (key, value, min) in raised {
            if *value < min {
                let message = format!("{value} is below the minimum: {min} is used");
                config.warnings.push(ConfigWarning { origin: self.file.clone(), key: key.to_owned(), message });
                *value = min;
            }
        }
        let kb = config.pre_alloc_kb;
        if kb >= SUSPICIOUS_PRE_ALLOC_KB {
            let gib = kb >> 20;
            let message =
                format!("the unit is KiB, so each log file is preallocated to {gib} GiB; use 65536 for 64 MiB");
            self.warn_about_key("preAllocSize", message);
        }
    }

    pub(super) fn warn_about_key(&mut self, key: &str, message: impl Into<String>) {
        let (origin, key, message) = (self.file.clone(), key.to_owned(), message.into());
        self.config.warnings.push(ConfigWarning { origin, key, message });
    }

    /// Derives the authentication settings. Schemes are enforced only with `enforce.auth.enabled`, and each must be
    /// available, or no client could connect.
    fn authentication(&mut self) -> Result<(), ConfigError> {
        self.config.auth.digest = self.digest_auth_enabled.then_some(self.digest_algorithm);
        self.configure_sasl()?;
        if !self.enforce_auth {
            self.config.auth.enforced_schemes.clear();
            return Ok(());
        }
        let auth = &self.config.auth;
        if auth.enforced_schemes.is_empty() {
            return Err(self.contradiction(
                "enforce.auth.enabled=true and enforce.auth.schemes names no scheme: list the schemes that clients may \
                 authenticate with, such as enforce.auth.schemes=digest",
            ));
        }
        let has_tls = self.config.tls.accepts_client_tls();
        let is_available = |scheme: &str| if scheme == "x509" { has_tls } else { auth.has_scheme(scheme) };
        match auth.enforced_schemes.iter().find(|scheme| !is_available(scheme)) {
            Some(scheme) => Err(self.contradiction(format!(
                "enforce.auth.schemes names `{scheme}`, which is not available: use digest, ip, sasl with \
                 authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider, or x509 if clients use TLS"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the plaintext client address, from `clientPort` or this server's `server.N` line.
    ///
    /// A ZooKeeper 3.9 leader adds a member only with a client port. For a TLS-only member, that can be 0 or its secure
    /// port; neither opens a plaintext port.
    fn client_address(&self) -> Result<Option<SocketAddr>, ConfigError> {
        let given = (self.client_port.filter(|&port| port != 0), &self.client_port_address);
        let plain = self.address(["clientPort", "clientPortAddress"], given, |member| member.client.as_ref())?;
        let secure = self.config.tls.client_address.filter(|_| given.0.is_none());
        Ok(plain.filter(|plain| secure.is_none_or(|secure| plain.port() != 0 && !addresses_overlap(*plain, secure))))
    }

    /// Returns the TLS client address, from `secureClientPort` or this server's `server.N` line.
    fn secure_address(&self) -> Result<Option<SocketAddr>, ConfigError> {
        let given = (self.secure_client_port, &self.secure_client_port_address);
        self.address(["secureClientPort", "secureClientPortAddress"], given, |member| member.secure_client.as_ref())
    }

    /// Returns the address from a pair of port and host keys, or from the server list. If both are set, they must
    /// agree. As in ZooKeeper, a wildcard address in the keys agrees with any listed host, which is then used.
    fn address(
        &self,
        [port_key, host_key]: [&str; 2],
        given: (Option<u16>, &Option<String>),
        listed: fn(&ConfiguredMember) -> Option<&HostPort>,
    ) -> Result<Option<SocketAddr>, ConfigError> {
        let given = match given {
            (None, None) => None,
            (None, Some(_)) => return Err(self.contradiction(format!("{host_key} is given and {port_key} is not"))),
            (Some(port), None) => Some(SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port)),
            (Some(port), Some(host)) => Some(self.resolve(host_key, host, port)?),
        };
        let members = self.config.ensemble.as_ref().map(|ensemble| &ensemble.members);
        let own = self.config.server_id.zip(members).and_then(|(id, members)| Some((id, members.get(&id)?)));
        let Some((id, client)) = own.and_then(|(id, member)| Some((id, listed(member)?))) else {
            return Ok(given);
        };
        let listed = self.resolve(&format!("server.{id}"), &client.host, client.port)?;
        let agrees =
            |given: SocketAddr| given == listed || (given.ip().is_unspecified() && given.port() == listed.port());
        match given {
            Some(given) if !agrees(given) => Err(self.contradiction(format!(
                "{port_key} and {host_key} say {given}, server.{id} says {listed}: they must agree; change or \
                 remove one"
            ))),
            _ => Ok(Some(listed)),
        }
    }

    /// Resolves the listen address in `key`. The syntax is checked only after the lookup has failed, so every name that
    /// the system's resolver accepts is allowed.
    pub(super) fn resolve(&self, key: &str, host: &str, port: u16) -> Result<SocketAddr, ConfigError> {
        let bare = host.strip_circumfix('[', ']').unwrap_or(host);
        let mut addresses = ipv4_first((bare, port).to_socket_addrs().into_iter().flatten());
        addresses.next().ok_or_else(|| {
            if may_resolve_later(bare) {
                ConfigError::UnresolvedHost { origin: self.file.clone(), key: key.to_owned(), host: host.to_owned() }
            } else {
                InvalidConfigValue::new("one IP address or host name, without a port").at(&self.file, key, host)
            }
        })
    }

    pub(super) fn contradiction(&self, message: impl Into<String>) -> ConfigError {
        ConfigError::Contradiction { origin: self.file.clone(), message: message.into() }
    }
}

/// Returns whether a failed lookup of `host` may be temporary. That is so if it has only the characters of a host name,
/// or if it is an IPv6 address with a zone, such as `fe80::1%eth0`, whose interface may not exist yet.
fn may_resolve_later(host: &str) -> bool {
    host.chars().all(|c| c.is_alphanumeric() || "-._".contains(c))
        || host.split_once('%').is_some_and(|(address, _)| address.parse::<Ipv6Addr>().is_ok())
}

/// Returns whether two listeners on these addresses would conflict.
pub(super) fn addresses_overlap(a: SocketAddr, b: SocketAddr) -> bool {
    a.port() == b.port() && (a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified())
}
