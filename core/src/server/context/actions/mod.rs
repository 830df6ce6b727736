//! Operator actions, shared by the client port, the HTTP commands and the console.

pub(crate) mod limits;
mod perform;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tokio::sync::{Mutex, oneshot};

use super::ServerContext;
use crate::server::telemetry::audit::{AuditOutcome, AuditRecord};
use crate::state::auth;
use crate::wire::proto::OperatorAction;
use crate::wire::{ErrorCode, Id};
use limits::IdentityRateLimitTable;

/// The state that a server keeps for operator actions.
#[derive(Debug, Default)]
pub(crate) struct ServerOperatorActionState {
    pub(crate) limits: IdentityRateLimitTable,
    /// The number of actions passed to the replica, from which each gets its connection id.
    submitted: AtomicU64,
    /// Held while a requested snapshot is written.
    snapshot_lock: Mutex<()>,
}

/// The client that requests an action, as recorded in the audit log.
#[derive(Debug, Clone)]
pub(crate) struct OperatorActionCaller {
    pub(crate) ids: Vec<Id>,
    pub(crate) ip: IpAddr,
    /// The caller's session id, or 0 for an HTTP request.
    pub(crate) session: i64,
}

/// The reason why an action was refused or failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct OperatorActionError {
    /// The error code, for example `NOAUTH` if the caller is not the super user, `BADARGUMENTS` if the action cannot
    /// apply to its target, or `OPERATIONTIMEOUT` if the outcome is unknown.
    pub(crate) code: ErrorCode,
    /// The cause and the next step, for the operator.
    pub(crate) message: String,
}

impl OperatorActionError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        OperatorActionError { code, message: message.into() }
    }

    fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::BadArguments, message)
    }

    pub(crate) fn stopping() -> Self {
        Self::new(ErrorCode::OperationTimeout, "This server is stopping. Check the outcome on another member.")
    }
}

/// Checks that `caller` is the super user, performs `action`, and writes the outcome to the audit log. Returns a
/// sentence that describes the result.
///
/// # Cancel safety
/// The action runs in a task of its own, so it completes and is audited even if the future is dropped.
#[cfg(feature = "admin")]
pub(crate) async fn run(
    context: &Arc<ServerContext>,
    caller: OperatorActionCaller,
    action: OperatorAction,
) -> Result<String, OperatorActionError> {
    start(context, caller, action).await.unwrap_or_else(|_| Err(OperatorActionError::stopping()))
}

/// Spawns a task that performs `action` if `caller` is the super user, and audits the outcome. The receiver gets the
/// result, which is `NOAUTH` for any other caller.
pub(crate) fn start(
    context: &Arc<ServerContext>,
    caller: OperatorActionCaller,
    action: OperatorAction,
) -> oneshot::Receiver<Result<String, OperatorActionError>> {
    let ((done, result), shared) = (oneshot::channel(), Arc::clone(context));
    context.spawn_client(async move {
        let result = if caller.ids.iter().any(|id| id.scheme == "super") {
            let result = shared.stop.run_until_cancelled(Box::pin(perform::perform(&shared, &caller, &action))).await;
            result.unwrap_or_else(|| Err(OperatorActionError::stopping()))
        } else {
            Err(not_authorized(&shared))
        };
        audit(&shared, caller, &action, &result);
        // Sending fails only if the caller has disconnected.
        let _ = done.send(result);
    });
    result
}

/// Returns the rate limits in this member's tree, sorted by identity.
#[cfg(feature = "admin")]
pub(crate) fn rate_limits(context: &ServerContext) -> Vec<crate::wire::proto::IdentityRateLimit> {
    crate::replica::rate_limits::stored(&context.shared.tree())
}

fn not_authorized(context: &ServerContext) -> OperatorActionError {
    let message = if context.has_super_user() {
        "Only the super user may do this. Log in as the super user, and check the password."
    } else {
        "Only the super user may do this, and this server has none. Set DigestAuthenticationProvider.superDigest, \
         superUser (for SASL) or X509AuthenticationProvider.superUser in zoo.cfg, and restart the server."
    };
    OperatorActionError::new(ErrorCode::NoAuth, message)
}

fn audit(
    context: &ServerContext,
    caller: OperatorActionCaller,
    action: &OperatorAction,
    result: &Result<String, OperatorActionError>,
) {
    // A malformed identity is omitted, because it may contain a password.
    let valid = limits::parse_identity;
    let (operation, arguments) = match action {
        OperatorAction::EndSession { session } => ("endSession", Some(format!("0x{session:x}"))),
        OperatorAction::MoveLeader { to } => ("moveLeader", to.map(|to| to.to_string())),
        OperatorAction::TakeSnapshot => ("takeSnapshot", None),
        OperatorAction::SetRateLimit { identity, per_second } => {
            ("setRateLimit", valid(identity).map(|identity| format!("{identity} {per_second}")))
        }
        OperatorAction::RemoveRateLimit { identity } => ("removeRateLimit", valid(identity)),
        OperatorAction::ListRateLimits => ("listRateLimits", None),
    };
    let outcome = match result {
        Ok(_) => AuditOutcome::Success,
        Err(OperatorActionError { code: ErrorCode::OperationTimeout, .. }) => AuditOutcome::Invoked,
        Err(error) => AuditOutcome::Failure(error.code),
    };
    if result.is_ok() && *action != OperatorAction::ListRateLimits {
        tracing::info!(operation, arguments, remote = %caller.ip, "operator action performed");
    }
    let OperatorActionCaller { mut ids, ip, session } = caller;
    if ids.iter().all(|id| id.scheme != "super") {
        // A `digest` login with the super user's name and a wrong password succeeds as an unprivileged identity. Omit
        // it, or the audit log would attribute the action to the super user.
        ids.retain(|id| !auth::is_wrong_super_password(&context.auth, std::slice::from_ref(id)));
    }
    let record = || AuditRecord::for_client(session, &ids, ip, operation, outcome).arguments(arguments.as_deref());
    context.audit.log(record);
}
