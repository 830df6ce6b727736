//! Framing on the client port and the election port: a four-byte big-endian length, followed by that many bytes.

use bytes::{Buf, Bytes, BytesMut};

use super::jute::{Encode, JuteBufMutExt};

/// An invalid frame length. The stream cannot be resynchronized, so the connection must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The length is negative.
    #[error("frame length {0} is negative")]
    Negative(
        /// The invalid length.
        i32,
    ),
    /// The length exceeds the limit that was passed to [`take`].
    #[error("frame length {length} is above the limit of {limit} bytes")]
    TooLong {
        /// The frame length in bytes.
        length: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The length is too large because it is really the first bytes of another protocol.
    #[error("the peer sent {0}, but the plaintext ZooKeeper protocol was expected")]
    WrongProtocol(
        /// Name of the detected protocol.
        &'static str,
    ),
}

/// The first bytes that clients and servers of other protocols send. Read as a frame length, each exceeds 350 MB.
const OTHER_PROTOCOLS: &[(&[u8], &str)] = &[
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

/// Removes the next complete frame from `input` and returns its payload. Returns `None` if the frame is incomplete.
///
/// # Errors
/// Returns [`FrameError`] if the length is outside `0..=limit`. `input` is left unchanged.
pub fn take(input: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, FrameError> {
    let Some(start) = input.first_chunk::<4>() else {
        return Ok(None);
    };
    let length = i32::from_be_bytes(*start);
    let Ok(length) = usize::try_from(length) else {
        return Err(FrameError::Negative(length));
    };
    if length > limit {
        let other_protocol = OTHER_PROTOCOLS.iter().find(|(first, _)| start.starts_with(first));
        return Err(
            other_protocol.map_or(FrameError::TooLong { length, limit }, |(_, name)| FrameError::WrongProtocol(name))
        );
    }
    if input.len() < 4 + length {
        return Ok(None);
    }
    input.advance(4);
    Ok(Some(input.split_to(length).freeze()))
}

/// Returns the number of bytes needed to complete the first frame in `input`, or 0 if its length is unknown or invalid.
/// Callers use this to reserve exactly enough buffer space.
pub fn missing_bytes(input: &[u8], limit: usize) -> usize {
    let length = input.first_chunk::<4>().and_then(|length| usize::try_from(i32::from_be_bytes(*length)).ok());
    length.filter(|length| *length <= limit).map_or(0, |length| (4 + length).saturating_sub(input.len()))
}

/// Iterates over the complete frames in `bytes`. Each item includes the length prefix.
pub fn split(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = u32::from_be_bytes(*bytes.first_chunk()?) as usize;
        bytes.split_off(..length.checked_add(4)?)
    })
}

/// Appends a frame to `out`, calling `write` to append the payload.
#[inline]
pub fn put(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_int(0);
    write(out);
    let length = (out.len() - start - 4) as i32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Encodes `record` as a frame.
pub fn encode(record: &impl Encode) -> Bytes {
    let mut out = BytesMut::new();
    put(&mut out, |out| record.encode(out));
    out.freeze()
}

/// Returns whether `input` starts with a TLS alert or handshake record. Read as a frame length, these bytes exceed 350
/// MB.
pub fn is_tls(input: &[u8]) -> bool {
    matches!(input, [0x15 | 0x16, 3, ..])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn split_returns_only_complete_frames() {
        let bytes = [&encode(&7_i32)[..], &encode(&7_i64)[..], &[0, 0, 0, 9, 1]].concat();
        assert_eq!(split(&bytes).map(<[u8]>::len).collect::<Vec<_>>(), [8, 12]);
    }

    #[test]
    fn take_waits_for_a_complete_frame() {
        let mut input = BytesMut::from(&[0, 0, 0, 2, 7][..]);
        assert_eq!(take(&mut input, 10), Ok(None));
        input.extend_from_slice(&[8, 9]);
        assert_eq!(take(&mut input, 10), Ok(Some(Bytes::from_static(&[7, 8]))));
        assert_eq!(&input[..], [9]);
    }

    #[test]
    fn missing_bytes_is_known_once_the_length_has_arrived() {
        let long = [0, 0, 0, 9, 7, 7];
        assert_eq!([&long[..3], &long[..4], &long].map(|input| missing_bytes(input, 9)), [0, 9, 7]);
        assert_eq!(
            (missing_bytes(&long, 8), missing_bytes(&[0xff; 5], 9), missing_bytes(&[0, 0, 0, 1, 7, 7], 9)),
            (0, 0, 0)
        );
    }

    #[test]
    fn out_of_range_lengths_are_rejected() {
        assert_eq!(take(&mut BytesMut::from(&[0xff; 4][..]), 10), Err(FrameError::Negative(-1)));
        assert_eq!(
            take(&mut BytesMut::from(&[0, 0, 0, 11][..]), 10),
            Err(FrameError::TooLong { length: 11, limit: 10 })
        );
        assert_eq!(take(&mut BytesMut::from(&[0, 0, 0, 0][..]), 10), Ok(Some(Bytes::new())));
    }

    /// Regression test: the error named `jute.maxbuffer` for every limit, such as the fixed one before a login.
    #[test]
    fn length_error_does_not_assume_the_source_of_the_limit() {
        let error = take(&mut BytesMut::from(&[0, 1, 0, 1][..]), 64 << 10).unwrap_err();
        assert_eq!(error.to_string(), "frame length 65537 is above the limit of 65536 bytes");
    }

    #[test]
    fn http_and_tls_are_detected() {
        let hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
        for (bytes, name) in
            [(&b"GET /metrics HTTP/1.1\r\n"[..], "HTTP"), (b"POST / HTTP/1.1", "HTTP"), (&hello, "TLS")]
        {
            let error = take(&mut BytesMut::from(bytes), 0xf_ffff).unwrap_err();
            assert_eq!(error, FrameError::WrongProtocol(name));
            assert!(!error.to_string().contains("jute"), "{error}");
        }
    }

    #[test]
    fn encode_writes_the_length_prefix() {
        assert_eq!(encode(&7_i32).as_ref(), [0, 0, 0, 4, 0, 0, 0, 7]);
    }
}
