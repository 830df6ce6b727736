//! Session ids, passwords and expiry. This module does no I/O, and the caller supplies the current time.

mod id_map;
mod identity;
mod passwords;
mod tracker;

pub(crate) use id_map::DeterministicIdMap;
pub use identity::SessionIdGenerator;
pub use passwords::{PROTECT_MARKER_SESSION, RELEASE_MARKER_SESSION, SessionPasswordTable, derive_password, password};
pub use tracker::{SessionTouchError, SessionTracker};
