//! Writes that are safe against lost replies, and background cleanup of abandoned znodes.

pub(crate) mod acl;
pub(crate) mod cleanup;
pub(crate) mod combined;
pub(crate) mod exactly_once;
pub(crate) mod listing;
pub(crate) mod mark;
pub(crate) mod parents;
pub(crate) mod protected;
pub(crate) mod register;
pub(crate) mod sequential;
