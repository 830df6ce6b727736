//! The environment variables through which the system's Kerberos library finds the configured files.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use super::error::KerberosError;
use crate::security::sasl::KerberosConfig;

/// The environment variables that a process needs for Kerberos authentication. Empty if it does not use Kerberos.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KerberosEnvVars(BTreeMap<&'static str, OsString>);

impl KerberosEnvVars {
    /// Re-executes the program with these variables set and the same arguments, unless they are already set. Safe Rust
    /// cannot set environment variables in a running process.
    ///
    /// Call this early, because any work done before it is repeated after the `exec`.
    ///
    /// # Errors
    /// Fails if the program's executable cannot be run.
    #[cfg(unix)]
    pub fn ensure_set(&self) -> std::io::Result<()> {
        use std::os::unix::process::CommandExt;
        if self.check().is_ok() {
            return Ok(());
        }
        let mut program = std::process::Command::new(std::env::current_exe()?);
        Err(program.args(std::env::args_os().skip(1)).envs(&self.0).exec())
    }

    /// Adds the variables needed to accept authentications (the server side).
    pub(crate) fn with_acceptor(self, settings: &KerberosConfig) -> Self {
        self.with("KRB5_CONFIG", settings.krb5_conf.as_ref()).with("KRB5_KTNAME", settings.keytab.as_ref())
    }

    /// Adds the variables needed to authenticate (the client side). Tickets obtained from a keytab go into an in-memory
    /// cache, separate from the user's `kinit` cache.
    pub fn with_initiator(self, settings: &KerberosConfig) -> Self {
        let cache = settings.keytab.as_ref().map(|_| PathBuf::from("MEMORY:menagerie"));
        self.with("KRB5_CONFIG", settings.krb5_conf.as_ref())
            .with("KRB5_CLIENT_KTNAME", settings.keytab.as_ref())
            .with("KRB5CCNAME", cache.as_ref().or(settings.ticket_cache.as_ref()))
    }

    /// Fails unless every variable has the required value in this process.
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

    /// A configured keytab that is not set in `KRB5_KTNAME` must be an error. Otherwise the Kerberos library would
    /// silently use the system's keytab.
    #[test]
    fn keytab_missing_from_the_environment_is_an_error() {
        assert_eq!(KerberosEnvVars::default().with_initiator(&KerberosConfig::default()).check(), Ok(()));
        let settings = KerberosConfig { keytab: Some("/no/such.keytab".into()), ..KerberosConfig::default() };
        let checked = KerberosEnvVars::default().with_acceptor(&settings).check();
        assert!(checked.is_err_and(|error| error.to_string().ends_with("KRB5_KTNAME=/no/such.keytab")));
    }
}
