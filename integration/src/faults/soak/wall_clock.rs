//! Shifts the wall clock of one process with libfaketime. The system clock and the monotonic clock are not affected.

use std::path::{Path, PathBuf};
use std::{fs, io};

use tempfile::TempDir;

use crate::harness::binary::MenagerieBinary;

/// An adjustable wall clock for one server process. Its offset is initially zero.
#[derive(Debug)]
pub struct LibfaketimeWallClock {
    library: PathBuf,
    home: TempDir,
}

impl LibfaketimeWallClock {
    /// Creates a clock. Fails if libfaketime is not installed.
    pub fn new() -> io::Result<Self> {
        let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
        let folders = [debian.as_str(), "/usr/lib64", "/usr/lib", "/usr/local/lib"];
        let mut candidates = folders.iter().map(|folder| Path::new(folder).join("faketime/libfaketimeMT.so.1"));
        let library = candidates.find(|file| file.exists()).ok_or(io::ErrorKind::NotFound)?;
        let clock = LibfaketimeWallClock { library, home: tempfile::tempdir()? };
        clock.set_offset(0)?;
        Ok(clock)
    }

    /// Returns `binary` with an environment that makes its servers use this clock.
    pub fn attach(&self, binary: MenagerieBinary) -> MenagerieBinary {
        binary
            .env("LD_PRELOAD", &self.library)
            .env("FAKETIME_TIMESTAMP_FILE", self.file())
            .env("FAKETIME_CACHE_DURATION", "1")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
    }

    /// Sets the offset from the real time. The process picks up the change within two seconds.
    pub fn set_offset(&self, seconds: i64) -> io::Result<()> {
        let next = self.home.path().join("next");
        fs::write(&next, format!("{seconds:+}\n"))?;
        fs::rename(next, self.file())
    }

    /// Unlinks the shared memory that libfaketime has opened in a running process, so that `SIGKILL` does not leak it.
    pub fn unlink_shared_memory(pid: u32) {
        for name in ["faketime_shm", "sem.faketime_sem"] {
            // The file may have been unlinked already.
            let _ = fs::remove_file(format!("/dev/shm/{name}_{pid}"));
        }
    }

    fn file(&self) -> PathBuf {
        self.home.path().join("offset")
    }
}
