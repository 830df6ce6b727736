//! Frames of the client port: a four-byte length, then as many bytes (protocol §1).

use bytes::{Buf, Bytes, BytesMut};

use crate::jute::{Encode, Put};

/// A length that no frame may have. The connection it came from cannot be understood any further.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// A length below zero.
    #[error("frame length {0} is negative")]
    Negative(
        /// The length read.
        i32,
    ),
    /// A length above `jute.maxbuffer`.
    #[error("frame length {length} is above the limit of {limit} bytes (jute.maxbuffer)")]
    TooLong {
        /// The length read.
        length: usize,
        /// The limit in force.
        limit: usize,
    },
    /// The first bytes of another protocol, which would be such a length.
    #[error("it speaks {0}, and what is spoken here is ZooKeeper's protocol without TLS")]
    Foreign(
        /// The protocol.
        &'static str,
    ),
}

/// What other protocols begin with, from clients and from servers. Each is a length of hundreds of megabytes.
const FOREIGN: &[(&[u8], &str)] = &[
    (b"GET ", "HTTP"),
    (b"HEAD", "HTTP"),
    (b"POST", "HTTP"),
    (b"PUT ", "HTTP"),
    (b"DELE", "HTTP"),
    (b"OPTI", "HTTP"),
    (b"CONN", "HTTP"),
    (b"PRI ", "HTTP"),
    (b"HTTP", "HTTP"),
    (&[0x16, 3], "TLS"),
    (&[0x15, 3], "TLS"),
];

/// Takes the next whole frame off the front of `input`, without its length; `None` while it is incomplete.
///
/// # Errors
/// [`FrameError`] for a length outside `0..=limit`; `input` is left as it was.
pub fn take(input: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, FrameError> {
    let Some(start) = input.first_chunk::<4>() else {
        return Ok(None);
    };
    let length = i32::from_be_bytes(*start);
    let Ok(length) = usize::try_from(length) else {
        return Err(FrameError::Negative(length));
    };
    if length > limit {
        let foreign = FOREIGN.iter().find(|(first, _)| start.starts_with(first));
        return Err(foreign.map_or(FrameError::TooLong { length, limit }, |(_, name)| FrameError::Foreign(name)));
    }
    if input.len() < 4 + length {
        return Ok(None);
    }
    input.advance(4);
    Ok(Some(input.split_to(length).freeze()))
}

/// How many bytes of the first frame are still to come, once it is known and the frame may be: who makes room for them at once keeps no
/// more than the frame.
pub fn missing(input: &[u8], limit: usize) -> usize {
    let length = input.first_chunk::<4>().and_then(|length| usize::try_from(i32::from_be_bytes(*length)).ok());
    length.filter(|length| *length <= limit).map_or(0, |length| (4 + length).saturating_sub(input.len()))
}

/// The whole frames that stand in `bytes` one behind the other, each with its length in front.
pub fn split(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = u32::from_be_bytes(*bytes.first_chunk()?) as usize;
        bytes.split_off(..length.checked_add(4)?)
    })
}

/// Appends a frame whose content `write` appends.
pub fn put(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_int(0);
    write(out);
    let length = (out.len() - start - 4) as i32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// The frame of one record.
pub fn of(record: &impl Encode) -> Bytes {
    let mut out = BytesMut::new();
    put(&mut out, |out| record.encode(out));
    out.freeze()
}

/// Whether these first bytes of a connection are an alert or a handshake of TLS. As a frame's length they would be over 350 MB.
pub fn is_tls(input: &[u8]) -> bool {
    matches!(input, [0x15 | 0x16, 3, ..])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn whole_frames_are_told_apart_and_half_ones_are_left() {
        let bytes = [&of(&7_i32)[..], &of(&7_i64)[..], &[0, 0, 0, 9, 1]].concat();
        assert_eq!(split(&bytes).map(<[u8]>::len).collect::<Vec<_>>(), [8, 12]);
    }

    #[test]
    fn a_frame_is_taken_only_when_it_is_whole() {
        let mut input = BytesMut::from(&[0, 0, 0, 2, 7][..]);
        assert_eq!(take(&mut input, 10), Ok(None));
        input.extend_from_slice(&[8, 9]);
        assert_eq!(take(&mut input, 10), Ok(Some(Bytes::from_static(&[7, 8]))));
        assert_eq!(&input[..], [9]);
    }

    #[test]
    fn what_is_missing_is_known_from_the_length_on() {
        let long = [0, 0, 0, 9, 7, 7];
        assert_eq!([&long[..3], &long[..4], &long].map(|input| missing(input, 9)), [0, 9, 7]);
        assert_eq!((missing(&long, 8), missing(&[0xff; 5], 9), missing(&[0, 0, 0, 1, 7, 7], 9)), (0, 0, 0));
    }

    #[test]
    fn lengths_out_of_range_are_refused() {
        assert_eq!(take(&mut BytesMut::from(&[0xff; 4][..]), 10), Err(FrameError::Negative(-1)));
        assert_eq!(
            take(&mut BytesMut::from(&[0, 0, 0, 11][..]), 10),
            Err(FrameError::TooLong { length: 11, limit: 10 })
        );
        assert_eq!(take(&mut BytesMut::from(&[0, 0, 0, 0][..]), 10), Ok(Some(Bytes::new())));
    }

    #[test]
    fn other_protocols_are_called_by_their_names() {
        let hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
        for (bytes, name) in
            [(&b"GET /metrics HTTP/1.1\r\n"[..], "HTTP"), (b"POST / HTTP/1.1", "HTTP"), (&hello, "TLS")]
        {
            let error = take(&mut BytesMut::from(bytes), 0xf_ffff).unwrap_err();
            assert_eq!(error, FrameError::Foreign(name));
            assert!(!error.to_string().contains("jute"), "{error}");
        }
    }

    #[test]
    fn the_length_is_filled_in_afterwards() {
        assert_eq!(of(&7_i32).as_ref(), [0, 0, 0, 4, 0, 0, 0, 7]);
    }
}
