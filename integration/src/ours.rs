//! The `menagerie` binary of this workspace, built when it is first asked for.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use crate::built;

/// The environment of the book's unit for systemd.
const AS_DEPLOYED: [(&str, &str); 2] = [
    ("LD_PRELOAD", "libjemalloc.so.2"),
    ("MALLOC_CONF", "background_thread:true,dirty_decay_ms:1000,muzzy_decay_ms:0"),
];

/// The built binary.
#[derive(Clone, Debug)]
pub struct Binary {
    path: PathBuf,
    server_env: Vec<(&'static str, OsString)>,
}

/// How it is built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// As tests are.
    Dev,
    /// As users run it; for measurements.
    Release,
}

/// Builds the binary, once in each process and profile. `MENAGERIE_BINARY` in the environment names another to take instead.
pub fn binary(profile: Profile) -> io::Result<Binary> {
    static DEV: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    static RELEASE: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let slot = match profile {
        Profile::Dev => &DEV,
        Profile::Release => &RELEASE,
    };
    let built = slot.get_or_init(|| build(profile).map_err(|error| error.to_string()));
    built.clone().map(Binary::at).map_err(io::Error::other)
}

impl Binary {
    /// One that was built before, such as an older one to compare with.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Binary { path: path.into(), server_env: Vec::new() }
    }

    /// The same, with the allocator that the book's unit for systemd gives a server. Where that is not installed the loader says so in the
    /// server's log, and the server has the system's.
    pub fn as_deployed(self) -> Self {
        AS_DEPLOYED.into_iter().fold(self, |binary, (name, value)| binary.env(name, value))
    }

    /// The same, with one more variable in the environment of its servers.
    pub fn env(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.server_env.push((name, value.into()));
        self
    }

    /// `menagerie` with its standard input closed, and without what the environment would tell it; the caller adds the arguments.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.stdin(Stdio::null()).env_remove("MENAGERIE_CONNECT").env_remove("MENAGERIE_LOG");
        command
    }

    /// `menagerie server ZOO_CFG`.
    pub fn server(&self, zoo_cfg: &Path) -> Command {
        let mut command = self.command();
        command.arg("server").arg(zoo_cfg).envs(self.server_env.iter().cloned());
        command
    }
}

fn build(profile: Profile) -> io::Result<PathBuf> {
    if let Some(path) = std::env::var_os("MENAGERIE_BINARY") {
        return Ok(path.into());
    }
    let arguments = match profile {
        // Cargo tells tests of this package, and so what they start, where it has put the package's programs.
        Profile::Dev => match std::env::var_os("CARGO_BIN_EXE_menagerie-under-test") {
            Some(path) => return Ok(path.into()),
            // Built with what is already there for the program that asks.
            None => &["build", "-p", "menagerie-integration", "--bin", "menagerie-under-test"][..],
        },
        Profile::Release => {
            &["build", "--release", "-p", "menagerie-core", "--features", "server,cli,tls,admin", "--bin", "menagerie"]
        }
    };
    let built = built::executables(arguments)?.pop();
    built.map(|binary| binary.path).ok_or_else(|| io::Error::other("`cargo build` gave no menagerie binary"))
}
