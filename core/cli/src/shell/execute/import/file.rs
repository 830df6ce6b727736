//! Validates an export file as a whole, and reads it line by line.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek};

use menagerie_core::wire::persistence::SNAPSHOT_MAGIC;

use super::super::super::record::{ExportLine, ExportedZnode};
use crate::shell::error::ShellError;
use crate::text::count;

/// Maximum length of the first line, so that a file that is not an export is rejected early.
const MAX_HEADER_BYTES: u64 = 16 << 20;
/// Maximum length of the other lines. `export` reads at most 256 MiB per reply, and an escaped byte takes six bytes.
const MAX_LINE_BYTES: u64 = 6 * (256 << 20);

/// Summary of an export file that has passed validation.
#[derive(Debug)]
pub(super) struct ValidatedExportFile {
    name: String,
    /// Kept open, because `name` may be replaced by a newer export during the import.
    handle: File,
    /// Root path of the exported subtree.
    pub(super) root: String,
    /// Whether any znode has an ACL other than `world:anyone:cdrwa`.
    pub(super) has_acls: bool,
    /// Number of ephemeral znodes in the file.
    pub(super) ephemerals: u64,
    /// Number of znodes that the export skipped because it could not read them.
    pub(super) unreadable: u64,
}

impl ValidatedExportFile {
    /// Reads and validates the whole file.
    ///
    /// # Errors
    /// Fails if the file is unreadable, has an invalid line, or has no end marker. The message names the line.
    pub(super) fn check(name: &str) -> Result<Self, ShellError> {
        let handle = open_regular_file(name)?;
        let mut reader = ExportFileReader::new(name, &handle, "nothing was imported")?;
        let Some(ExportLine::ExportHeader(head)) = reader.next_line()? else {
            return Err(reader.error_at_line("an export begins with a line such as {\"export\":1,\"root\":\"/app\"}"));
        };
        let mut file =
            Self { name: name.to_owned(), handle, root: head.root, has_acls: false, ephemerals: 0, unreadable: 0 };
        let mut znodes = 0;
        loop {
            match reader.next_line()? {
                Some(ExportLine::Znode(record)) => {
                    znodes += 1;
                    file.add(&record, &reader)?;
                }
                Some(ExportLine::ExportEndMarker(end)) if end.znodes != znodes => {
                    let expected = count(end.znodes, "znode");
                    let reason = format_args!("the end marker counts {expected}, but the file has {znodes}");
                    return Err(reader.error_at_line(reason));
                }
                Some(ExportLine::ExportEndMarker(_)) if reader.next_line()?.is_some() => {
                    return Err(reader.error_at_line("unexpected content after the end marker"));
                }
                Some(ExportLine::ExportEndMarker(end)) => return Ok(Self { unreadable: end.skipped, ..file }),
                Some(ExportLine::ExportHeader(_)) => {
                    return Err(reader.error_at_line("a second export begins here (import each one separately)"));
                }
                None => {
                    return Err(reader.error_at_line(
                        "the end marker is missing: the file is truncated, or the export did not finish",
                    ));
                }
            }
        }
    }

    /// Starts another pass over the file. Earlier readers must no longer be used, because they share its offset.
    pub(super) fn open(&self) -> Result<ExportFileReader, ShellError> {
        ExportFileReader::new(&self.name, &self.handle, "the file has changed since it was checked")
    }

    fn add(&mut self, record: &ExportedZnode, reader: &ExportFileReader) -> Result<(), ShellError> {
        let rest = record.path.strip_prefix(self.root.as_str());
        let is_below = self.root == "/" || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        if !is_below {
            return Err(reader.error_at_line(format_args!("{} is not below the root {}", record.path, self.root)));
        }
        self.has_acls |= record.acl().is_ok_and(|acl| acl != menagerie_core::wire::Acl::open());
        self.ephemerals += u64::from(record.kind == super::ExportedZnodeKind::Ephemeral);
        Ok(())
    }
}

/// Reads the lines of an export file and tracks the line number.
#[derive(Debug)]
pub(super) struct ExportFileReader {
    name: String,
    input: BufReader<File>,
    line_number: u64,
    /// Text appended to each error about a line, to explain its consequence or cause.
    error_suffix: &'static str,
}

impl ExportFileReader {
    fn new(name: &str, handle: &File, error_suffix: &'static str) -> Result<Self, ShellError> {
        let mut file = handle.try_clone().map_err(|error| cannot_read(name, &error))?;
        file.rewind().map_err(|error| cannot_read(name, &error))?;
        Ok(Self { name: name.to_owned(), input: BufReader::new(file), line_number: 0, error_suffix })
    }

    /// Returns the next znode record, or `None` at the end marker.
    pub(super) fn next_znode(&mut self) -> Result<Option<ExportedZnode>, ShellError> {
        loop {
            match self.next_line()? {
                Some(ExportLine::Znode(record)) => return Ok(Some(record)),
                Some(ExportLine::ExportHeader(_)) => {}
                Some(ExportLine::ExportEndMarker(_)) => return Ok(None),
                None => return Err(self.error_at_line("the end marker is missing")),
            }
        }
    }

    fn next_line(&mut self) -> Result<Option<ExportLine>, ShellError> {
        let mut line = Vec::new();
        self.line_number += 1;
        let limit = if self.line_number == 1 { MAX_HEADER_BYTES } else { MAX_LINE_BYTES };
        let length = (&mut self.input).take(limit).read_until(b'\n', &mut line);
        let length = length.map_err(|error| self.error_at_line(error))?;
        if length as u64 == limit {
            return Err(self.error_at_line(format_args!("a line is longer than {limit} bytes")));
        }
        if length == 0 {
            return Ok(None);
        }
        if self.line_number == 1 && line.starts_with(&SNAPSHOT_MAGIC.to_be_bytes()) {
            return Err(self.error_at_line("this is a backup or a snapshot (load it with `menagerie restore`)"));
        }
        ExportLine::parse(&line).map(Some).map_err(|message| self.error_at_line(message))
    }

    fn error_at_line(&self, message: impl std::fmt::Display) -> ShellError {
        ShellError::usage(format_args!("{}, line {}: {message}; {}", self.name, self.line_number, self.error_suffix))
    }
}

#[expect(clippy::disallowed_methods, reason = "reads a user's file, not server storage")]
fn open_regular_file(name: &str) -> Result<File, ShellError> {
    let not_regular =
        || cannot_read(name, &"not a regular file (import reads it several times); save it to a file first");
    if name == "-" {
        return Err(not_regular());
    }
    let file = File::open(name).map_err(|error| cannot_read(name, &error))?;
    let is_regular = file.metadata().map_err(|error| cannot_read(name, &error))?.is_file();
    if is_regular { Ok(file) } else { Err(not_regular()) }
}

fn cannot_read(name: &str, reason: &dyn std::fmt::Display) -> ShellError {
    ShellError::usage(format_args!("cannot read {name}: {reason}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]
    use super::*;

    fn check(text: &str) -> Result<ValidatedExportFile, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        ValidatedExportFile::check(file.path().to_str().unwrap()).map_err(|failure| failure.to_string())
    }

    #[test]
    fn truncated_or_malformed_file_fails_validation() {
        let head = "{\"export\":1,\"root\":\"/a\"}\n";
        let end = "{\"end\":true,\"znodes\":1}\n";
        let znode = "{\"path\":\"/a/b\"}\n";
        assert_eq!(check(&format!("{head}{znode}{end}")).unwrap().root, "/a");
        for (text, words) in [
            (String::new(), "line 1: an export begins"),
            (format!("{head}{znode}"), "line 3: the end marker is missing"),
            (format!("{head}{znode}{{\"path\":\"/a"), "line 3: EOF"),
            (format!("{head}{end}"), "line 2: the end marker counts 1 znode, but the file has 0"),
            (format!("{head}{znode}{end}{znode}"), "unexpected content"),
            (format!("{head}{head}"), "a second export"),
            (format!("{head}{{\"path\":\"/ab\"}}\n"), "/ab is not below the root /a"),
            (format!("{head}\n"), "line 2"),
        ] {
            let error = check(&text).unwrap_err();
            assert!(error.contains(words), "{text}: {error}");
        }
        assert!(
            ValidatedExportFile::check("/nowhere/x").unwrap_err().to_string().starts_with("cannot read /nowhere/x")
        );
    }

    /// Regression test: the error for a backup was a JSON syntax error.
    #[test]
    fn backup_is_refused_with_a_pointer_to_restore() {
        assert!(check("ZKSN\0\0\0\x02").unwrap_err().contains("`menagerie restore`"));
    }

    #[test]
    fn truncation_after_validation_is_detected() {
        let text = tempfile::NamedTempFile::new().unwrap();
        let head = "{\"export\":1,\"root\":\"/a\"}\n";
        std::fs::write(text.path(), format!("{head}{{\"path\":\"/a\"}}\n{{\"end\":true,\"znodes\":1}}\n")).unwrap();
        let file = ValidatedExportFile::check(text.path().to_str().unwrap()).unwrap();
        let mut reader = file.open().unwrap();
        assert!(reader.next_znode().unwrap().is_some() && reader.next_znode().unwrap().is_none());
        std::fs::write(text.path(), head).unwrap();
        let error = file.open().unwrap().next_znode().unwrap_err().to_string();
        assert!(
            error.ends_with("line 2: the end marker is missing; the file has changed since it was checked"),
            "{error}"
        );
    }

    #[test]
    fn validation_detects_acls_and_counts_ephemerals() {
        let text = "{\"export\":1,\"root\":\"/\"}\n{\"path\":\"/\",\"acl\":[\"world:anyone:r\"]}\n\
                    {\"path\":\"/e\",\"kind\":\"ephemeral\"}\n{\"end\":true,\"znodes\":2}\n";
        let file = check(text).unwrap();
        assert!(file.has_acls);
        assert_eq!(file.ephemerals, 1);
    }

    /// Regression test: if `export -f` replaced the file during an import, the later passes read the new file.
    #[test]
    fn replaced_file_does_not_affect_later_passes() {
        let directory = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| {
            let path = directory.path().join(name);
            let lines = [r#"{"export":1,"root":"/"}"#, r#"{"path":"/NAME"}"#, r#"{"end":true,"znodes":1}"#, ""];
            std::fs::write(&path, lines.join("\n").replace("NAME", name)).unwrap();
            path
        });
        let file = ValidatedExportFile::check(old.to_str().unwrap()).unwrap();
        std::fs::rename(new, old).unwrap();
        for _ in 0..2 {
            assert_eq!(file.open().unwrap().next_znode().unwrap().unwrap().path, "/old");
        }
    }
}
