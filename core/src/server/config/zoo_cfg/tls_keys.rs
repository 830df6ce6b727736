//! The `zoo.cfg` keys for TLS: the ports that use it, and the `ssl.*` certificate settings.

use super::ServerConfigDraft;
use super::values::{ConfigKeyOutcome, ConfigKeySetter, InvalidConfigValue, RawConfigValue, optional_limit, put};
use crate::security::tls::{TlsConfig, java};
use crate::server::config::CertificateIdField;

/// The TLS keys outside `ssl.*` and their setters, in the format of [`super::keys`].
#[rustfmt::skip]
pub(super) const TLS_KEYS: &[(&str, ConfigKeySetter)] = &[
    ("secureClientPort", |d, v| put(&mut d.secure_client_port, v.port().map(|port| Some(port).filter(|port| *port != 0)))),
    ("secureClientPortAddress", |d, v| put(&mut d.secure_client_port_address, Ok(Some(v.listen_host())))),
    ("client.portUnification", |d, v| put(&mut d.config.tls.client_port_unification, v.boolean())),
    // Changed certificate files are always reloaded.
    ("client.certReload", |_, v| v.boolean().map(drop)),
    ("netty.server.outstandingHandshake.limit", |d, v| put(&mut d.config.tls.max_concurrent_handshakes, handshake_limit(v))),
    ("X509AuthenticationProvider.superUser", |d, v| put(&mut d.config.tls.super_user, Ok(v.optional_text()))),
    ("X509AuthenticationProvider.identity", |d, v| put(&mut d.config.tls.certificate_id, v.keyword(&CERTIFICATE_IDS))),
    ("sslQuorum", |d, v| put(&mut d.config.tls.quorum, v.boolean())),
    ("portUnification", |d, v| put(&mut d.config.tls.quorum_port_unification, v.boolean())),
    ("sslQuorumReloadCertFiles", |_, v| v.boolean().map(drop)),
];

const CERTIFICATE_IDS: [(&str, CertificateIdField); 2] =
    [("subject", CertificateIdField::Subject), ("uri", CertificateIdField::Uri)];

/// Applies an `ssl.*` key to the draft. Returns `None` if `key` is not a known `ssl.*` key.
pub(super) fn apply(
    draft: &mut ServerConfigDraft,
    key: &str,
    value: RawConfigValue<'_>,
) -> Result<Option<ConfigKeyOutcome>, InvalidConfigValue> {
    let Some((config, name)) = config_of(draft, key) else { return Ok(None) };
    Ok(match java::set(config, name, value.0).map_err(InvalidConfigValue::new)? {
        java::SetTlsPropertyOutcome::Applied => Some(ConfigKeyOutcome::Applied),
        java::SetTlsPropertyOutcome::Ignored(reason) => Some(ConfigKeyOutcome::Ignored(reason.to_owned())),
        java::SetTlsPropertyOutcome::Unknown => None,
    })
}

/// Returns true if `key` is an `ssl.*` key.
pub(super) fn is_supported(key: &str) -> bool {
    key.starts_with("ssl.")
}

fn config_of<'a, 'b>(draft: &'a mut ServerConfigDraft, key: &'b str) -> Option<(&'a mut TlsConfig, &'b str)> {
    let name = key.strip_prefix("ssl.")?;
    match name.strip_prefix("quorum.") {
        Some(name) => Some((&mut draft.config.tls.members, name)),
        None => Some((&mut draft.config.tls.clients, name)),
    }
}

/// Parses the limit on concurrent TLS handshakes.
///
/// ZooKeeper treats zero or less as unlimited. Menagerie uses its default instead, because a handshake is the most
/// expensive work that an unauthenticated client can trigger.
fn handshake_limit(value: RawConfigValue<'_>) -> Result<u32, InvalidConfigValue> {
    let default = crate::server::config::ServerTlsConfig::default().max_concurrent_handshakes;
    Ok(optional_limit(value)?.unwrap_or(default))
}
