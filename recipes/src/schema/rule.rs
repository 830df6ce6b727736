//! The constraints that a schema rule places on writes.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::wire::CreateMode;

use super::pattern::SchemaPathPattern;
use crate::common::codec::Codec;
use crate::common::error::Error;

/// Whether a new znode must, may or must not have a property, such as being ephemeral.
///
/// ```
/// # use bytes::Bytes;
/// # use menagerie_core::wire::CreateMode;
/// use menagerie_recipes::schema::{SchemaCreateModeConstraint, Schema};
/// let schema = Schema::new()
///     .rule("/workers/*", |rule| {
///         rule.ephemeral(SchemaCreateModeConstraint::Must).sequential(SchemaCreateModeConstraint::MustNot)
///     })?;
/// let create = |mode| schema.check_create("/workers/host-7", &Bytes::new(), mode);
/// assert!(create(CreateMode::Ephemeral).is_ok());
/// assert!(create(CreateMode::Persistent).is_err(), "the znode must be ephemeral");
/// assert!(create(CreateMode::EphemeralSequential).is_err(), "the znode must not be sequential");
/// # Ok::<(), menagerie_recipes::Error>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum SchemaCreateModeConstraint {
    /// A new znode must have the property, such as being ephemeral.
    Must,
    /// A new znode may have the property, such as being ephemeral.
    #[default]
    May,
    /// A new znode must not have the property, such as being ephemeral.
    MustNot,
}

/// The constraints on writes to the paths that match one pattern. A new rule allows everything.
///
/// ```
/// use menagerie_recipes::{codec::JsonCodec, schema::{SchemaRule, Schema}};
/// fn number(rule: SchemaRule) -> SchemaRule {
///     rule.decodes::<u32>(JsonCodec).deletable(false)
/// }
/// let schema = Schema::new().rule("/limits/*", number)?.rule("/prices/*", number)?;
/// assert!(schema.check_set_data("/prices/tea", &"cheap".into()).is_err());
/// assert!(schema.check_delete("/limits/users").is_err());
/// # Ok::<(), menagerie_recipes::Error>(())
/// ```
#[derive(Clone)]
#[must_use = "return the rule from the closure, or its settings are lost"]
pub struct SchemaRule {
    pub(super) pattern: SchemaPathPattern,
    ephemeral: SchemaCreateModeConstraint,
    sequential: SchemaCreateModeConstraint,
    is_deletable: bool,
    validator: Option<SchemaDataValidator>,
}

type SchemaDataValidator = Arc<dyn Fn(&Bytes) -> Result<(), String> + Send + Sync>;

impl SchemaRule {
    pub(super) fn new(pattern: &str) -> Result<Self, Error> {
        let pattern = SchemaPathPattern::parse(pattern)?;
        let (ephemeral, sequential) = (SchemaCreateModeConstraint::May, SchemaCreateModeConstraint::May);
        Ok(SchemaRule { pattern, ephemeral, sequential, is_deletable: true, validator: None })
    }

    /// Sets whether new znodes must, may or must not be ephemeral.
    pub fn ephemeral(mut self, allowed: SchemaCreateModeConstraint) -> Self {
        self.ephemeral = allowed;
        self
    }

    /// Sets whether new znodes must, may or must not be sequential.
    pub fn sequential(mut self, allowed: SchemaCreateModeConstraint) -> Self {
        self.sequential = allowed;
        self
    }

    /// Sets whether znodes may be deleted.
    pub fn deletable(mut self, is_deletable: bool) -> Self {
        self.is_deletable = is_deletable;
        self
    }

    /// Sets a validator for the data of each write. The validator rejects a write by returning an error message. A rule
    /// has one validator, so this replaces any earlier one, including that of `decodes`.
    pub fn data(mut self, validator: impl Fn(&Bytes) -> Result<(), String> + Send + Sync + 'static) -> Self {
        self.validator = Some(Arc::new(validator));
        self
    }

    /// Requires the data of each write to decode as a `T` with `codec`. Replaces any earlier validator of this rule.
    ///
    /// ```
    /// use bytes::Bytes;
    /// use menagerie_recipes::{codec::JsonCodec, schema::Schema};
    /// let schema = Schema::new().rule("/limits/*", |rule| rule.decodes::<u32>(JsonCodec))?;
    /// assert!(schema.check_set_data("/limits/users", &Bytes::from("100")).is_ok());
    /// assert!(schema.check_set_data("/limits/users", &Bytes::from("many")).is_err());
    /// # Ok::<(), menagerie_recipes::Error>(())
    /// ```
    pub fn decodes<T>(self, codec: impl Codec<T> + Send + Sync + 'static) -> Self {
        self.data(move |data| codec.decode(data).map(drop).map_err(|error| error.to_string()))
    }

    pub(super) fn check_create(&self, data: &Bytes, mode: CreateMode) -> Result<(), String> {
        self.ephemeral.check(mode.is_ephemeral(), "ephemeral")?;
        self.sequential.check(mode.is_sequential(), "sequential")?;
        self.check_data(data)
    }

    pub(super) fn check_data(&self, data: &Bytes) -> Result<(), String> {
        self.validator.as_ref().map_or(Ok(()), |validator| validator(data))
    }

    pub(super) fn check_delete(&self) -> Result<(), String> {
        if self.is_deletable { Ok(()) } else { Err("it must not be deleted".to_owned()) }
    }
}

impl SchemaCreateModeConstraint {
    fn check(self, has_property: bool, property: &str) -> Result<(), String> {
        match self {
            SchemaCreateModeConstraint::Must if !has_property => Err(format!("it must be {property}")),
            SchemaCreateModeConstraint::MustNot if has_property => Err(format!("it must not be {property}")),
            _ => Ok(()),
        }
    }
}

impl fmt::Debug for SchemaRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SchemaRule").field("pattern", &self.pattern.as_str()).finish_non_exhaustive()
    }
}
