//! The severity of a migration finding.

/// The severity of a migration finding. The most severe variant sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// Must be fixed before any member is migrated.
    Blocker,
    /// The migration can proceed, but a feature is lost or a check is skipped.
    Warning,
    /// For information only.
    Note,
}
