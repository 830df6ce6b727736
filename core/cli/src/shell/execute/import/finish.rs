//! The last step of an import, which restores the sequence counters and sets the final ACLs.

use std::collections::VecDeque;

use futures_util::FutureExt;
use indicatif::ProgressBar;
use menagerie_core::client::{Call, Error};
use menagerie_core::wire::path::parent;
use menagerie_core::wire::{Acl, Stat};

use super::super::super::contents::{has_masked_digest, is_denied};
use super::super::super::progress::show_count;
use super::super::super::record::{ExportedZnode, counter};
use super::super::counter::{SequenceCollisionFinder, advance, warn_not_restored};
use super::super::diff::{is_same_acl, may_differ_only_in_masked_digests};
use super::{MAX_REPORTED, ShellExecutionResult, SubtreeImport, ZnodeImportOutcome, is_interruption};
use crate::shell::error::{ShellError, describe};

/// Maximum number of reads in flight, and of writes.
const MAX_INFLIGHT: usize = 64;

struct PendingAclRead {
    index: usize,
    record: ExportedZnode,
    path: String,
    call: Call<(Vec<Acl>, Stat)>,
}

struct InflightImportSetAcl {
    index: usize,
    path: String,
    /// Whether the ACLs differ only where the server showed a password hash as `x`.
    may_match: bool,
    call: Call<Stat>,
}

impl SubtreeImport<'_> {
    pub(super) async fn finish_all(&mut self) -> ShellExecutionResult {
        if !self.options.counters {
            self.restore_counters_of_numbered_children().await?;
        }
        let mut writes = VecDeque::new();
        let outcome = self.finish_records(&mut writes).await;
        // After an error, count the changes that were already confirmed. Do not wait, because the server may be gone.
        for InflightImportSetAcl { index, call, .. } in writes {
            if let Some(Ok(_)) = call.now_or_never() {
                self.count(index, ZnodeImportOutcome::Updated);
            }
        }
        outcome
    }

    async fn finish_records(&mut self, writes: &mut VecDeque<InflightImportSetAcl>) -> ShellExecutionResult {
        let (mut reader, progress) = (self.file.open()?, crate::progress::line());
        let (mut reads, mut index) = (VecDeque::new(), 0);
        while let Some((record, path)) = self.next_record(&mut reader)? {
            if reads.len() >= MAX_INFLIGHT {
                self.finish_one(reads.pop_front(), writes, &progress).await?;
            }
            let call = self.client.get_acl(&path);
            reads.push_back(PendingAclRead { index, record, path, call });
            index += 1;
            show_count(&progress, "checking the ACLs of", index as u64);
        }
        while !reads.is_empty() {
            self.finish_one(reads.pop_front(), writes, &progress).await?;
        }
        self.complete_acl_writes(writes, 0).await
    }

    /// Restores a znode's counter with `-counters`, compares its ACL, and adds the request that changes the ACL to
    /// `writes`.
    async fn finish_one(
        &mut self,
        next: Option<PendingAclRead>,
        writes: &mut VecDeque<InflightImportSetAcl>,
        progress: &ProgressBar,
    ) -> ShellExecutionResult {
        let Some(PendingAclRead { index, record, path, call }) = next else { return Ok(()) };
        let (existing, stat) = match call.await {
            Ok(answer) => answer,
            // The znode is missing because its create failed, or because this is a dry run.
            Err(error) if error.is_no_node() && self.options.counters => {
                return Ok(self.restore_counter(&path, None, record.counter, progress).await?);
            }
            Err(error) if error.is_no_node() => return Ok(()),
            Err(error) => return self.record_failure(index, &path, error),
        };
        // The second pass has already reported an ephemeral znode as failed.
        if stat.ephemeral_owner != 0 {
            return Ok(());
        }
        let lacks_exported_data = self.outcomes.get(index) == Some(&Some(ZnodeImportOutcome::Failed));
        if self.options.counters
            && let Err(error) = self.restore_counter(&path, Some(&stat), record.counter, progress).await
        {
            self.record_failure(index, &path, error)?;
        }
        let wanted = record.acl().map_err(ShellError::refused)?;
        // The exported ACL must not expose data that the second pass failed to replace.
        if lacks_exported_data {
            return Ok(());
        }
        if is_same_acl(&existing, &wanted) {
            // Two masked digests look equal even if their passwords differ.
            self.unverified_acls += u64::from(has_masked_digest(&existing));
            return Ok(());
        }
        if has_masked_digest(&wanted) {
            self.record_masked_digest(index, &path);
            return Ok(());
        }
        let may_match = may_differ_only_in_masked_digests(&existing, &wanted);
        // The server masks digests only for a session without admin permission, which `setACL` requires.
        let would_be_denied = self.options.dry_run && has_masked_digest(&existing);
        if may_match && (would_be_denied || !self.options.overwrite) {
            self.unverified_acls += 1;
            return Ok(());
        }
        // Check whether the znode has an import's temporary ACL, which may be replaced without `-o`. A user may have
        // set an equal ACL, so also require the conditions under which an import sets it: the exported ACL is not the
        // open one, and the data does not conflict with the export.
        let is_interim = self.interim_acl.as_deref().is_some_and(|interim| is_same_acl(interim, &existing))
            && wanted != Acl::open()
            && self.outcomes.get(index) != Some(&Some(ZnodeImportOutcome::Conflict));
        if !is_interim && !self.options.overwrite {
            self.record_conflict(index, &path, "ACL");
            return Ok(());
        }
        if would_be_denied {
            self.was_denied = true;
            self.fail(index, &format!("the ACL of {path} cannot be overwritten without admin permission"));
            return Ok(());
        }
        if self.options.dry_run {
            self.count(index, ZnodeImportOutcome::Updated);
            return Ok(());
        }
        let call = self.client.set_acl(&path, wanted, stat.aversion);
        writes.push_back(InflightImportSetAcl { index, path, may_match, call });
        self.complete_acl_writes(writes, MAX_INFLIGHT).await
    }

    /// Counts the results of the oldest `writes`, until at most `remaining` are left.
    async fn complete_acl_writes(
        &mut self,
        writes: &mut VecDeque<InflightImportSetAcl>,
        remaining: usize,
    ) -> ShellExecutionResult {
        while writes.len() > remaining
            && let Some(InflightImportSetAcl { index, path, may_match, call }) = writes.pop_front()
        {
            match call.await {
                Ok(_) => self.count(index, ZnodeImportOutcome::Updated),
                // Without admin permission, the server masks hashes as `x`, so the ACLs may be equal and this is not a
                // failure. The write is still tried, because the stored hash may literally be `x`.
                Err(error) if may_match && is_denied(&error) => self.unverified_acls += 1,
                Err(error) => self.record_failure(index, &path, error)?,
            }
        }
        Ok(())
    }

    /// Restores the sequence counter of each znode that has a numbered child. This must precede the final ACLs, which
    /// may not let this session create and delete children.
    async fn restore_counters_of_numbered_children(&mut self) -> ShellExecutionResult {
        let (mut reader, mut collisions, mut failures) = (self.file.open()?, SequenceCollisionFinder::default(), 0);
        let progress = crate::progress::line();
        while let Some((record, path)) = self.next_record(&mut reader)? {
            let Some(exported) = collisions.visit(&path, 0..record.counter) else { continue };
            let directory = parent(&path);
            let restored = match self.client.exists(directory).await {
                Ok(stat) => self.restore_counter(directory, stat.as_ref(), exported, &progress).await,
                Err(error) => Err(error),
            };
            let Err(error) = restored else { continue };
            if is_interruption(&error) {
                return Err(error.into());
            }
            failures += 1;
            if failures <= MAX_REPORTED {
                warn_not_restored(directory, &describe(&error, directory), &progress);
            }
        }
        if failures > MAX_REPORTED {
            let unlisted = failures - MAX_REPORTED;
            progress.suspend(|| note!("warning: the counters of {unlisted} more znode(s) were not restored either"));
        }
        Ok(())
    }

    /// Advances the sequence counter of `path` to `exported`, if it is behind. A missing znode has no `stat`.
    async fn restore_counter(
        &self,
        path: &str,
        stat: Option<&Stat>,
        exported: u32,
        progress: &ProgressBar,
    ) -> Result<(), Error> {
        let current = match stat {
            Some(stat) => counter(stat.cversion, stat.num_children),
            // A real import would have created the znode.
            None if self.options.dry_run => 0,
            None => return Ok(()),
        };
        advance(self.client, path, exported.saturating_sub(current), self.options.dry_run, progress).await
    }
}
