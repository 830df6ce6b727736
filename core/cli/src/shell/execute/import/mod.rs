//! The `import` command, which creates the znodes of an export.
//!
//! The file is streamed once for each pass: to validate it, to create the znodes, to restore sequence counters, and to
//! set the ACLs. With `-counters`, the last two passes are one.
//!
//! A znode's final ACL may forbid creating children, so until the last pass a new znode with a non-default ACL is
//! accessible only from this session's IP address. If the server does not report or accept that address, the final ACL
//! is set at creation.
//!
//! With `-o`, the second pass restricts the readers of an existing znode before it writes the data.

mod create;
mod file;
mod finish;

use std::collections::BTreeSet;

use menagerie_core::client::{Client, Error};
use menagerie_core::wire::{Acl, ErrorCode, Perms, path};
use serde_json::json;

use super::super::command::ShellImportArgs;
use super::super::contents::is_denied;
use super::super::progress::amount;
use super::super::record::{ExportedZnode, ExportedZnodeKind};
use super::counter::scratch_child;
use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult, create_if_missing, sync_unless_read_only};
use crate::shell::error::{PERMISSION_HINT, describe, is_session_gone};
use crate::shell::output::{ShellOutputWriter, write_json};
use file::{ExportFileReader, ValidatedExportFile};

/// Maximum number of failures that are printed individually. Conflicts have a separate limit of the same size.
const MAX_REPORTED: u64 = 20;

/// State of one running import.
struct SubtreeImport<'a> {
    client: &'a Client,
    options: &'a ShellImportArgs,
    file: ValidatedExportFile,
    /// Temporary ACL for znodes that have a non-default ACL. If `None`, they are created with their final ACL.
    interim_acl: Option<Vec<Acl>>,
    totals: ImportTotals,
    /// The outcome of each znode so far, indexed by its position among the imported records.
    outcomes: Vec<Option<ZnodeImportOutcome>>,
    /// Paths of the missing znodes that have a masked digest and, in a dry run, of their descendants.
    uncreatable: BTreeSet<String>,
    /// Number of existing ACLs that match the export except for digests that the server masked.
    unverified_acls: u64,
    /// Whether a znode failed because the session lacks a permission.
    was_denied: bool,
}

/// The result of importing one znode. If the data and the ACL have different results, the greater one applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ZnodeImportOutcome {
    Unchanged,
    Updated,
    Created,
    Conflict,
    Failed,
}

/// Number of znodes by outcome, for the summary of an import.
#[derive(Debug, Default)]
struct ImportTotals {
    created: u64,
    updated: u64,
    unchanged: u64,
    skipped: u64,
    conflicts: u64,
    failed: u64,
    bytes: u64,
}

impl ImportTotals {
    fn counter_mut(&mut self, outcome: ZnodeImportOutcome) -> &mut u64 {
        match outcome {
            ZnodeImportOutcome::Unchanged => &mut self.unchanged,
            ZnodeImportOutcome::Updated => &mut self.updated,
            ZnodeImportOutcome::Created => &mut self.created,
            ZnodeImportOutcome::Conflict => &mut self.conflicts,
            ZnodeImportOutcome::Failed => &mut self.failed,
        }
    }
}

impl ShellCommandRunner<'_> {
    pub(super) async fn import(&self, import: &ShellImportArgs, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let file = ValidatedExportFile::check(&import.file)?;
        if file.unreadable > 0 {
            note!(
                "warning: {} is a partial export: it lacks {} unreadable znode(s) and their descendants",
                import.file,
                file.unreadable
            );
        }
        let mut job = SubtreeImport {
            client: self.client,
            options: import,
            file,
            interim_acl: None,
            totals: ImportTotals::default(),
            outcomes: Vec::new(),
            uncreatable: BTreeSet::new(),
            unverified_acls: 0,
            was_denied: false,
        };
        match job.run().await {
            Ok(()) => self.print_imported(&job, out)?,
            Err(ShellExecutionError::Client(error)) => {
                self.print_imported(&job, out)?;
                // The temporary ACL admits only this session's address.
                let place = if job.interim_acl.is_some() { " from the same IP address" } else { "" };
                note!("import interrupted; run it again{place} to resume");
                return Err(error.into());
            }
            Err(other) => return Err(other),
        }
        if job.unverified_acls > 0 {
            note!(
                "warning: cannot compare the digests in {} ACL(s) without admin permission; these ACLs otherwise \
                 match the export, and were not changed",
                job.unverified_acls
            );
        }
        let hint = if job.was_denied { format!("\n  hint: {PERMISSION_HINT}") } else { String::new() };
        match job.totals.conflicts + job.totals.failed {
            0 => Ok(()),
            mismatched => {
                Err(ShellExecutionError::Refused(format!("{mismatched} znode(s) do not match the export{hint}")))
            }
        }
    }

    fn print_imported(&self, job: &SubtreeImport<'_>, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let ImportTotals { created, updated, unchanged, skipped, conflicts, failed, bytes } = &job.totals;
        if self.format.json {
            let totals = json!({ "file": job.options.file, "dryRun": job.options.dry_run, "created": created,
                "updated": updated, "unchanged": unchanged, "skipped": skipped, "conflicts": conflicts,
                "failed": failed, "bytes": bytes });
            return Ok(write_json(out, &totals)?);
        }
        let would = if job.options.dry_run { "would have " } else { "" };
        writeln!(out, "{would}created {}", amount(*created, *bytes))?;
        for (number, attribute) in [
            (updated, "overwritten"),
            (unchanged, "unchanged"),
            (skipped, "skipped as ephemeral (-e creates them as persistent)"),
            (conflicts, "conflicting with existing znodes (-o overwrites them)"),
            (failed, "failed"),
        ] {
            if *number > 0 {
                writeln!(out, "{number} {attribute}")?;
            }
        }
        Ok(())
    }
}

impl SubtreeImport<'_> {
    async fn run(&mut self) -> ShellExecutionResult {
        sync_unless_read_only(self.client, &self.target(&self.file.root)).await?;
        if !self.options.parents {
            self.check_parent_exists().await?;
        }
        if self.options.parents && !self.options.dry_run {
            self.create_parents().await?;
        }
        if self.file.has_acls {
            self.interim_acl = interim_acl(self.client, self.options.dry_run).await?;
        }
        self.create_all().await?;
        self.finish_all().await
    }

    async fn check_parent_exists(&self) -> ShellExecutionResult {
        let root = self.target(&self.file.root);
        let parent = path::parent(&root);
        match self.client.exists(parent).await? {
            Some(_) => Ok(()),
            None => Err(ShellExecutionError::Refused(format!(
                "{parent} does not exist; use -p to create the missing parents of {root}"
            ))),
        }
    }

    async fn create_parents(&self) -> ShellExecutionResult {
        let root = self.target(&self.file.root);
        let ends: Vec<_> = root.match_indices('/').map(|(at, _)| at).skip(1).collect();
        for end in ends {
            create_if_missing(self.client, &root[..end]).await?;
        }
        Ok(())
    }

    /// Returns the next record to import and its destination path. Skips ephemeral znodes unless `-e` is set.
    fn next_record(&self, reader: &mut ExportFileReader) -> ShellExecutionResult<Option<(ExportedZnode, String)>> {
        while let Some(record) = reader.next_znode()? {
            if record.kind != ExportedZnodeKind::Ephemeral || self.options.ephemerals {
                let path = self.target(&record.path);
                return Ok(Some((record, path)));
            }
        }
        Ok(None)
    }

    /// Maps a path in the export to its destination path.
    fn target(&self, path: &str) -> String {
        let Some(to) = self.options.to.as_deref() else { return path.to_owned() };
        let rest = if self.file.root == "/" { path } else { &path[self.file.root.len()..] };
        match (to, rest) {
            (to, "" | "/") => to.to_owned(),
            ("/", rest) => rest.to_owned(),
            (to, rest) => format!("{to}{rest}"),
        }
    }

    /// Counts the znode at `index` under `outcome` instead of its previous outcome, unless that one is greater. A
    /// created or overwritten znode also stays in that total, because the write remains even if its ACL cannot be set.
    fn count(&mut self, index: usize, outcome: ZnodeImportOutcome) {
        if self.outcomes.len() <= index {
            self.outcomes.resize(index + 1, None);
        }
        let previous = self.outcomes[index];
        if previous >= Some(outcome) {
            return;
        }
        if let Some(previous) = previous
            && !matches!(previous, ZnodeImportOutcome::Created | ZnodeImportOutcome::Updated)
        {
            *self.totals.counter_mut(previous) -= 1;
        }
        *self.totals.counter_mut(outcome) += 1;
        self.outcomes[index] = Some(outcome);
    }

    /// Counts and reports a znode that could not be imported. Returns the error instead if it aborts the import.
    fn record_failure(&mut self, index: usize, path: &str, error: Error) -> ShellExecutionResult {
        if is_interruption(&error) {
            return Err(error.into());
        }
        self.was_denied |= is_denied(&error);
        self.fail(index, &describe(&error, path));
        Ok(())
    }

    /// Counts and reports a znode whose exported ACL cannot be set, because no password matches a masked digest.
    fn record_masked_digest(&mut self, index: usize, path: &str) {
        let data = match self.outcomes.get(index) {
            Some(Some(ZnodeImportOutcome::Updated)) if self.options.dry_run => " (its data would be overwritten)",
            Some(Some(ZnodeImportOutcome::Updated)) => " (its data was overwritten)",
            _ => "",
        };
        let advice = "edit the ACL, or export with admin credentials";
        self.fail(index, &format!("the exported ACL of {path} has a masked digest{data}; {advice}"));
    }

    /// Counts a znode as failed. Prints `reason` for the first [`MAX_REPORTED`] failures.
    fn fail(&mut self, index: usize, reason: &str) {
        self.count(index, ZnodeImportOutcome::Failed);
        if self.totals.failed <= MAX_REPORTED {
            note!("failed: {reason}");
        }
    }

    /// Records that an existing znode differs from the export in `attribute` (its data or its ACL).
    fn record_conflict(&mut self, index: usize, path: &str, attribute: &str) {
        self.count(index, ZnodeImportOutcome::Conflict);
        if self.totals.conflicts <= MAX_REPORTED {
            note!("conflict: {path} already exists and its {attribute} differs");
        }
    }
}

/// Returns a temporary ACL that grants access only to this session's IP address, because no ACL scheme identifies a
/// session. Returns `None` if the server does not report the address or, outside a dry run, rejects it in an ACL.
async fn interim_acl(client: &Client, is_dry_run: bool) -> ShellExecutionResult<Option<Vec<Acl>>> {
    let identities = match client.who_am_i().await {
        // Servers before 3.7 do not implement `whoAmI`.
        Err(error) if error.code() == Some(ErrorCode::Unimplemented) => return Ok(None),
        identities => identities?,
    };
    let Some(address) = identities.into_iter().find(|identity| identity.auth_scheme == "ip") else { return Ok(None) };
    let is_ipv6 = address.user.contains(':');
    let acl = vec![Acl::new(Perms::ALL, "ip", address.user)];
    // ZooKeeper 3.8 rejects IPv6 addresses. A server validates the ACL before it looks up the znode, so a request that
    // cannot succeed tests for that.
    if is_ipv6 && !is_dry_run {
        match client.set_acl(&scratch_child("/"), acl.clone(), i32::MAX).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidAcl) => return Ok(None),
            Err(error) if is_session_gone(&error) => return Err(error.into()),
            _ => {}
        }
    }
    Ok(Some(acl))
}

/// Returns whether `error` aborts the import: it is retryable, the write may have been applied, or the session has
/// ended.
fn is_interruption(error: &Error) -> bool {
    let has_session_ended = error.is_session_expired() || error.is_closed() || error.is_auth_failed();
    error.is_retryable() || error.may_have_applied() || has_session_ended
}
