//! The file `autopurge` in `dataDir`: the directory was new when this server first ran on it, so nobody relies on its old snapshots and logs.

use std::io;
use std::path::Path;

use super::{Disk, Error, disk};

const NAME: &str = "autopurge";
const TEXT: &str = "While this file exists, Menagerie purges old snapshots and logs. autopurge.purgeInterval in zoo.cfg overrides it.\n";

/// Whether the directory holds the mark.
///
/// # Errors
/// [`Error::Io`].
pub fn has_purge_mark(disk: &dyn Disk, data_dir: &Path) -> Result<bool, Error> {
    let path = data_dir.join(NAME);
    match disk.len(&path) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(Error::io("read", &path)(error)),
    }
}

/// Writes the mark, durably.
///
/// # Errors
/// [`Error::Io`].
pub fn set_purge_mark(disk: &dyn Disk, data_dir: &Path) -> Result<(), Error> {
    let path = data_dir.join(NAME);
    disk::replace(disk, &path, |file| file.write_all(TEXT.as_bytes()).map_err(Error::io("write", &path)))
}
