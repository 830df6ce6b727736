//! Client-side validation of writes against per-path rules.
//!
//! ```
//! use menagerie_recipes::schema::{SchemaCreateModeConstraint, Schema};
//! # use menagerie_core::{client::Version, wire::CreateMode};
//! # menagerie_recipes::testing::doc_example(async |client| {
//! let schema = Schema::strict()
//!     .rule("/limits", |rule| rule.ephemeral(SchemaCreateModeConstraint::MustNot).deletable(false))?
//!     .rule("/limits/*", |rule| rule.data(|data| match std::str::from_utf8(data).map(str::parse::<u32>) {
//!         Ok(Ok(_)) => Ok(()),
//!         _ => Err("a limit must be a number".to_owned()),
//!     }))?;
//! let checked = schema.on(&client);
//! checked.create("/limits", "", CreateMode::Persistent).await?;
//! checked.create("/limits/users", "100", CreateMode::Persistent).await?;
//! let error = checked.set_data("/limits/users", "many", Version::Any).await.expect_err("not a number");
//! assert_eq!(error.to_string(), "/limits/users: a limit must be a number, by the rule for /limits/*");
//! # assert_eq!(client.get_data("/limits/users").await?.0, "100");
//! # Ok(()) });
//! ```
//!
//! This is the equivalent of Curator's `SchemaSet`, which has similar rules but matches paths with regular
//! expressions. A schema exists only in the client and stores nothing in znodes.
//!
//! # Guarantees
//!
//! A [`SchemaCheckedClient`] never sends a write that violates a rule, nor any part of a transaction that contains one.
//!
//! Writes by other clients, and writes that bypass the wrapper, are not validated. A schema catches programming errors;
//! use ACLs for access control.
//!
//! # Failure handling
//!
//! Each write is sent once, exactly as the underlying client would send it. A lost reply is returned as an error.
//!
//! # Fencing
//!
//! None: a rule examines only the write itself.
//!
//! # Cancel safety
//!
//! If the future of a write is dropped, the write may or may not be applied.

mod checked;
mod pattern;
mod rule;

use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::wire::CreateMode;

use crate::common::error::Error;

pub use checked::{SchemaCheckedClient, SchemaCheckedMulti};
pub use rule::{SchemaCreateModeConstraint, SchemaRule};

/// The rule name that errors report when a strict schema has no rule for a path.
const NO_RULE: &str = "all other paths";

/// An ordered list of rules, of which the first one that matches a path applies.
///
/// See the [module documentation](self) for its guarantees.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// use bytes::Bytes;
/// use menagerie_recipes::schema::{SchemaCreateModeConstraint, Schema};
/// let schema = Schema::strict().rule("/jobs/job-*", |rule| rule.sequential(SchemaCreateModeConstraint::Must))?;
/// let check = |path, mode| schema.check_create(path, &Bytes::new(), mode);
/// assert!(check("/jobs/job-", CreateMode::PersistentSequential).is_ok());
/// assert!(check("/jobs/job-1", CreateMode::Persistent).is_err());
/// assert!(check("/job", CreateMode::Persistent).is_err(), "no rule matches this path");
/// # Ok::<(), menagerie_recipes::Error>(())
/// ```
#[derive(Debug, Clone, Default)]
pub struct Schema {
    rules: Vec<SchemaRule>,
    is_strict: bool,
}

impl Schema {
    /// Creates an empty schema that allows all writes to paths that match no rule.
    pub fn new() -> Self {
        Schema::default()
    }

    /// Creates an empty schema that rejects all writes to paths that match no rule.
    pub fn strict() -> Self {
        Schema { is_strict: true, ..Schema::default() }
    }

    /// Appends a rule for the paths that match `pattern`.
    ///
    /// Each path segment of a pattern may contain one `*`, which matches any part of that segment, as in `/jobs/*` or
    /// `/jobs/job-*`. A final segment `**` matches all descendants. Only `/` and `/**` match the root znode.
    ///
    /// A sequential create is matched by its requested path, without the sequence number. Later writes and deletes are
    /// matched by the full path, so end the pattern with `*` to cover them too.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the pattern is malformed.
    pub fn rule(mut self, pattern: &str, rule: impl FnOnce(SchemaRule) -> SchemaRule) -> Result<Self, Error> {
        self.rules.push(rule(SchemaRule::new(pattern)?));
        Ok(self)
    }

    /// Wraps `client` so that writes that violate this schema are rejected.
    pub fn on(&self, client: &Client) -> SchemaCheckedClient {
        SchemaCheckedClient::new(client.clone(), Arc::new(self.clone()))
    }

    /// Checks whether the schema allows creating a znode with this path, data and mode.
    ///
    /// # Errors
    /// Returns [`Error::Schema`] if the write violates a rule.
    pub fn check_create(&self, path: &str, data: &Bytes, mode: CreateMode) -> Result<(), Error> {
        self.check(path, mode.is_sequential(), |rule| rule.check_create(data, mode))
    }

    /// Checks whether the schema allows setting the data of `path` to `data`.
    ///
    /// # Errors
    /// Returns [`Error::Schema`] if the write violates a rule.
    pub fn check_set_data(&self, path: &str, data: &Bytes) -> Result<(), Error> {
        self.check(path, false, |rule| rule.check_data(data))
    }

    /// Checks whether the schema allows deleting `path`.
    ///
    /// # Errors
    /// Returns [`Error::Schema`] if the write violates a rule.
    pub fn check_delete(&self, path: &str) -> Result<(), Error> {
        self.check(path, false, SchemaRule::check_delete)
    }

    fn check(
        &self,
        path: &str,
        is_sequential: bool,
        check: impl FnOnce(&SchemaRule) -> Result<(), String>,
    ) -> Result<(), Error> {
        let violation = |rule: &str, detail| Error::Schema { path: path.to_owned(), rule: rule.to_owned(), detail };
        let applies = |rule: &&SchemaRule| match path {
            "/" if is_sequential => rule.pattern.matches_unnamed_child_of_root(),
            "/" => rule.pattern.matches_root(),
            _ => rule.pattern.matches(path),
        };
        match self.rules.iter().find(applies) {
            Some(rule) => check(rule).map_err(|problem| violation(rule.pattern.as_str(), problem)),
            None if self.is_strict => Err(violation(NO_RULE, "writes are not allowed".to_owned())),
            None => Ok(()),
        }
    }
}
