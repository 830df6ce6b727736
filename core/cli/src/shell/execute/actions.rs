//! Runs an operator action and prints the server's answer.

use menagerie_core::wire::ErrorCode;
use menagerie_core::wire::proto::{IdentityRateLimit, OperatorAction, OperatorActionResponse};
use serde_json::json;

use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult};
use crate::shell::output::{ShellOutputWriter, write_json};

impl ShellCommandRunner<'_> {
    pub(super) async fn action(&self, action: &OperatorAction, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let Some(OperatorActionResponse { err, message, limits }) = self.client.operator_action(action).await? else {
            let message = "this server has no operator actions: connect to a member that runs Menagerie";
            return Err(ShellExecutionError::Refused(message.to_owned()));
        };
        if err != 0 {
            let is_denied = err == ErrorCode::NoAuth.code();
            let hint = if is_denied { "\n  hint: `help addauth` lists the ways to log in" } else { "" };
            return Err(ShellExecutionError::Refused(message + hint));
        }
        match (*action == OperatorAction::ListRateLimits, self.format.json) {
            (false, false) => writeln!(out, "{message}")?,
            (false, true) => write_json(out, &json!({ "message": message }))?,
            (true, false) if limits.is_empty() => writeln!(out, "There are no rate limits.")?,
            (true, _) => {}
        }
        for IdentityRateLimit { identity, per_second } in limits {
            if self.format.json {
                write_json(out, &json!({ "identity": identity, "perSecond": per_second }))?;
            } else {
                writeln!(out, "{identity} {per_second}/s")?;
            }
        }
        Ok(())
    }
}
