//! A disk that hangs: a filesystem in a file, mounted for this process alone to use, whose writes and syncs can be made to wait. It thaws when
//! the value that froze it is dropped, and after a while by itself, whatever becomes of this process. Needs the right to mount.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use tempfile::TempDir;

/// Blocks are given to the file as they are written.
const SIZE: u64 = 4 << 30;
const MOUNT_POINT: &str = "disk";

/// The disk. It is unmounted, and all on it is gone, when the value is dropped.
#[derive(Debug)]
pub struct Freezer {
    home: TempDir,
}

/// As long as this lives, whoever writes to the disk waits.
#[derive(Debug)]
pub struct Frozen {
    place: PathBuf,
    /// Thaws it should this process end before.
    guard: Child,
}

impl Freezer {
    /// An empty disk.
    ///
    /// # Errors
    /// Where filesystems cannot be made, mounted or frozen: it takes root, and the programs `mkfs.ext4`, `mount` and `fsfreeze`.
    pub fn new() -> io::Result<Self> {
        let home = tempfile::tempdir()?;
        let (image, place) = (home.path().join("image"), home.path().join(MOUNT_POINT));
        File::create_new(&image)?.set_len(SIZE)?;
        std::fs::create_dir(&place)?;
        run(Command::new("mkfs.ext4").args(["-q", "-m", "0"]).arg(&image))?;
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(place))?;
        Ok(Freezer { home })
    }

    /// Where it is mounted.
    pub fn place(&self) -> PathBuf {
        self.home.path().join(MOUNT_POINT)
    }

    /// Takes all free space, until the returned file is closed.
    pub fn fill(&self) -> io::Result<File> {
        let filler = tempfile::tempfile_in(self.place())?;
        // On ext4 the file keeps the blocks that it got before they ran out.
        match fallocate(&filler, FallocateFlags::empty(), 0, SIZE) {
            Ok(()) | Err(Errno::NOSPC) => Ok(filler),
            Err(error) => Err(error.into()),
        }
    }

    /// From now on the disk hangs, for `at_most` or until what is returned is dropped.
    pub fn freeze(&self, at_most: Duration) -> io::Result<Frozen> {
        let place = self.place();
        let thaw_later = format!("sleep {}; exec fsfreeze -u \"$0\"", at_most.as_secs_f64());
        let guard = Command::new("sh").args(["-c", &thaw_later]).arg(&place).stdin(Stdio::null()).spawn()?;
        let frozen = Frozen { place, guard };
        run(Command::new("fsfreeze").arg("-f").arg(&frozen.place))?;
        Ok(frozen)
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        // It is thawed already when the guard was first.
        let _ = thaw(&self.place);
        let _ = self.guard.kill();
        let _ = self.guard.wait();
    }
}

impl Drop for Freezer {
    fn drop(&mut self) {
        // Processes that had files there are gone by now, or it is unmounted when they are.
        if let Err(error) = run(Command::new("umount").arg("-l").arg(self.place())) {
            println!("{} is left mounted: {error}", self.place().display());
        }
    }
}

fn thaw(place: &Path) -> io::Result<()> {
    run(Command::new("fsfreeze").arg("-u").arg(place).stderr(Stdio::null()))
}

fn run(command: &mut Command) -> io::Result<()> {
    let status = command.stdin(Stdio::null()).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("{command:?}: {status}"))) }
}
