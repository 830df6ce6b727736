//! Runs the [recipe scenarios](crate::scenarios) on real clients against a simulated ensemble, on one thread and in
//! virtual time.
//!
//! A run has a fault phase and a settle phase. Members fail as in [`service`](super::service). Clients lose requests
//! and replies, and are cut off, sometimes for longer than their session timeout. Afterwards every actor must complete
//! its calls, and no znode, watch or session may leak.
//!
//! The seed determines the whole run. It reaches the recipes through [`menagerie_recipes::testing::SeededRngGuard`] and
//! the clients through their builder. The one exception is the order in which tokio wakes several tasks that wait for
//! the same change of a client's state.
//!
//! | module | contents |
//! | --- | --- |
//! | [`options`] | the size of a run, and its planted bug |
//! | [`transport`] | the clients' in-memory streams |
//! | [`faults`] | the faults of clients and their streams |
//! | [`runner`] | one run |
//! | [`planted`] | planted bugs |
//! | [`command`] | the command line |

pub mod command;
pub mod faults;
pub mod options;
pub mod planted;
pub mod runner;
pub mod transport;

pub use options::RecipeSimOptions;
pub use planted::RecipeSimBug;
pub use runner::{RecipeSimReport, run};
