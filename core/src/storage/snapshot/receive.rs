//! Copies a snapshot stream from the leader to a file while decoding and validating it.

use std::io::{self, Read};
use std::path::Path;

use super::image::{LoadedSnapshotImage, read_stream};
use super::write::ChecksumWriter;
use crate::storage::disk::WritableFile;
use crate::storage::{Disk, Error};
use crate::wire::Zxid;
use crate::wire::jute::Encode;
use crate::wire::persistence::{FORMAT_VERSION, FileHeader, SNAPSHOT_MAGIC};

/// Like [`read_stream`], but also writes the stream to `path` as a snapshot file. Fsyncs the file, but not its
/// directory.
///
/// The file has no digest, because the stream carries none and the leader's tree may have changed during the transfer.
///
/// # Errors
/// Same as [`read_stream`]. A partial file may remain.
pub(in crate::storage) fn save_stream(
    disk: &dyn Disk,
    path: &Path,
    reader: &mut dyn Read,
    zxid: Zxid,
    max_length: usize,
    seed: u64,
) -> Result<LoadedSnapshotImage, Error> {
    let mut file = disk.create(path).map_err(Error::io("create", path))?;
    let image = copy(file.as_mut(), path, reader, |tee| read_stream(tee, zxid, max_length, seed))?;
    file.sync_data().map_err(Error::io("sync", path))?;
    Ok(image)
}

fn copy(
    file: &mut dyn WritableFile,
    path: &Path,
    reader: &mut dyn Read,
    read: impl FnOnce(&mut TeeReader<'_, '_>) -> Result<LoadedSnapshotImage, Error>,
) -> Result<LoadedSnapshotImage, Error> {
    let mut out = ChecksumWriter::new(file, path, None);
    out.write(&FileHeader { magic: SNAPSHOT_MAGIC, version: FORMAT_VERSION, dbid: -1 }.to_bytes())?;
    let mut tee = TeeReader { reader, out: &mut out, failure: None };
    let image = read(&mut tee);
    if let Some(failure) = tee.failure {
        return Err(failure);
    }
    let image = image?;
    out.seal()?;
    out.finish()?;
    Ok(image)
}

/// A reader that copies all bytes it reads to a snapshot file.
struct TeeReader<'a, 'f> {
    reader: &'a mut dyn Read,
    out: &'a mut ChecksumWriter<'f>,
    /// The error from writing the file, kept separately so that it is not reported as a stream error.
    failure: Option<Error>,
}

impl Read for TeeReader<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        if let Err(failure) = self.out.write(&buffer[..count]) {
            self.failure = Some(failure);
            return Err(io::Error::other("cannot write the received snapshot to disk"));
        }
        Ok(count)
    }
}
