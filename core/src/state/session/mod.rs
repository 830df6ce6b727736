//! Session ids, passwords and expiry. This module does no I/O, and the caller supplies the current time.

mod id_map;
mod identity;
mod tracker;

pub(crate) use id_map::IdMap;
pub use identity::{SessionIdGenerator, SessionPasswords, SessionSecretMode, password};
pub use tracker::{SessionTouchError, SessionTracker};
