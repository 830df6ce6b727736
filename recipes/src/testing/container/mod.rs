//! Servers and ensembles in Docker containers, built on [`testcontainers`].
//!
//! Enable the `containers` feature in `[dev-dependencies]` to use this module.
//!
//! ```no_run
//! # async fn test() -> menagerie_recipes::testing::Result {
//! use menagerie_recipes::testing::container::DockerEnsemble;
//! use menagerie_recipes::{Lock, GuardLossPolicy};
//!
//! let ensemble = DockerEnsemble::start(3).await?;
//! let client = ensemble.service().client().await?;
//! let guard = Lock::acquire("/lock").on(&client).loss_policy(GuardLossPolicy::Expired).await?;
//! ensemble.kill(ensemble.leader().await?).await?;
//! guard.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The image is named by [`IMAGE_VARIABLE`] and defaults to `menagerie:latest`. To build it, run
//! `core/packaging/build image` in the Menagerie repository.

mod engine;
mod ensemble;
mod image;

pub use ensemble::{DockerEnsemble, DockerEnsembleBuilder};
pub use image::{IMAGE_VARIABLE, MenagerieDockerImage};
pub use testcontainers;
