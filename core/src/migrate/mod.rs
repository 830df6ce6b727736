//! `menagerie migrate`: looks at a running ensemble, says what stands in the way of replacing its members by those of the other
//! software one by one, and prints the plan or does it.
//!
//! ```text
//!  zoo.cfg ─┐                   ┌─▶ obstacles ─┐
//!           ├─▶ look ─▶ survey ─┤              ├─▶ text, json
//!  words ───┘                   └─▶ plan ──────┘
//!                                     └─▶ apply: stop, verify, start, look again
//! ```
//!
//! What is seen, judged and planned are values, and judging and planning pure. Servers are known by their four-letter words
//! alone, as any operator knows them. Writes nothing into an ensemble.

mod answers;
mod apply;
mod commands;
mod digests;
mod features;
mod files;
mod guards;
mod interrupt;
mod json;
mod look;
mod obstacles;
mod options;
mod outcome;
mod plan;
mod survey;
mod teller;
#[cfg(test)]
mod tests;
mod text;
mod weight;
mod words;

use std::io::{self, Write};

pub use commands::Commands;
pub use options::Options;

use crate::server::Asker;
use answers::Kind;
use look::Places;
use survey::{Member, Survey};
use teller::Teller;

/// The exit codes of `menagerie migrate`.
pub mod exit_code {
    /// Nothing stands in the way, or all is done.
    pub const OK: u8 = 0;
    /// Something stands in the way, or a step failed.
    pub const IN_THE_WAY: u8 = 1;
    /// The command line makes no sense.
    pub const USAGE: u8 = 2;
    /// No member answers.
    pub const NOBODY: u8 = 3;
    /// Ctrl-C has ended it, and what shells say of a process that Ctrl-C has ended.
    pub const INTERRUPTED: u8 = 130;
    /// SIGTERM has ended it.
    pub const TERMINATED: u8 = 143;
}

/// Runs `menagerie migrate`: the plan, or what is done, goes to standard output, errors to standard error. The result is the
/// exit code of the process. Cancelling it during a step leaves the member as it is then, stopped or started.
pub async fn run(options: Options) -> u8 {
    let goal = if options.back { Kind::Apache } else { Kind::Menagerie };
    let asker = match Asker::new(options.client_configuration.as_deref()) {
        Ok(asker) => asker,
        Err(error) => {
            note!("error: {error}");
            return exit_code::USAGE;
        }
    };
    let places = Places { asker, files: options.files.clone(), addresses: options.connect.clone() };
    if options.apply {
        return carry_out(&options, &places, goal).await;
    }
    let survey = look::look(&places).await;
    let mut obstacles = obstacles::find(&survey, goal);
    let plan = plan::plan(&survey, goal, &options.commands);
    if goal == Kind::Menagerie && !plan.steps.is_empty() {
        obstacles.extend(guards::find(&survey));
    }
    let report = if options.json {
        format!("{}\n", json::report(&survey, &obstacles, &plan))
    } else if survey.members.len() > 1 {
        [text::survey(&survey), text::obstacles(&obstacles), text::plan(&plan, &survey)].join("\n")
    } else {
        text::obstacles(&obstacles)
    };
    // Whoever read the output may have gone.
    let _ = io::stdout().write_all(report.as_bytes());
    match () {
        () if is_silent(&survey) => exit_code::NOBODY,
        () if obstacles::block(&obstacles) => exit_code::IN_THE_WAY,
        () => exit_code::OK,
    }
}

async fn carry_out(options: &Options, places: &Places, goal: Kind) -> u8 {
    let teller = if options.json { Teller::Programs } else { Teller::People };
    match apply::apply(options, places, goal, &teller).await {
        Ok(()) => exit_code::OK,
        Err(stop) => {
            teller.stopped(&stop);
            match stop {
                outcome::Stop::Interrupted { signal, .. } => signal.exit_code(),
                _ => exit_code::IN_THE_WAY,
            }
        }
    }
}

fn is_silent(survey: &Survey) -> bool {
    let answers = |state: &words::State| !matches!(state, words::State::Silent(_));
    let members = survey.members.values().map(|member: &Member| &member.state);
    let strangers = survey.strangers.iter().map(|(_, state)| state);
    !members.chain(strangers).any(answers)
}
