//! The records of applied migration steps, and their validation against a set of steps.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::wire::{Stat, path};

use super::step::ZnodeMigrationStep;
use crate::common::error::Error;
use crate::common::pipeline::PipelinedReads;
use crate::common::retry::{children_or_empty, optional, until_answered};
use crate::common::server_clock::created_at;
use crate::reliable_write::mark;

/// The records of one migration set, keyed by step name.
pub(super) struct AppliedZnodeMigrationSteps {
    by_name: BTreeMap<String, (Bytes, Stat)>,
}

impl AppliedZnodeMigrationSteps {
    /// Reads the records after a `sync`, so the result includes every step applied before this call.
    pub(super) async fn read(client: &Client, directory: &str) -> Result<Self, Error> {
        until_answered(|| client.sync(directory)).await?;
        let names = children_or_empty(client, directory).await?;
        let read_record = |name: &String| client.get_data(&path::join(directory, name));
        let mut reads = PipelinedReads::send(names, read_record);
        let mut by_name = BTreeMap::new();
        while let Some((name, result)) = reads.next(read_record).await {
            by_name.extend(optional(result)?.map(|record| (name, record)));
        }
        Ok(AppliedZnodeMigrationSteps { by_name })
    }

    /// Returns the time at which `step` was applied, by the server's clock.
    pub(super) fn applied_at(&self, step: &ZnodeMigrationStep) -> Option<SystemTime> {
        self.by_name.get(&step.name).map(|(_, stat)| created_at(stat))
    }

    /// Returns `true` if the record of `step` exists and ends with `own_mark`.
    pub(super) fn has_mark(&self, step: &ZnodeMigrationStep, own_mark: &str) -> bool {
        self.by_name.get(&step.name).is_some_and(|(data, _)| mark::has_mark(data, own_mark))
    }

    /// Checks that the records match a prefix of `steps` and returns the length of that prefix.
    ///
    /// # Errors
    /// Returns [`Error::Migration`] if they do not match.
    pub(super) fn verify(&self, set: &str, steps: &[ZnodeMigrationStep]) -> Result<usize, Error> {
        let mismatch =
            |step: &str, detail| Err(Error::Migration { set: set.to_owned(), step: step.to_owned(), detail });
        if let Some(unknown) = self.by_name.keys().find(|name| !steps.iter().any(|step| step.name == **name)) {
            return mismatch(unknown, "was applied but is unknown to this program");
        }
        let mut missing = None;
        for (index, step) in steps.iter().enumerate() {
            match (self.by_name.get(&step.name), missing) {
                (None, _) => missing = missing.or(Some(step)),
                (Some(_), Some(missing)) => {
                    return mismatch(&missing.name, "is pending but a later step was already applied");
                }
                (Some((data, _)), None) if mark::strip(data) != encode_record(index, step) => {
                    return mismatch(&step.name, "has changed since it was applied");
                }
                (Some(_), None) => {}
            }
        }
        Ok(self.by_name.len())
    }
}

/// Encodes a step's record: its 1-based position and its checksum. The GUID that identifies the writer is appended
/// separately.
pub(super) fn encode_record(index: usize, step: &ZnodeMigrationStep) -> Bytes {
    format!("{} {:016x}", index + 1, step.checksum()).into()
}
