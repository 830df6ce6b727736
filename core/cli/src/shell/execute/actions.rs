//! Runs an operator action and prints the server's answer.

use menagerie_core::wire::ErrorCode;
use menagerie_core::wire::proto::{IdentityRateLimit, OperatorAction, OperatorActionResponse};
use serde_json::json;

use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult};
use crate::shell::error::ShellError;
use crate::shell::output::{ShellOutputWriter, write_json};

impl ShellCommandRunner<'_> {
    pub(super) async fn action(&self, action: &OperatorAction, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let Some(OperatorActionResponse { err, message, limits }) = self.client.operator_action(action).await? else {
            let message = "this server has no operator actions: connect to a member that runs Menagerie";
            return Err(ShellExecutionError::Refused(message.to_owned()));
        };
        if err != 0 {
            return Err(action_error(ErrorCode::from_i32(err), message));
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

fn action_error(code: ErrorCode, message: String) -> ShellExecutionError {
    match code {
        // The action may still take effect, so the exit code must not say that it was rejected.
        ErrorCode::OperationTimeout => ShellError::no_connection(message).into(),
        ErrorCode::NoAuth => {
            ShellExecutionError::Refused(message + "\n  hint: `help addauth` lists the ways to log in")
        }
        _ => ShellExecutionError::Refused(message),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Regression test: the exit code was 1, which means that the action was rejected.
    #[test]
    fn action_with_an_unknown_outcome_exits_with_3() {
        let error = action_error(ErrorCode::OperationTimeout, String::new());
        assert_matches!(error, ShellExecutionError::Other(error) if error.exit_code() == 3);
    }
}
