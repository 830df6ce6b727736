//! Client selection, session renewal and timeouts for recipes.

pub mod ambient;
pub(crate) mod renewal;
pub(crate) mod timeout;
