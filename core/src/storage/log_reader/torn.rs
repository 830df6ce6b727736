//! Decides whether an invalid record at the end of a log file was written completely, and so may have been
//! acknowledged.
//!
//! A log is written once, into space that reads as zeros. A torn write therefore lacks its end, or has a whole sector
//! of zeros. Any other change to the record is damage.

use simd_adler32::Adler32;

use crate::storage::checksum;
use crate::storage::log_format::{MIN_ENTRY_BYTES, RECORD_END, RECORD_HEADER_BYTES, parse_record_header};

/// The smallest unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;
/// Size in bytes of the checksum at the start of a record.
const CHECKSUM_BYTES: usize = 8;

/// Returns whether `bytes`, which start at file offset `offset`, begin with a record that was written completely.
pub(super) fn was_written_completely(bytes: &[u8], offset: u64) -> bool {
    let Some((head, rest)) = bytes.split_first_chunk::<RECORD_HEADER_BYTES>() else { return false };
    let (stored, length) = parse_record_header(head);
    if let Ok(length) = usize::try_from(length)
        && let Some(end) = rest.get(length).copied().filter(|end| *end != 0 && length >= MIN_ENTRY_BYTES)
    {
        let computed = checksum::compute(&rest[..length]);
        let record = &bytes[..=RECORD_HEADER_BYTES + length];
        if computed == stored || (end == RECORD_END && !lacks_a_sector(record, offset, stored, computed)) {
            return true;
        }
    }
    has_other_length(rest, stored)
}

fn lacks_a_sector(record: &[u8], offset: u64, stored: i64, computed: i64) -> bool {
    let in_first_sector = SECTOR_BYTES - (offset % SECTOR_BYTES as u64) as usize;
    let (first, rest) = record.split_at(in_first_sector.min(record.len()));
    let is_zeros = |sector: &[u8]| sector.iter().all(|byte| *byte == 0);
    // If the first sector holds only part of the checksum, zeros there prove nothing, because a checksum starts with
    // zeros. That sector counts as lost only if zeroing the same bytes of `computed` yields `stored`.
    let lacks_first = match first.len() {
        lost @ ..CHECKSUM_BYTES => stored as u64 == (computed as u64 & (u64::MAX >> (8 * lost))),
        _ => is_zeros(first),
    };
    lacks_first || rest.chunks(SECTOR_BYTES).any(is_zeros)
}

/// Returns whether some prefix of `rest` has the checksum `stored` and is followed by an end marker, which means that
/// only the record's length is wrong.
fn has_other_length(rest: &[u8], stored: i64) -> bool {
    let (mut adler, mut summed) = (Adler32::new(), 0);
    (MIN_ENTRY_BYTES..rest.len()).filter(|at| rest[*at] == RECORD_END).any(|at| {
        adler.write(&rest[std::mem::replace(&mut summed, at)..at]);
        checksum::value(&adler) == stored
    })
}
