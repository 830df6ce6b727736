//! The `export` command, which writes a subtree as JSON Lines.

use std::io::{BufWriter, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};

use serde_json::json;

use super::super::command::ExportArgs;
use super::super::contents::{ContentWalk, WalkItem, ZnodeContents};
use super::super::progress::{amount, show_totals};
use super::super::record::{ExportEndMarker, ExportHeader, ZnodeRecord};
use super::{CommandRunner, ShellExecutionError};
use crate::pipe::IgnoreBrokenPipe;
use crate::shell::error::ShellError;
use crate::shell::output::{OutputFormat, OutputWriter};

/// Counters for the summary of an export.
#[derive(Debug, Default)]
struct ExportTotals {
    znodes: u64,
    bytes: u64,
    ephemerals: u64,
    denied: u64,
    /// Number of ACLs whose digests the server masked as `x`.
    hidden: u64,
}

impl CommandRunner<'_> {
    pub(super) async fn export(&self, export: &ExportArgs, out: OutputWriter<'_>) -> Result<(), ShellExecutionError> {
        let mut contents = ContentWalk::new(self.client, &export.path);
        // Fetch the root first, so that no file is created if it does not exist.
        let first = contents.next().await?;
        let totals = match &export.file {
            None => {
                let totals = write_all(&export.path, first, contents, out).await?;
                note!("exported {}", totals.summary());
                totals
            }
            Some(name) => {
                let mut file = BufWriter::new(create(name, export.replace)?);
                let totals = write_all(&export.path, first, contents, &mut file)
                    .await
                    .map_err(|failure| with_file_name(name, failure))?;
                file.flush().map_err(|error| with_file_name(name, error.into()))?;
                self.print_exported(name, &totals, &mut IgnoreBrokenPipe(out))?;
                totals
            }
        };
        if totals.hidden > 0 {
            note!(
                "warning: the server masked the digests in {} ACL(s); run `addauth` with admin credentials and \
                 export again",
                totals.hidden
            );
        }
        match totals.denied {
            0 => Ok(()),
            denied => Err(ShellExecutionError::Refused(format!(
                "{denied} znode(s) are missing from the export: permission denied"
            ))),
        }
    }

    fn print_exported(
        &self,
        file: &str,
        totals: &ExportTotals,
        out: OutputWriter<'_>,
    ) -> Result<(), ShellExecutionError> {
        if self.format.json {
            let ExportTotals { znodes, bytes, ephemerals, denied, hidden } = totals;
            let totals = json!({ "file": file, "znodes": znodes, "bytes": bytes, "ephemerals": ephemerals,
                "denied": denied, "hiddenDigests": hidden });
            return Ok(OutputFormat::json(out, &totals)?);
        }
        Ok(writeln!(out, "exported {} to {file}", totals.summary())?)
    }
}

impl ExportTotals {
    fn add(&mut self, znode: &ZnodeContents) {
        self.znodes += 1;
        self.bytes += znode.data.len() as u64;
        self.ephemerals += u64::from(znode.stat.ephemeral_owner != 0);
        self.hidden += u64::from(znode.acl.iter().any(|acl| acl.id.scheme == "digest" && acl.id.id.ends_with(":x")));
    }

    fn summary(&self) -> String {
        let ephemerals = if self.ephemerals == 0 { String::new() } else { format!(" ({} ephemeral)", self.ephemerals) };
        amount(self.znodes, self.bytes) + &ephemerals
    }
}

async fn write_all(
    root: &str,
    first: Option<WalkItem>,
    mut contents: ContentWalk,
    out: &mut (dyn Write + Send),
) -> Result<ExportTotals, ShellExecutionError> {
    let mut totals = ExportTotals::default();
    let progress = crate::progress::line();
    OutputFormat::json(out, &ExportHeader::new(root))?;
    let mut next = first;
    while let Some(content) = next {
        match content {
            WalkItem::Znode(znode) => {
                OutputFormat::json(out, &ZnodeRecord::from(&znode))?;
                totals.add(&znode);
            }
            WalkItem::Denied(path) => {
                progress.suspend(|| note!("warning: skipping {path}: permission denied"));
                totals.denied += 1;
            }
        }
        show_totals(&progress, "exporting", totals.znodes, totals.bytes);
        next = contents.next().await?;
    }
    OutputFormat::json(out, &ExportEndMarker::new(totals.znodes))?;
    Ok(totals)
}

#[expect(clippy::disallowed_methods, reason = "writes a user's file, not server storage")]
fn create(name: &str, replace: bool) -> Result<std::fs::File, ShellError> {
    let mut options = std::fs::OpenOptions::new();
    // Like a backup, an export holds ACL-protected data and the password hashes in ACLs.
    options.write(true).truncate(false).create(true).create_new(!replace).mode(0o600);
    let file = options.open(name).map_err(|error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => {
            ShellError::usage(format_args!("{name} already exists; use -f to overwrite it"))
        }
        _ => ShellError::usage(format_args!("cannot create {name}: {error}")),
    })?;
    if replace {
        restrict_and_truncate(&file).map_err(|error| {
            ShellError::usage(format_args!("cannot overwrite {name} with mode 0600: {error}; remove it first"))
        })?;
    }
    Ok(file)
}

/// Sets the mode of a regular file to 0600 and empties it. The mode given to `open` applies only to a new file. Devices
/// and pipes are left unchanged.
fn restrict_and_truncate(file: &std::fs::File) -> std::io::Result<()> {
    if file.metadata()?.is_file() {
        file.set_permissions(std::fs::Permissions::from_mode(0o600))?;
        file.set_len(0)?;
    }
    Ok(())
}

fn with_file_name(name: &str, failure: ShellExecutionError) -> ShellExecutionError {
    match failure {
        ShellExecutionError::Output(error) => ShellError::usage(format_args!("cannot write {name}: {error}")).into(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn export_file_is_readable_by_its_owner_only() {
        let directory = tempfile::tempdir().unwrap();
        let file = create(directory.path().join("app.jsonl").to_str().unwrap(), false).unwrap();
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }

    /// Regression test: `export -f` kept the mode of the file that it overwrote.
    #[test]
    fn overwritten_export_file_is_readable_by_its_owner_only() {
        let mut old = tempfile::NamedTempFile::new().unwrap();
        old.write_all(b"old").unwrap();
        old.as_file().set_permissions(PermissionsExt::from_mode(0o644)).unwrap();
        let metadata = create(old.path().to_str().unwrap(), true).unwrap().metadata().unwrap();
        assert_eq!((metadata.permissions().mode() & 0o777, metadata.len()), (0o600, 0));
    }
}
