//! Builds this workspace's `menagerie` binary on first use.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use super::cargo;

/// The allocator environment from the book's systemd unit.
const JEMALLOC_ENV: [(&str, &str); 2] = [
    ("LD_PRELOAD", "libjemalloc.so.2"),
    ("MALLOC_CONF", "background_thread:true,dirty_decay_ms:1000,muzzy_decay_ms:0,tcache_nslots_small_max:8"),
];

/// A `menagerie` executable, and the extra environment for the servers that it runs.
#[derive(Clone, Debug)]
pub struct MenagerieBinary {
    path: PathBuf,
    server_env: Vec<(&'static str, OsString)>,
    /// The soft and the hard limit on open files for servers.
    open_file_limits: Option<(u64, u64)>,
}

/// The Cargo profile to build with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CargoProfile {
    /// The `dev` profile, which the tests also use.
    Dev,
    /// The `release` profile, for measurements.
    Release,
}

/// Returns the `menagerie` binary, which is built at most once per process and profile. The file in `MENAGERIE_BINARY`
/// takes precedence, and `Dev` uses the binary that Cargo built for the running test if there is one.
pub fn binary(profile: CargoProfile) -> io::Result<MenagerieBinary> {
    static DEV: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    static RELEASE: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let slot = match profile {
        CargoProfile::Dev => &DEV,
        CargoProfile::Release => &RELEASE,
    };
    let built = slot.get_or_init(|| build(profile).map_err(|error| error.to_string()));
    built.clone().map(MenagerieBinary::at).map_err(io::Error::other)
}

/// Returns a command without arguments that runs the `Dev` build of `menagerie`.
pub fn command() -> io::Result<Command> {
    Ok(binary(CargoProfile::Dev)?.command())
}

/// Returns the path of `menagerie-run` with the `dev` profile. Builds it unless Cargo did so for the running test.
pub fn menagerie_run() -> io::Result<PathBuf> {
    if let Some(path) = std::env::var_os("CARGO_BIN_EXE_menagerie-run-under-test") {
        return Ok(path.into());
    }
    let built = cargo::executables(&["build", "-p", "menagerie-run"])?.pop();
    built.map(|binary| binary.path).ok_or_else(|| io::Error::other("`cargo build` produced no menagerie-run binary"))
}

impl MenagerieBinary {
    /// Uses an existing executable, such as an older build to compare with.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        MenagerieBinary { path: path.into(), server_env: Vec::new(), open_file_limits: None }
    }

    /// Makes servers use jemalloc, as the book's systemd unit does. If jemalloc is not installed, the loader prints a
    /// warning to the server's log and the system allocator is used.
    pub fn with_jemalloc(self) -> Self {
        JEMALLOC_ENV.into_iter().fold(self, |binary, (name, value)| binary.env(name, value))
    }

    /// Starts servers with a `soft` and a `hard` limit on open files.
    pub fn with_open_file_limits(mut self, soft: u64, hard: u64) -> Self {
        self.open_file_limits = Some((soft, hard));
        self
    }

    /// Adds an environment variable for servers.
    pub fn env(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.server_env.push((name, value.into()));
        self
    }

    /// Returns a `menagerie` command without arguments. Its standard input is null, and `MENAGERIE_CONNECT` and
    /// `MENAGERIE_LOG` are unset.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.stdin(Stdio::null()).env_remove("MENAGERIE_CONNECT").env_remove("MENAGERIE_LOG");
        command
    }

    /// Returns the command `menagerie server ZOO_CFG`.
    pub fn server(&self, zoo_cfg: &Path) -> Command {
        let mut command = self.command();
        if let Some((soft, hard)) = self.open_file_limits {
            command = MenagerieBinary::at("sh").command();
            let script = format!(r#"ulimit -Sn {soft} && ulimit -Hn {hard} && exec "$0" "$@""#);
            command.arg("-c").arg(script).arg(&self.path);
        }
        command.arg("server").arg(zoo_cfg).envs(self.server_env.iter().cloned());
        command
    }
}

fn build(profile: CargoProfile) -> io::Result<PathBuf> {
    if let Some(path) = std::env::var_os("MENAGERIE_BINARY") {
        return Ok(path.into());
    }
    let arguments = match profile {
        // Cargo sets this variable for the package's tests, and their child processes inherit it.
        CargoProfile::Dev => match std::env::var_os("CARGO_BIN_EXE_menagerie-under-test") {
            Some(path) => return Ok(path.into()),
            // A dev build can reuse the artifacts that were built for the calling program.
            None => &["build", "-p", "menagerie"][..],
        },
        CargoProfile::Release => &["build", "--release", "-p", "menagerie"],
    };
    let built = cargo::executables(arguments)?.pop();
    built.map(|binary| binary.path).ok_or_else(|| io::Error::other("`cargo build` produced no menagerie binary"))
}
