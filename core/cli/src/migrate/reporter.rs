//! Reports the progress of `--apply`, as text or as JSON lines.

use std::fmt::Display;

use serde_json::{Value, json};

use super::finding::MigrationFinding;
use super::outcome::{EnsembleMigrationError, MemberStatusAfterMigration};
use super::plan::{MemberMigrationPlan, RollingMigrationPlan};
use super::server_info::ServerImplementation;
use super::{json, text};

/// Prints the progress of `--apply` in the selected format.
#[derive(Clone, Copy, Debug)]
pub(super) enum MigrationReporter {
    Text,
    Json,
}

impl MigrationReporter {
    fn emit(self, to_text: impl FnOnce() -> String, object: impl FnOnce() -> Value) {
        match self {
            MigrationReporter::Text => print(&to_text()),
            MigrationReporter::Json => print(&object()),
        }
    }

    /// Prints findings that do not block the migration. Prints nothing if there are none.
    pub(super) fn warnings(self, found: &[MigrationFinding]) {
        match self {
            _ if found.is_empty() => {}
            MigrationReporter::Text => print(&text::findings(found).trim_end()),
            MigrationReporter::Json => print(&json!({ "event": "warnings", "findings": json::findings(found) })),
        }
    }

    pub(super) fn step_started(self, step: &MemberMigrationPlan, goal: ServerImplementation) {
        let (id, role_label) = (step.id, step.role_label);
        self.emit(
            || format!("server.{id}, {role_label}: migrating to {goal}"),
            || json!({ "event": "step", "member": id, "role": role_label, "goal": goal.to_string() }),
        );
    }

    pub(super) fn verification_started(self, id: i64, goal: ServerImplementation) {
        self.emit(
            || format!("server.{id} already runs {goal}: checking that it is healthy"),
            || json!({ "event": "verify", "member": id, "goal": goal.to_string() }),
        );
    }

    pub(super) fn action(self, id: i64, label: &str, command: &str) {
        self.emit(
            || format!("  {label:<8}  {command}"),
            || json!({ "event": label, "member": id, "command": command }),
        );
    }

    pub(super) fn command_still_running(self, id: i64, command: &str) {
        let advice = "if it hangs or runs the server in the foreground, press Ctrl-C to get the rollback commands";
        self.emit(
            || format!("  waiting   `{command}` has not returned yet; {advice}"),
            || json!({ "event": "waiting", "member": id, "command": command }),
        );
    }

    pub(super) fn waiting_for_digest(self, id: i64) {
        let advice = "servers record one at every 128th zxid, so an idle ensemble needs up to 128 writes";
        self.emit(
            || format!("  waiting   for a common digest; {advice}"),
            || json!({ "event": "waiting", "member": id, "for": "digest" }),
        );
    }

    pub(super) fn step_succeeded(self, step: &MemberMigrationPlan, result: &MemberStatusAfterMigration) {
        let compared_with = if result.leader == step.id { "another member's" } else { "the leader's" };
        let compared = match result.compared_at {
            Some(0) => "no common digest to compare yet".to_owned(),
            Some(_) => format!("its tree matches {compared_with} at the last common digest"),
            None => "its tree was not compared, because `hash` or the digests are unavailable".to_owned(),
        };
        let to_text = || {
            format!(
                "  healthy   {} at {}; server.{} is the leader; {compared}",
                result.mode, result.zxid, result.leader
            )
        };
        self.emit(to_text, || json!({ "event": "healthy", "member": step.id, "status": result.to_json() }));
    }

    /// Reports that all members of this host have been replaced.
    pub(super) fn finished(self, plan: &RollingMigrationPlan) {
        let remaining: Vec<_> = plan.steps.iter().map(|step| step.id).collect();
        let to_text = || match remaining.first() {
            None => format!("All members run {}.{}", plan.goal, text::last_step(plan.goal)),
            Some(id) => format!("The members of this host run {}. Next: server.{id}, on its host.", plan.goal),
        };
        self.emit(to_text, || json!({ "event": "done", "remaining": remaining }));
    }

    pub(super) fn stopped(self, error: &EnsembleMigrationError) {
        let found = if let EnsembleMigrationError::Blocked(found) = error { found.as_slice() } else { &[] };
        match self {
            MigrationReporter::Text if found.is_empty() => note!("error: {error}"),
            MigrationReporter::Text => note!("error: {error}\n{}", text::findings(found).trim_end()),
            MigrationReporter::Json => {
                let object =
                    json!({ "event": "stopped", "error": error.to_string(), "findings": json::findings(found) });
                print(&object);
            }
        }
    }
}

/// Prints a line. A failure is only reported on standard error, because it must not abort the migration halfway.
fn print(line: &dyn Display) {
    crate::pipe::print(&format!("{line}\n"));
}
