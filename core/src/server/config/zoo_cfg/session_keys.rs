//! The `session.*` keys, which protect sessions from being resumed by other clients.

use super::ConfigDraft;
use super::values::{ConfigKeySetter, InvalidConfigValue, RawConfigValue, put};
use crate::server::config::ConfigError;
use crate::state::session::SessionSecretMode;
use crate::wire::Secret;

/// The `session.*` keys and their setters, in the format of [`super::keys`].
#[rustfmt::skip]
pub(super) const SESSION_KEYS: &[(&str, ConfigKeySetter)] = &[
    ("session.secretFile", |d, v| put(&mut d.config.auth.session_passwords.secret, secret_in_file(v))),
    ("session.secretMode", |d, v| put(&mut d.session_secret_mode, v.keyword(&MODES).map(Some))),
    ("session.bindIdentity", |d, v| put(&mut d.config.bind_session_identity, v.boolean())),
];

const MODES: [(&str, SessionSecretMode); 3] = [
    ("accept", SessionSecretMode::Accept),
    ("issue", SessionSecretMode::Issue),
    ("require", SessionSecretMode::Require),
];

/// Every client can test guesses of the secret offline against its own session password.
const MIN_SECRET_BYTES: usize = 32;

impl ConfigDraft {
    /// Applies `session.secretMode`. Without a secret it would have no effect, so that is an error.
    pub(super) fn configure_session_secret(&mut self) -> Result<(), ConfigError> {
        let Some(mode) = self.session_secret_mode else { return Ok(()) };
        if self.config.auth.session_passwords.secret.is_none() {
            return Err(self.contradiction(
                "session.secretMode is given and session.secretFile is not: name the file with the ensemble's secret, \
                 or remove session.secretMode",
            ));
        }
        self.config.auth.session_passwords.mode = mode;
        Ok(())
    }
}

/// Reads the secret from the file that `value` names. Surrounding white space is not part of the secret.
fn secret_in_file(value: RawConfigValue<'_>) -> Result<Option<Secret>, InvalidConfigValue> {
    let contents = std::fs::read(value.0)
        .map_err(|error| InvalidConfigValue::new(format!("a file that this user can read ({error})")))?;
    let secret = contents.trim_ascii();
    if secret.len() < MIN_SECRET_BYTES {
        return Err(InvalidConfigValue::new(format!(
            "a file with at least {MIN_SECRET_BYTES} random characters, the same on all members"
        )));
    }
    Ok(Some(secret.to_vec().into()))
}
