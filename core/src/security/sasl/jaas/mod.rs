//! Parser for JAAS files (`java.security.auth.login.config`), where ZooKeeper operators configure users and passwords.
//!
//! ```text
//! Server {                                                              a section
//!     org.apache.zookeeper.server.auth.DigestLoginModule required       the module that reads the options
//!     user_bob="secret"                                                 accepted users (QuorumServer for members)
//!     user_ann="another";
//! };
//! Client {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     username="bob"                                                    credentials (QuorumLearner for members)
//!     password="secret";
//! };
//! ```
//!
//! The syntax follows Java's parser, in which `//`, `/*` and a single `/` all start a comment. The caller reads the
//! file.

mod tokens;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use super::{DigestMd5Credentials, KerberosConfig, SaslUsers};
use crate::wire::Secret;
use tokens::{JaasToken, JaasTokenizer};

/// The sections of a JAAS file. The `Debug` output shows only the section names.
///
/// ```
/// # use menagerie_core::security::sasl::{JaasConfig, JaasError};
/// let text = r#"Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="bob" password="secret"; };"#;
/// let jaas = JaasConfig::parse(text)?;
/// assert_eq!(jaas.login("Client")?.user(), "bob");
/// assert!(jaas.users("Server").is_err());
/// # Ok::<(), JaasError>(())
/// ```
#[derive(Clone, Default)]
pub struct JaasConfig(BTreeMap<String, JaasSection>);

#[derive(Clone, Default)]
struct JaasSection {
    /// Line on which the section starts, counted from 1.
    line: usize,
    modules: Vec<String>,
    options: BTreeMap<String, Secret>,
}

/// An error in a JAAS file or one of its sections. Messages never contain option values, which may be passwords.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JaasError {
    /// The file has a syntax error.
    #[error("line {line}: expected {expected}")]
    Syntax {
        /// The line of the error, counted from 1.
        line: usize,
        /// A description of the expected input.
        expected: &'static str,
    },
    /// The requested section does not exist.
    #[error(
        "there is no section `{name}`; the file has {}",
        if available.is_empty() { "no sections".to_owned() } else { available.join(", ") }
    )]
    NoSection {
        /// The name of the requested section.
        name: String,
        /// The names of the sections in the file.
        available: Vec<String>,
    },
    /// The section uses a login module that is not password-based.
    #[error(
        "line {line}: section `{section}` has the module {module}, which does not use passwords: use \
         DigestLoginModule, or Krb5LoginModule on both sides"
    )]
    Module {
        /// The line on which the section starts.
        line: usize,
        /// The name of the section.
        section: String,
        /// The section's login module.
        module: String,
    },
    /// The section lacks a required option.
    #[error("line {line}: section `{section}` has no {option}")]
    Missing {
        /// The line on which the section starts.
        line: usize,
        /// The name of the section.
        section: String,
        /// The missing option.
        option: &'static str,
    },
}

impl JaasConfig {
    /// Returns the file that a value of `java.security.auth.login.config` names: a path or a local `file:` URL. A
    /// leading `=`, which makes Java skip its other JAAS files, is ignored.
    #[doc(hidden)]
    pub fn file_path(location: &str) -> PathBuf {
        let location = location.trim_prefix('=');
        file_url_path(location).map_or_else(|| PathBuf::from(location), PathBuf::from)
    }

    /// Parses the contents of a JAAS file.
    ///
    /// # Errors
    /// [`JaasError::Syntax`], with the line number.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let mut tokens = JaasTokenizer::new(text.trim_start_matches('\u{feff}'));
        let mut sections = BTreeMap::new();
        while let Some(name) = tokens.next()? {
            let line = tokens.last_line();
            let JaasToken::Word(name) = name else { return Err(tokens.expected("the name of a section")) };
            let section = section(&mut tokens, line)?;
            if sections.insert(name, section).is_some() {
                return Err(JaasError::Syntax { line, expected: "a unique section name, but this one is a duplicate" });
            }
        }
        Ok(JaasConfig(sections))
    }

    /// Returns the users that the section `name` accepts. The default sections are `Server` for clients and
    /// `QuorumServer` for ensemble members.
    ///
    /// # Errors
    /// Fails if the section is missing, is not password-based, or defines no user.
    pub fn users(&self, name: &str) -> Result<SaslUsers, JaasError> {
        let section = self.section(name)?;
        let named = section.options.iter().filter_map(|(key, value)| Some((key.strip_prefix("user_")?, value.clone())));
        let users: SaslUsers = named.collect();
        if users.is_empty() {
            return Err(section.missing(name, "user_NAME=\"PASSWORD\""));
        }
        Ok(users)
    }

    /// Returns the credentials in the section `name`. The default sections are `Client` for clients and `QuorumLearner`
    /// for ensemble members.
    ///
    /// # Errors
    /// Fails if the section is missing, is not password-based, or lacks the user name or the password.
    pub fn login(&self, name: &str) -> Result<DigestMd5Credentials, JaasError> {
        let section = self.section(name)?;
        let user = section.options.get("username").ok_or_else(|| section.missing(name, "username"))?;
        let password = section.options.get("password").ok_or_else(|| section.missing(name, "password"))?;
        Ok(DigestMd5Credentials::new(String::from_utf8_lossy(user), password.clone()))
    }

    /// Returns the Kerberos settings of the section `name`, if it exists and uses `Krb5LoginModule`.
    pub fn kerberos(&self, name: &str) -> Option<KerberosConfig> {
        let section = self.0.get(name)?;
        let text = |option: &str| section.options.get(option).map(|value| String::from_utf8_lossy(value).into_owned());
        let is_on = |switch| text(switch).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        // Java accepts the prefix `file:` in any case, but the Kerberos library only in upper case.
        let path = |name: String| PathBuf::from(strip_file_scheme(&name).unwrap_or(&name));
        let file = |option, switch| text(option).filter(|_| is_on(switch)).map(path);
        section.modules.iter().any(|module| module.ends_with("Krb5LoginModule")).then(|| KerberosConfig {
            principal: text("principal").filter(|principal| principal != "*"),
            keytab: file("keyTab", "useKeyTab"),
            ticket_cache: file("ticketCache", "useTicketCache"),
            ..KerberosConfig::default()
        })
    }

    /// Returns whether the section `name` exists.
    pub fn has_section(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    fn section(&self, name: &str) -> Result<&JaasSection, JaasError> {
        let Some(section) = self.0.get(name) else {
            return Err(JaasError::NoSection { name: name.to_owned(), available: self.0.keys().cloned().collect() });
        };
        // Kafka deployments often use Kafka's modules here. They have the same options, and the mechanism is still
        // DIGEST-MD5, as in ZooKeeper.
        let has_passwords = |module: &str| {
            ["DigestLoginModule", "PlainLoginModule", "ScramLoginModule"].iter().any(|name| module.ends_with(name))
        };
        match section.modules.iter().find(|module| !has_passwords(module)) {
            Some(module) => {
                let (section, module, line) = (name.to_owned(), module.clone(), section.line);
                Err(JaasError::Module { line, section, module })
            }
            None => Ok(section),
        }
    }
}

impl fmt::Debug for JaasConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl JaasSection {
    fn missing(&self, name: &str, option: &'static str) -> JaasError {
        JaasError::Missing { line: self.line, section: name.to_owned(), option }
    }
}

/// Returns the percent-decoded path of `url`, or `None` if it is not a valid `file:` URL of this host.
fn file_url_path(url: &str) -> Option<String> {
    let mut path = strip_file_scheme(url)?;
    if let Some(rest) = path.strip_prefix("//") {
        path = Some(rest.trim_prefix("localhost")).filter(|rest| rest.starts_with('/'))?;
    }
    Some(percent_encoding::percent_decode_str(path).decode_utf8().ok()?.into_owned())
}

fn strip_file_scheme(location: &str) -> Option<&str> {
    let (scheme, rest) = location.split_once(':')?;
    scheme.eq_ignore_ascii_case("file").then_some(rest)
}

/// Parses the body of a section: `{ module flag key=value …; … };`
fn section(tokens: &mut JaasTokenizer<'_>, line: usize) -> Result<JaasSection, JaasError> {
    let mut section = JaasSection { line, ..JaasSection::default() };
    tokens.expect_punct('{', "`{` after the section name")?;
    loop {
        match tokens.next()? {
            Some(JaasToken::Punct('}')) => break,
            Some(JaasToken::Word(module)) => section.modules.push(module),
            _ => return Err(tokens.expected("a login module, or `}` and `;` at the end of the section")),
        }
        match tokens.next()? {
            Some(JaasToken::Word(flag)) if is_flag(&flag) => {}
            _ => return Err(tokens.expected("required, requisite, sufficient or optional after the login module")),
        }
        loop {
            let key = match tokens.next()? {
                Some(JaasToken::Punct(';')) => break,
                Some(JaasToken::Word(key)) => key,
                _ => return Err(tokens.expected("an option, or `;` after the last one")),
            };
            tokens.expect_punct('=', "`=` after the option name")?;
            let Some(JaasToken::Word(value)) = tokens.next()? else {
                return Err(tokens.expected("the value of an option, in double quotes"));
            };
            if value.split_once("${").is_some_and(|(_, rest)| rest.contains('}')) {
                return Err(tokens.expected("a value without `${…}`: Java system properties are not expanded"));
            }
            section.options.insert(key, value.into());
        }
    }
    tokens.expect_punct(';', "`;` after the `}` of a section")?;
    Ok(section)
}

fn is_flag(word: &str) -> bool {
    ["required", "requisite", "sufficient", "optional"].iter().any(|flag| flag.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests;
