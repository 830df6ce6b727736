//! Servers and ensembles in Docker containers, by [`testcontainers`]. Enable the feature `containers` in `[dev-dependencies]`.
//!
//! ```no_run
//! # async fn test() -> menagerie_recipes::testing::Result {
//! use menagerie_recipes::testing::container::Ensemble;
//! use menagerie_recipes::{Lock, LossPolicy};
//!
//! let ensemble = Ensemble::start(3).await?;
//! let client = ensemble.service().client().await?;
//! let guard = Lock::acquire("/lock").on(&client).loss_policy(LossPolicy::Expired).await?;
//! ensemble.kill(ensemble.leader().await?).await?;
//! guard.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The image is the one that [`IMAGE_VARIABLE`] names, or `menagerie:latest`, which `core/packaging/build image` makes in Menagerie's repository.

mod builder;
mod engine;
mod ensemble;
mod image;

pub use builder::EnsembleBuilder;
pub use ensemble::Ensemble;
pub use image::{IMAGE_VARIABLE, Menagerie};
pub use testcontainers;
