//! Detects whether another local process has a file in a directory open.
#![expect(clippy::disallowed_methods, reason = "reads /proc, which is not accessed through `Disk`")]

use std::fs;
use std::path::Path;

/// Returns the pid and name of another process that has `dir` or a file in it open, if one is found. Works only on
/// Linux. Without root privileges, it sees only the current user's processes.
pub(super) fn process_using(dir: &Path) -> Option<(u32, String)> {
    let dir = fs::canonicalize(dir).ok()?;
    let own = std::process::id();
    for process in fs::read_dir("/proc").ok()?.flatten() {
        let Some(pid) = process.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else { continue };
        if pid == own {
            continue;
        }
        let Ok(files) = fs::read_dir(process.path().join("fd")) else { continue };
        let has_open = files
            .flatten()
            .any(|file| fs::read_link(file.path()).is_ok_and(|target| target.parent() == Some(&dir) || target == dir));
        if has_open {
            let name = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
            return Some((pid, name.trim().to_owned()));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::process::{Command, Stdio};
    use std::time::{Duration, Instant};

    use super::*;

    /// Calls `process_using` until it returns `expected` or a minute has passed, and returns the last result.
    ///
    /// A child that another test spawns holds this process's files until its `exec`. A child also keeps the name of its
    /// parent for a moment after `spawn` has returned.
    #[cfg(target_os = "linux")]
    fn wait_for_result(dir: &Path, expected: Option<&(u32, String)>) -> Option<(u32, String)> {
        let began = Instant::now();
        loop {
            let found = process_using(dir);
            if found.as_ref() == expected || began.elapsed() > Duration::from_mins(1) {
                return found;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn finds_process_with_an_open_file_until_it_exits() {
        let dir = tempfile::tempdir().unwrap();
        let file = fs::File::create(dir.path().join("log.1")).unwrap();
        assert_eq!(wait_for_result(dir.path(), None), None, "this process does not count");
        let mut other = Command::new("cat").stdin(Stdio::piped()).stdout(file).spawn().unwrap();
        let expected = (other.id(), "cat".to_owned());
        let found = wait_for_result(dir.path(), Some(&expected));
        other.kill().unwrap();
        other.wait().unwrap();
        assert_eq!(found, Some(expected));
        assert_eq!(wait_for_result(dir.path(), None), None);
    }
}
