//! Moves a reader towards a transaction without reading the contents of the records before it.

use std::io::{self, BufReader, Read};

use super::LogReader;
use crate::storage::Error;
use crate::storage::log_format::{MIN_ENTRY_BYTES, RECORD_HEADER_BYTES, parse_record_header, zxid_of};
use crate::wire::Zxid;

/// Size of the read buffer in bytes. It is small, because each seek discards it.
const BUFFER_BYTES: usize = 8 << 10;
/// The distance in bytes above which a seek is cheaper than reading on.
const MAX_READ_THROUGH_BYTES: u64 = 32 << 10;

impl LogReader {
    /// Skips towards transaction `zxid`, reading only each record's length and zxid. Stops early at a record that looks
    /// invalid, which [`LogReader::next_entry`] then reports.
    ///
    /// The last record before `zxid` is not skipped. A damaged length in it could otherwise hide `zxid`.
    pub(in crate::storage) fn skip_before(&mut self, zxid: Zxid) -> Result<(), Error> {
        if self.end.is_some() {
            return Ok(());
        }
        self.skip_records(zxid).map_err(Error::io("read", &self.path))?;
        self.seek(self.offset)
    }

    fn skip_records(&mut self, before: Zxid) -> io::Result<()> {
        const PREFIX_BYTES: u64 = (RECORD_HEADER_BYTES + MIN_ENTRY_BYTES) as u64;
        let open = |offset| self.disk.read_from(&self.path, offset);
        let mut input = BufReader::with_capacity(BUFFER_BYTES, open(self.offset)?);
        let (mut offset, mut last) = (self.offset, self.last);
        while offset + PREFIX_BYTES <= self.file_len {
            let (mut header, mut entry) = ([0; RECORD_HEADER_BYTES], [0; MIN_ENTRY_BYTES]);
            input.read_exact(&mut header)?;
            input.read_exact(&mut entry)?;
            let length = usize::try_from(parse_record_header(&header).1).ok();
            let Some(length) = length.filter(|length| (MIN_ENTRY_BYTES..=self.max_entry).contains(length)) else {
                break;
            };
            let next = offset + (RECORD_HEADER_BYTES + length + 1) as u64;
            let is_skipped = |zxid: &Zxid| last < *zxid && *zxid < before && next <= self.file_len;
            let Some(zxid) = zxid_of(&entry).filter(is_skipped) else { break };
            let rest = next - offset - PREFIX_BYTES;
            if rest > MAX_READ_THROUGH_BYTES {
                input = BufReader::with_capacity(BUFFER_BYTES, open(next)?);
            } else {
                io::copy(&mut input.by_ref().take(rest), &mut io::sink())?;
            }
            (self.offset, self.last) = (offset, last);
            (offset, last) = (next, zxid);
        }
        Ok(())
    }
}
