//! `menagerie migrate`: replaces the members of a running ensemble one by one, from Apache ZooKeeper to Menagerie or
//! back. It checks the ensemble for blockers, then prints the plan or executes it.
//!
//! ```text
//!  zoo.cfg ───────────┐           ┌─▶ findings ─┐
//!                     ├─▶ survey ─┤             ├─▶ text or JSON
//!  four-letter words ─┘           └─▶ plan ─────┘
//!                                       └─▶ apply: stop, verify, start, survey again
//! ```
//!
//! Surveys, findings and plans are plain values, and `checks` and `plan` perform no I/O. Servers are queried only
//! through four-letter words, as an operator would query them. The tool never writes to the ensemble.

mod apply;
mod certificates;
mod checks;
mod collect;
mod commands;
mod data_checks;
mod data_settings;
mod digests;
mod features;
mod files;
mod finding;
mod interrupt;
mod json;
mod options;
mod outcome;
mod plan;
mod reporter;
mod rollback_settings;
mod server_info;
mod survey;
#[cfg(test)]
mod tests;
mod text;

use std::time::Duration;

use collect::MigrationSurveyTargets;
use menagerie_core::four_letter::FourLetterClient;
use reporter::MigrationReporter;
use server_info::{ServerImplementation, SurveyedServerState};
use survey::EnsembleSurvey;

pub use commands::MemberStartStopCommands;
pub use options::MigrateOptions;

/// The exit codes of `menagerie migrate`.
pub mod exit_code {
    /// There are no blockers, or the migration succeeded.
    pub const OK: u8 = 0;
    /// There is a blocker, a step failed, or the plan could not be written.
    pub const BLOCKED: u8 = 1;
    /// The command line is invalid.
    pub const USAGE: u8 = 2;
    /// No member responded. With `--apply`, that is reported as a blocker instead.
    pub const UNREACHABLE: u8 = 3;
    /// Interrupted by SIGINT (Ctrl-C). Shells use the same code for a process killed by that signal.
    pub const INTERRUPTED: u8 = 130;
    /// Interrupted by SIGTERM.
    pub const TERMINATED: u8 = 143;
}

/// Runs `menagerie migrate` and returns the process exit code. The plan or the progress goes to standard output, errors
/// to standard error.
///
/// Dropping the future during a step leaves the member in its current state, which may be stopped.
pub async fn run(options: MigrateOptions) -> u8 {
    let goal = if options.back { ServerImplementation::Apache } else { ServerImplementation::Menagerie };
    let client = match FourLetterClient::new(options.client_configuration.as_deref()) {
        Ok(client) => client,
        Err(error) => {
            note!("error: {error}");
            return exit_code::USAGE;
        }
    };
    let targets = MigrationSurveyTargets {
        client,
        files: options.files.clone(),
        addresses: options.connect.clone(),
        query_timeout: Duration::from_secs(options.query_timeout.into()),
    };
    if options.apply {
        return run_apply(&options, &targets, goal).await;
    }
    let survey = collect::collect_survey(&targets).await;
    let mut findings = checks::find(&survey, goal);
    findings.extend(certificates::find(&survey, goal).await);
    let plan = plan::plan(&survey, goal, &options.commands);
    if goal == ServerImplementation::Menagerie && !plan.steps.is_empty() {
        findings.extend(data_checks::find(&survey));
    } else {
        let to_replace = plan.steps.iter().filter_map(|step| survey.local.get_key_value(&step.id));
        findings.extend(to_replace.flat_map(|(id, local)| data_checks::find_in_files(*id, &local.config, goal)));
    }
    if !options.without_digests && !plan.steps.is_empty() && survey.members.len() > 1 {
        findings.extend(checks::find_digest_blockers(&survey));
    }
    let report = if options.json {
        format!("{}\n", json::report(&survey, &findings, &plan))
    } else if survey.members.len() > 1 {
        [text::survey(&survey), text::findings(&findings), text::plan(&plan, &survey)].join("\n")
    } else {
        text::findings(&findings)
    };
    let is_printed = crate::pipe::print(&report);
    match () {
        () if is_unreachable(&survey) => exit_code::UNREACHABLE,
        () if !is_printed || checks::has_blocker(&findings) => exit_code::BLOCKED,
        () => exit_code::OK,
    }
}

async fn run_apply(options: &MigrateOptions, targets: &MigrationSurveyTargets, goal: ServerImplementation) -> u8 {
    let reporter = if options.json { MigrationReporter::Json } else { MigrationReporter::Text };
    match apply::apply(options, targets, goal, &reporter).await {
        Ok(()) => exit_code::OK,
        Err(error) => {
            reporter.stopped(&error);
            match error {
                outcome::EnsembleMigrationError::Interrupted { signal, .. } => signal.exit_code(),
                _ => exit_code::BLOCKED,
            }
        }
    }
}

/// Returns whether at least one server was to be queried, and none responded.
fn is_unreachable(survey: &EnsembleSurvey) -> bool {
    let members = survey.members.values().map(|member| &member.state);
    let unidentified = survey.unidentified.iter().map(|(_, state)| state);
    let mut states = members.chain(unidentified).peekable();
    states.peek().is_some() && states.all(|state| matches!(state, SurveyedServerState::Unreachable(_)))
}
