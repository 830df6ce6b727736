//! Whole snapshots, from files and from streams, as a tree.

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Range;
use std::path::Path;

use super::compression::Compression;
use super::items::{Body, Item, named};
use super::reader::SnapshotDigest;
use super::reader::SnapshotReader;
use crate::storage::input::{Input, Stream};
use crate::storage::read_ahead::{BATCH_BYTES, read_ahead};
use crate::storage::{Disk, Error, SnapshotFile};
use crate::tree::{DataTree, LoadError, TreeLoader};
use crate::wire::Zxid;

/// What a snapshot holds.
#[derive(Debug)]
pub struct Image {
    /// The tree; its last zxid is the file name's.
    pub tree: DataTree,
    /// Session timeouts in milliseconds by id.
    pub sessions: BTreeMap<i64, i32>,
    /// A digest to compare with, if the writer recorded one.
    pub digest: Option<SnapshotDigest>,
    /// The latest transaction that a znode shows: later than the file's name says where it was written during others.
    pub shows: Zxid,
}

/// Whether a file looks like a whole snapshot, by its length and its last bytes only (protocol §6.5). Of a compressed file
/// only its first bytes are looked at, which is all that can be told without reading it.
///
/// # Errors
/// [`Error::Io`].
pub fn is_plausible(disk: &dyn Disk, file: &SnapshotFile) -> Result<bool, Error> {
    let path = &file.path;
    let length = disk.len(path).map_err(Error::io("read", path))?;
    if length < 10 {
        return Ok(false);
    }
    if let Some(form) = file.compression {
        let mut start = vec![0; form.magic().len()];
        let head = disk.read_from(path, 0).and_then(|mut head| head.read_exact(&mut start));
        head.map_err(Error::io("read", path))?;
        return Ok(start == form.magic());
    }
    let mut end = [0; 5];
    let tail = disk.read_from(path, length - 5).and_then(|mut tail| tail.read_exact(&mut end));
    tail.map_err(Error::io("read", path))?;
    Ok(end == [0, 0, 0, 1, b'/'])
}

/// How a file is compressed, by its first bytes.
pub(in crate::storage) fn compression_of(disk: &dyn Disk, path: &Path) -> Result<Option<Compression>, Error> {
    let mut start = Vec::new();
    disk.read_from(path, 0).and_then(|file| file.take(16).read_to_end(&mut start)).map_err(Error::io("read", path))?;
    Ok([Compression::Gzip, Compression::Snappy].into_iter().find(|form| start.starts_with(form.magic())))
}

/// Reads a snapshot file. `max_length` is the longest string or buffer it may hold in bytes; for `seed` see
/// [`DataTree::with_seed`].
///
/// # Errors
/// [`Error::Corrupt`], with an offset into what a compressed file holds; [`Error::Io`].
pub fn read(disk: &dyn Disk, file: &SnapshotFile, max_length: usize, seed: u64) -> Result<Image, Error> {
    let mut reader = SnapshotReader::open(disk, file, max_length)?;
    let mut loading = Loading::new(seed);
    let take = |batch: &Batch| {
        batch.items.iter().try_for_each(|(item, data, offset)| {
            let added = loading.add(item, data.clone().map(|data| &batch.data[data]));
            added.map_err(|error| Error::corrupt(&file.path, *offset, error.to_string()))
        })
    };
    read_ahead(&file.path, |batch: &mut Batch| batch.read(&mut reader), take)?;
    let image = loading.finish(file.zxid, reader.digest());
    image.map_err(|error| Error::corrupt(&file.path, reader.offset(), error.to_string()))
}

/// Reads what a leader sends, [`super::write_stream`]'s counterpart, and no byte more. `zxid` is the last transaction the
/// leader says it holds; for the rest see [`read`]. `reader` should be buffered.
///
/// # Errors
/// [`Error::Corrupt`], with an offset into the stream; [`Error::Io`].
pub fn read_stream(reader: impl Read, zxid: Zxid, max_length: usize, seed: u64) -> Result<Image, Error> {
    let stream = Path::new("the leader's snapshot");
    let mut input = Input::new(Stream::new(reader), max_length);
    let (mut body, mut loading) = (Body::new(), Loading::new(seed));
    while let Some(item) = body.next(&mut input).map_err(|failure| named(failure, stream))? {
        let added = loading.add(&item, body.data());
        added.map_err(|error| Error::corrupt(stream, input.offset(), error.to_string()))?;
    }
    loading.finish(zxid, None).map_err(|error| Error::corrupt(stream, input.offset(), error.to_string()))
}

/// Items that were read ahead, each with the place of its data and the offset at which it ends.
#[derive(Default)]
struct Batch {
    items: Vec<(Item, Option<Range<usize>>, u64)>,
    data: Vec<u8>,
}

impl Batch {
    /// Replaces the items by the next ones. False at the end of the file.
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

/// A tree and its sessions on their way from a snapshot's items.
struct Loading {
    loader: TreeLoader,
    sessions: BTreeMap<i64, i32>,
    shows: Zxid,
}

impl Loading {
    fn new(seed: u64) -> Self {
        Loading { loader: TreeLoader::new(seed), sessions: BTreeMap::new(), shows: Zxid::ZERO }
    }

    fn add(&mut self, item: &Item, data: Option<&[u8]>) -> Result<(), LoadError> {
        match item {
            Item::Session { id, timeout_ms } => {
                self.sessions.insert(*id, *timeout_ms);
            }
            Item::Acl { key, acl } => self.loader.acl(*key, acl.clone()),
            Item::Node { path, acl_key, stat } => {
                self.shows = self.shows.max(stat.mzxid).max(stat.pzxid);
                self.loader.node(path, data, *acl_key, stat.clone())?;
            }
        }
        Ok(())
    }

    fn finish(self, zxid: Zxid, digest: Option<SnapshotDigest>) -> Result<Image, LoadError> {
        Ok(Image { tree: self.loader.finish(zxid)?, sessions: self.sessions, digest, shows: self.shows })
    }
}
