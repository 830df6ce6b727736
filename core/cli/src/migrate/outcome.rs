//! The results of `--apply`: a member's state after a successful step, or the reason why the migration stopped.

use menagerie_core::wire::Zxid;
use serde_json::json;

use super::finding::MigrationFinding;
use super::interrupt::InterruptingSignal;

/// The reason why `--apply` stopped before finishing.
#[derive(Debug, thiserror::Error)]
pub(super) enum EnsembleMigrationError {
    /// The checks found at least one blocker.
    #[error("migration blocked; no further member was stopped")]
    Blocked(Vec<MigrationFinding>),
    /// A member on another host must be replaced first.
    #[error("server.{0}, on another host, must be replaced first: run this command there (or pass --any-order)")]
    OtherHostFirst(i64),
    /// A step failed.
    #[error("{description}\n{rollback}")]
    StepFailed {
        /// Description of the failure, with a hint for diagnosing it.
        description: String,
        /// The commands that roll the step back.
        rollback: String,
    },
    /// SIGINT or SIGTERM was received.
    #[error("{signal}: {description}")]
    Interrupted {
        signal: InterruptingSignal,
        /// The action that was in progress, and the commands that roll it back.
        description: String,
    },
}

/// The state of a member after it was successfully replaced.
pub(super) struct MemberStatusAfterMigration {
    pub(super) mode: String,
    pub(super) zxid: Zxid,
    pub(super) leader: i64,
    /// Number of zxids at which the member's tree could be compared with the leader's, or with another member's if it
    /// is the leader. `None` if either side does not answer `hash`.
    pub(super) compared_at: Option<usize>,
}

impl MemberStatusAfterMigration {
    pub(super) fn to_json(&self) -> serde_json::Value {
        json!({
            "mode": self.mode, "zxid": self.zxid.to_string(), "leader": self.leader, "comparedAt": self.compared_at,
        })
    }
}
