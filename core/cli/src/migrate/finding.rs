//! The result of one migration check, and its severity.

/// A blocker, warning or note produced by the migration checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MigrationFinding {
    pub(super) severity: MigrationFindingSeverity,
    /// The id of the affected member, or `None` if the finding is not specific to one.
    pub(super) member: Option<i64>,
    /// Description of the problem.
    pub(super) description: String,
    /// The action that the operator should take.
    pub(super) remedy: String,
}

impl MigrationFinding {
    /// Creates a finding that must be fixed before any member is migrated.
    pub(super) fn blocker(member: Option<i64>, description: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            severity: MigrationFindingSeverity::Blocker,
            member,
            description: description.into(),
            remedy: remedy.into(),
        }
    }

    /// Creates a finding that the operator should review.
    pub(super) fn warning(member: Option<i64>, description: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { severity: MigrationFindingSeverity::Warning, ..Self::blocker(member, description, remedy) }
    }
}

/// The severity of a migration finding. The most severe variant sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MigrationFindingSeverity {
    /// Must be fixed before any member is migrated.
    Blocker,
    /// The migration can proceed, but the operator should review a risk, such as a lost feature, a skipped check, high
    /// load or an untested version.
    Warning,
    /// For information only.
    Note,
}
