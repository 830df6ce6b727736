//! The `export` command, which writes a subtree as JSON Lines.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use menagerie_core::client::Client;
use rustix::fs::{AtFlags, CWD, linkat};
use serde_json::json;
use tempfile::{NamedTempFile, TempPath};

use super::super::command::ShellExportArgs;
use super::super::contents::{ZnodeContents, ZnodeContentsWalk, ZnodeWalkItem, has_masked_digest};
use super::super::progress::{amount, show_totals};
use super::super::record::{ExportEndMarker, ExportHeader, ExportedZnode};
use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult, sync_unless_read_only};
use crate::pipe::IgnoreBrokenPipe;
use crate::shell::error::ShellError;
use crate::shell::output::{ShellOutputWriter, write_json};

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

/// The file that an export is written to.
struct ExportDestinationFile {
    writer: BufWriter<File>,
    /// If a regular file is being replaced: the name of the temporary file behind `writer`, if it has one, and the path
    /// to rename it to.
    replacement: Option<(Option<TempPath>, PathBuf)>,
}

impl ShellCommandRunner<'_> {
    pub(super) async fn export(&self, export: &ShellExportArgs, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        sync_unless_read_only(self.client, &export.path).await?;
        let mut contents = ZnodeContentsWalk::new(self.client, &export.path);
        // Fetch the root first, so that no file is created if it does not exist.
        let first = contents.next().await?;
        let totals = match export.file.as_deref() {
            None | Some("-") => {
                let totals = write_all(self.client, &export.path, first, contents, out).await?;
                note!("exported {}", totals.summary());
                totals
            }
            Some(name) => {
                let mut file = create(name, export.replace)?;
                let totals = write_all(self.client, &export.path, first, contents, &mut file.writer)
                    .await
                    .map_err(|failure| with_file_name(name, failure))?;
                if file.replacement.is_some()
                    && let Some(reason) = totals.incomplete_reason()
                {
                    return Err(ShellExecutionError::Refused(format!(
                        "{name} was not replaced: {reason}\n  hint: `help addauth` lists the ways to log in; to keep \
                         a partial export, write it to a new file"
                    )));
                }
                file.finish().map_err(|error| with_file_name(name, error.into()))?;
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

    fn print_exported(&self, file: &str, totals: &ExportTotals, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        if self.format.json {
            let ExportTotals { znodes, bytes, ephemerals, denied, hidden } = totals;
            let totals = json!({ "file": file, "znodes": znodes, "bytes": bytes, "ephemerals": ephemerals,
                "denied": denied, "hiddenDigests": hidden });
            return Ok(write_json(out, &totals)?);
        }
        Ok(writeln!(out, "exported {} to {file}", totals.summary())?)
    }
}

impl ExportTotals {
    fn add(&mut self, znode: &ZnodeContents) {
        self.znodes += 1;
        self.bytes += znode.data_len() as u64;
        self.ephemerals += u64::from(znode.stat.ephemeral_owner != 0);
        self.hidden += u64::from(has_masked_digest(&znode.acl));
    }

    /// Returns why the export cannot restore the whole subtree, or `None` if it can.
    fn incomplete_reason(&self) -> Option<String> {
        match (self.denied, self.hidden) {
            (0, 0) => None,
            (0, hidden) => Some(format!("the server masked the digests in {hidden} ACL(s): no admin permission")),
            (denied, _) => Some(format!("permission denied for {denied} znode(s)")),
        }
    }

    fn summary(&self) -> String {
        let ephemerals = if self.ephemerals == 0 { String::new() } else { format!(" ({} ephemeral)", self.ephemerals) };
        amount(self.znodes, self.bytes) + &ephemerals
    }
}

impl ExportDestinationFile {
    /// Creates a temporary file, with mode 0600, next to the file that `name` resolves to.
    fn replacing(name: &str) -> io::Result<Self> {
        let target = Path::new(name).canonicalize()?;
        let (file, temporary) = if let Some(file) = create_unnamed(parent(&target)) {
            (file, None)
        } else {
            let (file, temporary) = NamedTempFile::new_in(parent(&target))?.into_parts();
            (file, Some(temporary))
        };
        // Keep the owner, because no other user can read the new file. This succeeds only for root or for the owner.
        let previous = target.metadata()?;
        let _ = fchown(&file, Some(previous.uid()), Some(previous.gid()));
        Ok(ExportDestinationFile { writer: BufWriter::new(file), replacement: Some((temporary, target)) })
    }

    /// Flushes the complete export, and replaces the previous file if there is one.
    fn finish(mut self) -> io::Result<()> {
        self.writer.flush()?;
        // A network file system may report a full disk only now. Devices and pipes do not support fsync.
        if self.writer.get_ref().metadata()?.is_file() {
            self.writer.get_ref().sync_all()?;
        }
        if let Some((temporary, target)) = self.replacement {
            let temporary = temporary.map_or_else(|| link_unnamed(self.writer.get_ref(), parent(&target)), Ok)?;
            temporary.persist(target).map_err(|failed| failed.error)?;
        }
        Ok(())
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("/"))
}

/// Creates a file without a name in `directory`, so that nothing remains if a signal ends the process. Returns `None`
/// if the file system does not support that, or if the file cannot be given a name later.
#[cfg(target_os = "linux")]
fn create_unnamed(directory: &Path) -> Option<File> {
    use rustix::fs::{Mode, OFlags};
    let open =
        || rustix::fs::open(directory, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR);
    // Try the link on a separate file, because a file cannot be linked again once its name has been removed.
    link_unnamed(&open().ok()?.into(), directory).ok()?;
    open().ok().map(File::from)
}

#[cfg(not(target_os = "linux"))]
fn create_unnamed(_: &Path) -> Option<File> {
    None
}

/// Gives a file from [`create_unnamed`] a temporary name in `directory`.
fn link_unnamed(file: &File, directory: &Path) -> io::Result<TempPath> {
    let source = format!("/proc/self/fd/{}", file.as_raw_fd());
    let link = |name: &Path| Ok(linkat(CWD, &source, CWD, name, AtFlags::SYMLINK_FOLLOW)?);
    Ok(tempfile::Builder::new().make_in(directory, link)?.into_temp_path())
}

async fn write_all(
    client: &Client,
    root: &str,
    first: Option<ZnodeWalkItem>,
    mut contents: ZnodeContentsWalk,
    out: &mut (dyn Write + Send),
) -> ShellExecutionResult<ExportTotals> {
    let mut totals = ExportTotals::default();
    let progress = crate::progress::line();
    write_json(out, &ExportHeader::new(root))?;
    let root_czxid = if let Some(ZnodeWalkItem::Znode(znode)) = &first { Some(znode.stat.czxid) } else { None };
    let mut next = first;
    while let Some(content) = next {
        match content {
            ZnodeWalkItem::Znode(znode) => {
                write_json(out, &ExportedZnode::from(&znode))?;
                totals.add(&znode);
            }
            ZnodeWalkItem::Denied(path) => {
                progress.suspend(|| note!("warning: skipping {path}: permission denied"));
                totals.denied += 1;
            }
        }
        show_totals(&progress, "exporting", totals.znodes, totals.bytes);
        next = contents.next().await?;
    }
    // The walk skips deleted znodes. If the whole subtree was deleted or moved, the export is an arbitrary fragment.
    if root_czxid.is_some() && client.exists(root).await?.map(|stat| stat.czxid) != root_czxid {
        return Err(ShellExecutionError::Refused(format!(
            "{root} was deleted or moved during the export, so the export is incomplete"
        )));
    }
    write_json(out, &ExportEndMarker::new(totals.znodes, totals.denied))?;
    Ok(totals)
}

#[expect(clippy::disallowed_methods, reason = "writes a user's file, not server storage")]
fn create(name: &str, replace: bool) -> Result<ExportDestinationFile, ShellError> {
    let is_replacing = replace && Path::new(name).exists();
    let mut options = std::fs::OpenOptions::new();
    // Like a backup, an export holds ACL-protected data and the password hashes in ACLs.
    options.write(true).truncate(false).create(true).create_new(!replace).mode(0o600);
    let file = options.open(name).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            ShellError::usage(format_args!("{name} already exists; use -f to overwrite it"))
        }
        _ => ShellError::usage(format_args!("cannot create {name}: {error}")),
    })?;
    // Devices and pipes are written directly.
    if is_replacing && file.metadata().is_ok_and(|metadata| metadata.is_file()) {
        return ExportDestinationFile::replacing(name).map_err(|error| {
            ShellError::usage(format_args!("cannot create a temporary file next to {name}: {error}"))
        });
    }
    Ok(ExportDestinationFile { writer: BufWriter::new(file), replacement: None })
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
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn export_file_is_readable_by_its_owner_only() {
        let directory = tempfile::tempdir().unwrap();
        let file = create(directory.path().join("app.jsonl").to_str().unwrap(), false).unwrap();
        assert_eq!(file.writer.get_ref().metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }

    /// Regression test: `export -f` kept the mode of the file that it overwrote.
    #[test]
    fn overwritten_export_file_is_readable_by_its_owner_only() {
        let mut old = NamedTempFile::new().unwrap();
        old.write_all(b"old").unwrap();
        old.as_file().set_permissions(PermissionsExt::from_mode(0o644)).unwrap();
        create(old.path().to_str().unwrap(), true).unwrap().finish().unwrap();
        let metadata = old.path().metadata().unwrap();
        assert_eq!((metadata.permissions().mode() & 0o777, metadata.len()), (0o600, 0));
    }

    /// Regression test: a signal that ended `export -f` left its temporary file behind.
    #[cfg(target_os = "linux")]
    #[test]
    fn unfinished_replacement_has_no_name() {
        let directory = tempfile::tempdir().unwrap();
        let old = NamedTempFile::new_in(&directory).unwrap();
        let _unfinished = create(old.path().to_str().unwrap(), true).unwrap();
        assert_eq!(directory.path().read_dir().unwrap().count(), 1);
    }
}
