//! The second pass of an import, which creates the znodes with their data.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Call, CreateOptions, CreatedNode, Error, Version};
use menagerie_core::wire::path::parent;
use menagerie_core::wire::{ErrorCode, Stat};

use super::super::super::contents::has_masked_digest;
use super::super::super::progress::show_totals;
use super::super::super::record::ExportedZnode;
use super::{ImportJob, ShellExecutionError, ZnodeImportOutcome};
use crate::shell::error::ShellError;

/// Maximum number of requests in flight.
const MAX_INFLIGHT: usize = 64;
/// No further request is sent while more than this many bytes of data are in flight.
const MAX_INFLIGHT_BYTES: usize = 4 * 1024 * 1024;

/// A znode whose create or read request is in flight.
struct PendingZnodeImport {
    index: usize,
    path: String,
    data: Vec<u8>,
    request: ZnodeImportCall,
}

enum ZnodeImportCall {
    Create(Call<CreatedNode>),
    /// Reads a znode that may already exist. Holds the error of the failed create, if one was attempted.
    Compare(Call<(Bytes, Stat)>, Option<Error>),
    /// Reads a znode that must not be created, because its exported ACL has a masked digest.
    CompareMasked(Call<(Bytes, Stat)>),
}

impl ImportJob<'_> {
    pub(super) async fn create_all(&mut self) -> Result<(), ShellExecutionError> {
        if !self.options.ephemerals {
            self.totals.skipped = self.file.ephemerals;
        }
        let mut reader = self.file.open()?;
        let progress = crate::progress::line();
        let mut inflight: VecDeque<PendingZnodeImport> = VecDeque::new();
        let mut bytes = 0;
        let mut index = 0;
        while let Some((record, path)) = self.next_record(&mut reader)? {
            while inflight.len() >= MAX_INFLIGHT || (bytes > MAX_INFLIGHT_BYTES && !inflight.is_empty()) {
                bytes -= self.complete_oldest(&mut inflight).await?;
            }
            let data = record.data().map_err(ShellError::refused)?;
            bytes += data.len();
            let request = if record.acl().is_ok_and(|acl| has_masked_digest(&acl)) {
                ZnodeImportCall::CompareMasked(self.client.get_data(&path))
            } else if self.options.dry_run {
                ZnodeImportCall::Compare(self.client.get_data(&path), None)
            } else {
                self.create(&record, &path, &data)?
            };
            inflight.push_back(PendingZnodeImport { index, path, data, request });
            index += 1;
            show_totals(&progress, "importing", self.totals.created, self.totals.bytes);
        }
        while !inflight.is_empty() {
            self.complete_oldest(&mut inflight).await?;
        }
        Ok(())
    }

    fn create(&self, record: &ExportedZnode, path: &str, data: &[u8]) -> Result<ZnodeImportCall, ShellError> {
        let acl = record.acl().map_err(ShellError::refused)?;
        let mut options = CreateOptions::new(record.mode());
        if let Some(ttl) = record.ttl {
            options = options.ttl(Duration::from_millis(ttl));
        }
        if acl != menagerie_core::wire::Acl::open() {
            options = options.acl(self.interim_acl.clone().unwrap_or(acl));
        }
        Ok(ZnodeImportCall::Create(self.client.create(path, data.to_vec(), options)))
    }

    /// Waits for the oldest request in flight. Returns the znode's data length, or 0 if a follow-up request was queued.
    async fn complete_oldest(
        &mut self,
        inflight: &mut VecDeque<PendingZnodeImport>,
    ) -> Result<usize, ShellExecutionError> {
        let Some(PendingZnodeImport { index, path, data, request }) = inflight.pop_front() else { return Ok(0) };
        let length = data.len();
        match request {
            ZnodeImportCall::Create(call) => match call.await {
                Ok(_) => self.count_created(index, length),
                // The server checks the parent's ACL before existence, so `NOAUTH` can also mean that the znode exists.
                Err(error) if error.is_node_exists() || error.code() == Some(ErrorCode::NoAuth) => {
                    let request = ZnodeImportCall::Compare(self.client.get_data(&path), Some(error));
                    inflight.push_back(PendingZnodeImport { index, path, data, request });
                    return Ok(0);
                }
                Err(error) => self.record_failure(index, &path, error)?,
            },
            ZnodeImportCall::Compare(call, create_error) => match (call.await, create_error) {
                (Ok((existing, stat)), _) => self.compare(index, &path, data, &existing, &stat).await?,
                // A dry run completes its requests in file order, so the parent's outcome is already known.
                (Err(error), None) if error.is_no_node() && self.uncreatable.contains(parent(&path)) => {
                    self.record_missing_parent(index, path);
                }
                (Err(error), None) if error.is_no_node() => self.count_created(index, length),
                (Err(error), Some(create_error)) if error.is_no_node() => {
                    self.record_failure(index, &path, create_error)?;
                }
                (Err(error), _) => self.record_failure(index, &path, error)?,
            },
            ZnodeImportCall::CompareMasked(call) => match call.await {
                Ok((existing, stat)) => self.compare(index, &path, data, &existing, &stat).await?,
                Err(error) if error.is_no_node() => {
                    self.record_masked_digest(index, &path);
                    self.uncreatable.insert(path);
                }
                Err(error) => self.record_failure(index, &path, error)?,
            },
        }
        Ok(length)
    }

    fn count_created(&mut self, index: usize, length: usize) {
        self.count(index, ZnodeImportOutcome::Created);
        self.totals.bytes += length as u64;
    }

    /// Compares an existing znode's data with the export. A difference is a conflict unless `-o` overwrites it.
    async fn compare(
        &mut self,
        index: usize,
        path: &str,
        data: Vec<u8>,
        existing: &Bytes,
        stat: &Stat,
    ) -> Result<(), ShellExecutionError> {
        if stat.ephemeral_owner != 0 {
            self.record_existing_ephemeral(index, path);
            return Ok(());
        }
        if *existing == data {
            self.count(index, ZnodeImportOutcome::Unchanged);
            return Ok(());
        }
        if !self.options.overwrite {
            self.record_conflict(index, path, "data");
            return Ok(());
        }
        if !self.options.dry_run
            && let Err(error) = self.client.set_data(path, data, Version::Is(stat.version)).await
        {
            return self.record_failure(index, path, error);
        }
        self.count(index, ZnodeImportOutcome::Updated);
        Ok(())
    }
}
