//! Bitnami's variables for logins by SASL, as a JAAS file and the keys that go with it.

use super::settings::Settings;
use super::variables::{Variables, contradiction, list};
use crate::server::config::ConfigError;

/// The text of the JAAS file; `None` when nobody has to log in.
pub(super) fn jaas(variables: &mut Variables, settings: &mut Settings) -> Result<Option<String>, ConfigError> {
    let mut text = String::new();
    if variables.switch(&["ZOO_ENABLE_AUTH"])? == Some(true) {
        settings.set("authProvider.sasl", Some("org.apache.zookeeper.server.auth.SASLAuthenticationProvider"));
        // Bitnami's image protects the root by an access list instead. Without either, the switch would keep nobody out.
        settings.set_default("sessionRequireClientSASLAuth", "true");
        text += &users(variables, "Server", "ZOO_SERVER")?;
        text.extend(login(variables, "Client", "ZOO_CLIENT")?);
    }
    if variables.switch(&["ZOO_ENABLE_QUORUM_AUTH"])? == Some(true) {
        settings.set("quorum.auth.enableSasl", Some(true));
        settings.set_default("quorum.auth.learnerRequireSasl", "true");
        settings.set_default("quorum.auth.serverRequireSasl", "true");
        text += &users(variables, "QuorumServer", "ZOO_QUORUM_SERVER")?;
        let missing = "ZOO_ENABLE_QUORUM_AUTH needs ZOO_QUORUM_LEARNER_USER and ZOO_QUORUM_LEARNER_PASSWORD";
        let learner = login(variables, "QuorumLearner", "ZOO_QUORUM_LEARNER")?;
        text += &learner.ok_or_else(|| contradiction(missing.to_owned()))?;
    }
    Ok(Some(text).filter(|text| !text.is_empty()))
}

/// The section of those who may log in.
fn users(variables: &mut Variables, name: &str, prefix: &str) -> Result<String, ConfigError> {
    let users = variables.take(&[&format!("{prefix}_USERS")])?.unwrap_or_default();
    let passwords = variables.take(&[&format!("{prefix}_PASSWORDS")])?.unwrap_or_default();
    let (user_count, password_count) = (list(&users).count(), list(&passwords).count());
    if user_count == 0 || user_count != password_count {
        return Err(contradiction(format!(
            "{prefix}_USERS lists {user_count} and {prefix}_PASSWORDS {password_count}: give at least one user and a password for \
             each; commas, semicolons and spaces separate them"
        )));
    }
    let entries = list(&users).zip(list(&passwords));
    let entries = entries.map(|(user, password)| format!("{}={}", quote(&format!("user_{user}")), quote(password)));
    Ok(section(name, &entries.collect::<Vec<_>>().join(" ")))
}

/// The section of one who logs in.
fn login(variables: &mut Variables, name: &str, prefix: &str) -> Result<Option<String>, ConfigError> {
    match (variables.take(&[&format!("{prefix}_USER")])?, variables.take(&[&format!("{prefix}_PASSWORD")])?) {
        (Some(user), Some(password)) => {
            Ok(Some(section(name, &format!("username={} password={}", quote(&user), quote(&password)))))
        }
        (None, None) => Ok(None),
        _ => Err(contradiction(format!("{prefix}_USER and {prefix}_PASSWORD go together: set both"))),
    }
}

fn section(name: &str, options: &str) -> String {
    format!("{name} {{\n    org.apache.zookeeper.server.auth.DigestLoginModule required\n    {options};\n}};\n")
}

fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}
