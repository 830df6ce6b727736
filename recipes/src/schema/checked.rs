//! A client wrapper that validates writes against a schema before sending them.

use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::{Client, CreateOptions, CreatedNode, MultiBuilder, MultiOpOutcome, Version};
use menagerie_core::wire::Stat;

use super::Schema;
use crate::common::error::Error;

/// A client wrapper that rejects writes that violate a [`Schema`], created by [`Schema::on`].
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::schema::Schema;
/// let checked = Schema::new().rule("/limits", |rule| rule.deletable(false))?.on(&client);
/// checked.create("/limits", "", CreateMode::Persistent).await?;
/// assert!(checked.delete("/limits", -1).await.is_err());
/// checked.client().delete("/limits", -1).await?; // bypasses the schema
/// assert!(client.exists("/limits").await?.is_none());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct SchemaCheckedClient {
    client: Client,
    schema: Arc<Schema>,
}

impl SchemaCheckedClient {
    pub(super) fn new(client: Client, schema: Arc<Schema>) -> Self {
        SchemaCheckedClient { client, schema }
    }

    /// Returns the underlying client, for all other operations. Its writes are not validated.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Validates the write and then calls [`Client::create`].
    ///
    /// # Errors
    /// - [`Error::Schema`] if the write violates a rule. Nothing is sent.
    /// - [`Error::Client`] if the request fails.
    ///
    /// # Cancel safety
    /// If the future is dropped, the write may or may not be applied.
    pub async fn create(
        &self,
        path: &str,
        data: impl Into<Bytes>,
        options: impl Into<CreateOptions>,
    ) -> Result<CreatedNode, Error> {
        let (data, options) = (data.into(), options.into());
        self.schema.check_create(path, &data, options.kind())?;
        Ok(self.client.create(path, data, options).await?)
    }

    /// Validates the write and then calls [`Client::set_data`].
    ///
    /// # Errors
    /// Same as [`SchemaCheckedClient::create`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the write may or may not be applied.
    pub async fn set_data(
        &self,
        path: &str,
        data: impl Into<Bytes>,
        version: impl Into<Version>,
    ) -> Result<Stat, Error> {
        let data = data.into();
        self.schema.check_set_data(path, &data)?;
        Ok(self.client.set_data(path, data, version).await?)
    }

    /// Validates the write and then calls [`Client::delete`].
    ///
    /// # Errors
    /// Same as [`SchemaCheckedClient::create`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the write may or may not be applied.
    pub async fn delete(&self, path: &str, version: impl Into<Version>) -> Result<(), Error> {
        self.schema.check_delete(path)?;
        Ok(self.client.delete(path, version).await?)
    }

    /// Starts a transaction, like [`Client::multi`]. If any of its writes violates a rule, nothing is sent.
    pub fn multi(&self) -> SchemaCheckedMulti {
        SchemaCheckedMulti { multi: Ok(self.client.multi()), schema: Arc::clone(&self.schema) }
    }
}

/// A transaction whose writes are validated against a schema, created by [`SchemaCheckedClient::multi`].
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_core::wire::CreateMode;
/// use menagerie_recipes::schema::{SchemaCreateModeConstraint, Schema};
/// let schema = Schema::new().rule("/jobs/*", |rule| rule.ephemeral(SchemaCreateModeConstraint::MustNot))?;
/// let checked = schema.on(&client);
/// let multi = checked.multi()
///     .create("/jobs", "", CreateMode::Persistent)
///     .create("/jobs/one", "", CreateMode::Ephemeral);
/// let error = multi.commit().await.expect_err("the second create violates a rule");
/// assert_eq!(error.to_string(), "/jobs/one: it must not be ephemeral, by the rule for /jobs/*");
/// assert!(client.exists("/jobs").await?.is_none());
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "nothing is sent until `commit` is awaited"]
pub struct SchemaCheckedMulti {
    /// The multi built so far, or the first violation.
    multi: Result<MultiBuilder, Error>,
    schema: Arc<Schema>,
}

impl SchemaCheckedMulti {
    /// Adds a version check, like [`MultiBuilder::check`].
    pub fn check(self, path: &str, version: impl Into<Version>) -> Self {
        self.add(|_| Ok(()), |multi| multi.check(path, version))
    }

    /// Validates and adds a create, like [`MultiBuilder::create`].
    pub fn create(self, path: &str, data: impl Into<Bytes>, options: impl Into<CreateOptions>) -> Self {
        let (data, options) = (data.into(), options.into());
        let check = |schema: &Schema| schema.check_create(path, &data, options.kind());
        self.add(check, |multi| multi.create(path, data.clone(), options.clone()))
    }

    /// Validates and adds a create that requests the znode's `Stat`, like [`MultiBuilder::create_with_stat`].
    pub fn create_with_stat(self, path: &str, data: impl Into<Bytes>, options: impl Into<CreateOptions>) -> Self {
        let (data, options) = (data.into(), options.into());
        let check = |schema: &Schema| schema.check_create(path, &data, options.kind());
        self.add(check, |multi| multi.create_with_stat(path, data.clone(), options.clone()))
    }

    /// Validates and adds a data update, like [`MultiBuilder::set_data`].
    pub fn set_data(self, path: &str, data: impl Into<Bytes>, version: impl Into<Version>) -> Self {
        let data = data.into();
        self.add(|schema| schema.check_set_data(path, &data), |multi| multi.set_data(path, data.clone(), version))
    }

    /// Validates and adds a delete, like [`MultiBuilder::delete`].
    pub fn delete(self, path: &str, version: impl Into<Version>) -> Self {
        self.add(|schema| schema.check_delete(path), |multi| multi.delete(path, version))
    }

    /// Sends the transaction, like [`MultiBuilder::commit`].
    ///
    /// # Errors
    /// - [`Error::Schema`] for the first write that violates a rule. Nothing is sent.
    /// - [`Error::Client`] if the request fails.
    ///
    /// # Cancel safety
    /// If the future is dropped, the transaction may or may not be applied.
    pub async fn commit(self) -> Result<Vec<MultiOpOutcome>, Error> {
        Ok(self.multi?.commit().await?)
    }

    fn add(
        mut self,
        check: impl FnOnce(&Schema) -> Result<(), Error>,
        write: impl FnOnce(MultiBuilder) -> MultiBuilder,
    ) -> Self {
        self.multi = self.multi.and_then(|multi| check(&self.schema).map(|()| write(multi)));
        self
    }
}
