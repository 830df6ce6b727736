//! The `initialize` marker file. An operator creates it to let a new server start with an empty tree although
//! `db.autocreate` is off.
//!
//! ZooKeeper looks for the file in `dataLogDir`, but its setup script creates it in `dataDir`, so Menagerie accepts
//! both.

use std::io;
use std::path::Path;

use super::{Disk, Error, disk};

const INITIALIZE_FILE: &str = "initialize";

/// Returns whether any of `directories` contains the `initialize` marker file.
///
/// # Errors
/// Returns [`Error::Io`] if a directory cannot be read.
pub fn has_initialize_marker(disk: &dyn Disk, directories: &[&Path]) -> Result<bool, Error> {
    for directory in directories {
        if disk::exists(disk, &directory.join(INITIALIZE_FILE))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes the `initialize` marker file, so that it applies to only one start.
///
/// Call this only after the initial snapshot is durable. Otherwise a crash could leave a new server that refuses to
/// start.
///
/// # Errors
/// Returns [`Error::Io`] if the file cannot be removed.
pub fn remove_initialize_marker(disk: &dyn Disk, directories: &[&Path]) -> Result<(), Error> {
    for directory in directories {
        let path = directory.join(INITIALIZE_FILE);
        match disk.remove(&path) {
            Ok(()) => disk::sync_parent(disk, &path)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Error::io("remove", &path)(error)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::storage::MemDisk;

    #[test]
    fn marker_is_found_and_removed_in_either_directory() {
        let directories = [Path::new("/data"), Path::new("/logs")];
        for marked in directories {
            let disk = MemDisk::new();
            assert!(!has_initialize_marker(&disk, &directories).unwrap());
            disk.insert_file(&marked.join("initialize"), b"");
            assert!(has_initialize_marker(&disk, &directories).unwrap());
            remove_initialize_marker(&disk, &directories).unwrap();
            assert!(!has_initialize_marker(&disk, &directories).unwrap());
        }
    }
}
