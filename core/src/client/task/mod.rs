//! The task that drives a client's sessions, and the state that it shares with client handles.

pub(crate) mod chain;
pub(crate) mod chroot_state;
pub(crate) mod clock;
pub(crate) mod close_delay;
pub(crate) mod completion;
pub(crate) mod event_queue;
pub(crate) mod executor;
pub(crate) mod extensions;
pub(crate) mod published;
pub(crate) mod shared;
pub(crate) mod trace;
pub(crate) mod transport;
