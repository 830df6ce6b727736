//! A wall clock for one process, which can jump. It uses libfaketime, and leaves the machine's clock and the monotonic clock alone.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::ours::Binary;

/// A clock that starts out right.
#[derive(Debug)]
pub struct WallClock {
    library: PathBuf,
    home: TempDir,
}

impl WallClock {
    /// Makes one. Fails where libfaketime is not installed.
    pub fn new() -> io::Result<Self> {
        let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
        let folders = [debian.as_str(), "/usr/lib64", "/usr/lib", "/usr/local/lib"];
        let mut candidates = folders.iter().map(|folder| Path::new(folder).join("faketime/libfaketimeMT.so.1"));
        let library = candidates.find(|file| file.exists()).ok_or(io::ErrorKind::NotFound)?;
        let clock = WallClock { library, home: tempfile::tempdir()? };
        clock.set_offset(0)?;
        Ok(clock)
    }

    /// The same binary, with servers that read this clock.
    pub fn attach(&self, binary: Binary) -> Binary {
        binary
            .env("LD_PRELOAD", &self.library)
            .env("FAKETIME_TIMESTAMP_FILE", self.file())
            .env("FAKETIME_CACHE_DURATION", "1")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
    }

    /// Sets it so many seconds ahead of the true time. The process notices within two seconds.
    pub fn set_offset(&self, seconds: i64) -> io::Result<()> {
        let next = self.home.path().join("next");
        fs::write(&next, format!("{seconds:+}\n"))?;
        fs::rename(next, self.file())
    }

    /// Unlinks the shared memory that the library has opened in a running process, so that `SIGKILL` leaves nothing behind.
    pub fn unlink_shared_memory(pid: u32) {
        for name in ["faketime_shm", "sem.faketime_sem"] {
            // It may be unlinked already.
            let _ = fs::remove_file(format!("/dev/shm/{name}_{pid}"));
        }
    }

    fn file(&self) -> PathBuf {
        self.home.path().join("offset")
    }
}
