//! The format of a leader's proclamation, which is stored in the data of the election znode and tagged with the
//! leader's epoch.

use bytes::Bytes;

use crate::guard::fence::FencingToken;

/// Encodes a proclamation as the epoch, a newline and `payload`.
pub(super) fn encode(epoch: FencingToken, payload: &[u8]) -> Bytes {
    [format!("{epoch}\n").as_bytes(), payload].concat().into()
}

/// Decodes a proclamation. Returns `None` if `data` is malformed or belongs to another epoch.
pub(super) fn decode(data: &Bytes, epoch: FencingToken) -> Option<Bytes> {
    let newline = data.iter().position(|byte| *byte == b'\n')?;
    let written = std::str::from_utf8(&data[..newline]).ok()?;
    (written == epoch.to_string()).then(|| data.slice(newline + 1..))
}

#[cfg(test)]
mod tests {
    use menagerie_core::wire::Zxid;

    use super::*;

    #[test]
    fn decode_accepts_only_the_given_epoch() {
        let epoch = FencingToken::from(Zxid(7));
        let data = encode(epoch, b"two\nlines");
        assert_eq!(decode(&data, epoch).as_deref(), Some(&b"two\nlines"[..]));
        assert_eq!(decode(&data, FencingToken::from(Zxid(8))), None);
        assert_eq!(decode(&Bytes::from_static(b"10.0.0.7"), epoch), None);
        assert_eq!(decode(&Bytes::new(), epoch), None);
    }
}
