//! Client-side validation of znode paths and names.

use menagerie_core::client::Client;
use menagerie_core::wire::path;
use uuid::Uuid;

use super::error::Error;

/// The maximum length in bytes of an idempotency key, which becomes part of a task's znode name.
pub(crate) const MAX_KEY_BYTES: usize = 256;

/// The name prefix of receipts, the short-lived znodes that make a write exactly-once.
pub(crate) const RECEIPT_PREFIX: &str = "_r_";

/// Checks that `path` is a valid znode path, so that an invalid one fails before any request is sent.
pub(crate) fn check_path(path: &str) -> Result<(), Error> {
    path::validate(path).map_err(|source| Error::Path { path: path.to_owned(), source })
}

/// Checks that `name` is valid as a single path component.
pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    if name.is_empty() || name.contains('/') || path::validate(&path::join("/", name)).is_err() {
        return Err(Error::Invalid(format!("invalid znode name {name:?}")));
    }
    Ok(())
}

/// Returns `true` if `znode_path` is the path or the name of a receipt.
pub(crate) fn is_receipt(znode_path: &str) -> bool {
    path::name(znode_path).strip_prefix(RECEIPT_PREFIX).is_some_and(|guid| Uuid::try_parse(guid).is_ok())
}

/// Returns `true` if the child `name` of `directory` is the server's own `/zookeeper`. A recipe that lists the root
/// must not mistake it for one of its own znodes.
pub(crate) fn is_system_znode(client: &Client, directory: &str, name: &str) -> bool {
    name == "zookeeper" && client.complete_path(directory) == "/"
}
