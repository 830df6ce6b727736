//! Checks of the source tree: layering and import cycles.

pub mod cycles;
pub mod layers;
