//! Loads a complete snapshot from a file or a stream into a data tree.

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Range;
use std::path::Path;

use super::items::{SnapshotBodyDecoder, SnapshotItem, to_storage_error};
use super::reader::{SnapshotDigest, SnapshotReader};
use crate::state::tree::{DataTree, TreeLoadError, TreeLoader};
use crate::storage::compression::SnapshotCompression;
use crate::storage::read_ahead::{BATCH_BYTES, read_ahead};
use crate::storage::stream_decoder::{JuteStreamDecoder, UnbufferedChecksumReader};
use crate::storage::{Disk, Error, SnapshotFile};
use crate::wire::Zxid;

/// The contents of a snapshot, loaded into memory.
#[derive(Debug)]
pub struct LoadedSnapshotImage {
    /// The data tree. Its last zxid is the zxid in the file name, or in the SNAP packet for a stream.
    pub tree: DataTree,
    /// Session timeouts in milliseconds, keyed by session id.
    pub sessions: BTreeMap<i64, i32>,
    /// The digest stored in the snapshot, if any.
    pub digest: Option<SnapshotDigest>,
    /// The highest `mzxid` or `pzxid` of any znode. In a fuzzy snapshot it can exceed the zxid in the file name.
    pub max_node_zxid: Zxid,
}

/// Returns whether a snapshot file appears to be complete, based only on its length and its last bytes. For a
/// compressed file, only the magic bytes at the start can be checked.
///
/// # Errors
/// Returns [`Error::Io`] if the file cannot be read.
pub fn appears_complete(disk: &dyn Disk, file: &SnapshotFile) -> Result<bool, Error> {
    let path = &file.path;
    let length = disk.len(path).map_err(Error::io("read", path))?;
    if length < 10 {
        return Ok(false);
    }
    if let Some(format) = file.compression {
        let mut start = vec![0; format.magic().len()];
        let head = disk.read_from(path, 0).and_then(|mut head| head.read_exact(&mut start));
        head.map_err(Error::io("read", path))?;
        return Ok(start == format.magic());
    }
    let mut end = [0; 5];
    let tail = disk.read_from(path, length - 5).and_then(|mut tail| tail.read_exact(&mut end));
    tail.map_err(Error::io("read", path))?;
    Ok(end == [0, 0, 0, 1, b'/'])
}

/// Detects a file's compression format from its magic bytes.
///
/// # Errors
/// Returns [`Error::Io`] if the file cannot be read.
pub fn detect_compression(disk: &dyn Disk, path: &Path) -> Result<Option<SnapshotCompression>, Error> {
    let mut start = Vec::new();
    disk.read_from(path, 0).and_then(|file| file.take(16).read_to_end(&mut start)).map_err(Error::io("read", path))?;
    Ok([SnapshotCompression::Gzip, SnapshotCompression::Snappy]
        .into_iter()
        .find(|format| start.starts_with(format.magic())))
}

/// Loads a snapshot file. `max_length` is the maximum size of a string or buffer in bytes. For `seed`, see
/// [`DataTree::with_seed`].
///
/// # Errors
/// Returns [`Error::Corrupt`] or [`Error::Io`]. For a compressed file, error offsets refer to the uncompressed data.
pub fn read(disk: &dyn Disk, file: &SnapshotFile, max_length: usize, seed: u64) -> Result<LoadedSnapshotImage, Error> {
    let mut reader = SnapshotReader::open(disk, file, max_length)?;
    let mut builder = SnapshotImageLoader::new(seed);
    let consume = |batch: &DecodedSnapshotItemBatch| {
        batch.items.iter().try_for_each(|(item, data, offset)| {
            let added = builder.add(item, data.clone().map(|data| &batch.data[data]));
            added.map_err(|error| Error::corrupt(&file.path, *offset, error.to_string()))
        })
    };
    read_ahead(&file.path, |batch: &mut DecodedSnapshotItemBatch| batch.read(&mut reader), consume)?;
    let image = builder.finish(file.zxid, reader.digest());
    image.map_err(|error| Error::corrupt(&file.path, reader.offset(), error.to_string()))
}

/// Loads a snapshot that a leader wrote with [`super::write_stream`], without reading past its end.
///
/// `zxid` is the zxid from the leader's SNAP packet. `reader` should be buffered. For the other arguments, see
/// [`read`].
///
/// # Errors
/// Returns [`Error::Corrupt`] with an offset into the stream, or [`Error::Io`].
pub fn read_stream(reader: impl Read, zxid: Zxid, max_length: usize, seed: u64) -> Result<LoadedSnapshotImage, Error> {
    let stream = Path::new("the leader's snapshot");
    let mut input = JuteStreamDecoder::new(UnbufferedChecksumReader::new(reader), max_length);
    let (mut body, mut builder) = (SnapshotBodyDecoder::new(), SnapshotImageLoader::new(seed));
    while let Some(item) = body.next(&mut input).map_err(|failure| to_storage_error(failure, stream))? {
        let added = builder.add(&item, body.data());
        added.map_err(|error| Error::corrupt(stream, input.offset(), error.to_string()))?;
    }
    builder.finish(zxid, None).map_err(|error| Error::corrupt(stream, input.offset(), error.to_string()))
}

/// A batch of decoded snapshot items, each with the range of its bytes in `data` and its end offset in the file.
#[derive(Default)]
struct DecodedSnapshotItemBatch {
    items: Vec<(SnapshotItem, Option<Range<usize>>, u64)>,
    data: Vec<u8>,
}

impl DecodedSnapshotItemBatch {
    /// Replaces the batch with the next items from `reader`. Returns false at the end of the file.
    fn read(&mut self, reader: &mut SnapshotReader) -> Result<bool, Error> {
        self.items.clear();
        self.data.clear();
        let until = reader.offset() + BATCH_BYTES;
        while reader.offset() < until {
            let Some(item) = reader.next_item()? else { return Ok(false) };
            let start = self.data.len();
            self.data.extend_from_slice(reader.data().unwrap_or_default());
            self.items.push((item, reader.data().map(|_| start..self.data.len()), reader.offset()));
        }
        Ok(true)
    }
}

/// Builds a `LoadedSnapshotImage` from snapshot items.
struct SnapshotImageLoader {
    loader: TreeLoader,
    sessions: BTreeMap<i64, i32>,
    max_node_zxid: Zxid,
}

impl SnapshotImageLoader {
    fn new(seed: u64) -> Self {
        SnapshotImageLoader { loader: TreeLoader::new(seed), sessions: BTreeMap::new(), max_node_zxid: Zxid::ZERO }
    }

    fn add(&mut self, item: &SnapshotItem, data: Option<&[u8]>) -> Result<(), TreeLoadError> {
        match item {
            SnapshotItem::Session { id, timeout_ms } => {
                self.sessions.insert(*id, *timeout_ms);
            }
            SnapshotItem::Acl { key, acl } => self.loader.acl(*key, acl.clone()),
            SnapshotItem::Node { path, acl_key, stat } => {
                self.max_node_zxid = self.max_node_zxid.max(stat.mzxid).max(stat.pzxid);
                self.loader.node(path, data, *acl_key, stat.clone())?;
            }
        }
        Ok(())
    }

    fn finish(self, zxid: Zxid, digest: Option<SnapshotDigest>) -> Result<LoadedSnapshotImage, TreeLoadError> {
        Ok(LoadedSnapshotImage {
            tree: self.loader.finish(zxid)?,
            sessions: self.sessions,
            digest,
            max_node_zxid: self.max_node_zxid,
        })
    }
}
