//! Builds executables of this workspace by running Cargo, which gives a test only the paths of its own package's
//! binaries. Cargo does nothing if the build is up to date, and waits if another build is running.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::workspace;

/// An executable that Cargo has built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuiltExecutable {
    /// The target name: the name of the binary or of the test file.
    pub name: String,
    /// The path of the executable.
    pub path: PathBuf,
    /// The target's root source file. It distinguishes targets that have the same name in different packages.
    pub source: PathBuf,
}

/// Runs Cargo with `arguments` (`build` or `test --no-run`, plus a target selection) and returns the selected
/// executables.
pub fn executables(arguments: &[&str]) -> io::Result<Vec<BuiltExecutable>> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo"));
    let mut command = Command::new(cargo);
    command.current_dir(workspace::root()).stdin(Stdio::null()).stderr(Stdio::inherit());
    command.args(arguments).args(["--quiet", "--locked", "--message-format", "json-render-diagnostics"]);
    let output = command.output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("`cargo {}` failed ({})", arguments.join(" "), output.status)));
    }
    let messages = String::from_utf8_lossy(&output.stdout);
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let built = messages.filter_map(|message| {
        let path = message.get("executable")?.as_str()?.into();
        let target = message.get("target")?;
        let source = target.get("src_path")?.as_str()?.into();
        Some(BuiltExecutable { name: target.get("name")?.as_str()?.to_owned(), path, source })
    });
    Ok(built.collect())
}
