//! Separates errors that the injected faults explain from invariant violations.

use std::fmt;

use menagerie_core::client;
use menagerie_recipes::Error;

/// The reason why a scenario step ended early.
#[derive(Debug)]
pub enum ScenarioStepError {
    /// A call failed because of a fault or a timeout, and reported that it had no effect.
    Aborted(String),
    /// A call was cancelled, timed out or lost its reply, and may have taken effect.
    Unknown(String),
    /// An invariant does not hold, or a call returned an error that no fault explains.
    Violation(String),
}

/// The result of a scenario step.
pub type ScenarioStepResult<T = ()> = Result<T, ScenarioStepError>;

impl From<Error> for ScenarioStepError {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        match error {
            Error::SessionExpired
            | Error::Lost { .. }
            | Error::Timeout { .. }
            | Error::TaskNotFound { .. }
            | Error::DeadLetterNotFound { .. } => ScenarioStepError::Aborted(text),
            Error::Client(error) if error.is_retryable() || error.is_session_expired() || error.is_timeout() => {
                ScenarioStepError::Aborted(text)
            }
            Error::Indeterminate { .. } if error.is_session_over() => ScenarioStepError::Unknown(text),
            _ => ScenarioStepError::Violation(text),
        }
    }
}

impl From<client::Error> for ScenarioStepError {
    fn from(error: client::Error) -> Self {
        Error::from(error).into()
    }
}

impl fmt::Display for ScenarioStepError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ScenarioStepError::Aborted(text) | ScenarioStepError::Unknown(text) | ScenarioStepError::Violation(text)) =
            self;
        f.write_str(text)
    }
}

/// Turns a failure that faults explain into `None`, so that only a violation remains an error.
pub fn tolerate<T>(result: Result<T, impl Into<ScenarioStepError>>) -> ScenarioStepResult<Option<T>> {
    match result.map_err(Into::into) {
        Ok(value) => Ok(Some(value)),
        Err(ScenarioStepError::Aborted(_) | ScenarioStepError::Unknown(_)) => Ok(None),
        Err(violation) => Err(violation),
    }
}

/// Turns every error into a violation, for calls that must succeed despite faults.
pub fn require<T>(result: Result<T, impl fmt::Display>) -> ScenarioStepResult<T> {
    result.map_err(|error| ScenarioStepError::Violation(error.to_string()))
}

/// Turns every error except a timeout into a violation; see [`require`]. For calls such as an update or a removal,
/// which may time out during a long outage and still take effect.
pub fn require_unless_timed_out<T>(result: Result<T, Error>) -> ScenarioStepResult<T> {
    match result {
        Err(error) if error.is_timeout() => Err(ScenarioStepError::Unknown(error.to_string())),
        result => require(result),
    }
}

/// Returns a violation with the formatted message from the enclosing function, unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err($crate::scenarios::failure::ScenarioStepError::Violation(format!($($message)+)));
        }
    };
}
pub(crate) use ensure;
