//! Local copies of znodes that watches keep up to date.

pub(crate) mod child_tracker;
pub(crate) mod children;
pub(crate) mod mirror;
pub(crate) mod state_watcher;
