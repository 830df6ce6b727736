//! Snapshots and restores take turns: each costs a second tree in memory, and a file.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hyper::StatusCode;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::answer::Refusal;
use crate::server::Context;
use crate::server::admin::request::Request;

#[derive(Default)]
pub(super) struct Transfers(Arc<Mutex<Past>>);

/// What the turns before have done.
#[derive(Default)]
pub(super) struct Past {
    /// The monotonic millisecond in which the last snapshot was ready.
    pub(super) snapshot_ms: Option<u64>,
}

pub(super) type Turn = OwnedMutexGuard<Past>;

impl Transfers {
    pub(super) fn turn(&self, context: &Context) -> Result<Turn, Refusal> {
        let turn = Arc::clone(&self.0).try_lock_owned().ok().filter(|_| !context.is_restored());
        turn.ok_or_else(|| Refusal::new(StatusCode::TOO_MANY_REQUESTS, "another snapshot or restore is under way"))
    }
}

/// The folder for the file of one turn, removed with this. What a crash leaves there goes at the next turn.
pub(super) struct Scratch(pub(super) PathBuf);

impl Scratch {
    /// Blocks.
    pub(super) fn new(context: &Context) -> Result<Self, Refusal> {
        let dir = context.snapshot_dir.join("transfer");
        remove(&dir).and_then(|()| fs::create_dir(&dir)).map_err(failed_at(&dir))?;
        Ok(Scratch(dir))
    }

    /// Puts it in the place of another folder.
    pub(super) fn keep_as(self, dir: &Path) -> Result<(), Refusal> {
        remove(dir).and_then(|()| fs::rename(&self.0, dir)).map_err(failed_at(dir))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next turn tries again, and says why it cannot.
        let _ = remove(&self.0);
    }
}

fn remove(dir: &Path) -> io::Result<()> {
    if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) }
}

pub(super) fn failed_at(path: &Path) -> impl Fn(io::Error) -> Refusal {
    |error| Refusal::failed(format_args!("{}: {error}", path.display()))
}

/// A parameter of the request, or its default.
pub(super) fn parameter<T: std::str::FromStr<Err: std::fmt::Display>>(
    request: &Request,
    name: &str,
    default: T,
) -> Result<T, Refusal> {
    let parsed = request.query(name).map_or(Ok(default), |text| text.to_ascii_lowercase().parse());
    parsed.map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, format!("{name}: {error}")))
}
