//! Errors in the TLS configuration.

use std::io;
use std::path::PathBuf;

/// An error in the TLS settings or in a file that they refer to. The message is written for the operator.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsConfigError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", file.display())]
    Read {
        /// The path of the file.
        file: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A file has invalid contents.
    #[error("{origin}: {reason}")]
    Content {
        /// The file, with a line number where one applies.
        origin: String,
        /// A description of the problem and its remedy.
        reason: String,
    },
    /// A setting is missing or has an unsupported value.
    #[error("{0}")]
    Setting(String),
    /// The program was built without the `tls` feature.
    #[error("this program was built without TLS: build it with the feature `tls`")]
    NotBuilt,
}
