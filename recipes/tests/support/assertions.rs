//! Assertions on the outcomes of recipe calls.

use std::fmt::Debug;

use menagerie_core::wire::ErrorCode;
use menagerie_recipes::{Error, GuardLossReason};

/// Asserts that a call failed with the client error `code`.
#[track_caller]
pub(crate) fn assert_client_error<T: Debug>(outcome: Result<T, Error>, code: ErrorCode) {
    match outcome {
        Err(Error::Client(error)) => assert_eq!(error.code(), Some(code), "{error}"),
        other => panic!("expected {code:?}, not {other:?}"),
    }
}

/// Asserts that a call failed because its guard was lost for `reason`.
#[track_caller]
pub(crate) fn assert_loss<T: Debug>(outcome: Result<T, Error>, reason: GuardLossReason) {
    match outcome {
        Err(Error::Lost { loss, .. }) => assert_eq!(loss, reason),
        other => panic!("expected a loss with {reason:?}, not {other:?}"),
    }
}
