//! Applies the pending steps of a migration, in order and under a lock.

use menagerie_core::client::{Client, Error as ClientError, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, path};
use tracing::{debug, warn};

use super::records::{AppliedZnodeMigrationSteps, encode_record};
use super::step::ZnodeMigrationStep;
use crate::common::error::{Error, GuardLossReason};
use crate::common::request_size;
use crate::guard::held::HeldResource;
use crate::reliable_write::mark;
use crate::reliable_write::parents::{self, MissingParentPolicy};
use crate::reliable_write::protected::LockNaming;
use crate::wait_queue::builder::AcquireOptions;

/// Operation indexes in a step's multi: the lock check, the check of the previous step's record, the record creation,
/// then the step's own operations.
const LOCK_OP: usize = 0;
const PREVIOUS_RECORD_OP: usize = 1;
const RECORD_OP: usize = 2;
const FIRST_STEP_OP: usize = 3;

/// Applies the steps of one migration set. `directory` holds the records of the applied steps.
pub(super) struct ZnodeMigrationRunner<'a> {
    pub(super) client: &'a Client,
    pub(super) set: &'a str,
    pub(super) directory: &'a str,
    pub(super) steps: &'a [ZnodeMigrationStep],
}

impl ZnodeMigrationRunner<'_> {
    /// Applies the pending steps and returns their names. Leaves the lock, if it took one, in `unreleased`.
    pub(super) async fn run(
        &self,
        lock: &AcquireOptions,
        unreleased: &mut Option<HeldResource>,
    ) -> Result<Vec<String>, Error> {
        // A GUID that is appended to each step record that this call creates. If a reply and then the lock are lost, it
        // is the only way to find out whether this call or another process applied the step.
        let own_mark = mark::new();
        loop {
            // Common case: all steps are already applied. Return without taking the lock or writing anything.
            let (applied_count, applied) = self.read_progress(&own_mark).await?;
            if applied_count == self.steps.len() {
                return Ok(applied);
            }
            let held = lock.wait(LockNaming::default()).await?;
            match self.run_locked(&held, &own_mark).await {
                // Another process may have continued in the meantime. The records show which steps remain.
                Err(error @ (Error::Lost { .. } | Error::SessionExpired)) => {
                    debug!(set = self.set, %error, "migration lock lost; reacquiring");
                }
                outcome => {
                    *unreleased = Some(held);
                    return outcome;
                }
            }
        }
    }

    /// Returns the number of applied steps, and the names of the steps whose records have `own_mark`.
    async fn read_progress(&self, own_mark: &str) -> Result<(usize, Vec<String>), Error> {
        let records = AppliedZnodeMigrationSteps::read(self.client, self.directory).await?;
        let own_steps = self.steps.iter().filter(|step| records.has_mark(step, own_mark));
        let names = own_steps.map(|step| step.name.clone()).collect();
        Ok((records.verify(self.set, self.steps)?, names))
    }

    async fn run_locked(&self, held: &HeldResource, own_mark: &str) -> Result<Vec<String>, Error> {
        let (mut index, mut applied) = self.read_progress(own_mark).await?;
        while let Some(step) = self.steps.get(index) {
            if self.apply(held, index, own_mark).await? {
                debug!(set = self.set, step = step.name, "migration step applied");
                applied.push(step.name.clone());
                index += 1;
            } else {
                warn!(set = self.set, step = step.name, "previous migration record was deleted; rereading the records");
                (index, applied) = self.read_progress(own_mark).await?;
            }
        }
        Ok(applied)
    }

    /// Applies the step at `index`. Returns `false` if the previous step's record no longer exists.
    async fn apply(&self, held: &HeldResource, index: usize, own_mark: &str) -> Result<bool, Error> {
        let step = &self.steps[index];
        let data = mark::append(&encode_record(index, step), own_mark);
        let record_path = path::join(self.directory, &step.name);
        // The first step checks the lock twice, so that the operation indexes are the same for all steps.
        let previous = self.steps[..index].last().map(|previous| path::join(self.directory, &previous.name));
        let previous = previous.as_deref().unwrap_or(held.path());
        let mut may_have_applied = false;
        loop {
            let multi = held.client().multi().check(held.path(), Version::Any).check(previous, Version::Any);
            let multi = multi.create(&record_path, data.clone(), CreateMode::Persistent);
            let Err(error) = step.append_to(multi).commit().await else { return Ok(true) };
            match error.multi_failure() {
                // The lock is gone. The caller rereads the records, which show whether an earlier attempt was applied.
                Some((LOCK_OP, ErrorCode::NoNode)) => {
                    return Err(Error::lost(held.path(), GuardLossReason::NodeDeleted));
                }
                Some((PREVIOUS_RECORD_OP, ErrorCode::NoNode)) => return Ok(false),
                // Only the lock holder creates records, so an earlier attempt with a lost reply created this one.
                Some((RECORD_OP, ErrorCode::NodeExists)) if may_have_applied => return Ok(true),
                Some((operation, _)) if operation >= FIRST_STEP_OP => {
                    return Err(self.step_error(step, operation - FIRST_STEP_OP, error));
                }
                _ => {
                    request_size::check_retry(held.client(), &error).await?;
                    may_have_applied |= error.may_have_applied();
                    parents::prepare_create_retry(self.client, self.directory, MissingParentPolicy::Persistent, error)
                        .await?;
                }
            }
        }
    }

    fn step_error(&self, step: &ZnodeMigrationStep, operation: usize, source: ClientError) -> Error {
        let path = step.paths().nth(operation).unwrap_or_default().to_owned();
        Error::StepRefused { set: self.set.to_owned(), step: step.name.clone(), path, source }
    }
}
