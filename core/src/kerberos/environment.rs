//! The environment variables by which the system's library finds the files that the settings name.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use super::error::KerberosError;
use crate::sasl::Kerberos;

/// The environment variables that a process needs for its logins by Kerberos. Empty where it has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment(BTreeMap<&'static str, OsString>);

impl Environment {
    /// Starts this program anew, in the same process and with the same arguments, unless it has these variables already: safe Rust cannot
    /// set them in a program that runs. Call it before anything is done that must not be done twice.
    ///
    /// # Errors
    /// The program's file cannot be run again.
    #[cfg(unix)]
    pub fn enter(&self) -> std::io::Result<()> {
        use std::os::unix::process::CommandExt;
        if self.check().is_ok() {
            return Ok(());
        }
        let mut program = std::process::Command::new(std::env::current_exe()?);
        Err(program.args(std::env::args_os().skip(1)).envs(&self.0).exec())
    }

    /// Adds what it takes to accept logins.
    pub(crate) fn accepting(self, settings: &Kerberos) -> Self {
        self.with("KRB5_CONFIG", settings.krb5_conf.as_ref()).with("KRB5_KTNAME", settings.keytab.as_ref())
    }

    /// Adds what it takes to log in. Tickets from a keytab stay in memory, apart from those of the user's `kinit`.
    pub(crate) fn initiating(self, settings: &Kerberos) -> Self {
        let cache = settings.keytab.as_ref().map(|_| PathBuf::from("MEMORY:menagerie"));
        self.with("KRB5_CONFIG", settings.krb5_conf.as_ref())
            .with("KRB5_CLIENT_KTNAME", settings.keytab.as_ref())
            .with("KRB5CCNAME", cache.as_ref().or(settings.ticket_cache.as_ref()))
    }

    /// An error unless the process has all of them.
    pub(super) fn check(&self) -> Result<(), KerberosError> {
        match self.0.iter().find(|(variable, value)| std::env::var_os(variable).as_ref() != Some(value)) {
            Some((variable, value)) => Err(KerberosError::Environment { variable, value: value.display().to_string() }),
            None => Ok(()),
        }
    }

    fn with(mut self, variable: &'static str, file: Option<&PathBuf>) -> Self {
        self.0.extend(file.map(|file| (variable, file.into())));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Else the library would quietly take the system's keytab.
    #[test]
    fn a_file_that_the_environment_does_not_name_is_an_error() {
        assert_eq!(Environment::default().initiating(&Kerberos::default()).check(), Ok(()));
        let settings = Kerberos { keytab: Some("/no/such.keytab".into()), ..Kerberos::default() };
        let checked = Environment::default().accepting(&settings).check();
        assert!(checked.is_err_and(|error| error.to_string().ends_with("KRB5_KTNAME=/no/such.keytab")));
    }
}
