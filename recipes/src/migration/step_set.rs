//! [`Migration`], an ordered set of steps, and the status of each step.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use menagerie_core::client::Client;
use menagerie_core::wire::path;
use tokio::time::Instant;
use tracing::{Instrument, debug_span};

use super::apply::ZnodeMigrationRunner;
use super::records::AppliedZnodeMigrationSteps;
use super::step::ZnodeMigrationStep;
use crate::common::error::Error;
use crate::common::paths::{check_name, check_path};
use crate::session::ambient::{self, on_client};
use crate::wait_queue::builder::AcquireOptions;

/// The suffix that is appended to a set's name to form the name of its lock.
const LOCK_SUFFIX: &str = "-lock";

/// An ordered set of migration steps. See the [module documentation](crate::migration) for its guarantees.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](Migration::on) sets another one.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Migration;
/// let migration = Migration::at("/migrations", "shop").on(&client).step("1-shelf", |step| step.create("/shelf", ""));
/// let (first, second) = tokio::try_join!(migration.apply(), migration.apply())?; // as if two programs started at once
/// assert_eq!([first, second].concat(), ["1-shelf"]);
/// assert!(client.exists("/shelf").await?.is_some());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "a migration does nothing until `apply` is awaited"]
pub struct Migration {
    client: Option<Client>,
    path: String,
    set: String,
    steps: Vec<ZnodeMigrationStep>,
    timeout: Option<Duration>,
}

/// The status of one migration step.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Migration;
/// let first = Migration::at("/migrations", "shop").on(&client).step("1-shelf", |step| step.create("/shelf", ""));
/// first.apply().await?;
/// let both = first.step("2-till", |step| step.create("/till", "0"));
/// let status = both.status().await?;
/// assert!(status[0].applied.is_some() && status[1].applied.is_none());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ZnodeMigrationStepStatus {
    /// The step's name.
    pub name: String,
    /// The time at which the step was applied, by the server's clock, or `None` if it is pending.
    pub applied: Option<SystemTime>,
}

impl Migration {
    /// Creates an empty migration set named `set`, which records its applied steps under `path`.
    pub fn at(path: impl Into<String>, set: impl Into<String>) -> Self {
        Migration { client: None, path: path.into(), set: set.into(), steps: Vec::new(), timeout: None }
    }

    /// Appends a step to the set.
    ///
    /// Once a step has been applied anywhere, its name, position and operations must not change.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::Migration;
    /// let first = Migration::at("/migrations", "shop").on(&client)
    ///     .step("1-shelf", |step| step.create("/shelf", "books"));
    /// first.apply().await?;
    /// // Changing an applied step is an error. Add a new step instead.
    /// let changed = Migration::at("/migrations", "shop").on(&client)
    ///     .step("1-shelf", |step| step.create("/shelf", "shoes"));
    /// let error = changed.apply().await.expect_err("the step has changed");
    /// assert_eq!(error.to_string(), "shop: step 1-shelf has changed since it was applied");
    /// # Ok(()) });
    /// ```
    pub fn step(
        mut self,
        name: impl Into<String>,
        operations: impl FnOnce(ZnodeMigrationStep) -> ZnodeMigrationStep,
    ) -> Self {
        self.steps.push(operations(ZnodeMigrationStep::new(name.into())));
        self
    }

    on_client!(client);

    /// Sets one timeout for acquiring the lock and applying all steps.
    ///
    /// If it elapses, the migration fails with [`Error::Timeout`]. Steps that were already applied stay applied.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Applies the pending steps and returns their names.
    ///
    /// If another process is applying the same set, this method waits for it, and does not return the names of the
    /// steps that the other process applied. If no step is pending, it writes nothing.
    ///
    /// # Errors
    /// - [`Error::Migration`] if the steps do not match the records of the applied steps. No further step is
    ///   applied.
    /// - [`Error::StepRefused`] if the server rejects a step. That step has no effect, and the earlier ones stay
    ///   applied.
    /// - [`Error::Invalid`] if a set or step name is not a valid znode name, if the set name ends with `-lock`, or if
    ///   two steps have the same name.
    /// - [`Error::Path`] if a path is invalid.
    /// - [`Error::Timeout`] if the timeout elapses.
    /// - [`Error::Client`] if the server denies access to the records or the lock.
    /// - [`Error::Indeterminate`] if a step seems [too large](Error#oversized-writes) for the server.
    ///
    /// # Cancel safety
    /// Dropping the future releases the lock in the background. Steps that were already applied stay applied.
    pub async fn apply(&self) -> Result<Vec<String>, Error> {
        let span = debug_span!("migration.apply", path = self.path, set = self.set);
        self.run().instrument(span).await
    }

    /// Returns the status of each step, in order.
    ///
    /// # Errors
    /// The errors of [`Migration::apply`] that can be detected without writing.
    ///
    /// # Cancel safety
    /// This method is read-only and cancel safe.
    pub async fn status(&self) -> Result<Vec<ZnodeMigrationStepStatus>, Error> {
        self.validate()?;
        let client = ambient::select(self.client.clone(), &self.path).await?;
        let records = AppliedZnodeMigrationSteps::read(&client, &self.directory()).await?;
        records.verify(&self.set, &self.steps)?;
        let status = |step: &ZnodeMigrationStep| ZnodeMigrationStepStatus {
            name: step.name.clone(),
            applied: records.applied_at(step),
        };
        Ok(self.steps.iter().map(status).collect())
    }

    async fn run(&self) -> Result<Vec<String>, Error> {
        self.validate()?;
        let directory = self.directory();
        let mut lock = AcquireOptions::new(self.client.clone(), format!("{directory}{LOCK_SUFFIX}"), "migration");
        lock.timeout = self.timeout;
        let (started, wait, mut unreleased) = (Instant::now(), lock.wait_timeout(), None);
        let migrate = async {
            let client = ambient::select(self.client.clone(), &self.path).await?;
            lock.client = Some(client.clone());
            ZnodeMigrationRunner { client: &client, set: &self.set, directory: &directory, steps: &self.steps }
                .run(&lock, &mut unreleased)
                .await
        };
        let outcome = wait.apply(migrate).await;
        if let Some(held) = unreleased {
            // A failed or slow release does not affect the outcome. After the timeout it continues in the background.
            lock.timeout = self.timeout.map(|timeout| timeout.saturating_sub(started.elapsed()));
            let _released = lock.wait_timeout().apply(held.release()).await;
        }
        outcome
    }

    fn directory(&self) -> String {
        path::join(&self.path, &self.set)
    }

    /// Validates all names and paths before any request is sent.
    fn validate(&self) -> Result<(), Error> {
        check_name(&self.set)?;
        if self.set.ends_with(LOCK_SUFFIX) {
            return Err(Error::Invalid(format!(
                "invalid migration set name {:?}: the suffix \"-lock\" is reserved",
                self.set
            )));
        }
        let mut names = BTreeSet::new();
        for step in &self.steps {
            check_name(&step.name)?;
            step.paths().try_for_each(check_path)?;
            if !names.insert(&step.name) {
                return Err(Error::Invalid(format!("{}: duplicate step name {}", self.set, step.name)));
            }
        }
        Ok(())
    }
}
