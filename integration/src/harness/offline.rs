//! Runs the offline `menagerie` tools, and lists the files of a data directory.

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde_json::Value;

use super::binary;

/// The exit code and output of a tool.
#[derive(Debug)]
pub struct OfflineToolRunResult {
    /// The exit code, or -1 if a signal killed the tool.
    pub code: i32,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl OfflineToolRunResult {
    /// Checks that the tool exited with `code`, and that its standard error contains `message`.
    ///
    /// # Panics
    /// Panics otherwise.
    #[track_caller]
    pub fn assert_exit(&self, code: i32, message: &str) {
        assert!(self.code == code && self.stderr.contains(message), "expected code {code} and `{message}`: {self:?}");
    }
}

/// Runs `menagerie ARGS… FILES…`.
pub fn run(args: &[&str], files: &[&Path]) -> io::Result<OfflineToolRunResult> {
    let output = binary::command()?.args(args).args(files).output()?;
    Ok(OfflineToolRunResult {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8_lossy_owned(output.stdout),
        stderr: String::from_utf8_lossy_owned(output.stderr),
    })
}

/// Runs a tool with `--json` and returns the objects that it prints. Fails unless the exit code is 0.
pub fn run_json(args: &[&str], files: &[&Path]) -> io::Result<Vec<Value>> {
    let output = run(&[args, &["--json"]].concat(), files)?;
    if output.code != 0 {
        return Err(io::Error::other(format!("{args:?} {files:?} failed: {output:?}")));
    }
    let objects: Result<_, _> = output.stdout.lines().map(serde_json::from_str).collect();
    objects.map_err(io::Error::other)
}

/// Returns the files in a data directory whose names start with `prefix` (`log.` or `snapshot.`), oldest first.
pub fn files(data_dir: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(data_dir.join("version-2"))? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if let Some(zxid) = name.strip_prefix(prefix).and_then(|hex| u64::from_str_radix(hex, 16).ok()) {
            files.push((zxid, path));
        }
    }
    files.sort_unstable();
    Ok(files.into_iter().map(|(_, path)| path).collect())
}
