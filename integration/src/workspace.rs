//! Access to this repository's files, for tests that read the project's sources and documents.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Returns the root directory of the repository.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_path_buf()
}

/// Reads a text file, given its path relative to the repository root.
pub fn read(relative: impl AsRef<Path>) -> io::Result<String> {
    let path = root().join(relative);
    fs::read_to_string(&path).map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

/// Returns every file under `relative` that has this extension, as sorted paths relative to the repository root. Skips
/// build output and hidden entries.
pub fn files(relative: impl AsRef<Path>, extension: &str) -> io::Result<Vec<PathBuf>> {
    let root = root();
    let mut found = Vec::new();
    let mut folders = vec![root.join(relative)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_build_output = name == "target" || folder.ends_with("book") && name == "book";
            if is_build_output || name.to_string_lossy().starts_with('.') {
                continue;
            }
            let path = entry.path();
            if entry.file_type()?.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|found| found == extension) {
                found.push(path.strip_prefix(&root).map_err(io::Error::other)?.to_path_buf());
            }
        }
    }
    found.sort();
    Ok(found)
}
