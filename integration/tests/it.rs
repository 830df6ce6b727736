//! The fast integration tests: simulations with fixed seeds, and checks of the source tree.

mod architecture;
mod release;
mod shell_recipes;
mod simulation;
mod simulation_recipes;
mod simulation_service;
mod tidy;

/// Multiplies the number of seeds that each simulation runs. `.cargo/optimized.toml` sets the variable, because the
/// simulators are several times as fast in that build.
const SEED_FACTOR: u64 = if option_env!("MENAGERIE_MORE_SEEDS").is_some() { 2 } else { 1 };
