//! Reads a snapshot file one item at a time, holding at most one znode in memory.

use std::fmt;
use std::io::{BufReader, Read};
use std::path::PathBuf;

use bytes::Bytes;

use super::body::END_MARKER;
use super::items::{SnapshotBodyDecoder, SnapshotItem, to_storage_error};
use crate::storage::stream_decoder::{BufferedChecksumReader, ChecksumRead, JuteStreamDecodeError, JuteStreamDecoder};
use crate::storage::{Disk, Error, SnapshotFile, checksum};
use crate::wire::Zxid;
use crate::wire::jute::JuteReader;
use crate::wire::persistence::{FORMAT_VERSION, SNAPSHOT_MAGIC};
use crate::wire::txn::DIGEST_VERSION;

/// Size in bytes of a seal, which is a checksum followed by the end marker.
const SEAL_BYTES: usize = 13;
const READ_BUFFER_BYTES: usize = 256 << 10;

/// The tree digest stored in a snapshot. Its zxid is normally at or after the snapshot's zxid, but can be one
/// transaction behind in a snapshot that ZooKeeper wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotDigest {
    /// Zxid of the transaction after which the digest was computed.
    pub zxid: Zxid,
    /// The tree digest (digest version 2).
    pub digest: u64,
}

/// A streaming reader for a snapshot file. The checksums are at the end of the file, so items are unverified until
/// then.
pub struct SnapshotReader {
    input: JuteStreamDecoder<BufferedChecksumReader<BufReader<Box<dyn Read + Send>>>>,
    body: SnapshotBodyDecoder,
    path: PathBuf,
    digest: Option<SnapshotDigest>,
    /// The highest zxid in the file's name or in a `czxid` so far.
    newest_zxid: Zxid,
    at_end: bool,
}

impl SnapshotReader {
    /// Opens a snapshot file. `max_length` is the maximum size of a string or buffer in bytes.
    ///
    /// # Errors
    /// Returns [`Error::Corrupt`] if the file is not a snapshot, or [`Error::Io`].
    pub fn open(disk: &dyn Disk, file: &SnapshotFile, max_length: usize) -> Result<Self, Error> {
        let path = file.path.clone();
        let reader = disk.read_from(&path, 0).map_err(Error::io("open", &path))?;
        let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
        if let Some(format) = file.compression {
            reader = BufReader::with_capacity(READ_BUFFER_BYTES, format.decoder(reader));
        }
        let mut input = JuteStreamDecoder::new(BufferedChecksumReader::new(reader), max_length);
        read_header(&mut input).map_err(|failure| match (&failure, disk.len(&path)) {
            (JuteStreamDecodeError::Format { .. }, Ok(0)) => {
                Error::corrupt(&path, 0, "the file is empty, for example after a crash or on a full disk")
            }
            _ => to_storage_error(failure, &path),
        })?;
        Ok(SnapshotReader {
            input,
            body: SnapshotBodyDecoder::new(),
            path,
            digest: None,
            newest_zxid: file.zxid,
            at_end: false,
        })
    }

    /// Returns the next item, or `None` at the end of the file once the checksums have been verified.
    ///
    /// # Errors
    /// Returns [`Error::Corrupt`], after which the reader must not be used, or [`Error::Io`].
    pub fn next_item(&mut self) -> Result<Option<SnapshotItem>, Error> {
        if self.at_end {
            return Ok(None);
        }
        let item = self.body.next(&mut self.input).map_err(|failure| to_storage_error(failure, &self.path))?;
        match &item {
            Some(SnapshotItem::Node { stat, .. }) => self.newest_zxid = self.newest_zxid.max(stat.czxid),
            Some(_) => {}
            None => {
                let digest = read_end(&mut self.input, self.newest_zxid);
                self.digest = digest.map_err(|failure| to_storage_error(failure, &self.path))?;
                self.at_end = true;
            }
        }
        Ok(item)
    }

    /// Returns the data of the last znode read. `None` means null, which is distinct from empty data.
    pub fn data(&self) -> Option<&[u8]> {
        self.body.data()
    }

    /// Returns the number of bytes read so far. For a compressed file, counts uncompressed bytes.
    pub fn offset(&self) -> u64 {
        self.input.offset()
    }

    /// Returns the digest stored in the snapshot. Only available after the last item has been read.
    pub fn digest(&self) -> Option<SnapshotDigest> {
        self.digest
    }
}

impl fmt::Debug for SnapshotReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReader")
            .field("path", &self.path)
            .field("offset", &self.offset())
            .finish_non_exhaustive()
    }
}

fn read_header<S: ChecksumRead>(input: &mut JuteStreamDecoder<S>) -> Result<(), JuteStreamDecodeError> {
    if input.int()? != SNAPSHOT_MAGIC {
        return Err(JuteStreamDecodeError::at(0, "it is not a snapshot"));
    }
    if input.int()? != FORMAT_VERSION {
        return Err(JuteStreamDecodeError::at(4, "unsupported snapshot format version"));
    }
    input.long()?;
    Ok(())
}

fn read_end<S: ChecksumRead>(
    input: &mut JuteStreamDecoder<S>,
    newest_zxid: Zxid,
) -> Result<Option<SnapshotDigest>, JuteStreamDecodeError> {
    let expected = input.checksum();
    if input.long()? != expected {
        return Err(input.format_error("the checksum is wrong"));
    }
    if input.string(&mut Vec::new())? != END_MARKER {
        return Err(input.format_error("the end marker after the checksum is invalid"));
    }
    read_trailer(input, newest_zxid)
}

/// Reads the optional trailer after the first checksum: a digest, the last zxid, or both, each followed by its own
/// seal. Only the trailer's length indicates which parts are present.
///
/// `newest_zxid` is the highest zxid in the file's name or in any `czxid`. The digest's zxid is normally at most one
/// transaction behind it. After its `restore` command, however, ZooKeeper 3.9 labels the digest with a zxid from before
/// the restored data. The trailer's last zxid then replaces that label.
fn read_trailer<S: ChecksumRead>(
    input: &mut JuteStreamDecoder<S>,
    newest_zxid: Zxid,
) -> Result<Option<SnapshotDigest>, JuteStreamDecodeError> {
    const ZXID: usize = 8 + SEAL_BYTES;
    const DIGEST: usize = 20 + SEAL_BYTES;
    /// Maximum trailer size. It is generous because a version 1 digest is a variable-length string.
    const MAX_TRAILER_BYTES: u64 = 4096;
    let (start, adler) = (input.offset(), input.adler());
    let bytes = Bytes::from(input.rest(MAX_TRAILER_BYTES)?);
    let mut tail = SnapshotTrailerReader { reader: JuteReader::new(&bytes), bytes: &bytes, adler };
    let mut digest = None;
    let read = match bytes.len() {
        0 => Ok(()),
        ZXID => tail.zxid().map(drop),
        DIGEST => tail.digest().map(|found| digest = found),
        length if length == DIGEST + ZXID => tail.digest().and_then(|found| {
            let last_zxid = tail.zxid()?.max(found.map_or(Zxid::ZERO, |found| found.zxid));
            let is_too_old = |found: &SnapshotDigest| found.zxid.0 < newest_zxid.0.saturating_sub(1);
            digest =
                found.map(|found| if is_too_old(&found) { SnapshotDigest { zxid: last_zxid, ..found } } else { found });
            Ok(())
        }),
        _ => tail.skip_v1_digest(),
    };
    match read {
        Ok(()) => Ok(digest),
        Err(reason) => Err(JuteStreamDecodeError::at(start, format!("the snapshot trailer is invalid: {reason}"))),
    }
}

/// Decodes the optional trailer after a snapshot's first checksum, which holds the tree's digest, the last zxid or
/// both, and verifies the checksum after each part.
struct SnapshotTrailerReader<'a> {
    reader: JuteReader<'a>,
    bytes: &'a Bytes,
    adler: simd_adler32::Adler32,
}

impl SnapshotTrailerReader<'_> {
    fn digest(&mut self) -> Result<Option<SnapshotDigest>, String> {
        let zxid = Zxid(self.long()?);
        let version = self.int()?;
        let digest = self.long()? as u64;
        self.verify_seal()?;
        // A server that has applied no transaction since it started writes zero for both the zxid and the digest.
        let recorded = version == DIGEST_VERSION && (zxid, digest) != (Zxid::ZERO, 0);
        Ok(recorded.then_some(SnapshotDigest { zxid, digest }))
    }

    /// Skips an obsolete version 1 digest, and the last zxid if it follows.
    fn skip_v1_digest(&mut self) -> Result<(), String> {
        self.long()?;
        self.int()?;
        self.string()?;
        self.verify_seal()?;
        if self.reader.remaining() == 0 { Ok(()) } else { self.zxid().map(drop) }
    }

    fn zxid(&mut self) -> Result<Zxid, String> {
        let zxid = Zxid(self.long()?);
        self.verify_seal().map(|()| zxid)
    }

    fn long(&mut self) -> Result<i64, String> {
        self.reader.long().map_err(|error| error.to_string())
    }

    fn int(&mut self) -> Result<i32, String> {
        self.reader.int().map_err(|error| error.to_string())
    }

    fn string(&mut self) -> Result<String, String> {
        self.reader.string().map_err(|error| error.to_string())
    }

    fn verify_seal(&mut self) -> Result<(), String> {
        let end = self.reader.position();
        let mut adler = self.adler.clone();
        adler.write(&self.bytes[..end]);
        if self.long()? != checksum::value(&adler) {
            return Err("the checksum is wrong".to_owned());
        }
        if self.string()? != END_MARKER {
            return Err("the end marker after the checksum is invalid".to_owned());
        }
        Ok(())
    }
}
