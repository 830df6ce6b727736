//! Makes glibc's allocator return freed memory to the operating system.
//!
//! By default glibc keeps most freed memory, so a server would stay at its peak size after a client with many watches
//! has left. The book's decision 0006 has the measurements.
#![allow(unsafe_code, reason = "declares two functions of glibc that have no safe binding")]
#![allow(clippy::disallowed_methods, reason = "the trimming thread reads the clock and sleeps")]

use std::ffi::c_int;
use std::thread;
use std::time::{Duration, Instant};

/// The shortest interval between two trims.
const MIN_TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// The longest interval between two trims. A trim's duration includes any time in which its thread was not scheduled,
/// so without this limit a short stall of the machine would suspend trimming for a long time.
const MAX_TRIM_INTERVAL: Duration = Duration::from_secs(30);
/// The ratio of the pause after a trim to the trim's duration. A trim locks each arena in turn, which can delay
/// requests, and takes longer if the heap is fragmented.
const PAUSE_RATIO: u32 = 200;
/// The value of both `mallopt` thresholds: the free space at the end of an arena above which `free` shrinks the arena,
/// and the size from which an allocation gets its own mapping. It exceeds the default `jute.maxbuffer`, so a large
/// request needs no system call for its buffer.
const THRESHOLD_BYTES: c_int = 4 << 20;

// The parameters of `mallopt`, from glibc's `malloc.h`.
const M_TRIM_THRESHOLD: c_int = -1;
const M_MMAP_THRESHOLD: c_int = -3;

// SAFETY: The signatures match `malloc.h`. Both functions take only integers, accept any value, lock the arenas
// that they change, and never touch memory that is in use.
unsafe extern "C" {
    safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    safe fn malloc_trim(pad_bytes: usize) -> c_int;
}

/// Starts a thread that returns free pages to the operating system until the process exits.
///
/// If another allocator is preloaded, glibc's arenas are empty and this has no effect.
pub(crate) fn start_trimming() {
    // `malloc_trim` does not shrink the end of a thread's arena. `free` does, but by default its threshold grows with
    // the largest allocation so far, up to 64 MiB.
    mallopt(M_TRIM_THRESHOLD, THRESHOLD_BYTES);
    mallopt(M_MMAP_THRESHOLD, THRESHOLD_BYTES);
    if let Err(error) = thread::Builder::new().name("menagerie-trim".to_owned()).spawn(trim_forever) {
        tracing::warn!(%error, "cannot start the thread that returns freed memory; memory use may stay near its peak");
    }
}

fn trim_forever() {
    loop {
        let started = Instant::now();
        malloc_trim(0);
        thread::sleep((started.elapsed() * PAUSE_RATIO).clamp(MIN_TRIM_INTERVAL, MAX_TRIM_INTERVAL));
    }
}
