//! Wait queues made of znodes, in which contenders acquire a resource one after another.

pub(crate) mod builder;
pub(crate) mod contenders;
pub(crate) mod exclusive;
pub(crate) mod queue;
pub(crate) mod replacement;
pub(crate) mod revocation;
pub(crate) mod ticket;
