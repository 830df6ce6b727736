//! The error type that handlers return.

use std::any::Any;
use std::error::Error;
use std::fmt::Display;

/// The error of a handler. A queue consumer or worker retries the job while it has attempts left, unless the error is
/// [permanent](HandlerError::permanent). A schedule does not retry a failed run.
///
/// The `?` operator converts any value that implements [`Display`], including `Box<dyn Error>` and `anyhow::Error`.
/// For this reason `HandlerError` itself implements neither `Display` nor `Error`.
///
/// The message includes the sources of a boxed error or an `anyhow::Error`. To include the sources of another error,
/// use [`HandlerError::with_sources`].
///
/// ```
/// use menagerie_recipes::HandlerError;
/// fn square(text: &str) -> Result<i64, HandlerError> {
///     let number: i64 = text.parse().map_err(HandlerError::permanent)?;
///     Ok(number.checked_mul(number).ok_or("too large")?)
/// }
/// let error = square("x").expect_err("not a number");
/// assert_eq!((error.message(), error.is_permanent()), ("invalid digit found in string", true));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandlerError {
    message: String,
    is_permanent: bool,
}

impl HandlerError {
    /// Creates an error that a retry cannot fix. The job goes to the dead letters without further attempts.
    pub fn permanent(error: impl Into<HandlerError>) -> Self {
        HandlerError { is_permanent: true, ..error.into() }
    }

    /// Creates a retryable error whose message includes the chain of sources of `error`.
    pub fn with_sources(error: impl Error) -> Self {
        let mut message = error.to_string();
        let mut next = error.source();
        while let Some(source) = next {
            let source_message = source.to_string();
            // Some errors already include their source in their own message.
            if !message.ends_with(&source_message) {
                message.push_str(": ");
                message.push_str(&source_message);
            }
            next = source.source();
        }
        HandlerError { message, is_permanent: false }
    }

    /// Returns the error message.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns `true` if the job must not be retried.
    pub fn is_permanent(&self) -> bool {
        self.is_permanent
    }
}

// `Display` is the only bound that ordinary errors, both kinds of boxed error and `anyhow::Error` all satisfy.
impl<E: Display + 'static> From<E> for HandlerError {
    fn from(error: E) -> Self {
        let any: &dyn Any = &error;
        if let Some(boxed) = any.downcast_ref::<Box<dyn Error + Send + Sync>>() {
            HandlerError::with_sources(&**boxed)
        } else if let Some(boxed) = any.downcast_ref::<Box<dyn Error>>() {
            HandlerError::with_sources(&**boxed)
        } else {
            // The alternate format makes `anyhow` and `eyre` print their sources.
            HandlerError { message: format!("{error:#}"), is_permanent: false }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot resize")]
    struct TestHandlerError(#[source] std::fmt::Error);

    #[test]
    fn boxed_and_anyhow_errors_keep_their_sources() {
        let error = || TestHandlerError(std::fmt::Error);
        let converted = [
            HandlerError::from(Box::<dyn Error>::from(error())),
            HandlerError::from(Box::<dyn Error + Send + Sync>::from(error())),
            HandlerError::from(anyhow::Error::from(error())),
            HandlerError::with_sources(error()),
        ];
        for error in converted {
            assert_eq!(error.message(), format!("cannot resize: {}", std::fmt::Error));
            assert!(!error.is_permanent() && HandlerError::permanent(error).is_permanent());
        }
    }
}
