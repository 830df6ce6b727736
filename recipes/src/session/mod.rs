//! Client selection, session binding and timeouts for recipes.

pub mod ambient;
pub(crate) mod binding;
pub(crate) mod combiner;
pub(crate) mod outage;
pub(crate) mod timeout;
