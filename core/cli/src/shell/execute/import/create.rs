//! The second pass of an import, which creates the znodes with their data.

use std::collections::VecDeque;
use std::slice;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Call, CreateOptions, CreatedNode, Error, Version};
use menagerie_core::wire::path::parent;
use menagerie_core::wire::{Acl, ErrorCode, Perms, Stat};

use super::super::super::contents::{has_masked_digest, is_maintained_by_servers, is_rate_limit};
use super::super::super::progress::show_totals;
use super::super::super::record::ExportedZnode;
use super::super::diff::may_differ_only_in_masked_digests;
use super::{ShellExecutionResult, SubtreeImport, ZnodeImportOutcome};
use crate::shell::error::ShellError;

/// Maximum number of requests in flight.
const MAX_INFLIGHT: usize = 64;
/// No further request is sent while more than this many bytes of data are in flight.
const MAX_INFLIGHT_BYTES: usize = 4 * 1024 * 1024;

/// A znode whose create or read request is in flight.
struct PendingZnodeImport {
    index: usize,
    path: String,
    data: Option<Bytes>,
    acl: Vec<Acl>,
    request: ZnodeImportCall,
}

enum ZnodeImportCall {
    Create(Call<CreatedNode>),
    /// Reads a znode that may already exist. Holds the error of the failed create, if one was attempted.
    Compare(Call<(Option<Bytes>, Stat)>, Option<Error>),
    /// Reads a znode that must not be created, because its exported ACL has a masked digest.
    CompareMasked(Call<(Option<Bytes>, Stat)>),
}

impl SubtreeImport<'_> {
    pub(super) async fn create_all(&mut self) -> ShellExecutionResult {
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
            bytes += data.as_ref().map_or(0, Bytes::len);
            let acl = record.acl().map_err(ShellError::refused)?;
            let request = if has_masked_digest(&acl) {
                ZnodeImportCall::CompareMasked(self.client.get_nullable_data(&path))
            } else if self.options.dry_run {
                ZnodeImportCall::Compare(self.client.get_nullable_data(&path), None)
            } else {
                self.create(&record, &path, data.clone(), &acl)
            };
            inflight.push_back(PendingZnodeImport { index, path, data, acl, request });
            index += 1;
            show_totals(&progress, "importing", self.totals.created, self.totals.bytes);
        }
        while !inflight.is_empty() {
            self.complete_oldest(&mut inflight).await?;
        }
        Ok(())
    }

    fn create(&self, record: &ExportedZnode, path: &str, data: Option<Bytes>, acl: &[Acl]) -> ZnodeImportCall {
        let mut options = CreateOptions::new(record.mode());
        if let Some(ttl) = record.ttl {
            options = options.ttl(Duration::from_millis(ttl));
        }
        if acl != Acl::open() {
            let interim_acl = self.interim_acl.clone().filter(|_| !is_rate_limit(self.client, path));
            options = options.acl(interim_acl.unwrap_or_else(|| acl.to_vec()));
        }
        ZnodeImportCall::Create(self.client.create_nullable(path, data, options))
    }

    /// Waits for the oldest request in flight. Returns the znode's data length, or 0 if a follow-up request was queued.
    async fn complete_oldest(&mut self, inflight: &mut VecDeque<PendingZnodeImport>) -> ShellExecutionResult<usize> {
        let Some(PendingZnodeImport { index, path, data, acl, request }) = inflight.pop_front() else { return Ok(0) };
        let length = data.as_ref().map_or(0, Bytes::len);
        match request {
            ZnodeImportCall::Create(call) => match call.await {
                Ok(_) => self.count_created(index, length),
                // The server checks the parent's ACL before existence, so `NOAUTH` can also mean that the znode exists.
                Err(error) if error.is_node_exists() || error.code() == Some(ErrorCode::NoAuth) => {
                    let request = ZnodeImportCall::Compare(self.client.get_nullable_data(&path), Some(error));
                    inflight.push_back(PendingZnodeImport { index, path, data, acl, request });
                    return Ok(0);
                }
                Err(error) => self.record_failure(index, &path, error)?,
            },
            ZnodeImportCall::Compare(call, create_error) => match (call.await, create_error) {
                (Ok((existing, stat)), _) => self.compare(index, &path, data, &acl, existing, &stat).await?,
                // A dry run completes its requests in file order, so the parent's outcome is already known.
                (Err(error), None) if error.is_no_node() && self.uncreatable.contains(parent(&path)) => {
                    self.fail(index, &format!("the parent of {path} would not be created"));
                    self.uncreatable.insert(path);
                }
                (Err(error), None) if error.is_no_node() => self.count_created(index, length),
                (Err(error), Some(create_error)) if error.is_no_node() => {
                    self.record_failure(index, &path, create_error)?;
                }
                (Err(error), _) => self.record_failure(index, &path, error)?,
            },
            ZnodeImportCall::CompareMasked(call) => match call.await {
                Ok((existing, stat)) => self.compare(index, &path, data, &acl, existing, &stat).await?,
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
        data: Option<Bytes>,
        acl: &[Acl],
        existing: Option<Bytes>,
        stat: &Stat,
    ) -> ShellExecutionResult {
        if stat.ephemeral_owner != 0 {
            // This is not a conflict, because `-o` cannot make the znode persistent.
            self.fail(index, &format!("{path} already exists and is ephemeral; delete it, and import again"));
            return Ok(());
        }
        if existing == data || is_maintained_by_servers(self.client, path) {
            self.count(index, ZnodeImportOutcome::Unchanged);
            return Ok(());
        }
        if !self.options.overwrite {
            let both_look_empty = existing.iter().chain(&data).all(Bytes::is_empty);
            self.record_conflict(index, path, if both_look_empty { "data (null or empty)" } else { "data" });
            return Ok(());
        }
        self.overwrite(index, path, data, acl, stat.version).await
    }

    /// Replaces an existing znode's data.
    ///
    /// If the current ACL has readers that the exported ACL (`wanted`) lacks, first revokes their read permission. This
    /// session's address may still read until the last pass; see `overwrite_acl`.
    async fn overwrite(
        &mut self,
        index: usize,
        path: &str,
        data: Option<Bytes>,
        wanted: &[Acl],
        version: i32,
    ) -> ShellExecutionResult {
        let mut replaced = None;
        match self.acl_with_other_readers(path, wanted).await {
            Ok(None) => {}
            // The exported ACL cannot be set, because the server replaced a password hash in it with `x`. Keep the old
            // data. The import's last pass, which sets the ACLs, reports the failure.
            Ok(Some(_)) if has_masked_digest(wanted) => return Ok(()),
            Ok(Some((existing, _))) if self.options.dry_run => {
                if has_masked_digest(&existing) {
                    return Ok(());
                }
            }
            Ok(Some((existing, aversion))) => {
                match self.client.set_acl(path, self.overwrite_acl(&existing, wanted), aversion).await {
                    Ok(stat) => replaced = Some((existing, stat.aversion)),
                    Err(error) => return self.record_failure(index, path, error),
                }
            }
            Err(error) => return self.record_failure(index, path, error),
        }
        if !self.options.dry_run
            && let Err(error) = self.client.set_nullable_data(path, data, Version::Is(version)).await
        {
            // The write failed, so restore the old ACL. If the write may have been applied, the `?` returns before
            // that, because the old ACL would expose the new data.
            self.record_failure(index, path, error)?;
            if let Some((existing, aversion)) = replaced
                && let Err(error) = self.client.set_acl(path, existing, aversion).await
            {
                self.record_failure(index, path, error)?;
            }
            return Ok(());
        }
        self.count(index, ZnodeImportOutcome::Updated);
        Ok(())
    }

    /// Returns a znode's ACL and its version if that ACL has a reader that `wanted` does not have.
    async fn acl_with_other_readers(&self, path: &str, wanted: &[Acl]) -> Result<Option<(Vec<Acl>, i32)>, Error> {
        let allowed = readers(wanted);
        if allowed.contains(&Acl::world(Perms::READ)) {
            return Ok(None);
        }
        let (existing, stat) = self.client.get_acl(path).await?;
        let is_allowed = |reader: &Acl| {
            let may_match = |other| may_differ_only_in_masked_digests(slice::from_ref(reader), slice::from_ref(other));
            allowed.contains(reader) || allowed.iter().any(may_match)
        };
        let has_others = !readers(&existing).iter().all(is_allowed);
        Ok(has_others.then_some((existing, stat.aversion)))
    }

    /// Returns the ACL that an overwritten znode has until the last pass. It covers both the old and the new data,
    /// so it keeps only the readers that both ACLs allow. This session's address may also read, to resume an
    /// interrupted import. The other permissions stay as in `existing`, because `wanted` may not let this session
    /// finish the import.
    fn overwrite_acl(&self, existing: &[Acl], wanted: &[Acl]) -> Vec<Acl> {
        let without_read = |entry: &Acl| Acl { perms: Perms(entry.perms.0 & !Perms::READ.0), id: entry.id.clone() };
        let own_address = readers(self.interim_acl.as_deref().unwrap_or_default());
        let current = readers(existing);
        let is_public = current.contains(&Acl::world(Perms::READ));
        let kept = readers(wanted).into_iter().filter(|reader| is_public || current.contains(reader));
        existing.iter().map(without_read).chain(kept).chain(own_address).collect()
    }
}

/// Returns the entries of `acl` that grant read permission, without their other permissions.
fn readers(acl: &[Acl]) -> Vec<Acl> {
    let entries = acl.iter().filter(|entry| entry.perms.intersects(Perms::READ));
    entries.map(|entry| Acl { perms: Perms::READ, id: entry.id.clone() }).collect()
}
