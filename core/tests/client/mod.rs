//! Tests of the client against scripted and embedded servers.

pub(crate) mod renewal;
pub(crate) mod servers;
pub(crate) mod session;
pub(crate) mod spans;
pub(crate) mod streams;
pub(crate) mod unavailable;
pub(crate) mod walk;
