//! The command-line options of `menagerie cli`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use menagerie_core::client::credentials::SaslCredentials;
use menagerie_core::client::{CONNECT_VARIABLE, Client, DEFAULT_HOSTS};
use menagerie_core::security::kerberos::KerberosEnvVars;

use super::error::ShellError;
use super::help;
use super::login::PasswordLoginOptions;
use crate::text::positive;

/// Command-line options of the shell.
#[derive(Debug, Clone, clap::Args)]
#[command(after_long_help = after_help())]
pub struct ShellOptions {
    /// Connect string, with an optional chroot: host:port[,host:port…][/chroot]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are --help syntax, not links")]
    #[arg(long, alias = "connect", value_name = "HOSTS", default_value = DEFAULT_HOSTS)]
    #[arg(env = CONNECT_VARIABLE, hide_env_values = true)]
    pub server: String,

    /// Session timeout to request, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 30_000, value_parser = positive::<u64>)]
    pub timeout: u64,

    /// The user to log in as, and the source of the password
    #[command(flatten)]
    pub login: PasswordLoginOptions,

    /// Authenticate with SASL, using the `Client` section of this JAAS file
    #[arg(long, value_name = "FILE")]
    pub jaas: Option<PathBuf>,

    /// Read TLS, SASL and jute.maxbuffer settings from this Java client properties file
    #[arg(long, value_name = "FILE")]
    pub client_configuration: Option<PathBuf>,

    /// Accept a read-only server that has no quorum
    #[arg(short = 'r', long)]
    pub readonly: bool,

    /// Wait indefinitely for a server. By default the shell fails at once if the connection is refused, and otherwise
    /// after ten seconds (or the session timeout, if that is shorter)
    #[arg(long, alias = "wait")]
    pub waitforconnection: bool,

    /// Print data and watch events as JSON, one value per line
    #[arg(long)]
    pub json: bool,

    /// Run this command and exit. By default, commands are read from the terminal or a pipe
    #[arg(value_name = "COMMAND", trailing_var_arg = true, allow_hyphen_values = true)]
    pub command: Vec<String>,
}

fn after_help() -> String {
    format!(
        "Commands:\n{}
Examples:
  menagerie cli                                   open a shell on {DEFAULT_HOSTS}
  menagerie cli create /app 'hello world'         run one command
  menagerie cli --server zk1:2181,zk2:2181 ls -R /
  echo 'get -s /app' | menagerie cli              run commands from a pipe

The single-dash options of zkCli.sh work too: -server, -timeout, -client-configuration, -waitforconnection.

Exit codes: 0 success, 1 the command was rejected, 2 usage error, 3 no connection or unknown outcome.
From a pipe, all commands run, and the exit code is that of the last one that failed.
If no server is reachable for a session timeout, the rest is skipped and the exit code is 3.

Environment: {CONNECT_VARIABLE} sets the connect string, MENAGERIE_HISTORY sets the history file
(empty to disable it), MENAGERIE_PASSWORD sets the password for --login, and NO_COLOR turns colours off.",
        help::list()
    )
}

impl ShellOptions {
    /// Creates a client that connects in the background.
    ///
    /// # Errors
    /// Fails if the connect string or `--login` is invalid, if the password cannot be read, or if a JAAS or properties
    /// file is unreadable or invalid.
    pub(super) fn connect_lazily(&self) -> Result<Client, ShellError> {
        // As in ZooKeeper's shell, commands fail after an expiry until `connect`, so that a script cannot continue
        // without its ephemeral znodes and watches.
        let builder = Client::builder().hosts(&self.server).allow_read_only(self.readonly).single_session();
        // Run the session on the shell's runtime. On a dedicated thread, it could connect before the shell has
        // subscribed to state changes, and the shell would miss that change.
        let builder = builder.dedicated_thread(false);
        let builder = builder.session_timeout(Duration::from_millis(self.timeout));
        let credentials = self.login.jaas_credentials(self.jaas.as_deref(), self.client_configuration.as_deref());
        let builder = credentials.map_err(ShellError::usage)?.apply_to(builder).map_err(ShellError::usage)?;
        let builder = builder.properties_from(self.client_configuration.as_deref()).map_err(ShellError::usage)?;
        self.login.apply_to(builder)?.connect_lazily().map_err(ShellError::usage)
    }

    /// Returns the environment variables that the process needs for Kerberos authentication.
    ///
    /// Unreadable files are ignored here and reported when the shell connects.
    pub fn kerberos_environment(&self) -> KerberosEnvVars {
        SaslCredentials::kerberos_environment(self.jaas.as_deref(), self.client_configuration.as_deref())
    }
}

/// Rewrites the single-dash options of `zkCli.sh` (`-server`) to their double-dash form. Stops at the first argument
/// after `cli` that is not an option.
pub fn accept_single_dashes(args: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut args: Vec<_> = args.into_iter().collect();
    let Some(cli) = args.iter().position(|arg| arg == "cli").filter(|&at| at <= 3) else { return args };
    let mut at = cli + 1;
    while let Some(arg) = args.get(at).filter(|arg| arg.as_encoded_bytes().starts_with(b"-")) {
        let arg = arg.to_str().unwrap_or_default();
        let with_value = [
            "server",
            "connect",
            "timeout",
            "login",
            "password-file",
            "auth-file",
            "jaas",
            "client-configuration",
            "log-format",
        ];
        let takes_value = with_value.contains(&arg.trim_start_matches('-'));
        if ["-server", "-timeout", "-client-configuration", "-waitforconnection"].contains(&arg) {
            args[at] = format!("-{arg}").into();
        }
        at += if takes_value { 2 } else { 1 };
    }
    args
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::parse_args;

    #[test]
    fn single_dashes_are_accepted_before_the_command_only() {
        let table = [
            (
                "menagerie cli -server a:1 -timeout 5 -r -waitforconnection ls -server",
                "menagerie cli --server a:1 --timeout 5 -r --waitforconnection ls -server",
            ),
            ("menagerie cli -client-configuration -r ls", "menagerie cli --client-configuration -r ls"),
            ("menagerie cli --server -server ls", "menagerie cli --server -server ls"),
            ("menagerie --log-format json cli -server a ls", "menagerie --log-format json cli --server a ls"),
            ("menagerie cli --jaas f -server a ls", "menagerie cli --jaas f --server a ls"),
            ("menagerie server -server", "menagerie server -server"),
        ];
        for (from, to) in table {
            let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
            assert_eq!(accept_single_dashes(words(from)), words(to));
        }
    }

    /// Regression test: if `--jaas` was a pipe, a second session, such as that of `connect`, found it empty.
    #[tokio::test]
    #[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]
    async fn jaas_file_is_read_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let options: ShellOptions = parse_args(&["--server", "127.0.0.1:1", "--jaas", file.path().to_str().unwrap()]);
        for contents in [r#"Client { x.DigestLoginModule required username="a" password="b"; };"#, ""] {
            std::fs::write(file.path(), contents).unwrap();
            drop(options.clone().connect_lazily().unwrap());
        }
    }

    /// Regression test: the value of `--log-format` counted as the command, so a later `-server` was not recognised.
    #[test]
    fn single_dashes_are_accepted_after_log_format() {
        let args = ["menagerie", "cli", "--log-format", "json", "-server", "a", "ls"].map(OsString::from);
        assert_eq!(accept_single_dashes(args)[4], "--server");
    }
}
