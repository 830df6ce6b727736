//! What a service has to go through on its worst days, each a scenario on three members in processes of their own: for measurements by hand,
//! with the program `worst_days`. What must hold on any machine is tested elsewhere, without a clock.
//!
//! A scenario is a file here and a line in [`run`] and in [`USAGE`]. It starts its ensemble by [`Subject::ensemble`], does what the day is
//! about, and returns a [`Report`].
//!
//! | module | what it is |
//! | --- | --- |
//! | [`report`] | what was seen, beside what is aimed at |
//! | [`holders`] | many thousand sessions, in processes that can be killed |
//! | [`witness`] | another client, which must not notice |
//! | [`freezer`] | a disk that hangs |
//! | [`large_writes`] | clients write more than an ensemble may hold at once |
//! | [`memory`] | one client tries to cost memory in every way |
//! | [`pause`] | the leader stands still for a while |
//! | [`reigns`] | how often the leader changes |
//! | [`sessions`] | many sessions with ephemeral znodes end at once |
//! | [`slow_sync`] | all disks hang while clients ping |
//! | [`stuck_disk`] | the disk of the leader hangs |

pub mod freezer;
pub mod holders;
pub mod large_writes;
pub mod memory;
pub mod pause;
pub mod reigns;
pub mod report;
pub mod sessions;
pub mod slow_sync;
pub mod stuck_disk;
pub mod witness;

use std::io;

pub use holders::{HOLD, hold};
pub use report::Report;

use crate::TestResult;
use crate::ensemble::{Ensemble, Plan};
use crate::ours::{self, Binary, Profile};
use crate::software::Software;

/// How the program is used.
pub const USAGE: &str = "usage: worst_days SCENARIO [--reference | --binary MENAGERIE]
  sessions [--kill-leader] [--close] [--sessions N] [--each N]
           20,000 sessions with 10 ephemeral znodes each end at once: their connections are lost, or closed
  memory [WAY…]
           one client tries to cost memory in every way there is, and goes away
  slow_sync
           all disks hang for 7 s while 300 clients, whose timeout is shorter, have writes under way and ping on; needs root
  pause [--sessions N] [--ms N]
           the leader is stopped for 6.5 s, which is longer than the timeout of 300 sessions whose clients ping on
  large_writes [--clients N] [--writes N] [--bytes N]
           300 clients write a megabyte each, ten times; on ours only
  stuck_disk
           the disk of the leader hangs for 25 s; needs the right to mount filesystems";

/// Which software has the bad day. Ours has the allocator that the book's unit for systemd gives it.
#[derive(Clone, Debug)]
pub struct Subject(Software);

impl Subject {
    /// A build of ours that is there already.
    pub fn built(binary: &str) -> Self {
        Subject(Software::Menagerie(Binary::at(binary).as_deployed()))
    }

    /// Ours, built with optimisation, or the reference; `None` after saying that the reference is not here.
    pub fn find(reference: bool) -> io::Result<Option<Self>> {
        let software = if reference {
            Software::measured_reference()?
        } else {
            Some(Software::Menagerie(ours::binary(Profile::Release)?.as_deployed()))
        };
        Ok(software.map(Subject))
    }

    /// How reports call it.
    pub fn name(&self) -> &'static str {
        self.0.name()
    }

    /// Whether it is the reference.
    pub fn is_reference(&self) -> bool {
        matches!(self.0, Software::Reference(_))
    }

    /// Three members with the ticks that the reference's example configuration has, not started yet: add settings, and start it.
    pub fn plan(&self) -> io::Result<Plan> {
        let plan = Plan::of(&[self.0.clone(), self.0.clone(), self.0.clone()])?;
        Ok(plan.set("tickTime", "2000").set("initLimit", "10").set("syncLimit", "5"))
    }

    /// Three members that serve.
    pub fn ensemble(&self) -> io::Result<Ensemble> {
        tokio::task::block_in_place(|| self.plan()?.start())
    }
}

/// Runs a scenario with its own words.
///
/// # Errors
/// What cannot be understood, and an ensemble that cannot be used at all. A missed aim is no error here.
pub async fn run(scenario: &str, subject: &Subject, words: &[String]) -> TestResult<Report> {
    match scenario {
        "sessions" => sessions::run(subject, &sessions::Options::parse(words)?).await,
        "memory" => tokio::task::block_in_place(|| memory::run(subject, &memory::Options::parse(words)?)),
        "slow_sync" => slow_sync::run(subject, words).await,
        "pause" => pause::run(subject, &pause::Options::parse(words)?).await,
        "large_writes" => large_writes::run(subject, &large_writes::Options::parse(words)?).await,
        "stuck_disk" => stuck_disk::run(subject, words).await,
        _ => Err(format!("no such scenario: {scenario}\n{USAGE}").into()),
    }
}
