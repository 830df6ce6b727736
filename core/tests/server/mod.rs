//! Tests of embedded servers and ensembles.

pub(crate) mod embedded;
pub(crate) mod embedded_ensemble;
pub(crate) mod restart;
pub(crate) mod wire;
