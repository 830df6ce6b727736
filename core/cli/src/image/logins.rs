//! Translates the SASL variables of Bitnami's image into a JAAS file and the matching `zoo.cfg` keys.

use menagerie_core::server::config::ConfigError;

use super::settings::ContainerZooCfgBuilder;
use super::variables::{ContainerEnvVars, contradiction, flag_value, split_list};

/// Adds the SASL keys to `settings` and returns the contents of the JAAS file, or `None` if authentication is disabled.
pub(super) fn jaas(
    variables: &mut ContainerEnvVars,
    settings: &mut ContainerZooCfgBuilder,
    flags: &str,
) -> Result<Option<String>, ConfigError> {
    let mut text = String::new();
    if variables.take_bool(&["ZOO_ENABLE_AUTH"])? == Some(true) {
        settings.set("authProvider.sasl", Some("org.apache.zookeeper.server.auth.SASLAuthenticationProvider"));
        // Require SASL for every session, or `ZOO_ENABLE_AUTH` would still admit unauthenticated clients. Bitnami's
        // image protects the root znode with an ACL instead.
        if flag_value(flags, "sessionRequireClientSASLAuth").is_none() {
            settings.set_default("sessionRequireClientSASLAuth", "true");
        }
        text += &server_section(variables, "Server", "ZOO_SERVER")?;
        text.extend(client_section(variables, "Client", "ZOO_CLIENT")?);
    }
    if variables.take_bool(&["ZOO_ENABLE_QUORUM_AUTH"])? == Some(true) {
        settings.set("quorum.auth.enableSasl", Some(true));
        settings.set_default("quorum.auth.learnerRequireSasl", "true");
        settings.set_default("quorum.auth.serverRequireSasl", "true");
        text += &server_section(variables, "QuorumServer", "ZOO_QUORUM_SERVER")?;
        let missing = "ZOO_ENABLE_QUORUM_AUTH needs ZOO_QUORUM_LEARNER_USER and ZOO_QUORUM_LEARNER_PASSWORD";
        let learner = client_section(variables, "QuorumLearner", "ZOO_QUORUM_LEARNER")?;
        text += &learner.ok_or_else(|| contradiction(missing.to_owned()))?;
    }
    Ok(Some(text).filter(|text| !text.is_empty()))
}

/// Builds the server-side JAAS section `name`, which lists the accepted users and their passwords.
fn server_section(variables: &mut ContainerEnvVars, name: &str, prefix: &str) -> Result<String, ConfigError> {
    let users = variables.take(&[&format!("{prefix}_USERS")])?.unwrap_or_default();
    let passwords = variables.take(&[&format!("{prefix}_PASSWORDS")])?.unwrap_or_default();
    let (user_count, password_count) = (split_list(&users).count(), split_list(&passwords).count());
    if user_count == 0 || user_count != password_count {
        return Err(contradiction(format!(
            "{prefix}_USERS lists {user_count} and {prefix}_PASSWORDS {password_count}: give at least one user and a \
             password for each; commas, semicolons and spaces separate them"
        )));
    }
    let entries = split_list(&users).zip(split_list(&passwords));
    let entries = entries.map(|(user, password)| format!("{}={}", quote(&format!("user_{user}")), quote(password)));
    Ok(section(name, &entries.collect::<Vec<_>>().join(" ")))
}

/// Builds the client-side JAAS section `name` with one user's credentials. Returns `None` if neither variable is set.
fn client_section(variables: &mut ContainerEnvVars, name: &str, prefix: &str) -> Result<Option<String>, ConfigError> {
    match (variables.take(&[&format!("{prefix}_USER")])?, variables.take(&[&format!("{prefix}_PASSWORD")])?) {
        (Some(user), Some(password)) => {
            Ok(Some(section(name, &format!("username={} password={}", quote(&user), quote(&password)))))
        }
        (None, None) => Ok(None),
        _ => Err(contradiction(format!("{prefix}_USER and {prefix}_PASSWORD must be set together"))),
    }
}

fn section(name: &str, options: &str) -> String {
    format!("{name} {{\n    org.apache.zookeeper.server.auth.DigestLoginModule required\n    {options};\n}};\n")
}

fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}
