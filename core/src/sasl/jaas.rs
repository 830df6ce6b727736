//! JAAS files, in which operators of ZooKeeper keep users and passwords: `java.security.auth.login.config`.
//!
//! ```text
//! Server {                                                              a section
//!     org.apache.zookeeper.server.auth.DigestLoginModule required       the module that reads the options
//!     user_bob="secret"                                                 who may log in; members have a section QuorumServer
//!     user_ann="another";
//! };
//! Client {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     username="bob"                                                    who logs in; for members it is QuorumLearner
//!     password="secret";
//! };
//! ```
//!
//! Read as Java reads them, whose comments begin with `//`, `/*` and `/`. It never opens a file.

mod tokens;

use std::collections::BTreeMap;
use std::fmt;

use super::{Kerberos, Login, Users};
use crate::wire::Secret;
use tokens::{Token, Tokens};

/// The sections of a JAAS file. `{:?}` shows their names only.
///
/// ```
/// # use menagerie_core::sasl::{Jaas, JaasError};
/// let text = r#"Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="bob" password="secret"; };"#;
/// let jaas = Jaas::parse(text)?;
/// assert_eq!(jaas.login("Client")?.user(), "bob");
/// assert!(jaas.users("Server").is_err());
/// # Ok::<(), JaasError>(())
/// ```
#[derive(Clone, Default)]
pub struct Jaas(BTreeMap<String, Section>);

#[derive(Clone, Default)]
struct Section {
    /// Where it begins, counted from 1.
    line: usize,
    modules: Vec<String>,
    options: BTreeMap<String, Secret>,
}

/// Why a JAAS file, or a section of it, is of no use. It never shows a value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JaasError {
    /// The text is no JAAS file.
    #[error("line {line}: expected {expected}")]
    Syntax {
        /// The line, counted from 1.
        line: usize,
        /// What should stand there.
        expected: &'static str,
    },
    /// There is no such section.
    #[error("there is no section `{wanted}`; there is {}", if there.is_empty() { "none at all".to_owned() } else { there.join(", ") })]
    NoSection {
        /// The section that was looked for.
        wanted: String,
        /// Those that there are.
        there: Vec<String>,
    },
    /// The section is for something else than passwords.
    #[error(
        "line {line}: section `{section}` has the module {module}, which has no passwords: use DigestLoginModule, or Krb5LoginModule on both ends"
    )]
    Module {
        /// The line in which the section begins.
        line: usize,
        /// The section.
        section: String,
        /// Its module.
        module: String,
    },
    /// The section lacks an option.
    #[error("line {line}: section `{section}` has no {option}")]
    Missing {
        /// The line in which the section begins.
        line: usize,
        /// The section.
        section: String,
        /// What it should have.
        option: &'static str,
    },
}

impl Jaas {
    /// Reads the text of a file.
    ///
    /// # Errors
    /// [`JaasError::Syntax`], with the line.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let mut tokens = Tokens::new(text);
        let mut sections = BTreeMap::new();
        while let Some(name) = tokens.next()? {
            let line = tokens.last_line();
            let Token::Word(name) = name else { return Err(tokens.expected("the name of a section")) };
            let section = section(&mut tokens, line)?;
            if sections.insert(name, section).is_some() {
                return Err(JaasError::Syntax {
                    line,
                    expected: "a section of another name: there is one of this already",
                });
            }
        }
        Ok(Jaas(sections))
    }

    /// Who may log in by this section: `Server` for clients, `QuorumServer` for members, unless the configuration names another.
    ///
    /// # Errors
    /// There is no such section, or it names no user.
    pub fn users(&self, name: &str) -> Result<Users, JaasError> {
        let section = self.section(name)?;
        let named = section.options.iter().filter_map(|(key, value)| Some((key.strip_prefix("user_")?, value.clone())));
        let users: Users = named.collect();
        if users.is_empty() {
            return Err(section.missing(name, "user_NAME=\"PASSWORD\""));
        }
        Ok(users)
    }

    /// Who logs in by this section: `Client` for clients, `QuorumLearner` for members, unless the configuration names another.
    ///
    /// # Errors
    /// There is no such section, or it lacks the user or the password.
    pub fn login(&self, name: &str) -> Result<Login, JaasError> {
        let section = self.section(name)?;
        let user = section.options.get("username").ok_or_else(|| section.missing(name, "username"))?;
        let password = section.options.get("password").ok_or_else(|| section.missing(name, "password"))?;
        Ok(Login::new(String::from_utf8_lossy(user), password.clone()))
    }

    /// What this section says, if it is there and has the module `Krb5LoginModule`.
    pub fn kerberos(&self, name: &str) -> Option<Kerberos> {
        let section = self.0.get(name)?;
        let text = |option: &str| section.options.get(option).map(|value| String::from_utf8_lossy(value).into_owned());
        let is_on = |switch| text(switch).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let file = |option, switch| text(option).filter(|_| is_on(switch)).map(Into::into);
        section.modules.iter().any(|module| module.ends_with("Krb5LoginModule")).then(|| Kerberos {
            principal: text("principal").filter(|principal| principal != "*"),
            keytab: file("keyTab", "useKeyTab"),
            ticket_cache: file("ticketCache", "useTicketCache"),
            ..Kerberos::default()
        })
    }

    /// Whether there is a section of this name.
    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    fn section(&self, name: &str) -> Result<&Section, JaasError> {
        let Some(section) = self.0.get(name) else {
            return Err(JaasError::NoSection { wanted: name.to_owned(), there: self.0.keys().cloned().collect() });
        };
        // Beside Kafka, files often name its PlainLoginModule, which has the same options.
        let has_passwords =
            |module: &str| ["DigestLoginModule", "PlainLoginModule"].iter().any(|name| module.ends_with(name));
        match section.modules.iter().find(|module| !has_passwords(module)) {
            Some(module) => {
                let (section, module, line) = (name.to_owned(), module.clone(), section.line);
                Err(JaasError::Module { line, section, module })
            }
            None => Ok(section),
        }
    }
}

impl fmt::Debug for Jaas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Section {
    fn missing(&self, name: &str, option: &'static str) -> JaasError {
        JaasError::Missing { line: self.line, section: name.to_owned(), option }
    }
}

/// `{ module flag key=value …; … };`
fn section(tokens: &mut Tokens<'_>, line: usize) -> Result<Section, JaasError> {
    let mut section = Section { line, ..Section::default() };
    tokens.take('{', "`{` behind the name of a section")?;
    loop {
        match tokens.next()? {
            Some(Token::Mark('}')) => break,
            Some(Token::Word(module)) => section.modules.push(module),
            _ => return Err(tokens.expected("a login module, or `}` and `;` at the end of the section")),
        }
        match tokens.next()? {
            Some(Token::Word(flag)) if is_flag(&flag) => {}
            _ => return Err(tokens.expected("required, requisite, sufficient or optional behind the login module")),
        }
        loop {
            let key = match tokens.next()? {
                Some(Token::Mark(';')) => break,
                Some(Token::Word(key)) => key,
                _ => return Err(tokens.expected("an option, or `;` behind the last one")),
            };
            tokens.take('=', "`=` behind the name of an option")?;
            let Some(Token::Word(value)) = tokens.next()? else {
                return Err(tokens.expected("the value of an option, between double quotes"));
            };
            if value.contains("${") {
                return Err(tokens.expected("a value without `${…}`: there are no properties of Java here"));
            }
            section.options.insert(key, value.into());
        }
    }
    tokens.take(';', "`;` behind the `}` of a section")?;
    Ok(section)
}

fn is_flag(word: &str) -> bool {
    ["required", "requisite", "sufficient", "optional"].iter().any(|flag| flag.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests;
