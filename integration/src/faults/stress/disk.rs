//! A loop-mounted file system that can be frozen, so that writes and fsyncs block. Requires permission to mount.
//!
//! A frozen file system thaws when its guard is dropped. It also thaws after a timeout, even if this process has died.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

/// Size of the image file in bytes. The file is sparse.
const IMAGE_SIZE: u64 = 4 << 30;
const MOUNT_POINT: &str = "disk";

/// A file system that can be frozen or filled. It is unmounted and deleted on drop.
#[derive(Debug)]
pub struct FreezableFilesystem {
    home: TempDir,
}

/// A guard that keeps a file system frozen. Writes to the file system block until it is dropped.
#[derive(Debug)]
pub struct FilesystemFreezeGuard {
    mount_point: PathBuf,
    /// A child process that thaws the file system after the timeout, in case this process dies first.
    watchdog: Child,
}

impl FreezableFilesystem {
    /// Creates and mounts an empty file system.
    ///
    /// # Errors
    /// Fails without root, `mkfs.ext4` or `mount`. Freezing also needs `fsfreeze`.
    pub fn new() -> io::Result<Self> {
        let home = tempfile::tempdir()?;
        let (image, mount_point) = (home.path().join("image"), home.path().join(MOUNT_POINT));
        File::create_new(&image)?.set_len(IMAGE_SIZE)?;
        std::fs::create_dir(&mount_point)?;
        run(Command::new("mkfs.ext4").args(["-q", "-m", "0"]).arg(&image))?;
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(mount_point))?;
        Ok(FreezableFilesystem { home })
    }

    /// Returns the mount point.
    pub fn mount_point(&self) -> PathBuf {
        self.home.path().join(MOUNT_POINT)
    }

    /// Allocates all free space. Closing the returned file frees it again.
    pub fn fill(&self) -> io::Result<File> {
        let filler = tempfile::tempfile_in(self.mount_point())?;
        // On ext4, the file keeps the blocks that were allocated before `ENOSPC`.
        match fallocate(&filler, FallocateFlags::empty(), 0, IMAGE_SIZE) {
            Ok(()) | Err(Errno::NOSPC) => Ok(filler),
            Err(error) => Err(error.into()),
        }
    }

    /// Freezes the file system until the returned guard is dropped or `timeout` has passed.
    pub fn freeze(&self, timeout: Duration) -> io::Result<FilesystemFreezeGuard> {
        let mount_point = self.mount_point();
        let watchdog = spawn_watchdog(&mount_point, timeout)?;
        let frozen = FilesystemFreezeGuard { mount_point, watchdog };
        run(Command::new("fsfreeze").arg("-f").arg(&frozen.mount_point))?;
        Ok(frozen)
    }
}

impl Drop for FilesystemFreezeGuard {
    fn drop(&mut self) {
        // This fails if the watchdog has already thawed the file system.
        let _ = thaw(&self.mount_point);
        // Killing only the shell would leave its `sleep` running.
        let _ = kill_process_group(Pid::from_child(&self.watchdog), Signal::KILL);
        let _ = self.watchdog.wait();
    }
}

impl Drop for FreezableFilesystem {
    fn drop(&mut self) {
        // A lazy unmount completes once no process has files open on the file system.
        if let Err(error) = run(Command::new("umount").arg("-l").arg(self.mount_point())) {
            println!("failed to unmount {}: {error}", self.mount_point().display());
        }
    }
}

/// Starts a shell that thaws `mount_point` after `timeout`. It has its own process group, so that it survives Ctrl-C.
fn spawn_watchdog(mount_point: &Path, timeout: Duration) -> io::Result<Child> {
    let thaw_later = format!("sleep {}; exec fsfreeze -u \"$0\"", timeout.as_secs_f64());
    Command::new("sh").args(["-c", &thaw_later]).arg(mount_point).stdin(Stdio::null()).process_group(0).spawn()
}

fn thaw(mount_point: &Path) -> io::Result<()> {
    run(Command::new("fsfreeze").arg("-u").arg(mount_point).stderr(Stdio::null()))
}

fn run(command: &mut Command) -> io::Result<()> {
    let status = command.stdin(Stdio::null()).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("{command:?}: {status}"))) }
}

#[cfg(test)]
mod tests {
    use rustix::process::getpgid;

    use super::*;

    #[test]
    fn thaw_watchdog_is_outside_the_process_group_that_receives_ctrl_c() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let mount_point = home.path().join("missing");
        let watchdog = spawn_watchdog(&mount_point, Duration::from_secs(5))?;
        let guard = FilesystemFreezeGuard { mount_point, watchdog };
        assert_ne!(getpgid(Some(Pid::from_child(&guard.watchdog)))?, getpgid(None)?);
        Ok(())
    }
}
