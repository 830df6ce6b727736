//! The severity of a migration finding.

/// The severity of a migration finding. The most severe variant sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FindingSeverity {
    /// Must be fixed before any member is migrated.
    Blocker,
    /// The migration can proceed, but the operator should review a risk, such as a lost feature, a skipped check, high
    /// load or an untested version.
    Warning,
    /// For information only.
    Note,
}
