//! A small file system for tests that fill a disk. Requires permission to mount.

use std::io;
use std::path::Path;
use std::process::Command;

use super::{process, requirement};

/// A mounted tmpfs, which is unmounted on drop. Drop the servers that use it first.
#[derive(Debug)]
pub struct SmallTmpfs(tempfile::TempDir);

impl SmallTmpfs {
    /// Mounts a file system of `mib` MiB. If mounting is not permitted, prints a skip notice and returns `None`, or
    /// fails if `MENAGERIE_REQUIRE` lists `mount`.
    pub fn mount(mib: u32) -> io::Result<Option<Self>> {
        let disk = SmallTmpfs(tempfile::Builder::new().prefix("menagerie-disk-").tempdir()?);
        let mounted = mount(&["-t", "tmpfs", "-o", "size=1m", "tmpfs"], disk.path());
        // Resizing also checks that remounting is permitted.
        let Err(error) = mounted.and_then(|()| disk.resize(mib)) else { return Ok(Some(disk)) };
        requirement::skip_or_fail("mount", &format!("cannot mount a tmpfs: {error}")).map(|()| None)
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Sets the size to `mib` MiB.
    pub fn resize(&self, mib: u32) -> io::Result<()> {
        mount(&["-o", &format!("remount,size={mib}m")], self.path())
    }

    /// Sets the total number of inodes to `count`.
    pub fn limit_inodes(&self, count: u32) -> io::Result<()> {
        mount(&["-o", &format!("remount,nr_inodes={count}")], self.path())
    }

    /// Makes the file system read-only. Fails if a file is open for writing.
    pub fn make_read_only(&self) -> io::Result<()> {
        mount(&["-o", "remount,ro"], self.path())
    }
}

impl Drop for SmallTmpfs {
    fn drop(&mut self) {
        // An unmount failure cannot be handled here.
        let _ = Command::new("umount").arg(self.path()).output();
    }
}

fn mount(arguments: &[&str], at: &Path) -> io::Result<()> {
    process::run(Command::new("mount").args(arguments).arg(at)).map(drop)
}
