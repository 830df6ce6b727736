//! The environment variables through which the system's Kerberos library finds the configured files.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use super::error::KerberosError;
use crate::security::sasl::KerberosConfig;

/// Prefix of the variables in which `ensure_set` saves the original values. An empty value means "not set".
const SAVED_PREFIX: &str = "MENAGERIE_SAVED_";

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
        let mut program = Command::new(std::env::current_exe()?);
        for name in self.0.keys() {
            program.env(format!("{SAVED_PREFIX}{name}"), std::env::var_os(name).unwrap_or_default());
        }
        Err(program.args(std::env::args_os().skip(1)).envs(&self.0).exec())
    }

    /// Gives `child` the values that the variables had before `ensure_set`, so that it keeps the user's Kerberos
    /// identity instead of taking this program's.
    pub fn restore_for(child: &mut Command) {
        for name in ["KRB5_CONFIG", "KRB5_KTNAME", "KRB5_CLIENT_KTNAME", "KRB5CCNAME"] {
            let saved = format!("{SAVED_PREFIX}{name}");
            let Some(value) = std::env::var_os(&saved) else { continue };
            child.env_remove(saved).env_remove(name);
            if !value.is_empty() {
                child.env(name, value);
            }
        }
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

    /// Regression test: the commands of `menagerie-run` inherited its keytab and lost the user's ticket cache.
    #[cfg(unix)]
    #[test]
    fn child_process_keeps_the_variables_of_the_user() -> std::io::Result<()> {
        const USER_CACHE: &str = "FILE:cache-of-the-user";
        // `ensure_set` replaces the process, so run this test alone in a new one.
        if std::env::var_os("MENAGERIE_TEST_CHILD").is_none() {
            let mut test = Command::new(std::env::current_exe()?);
            test.arg("child_process_keeps_the_variables_of_the_user").env("MENAGERIE_TEST_CHILD", "1");
            let output = test.env("KRB5CCNAME", USER_CACHE).env_remove("KRB5_CLIENT_KTNAME").output()?;
            assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
            return Ok(());
        }
        let settings = KerberosConfig { keytab: Some("/no/such.keytab".into()), ..KerberosConfig::default() };
        KerberosEnvVars::default().with_initiator(&settings).ensure_set()?;
        let mut child = Command::new("sh");
        KerberosEnvVars::restore_for(child.args(["-c", "echo $KRB5CCNAME ${KRB5_CLIENT_KTNAME-unset}"]));
        assert_eq!(String::from_utf8_lossy(&child.output()?.stdout), format!("{USER_CACHE} unset\n"));
        Ok(())
    }
}
