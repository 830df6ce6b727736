//! The format of a revocation request in the data of the holder's znode.

use bytes::Bytes;

use super::owner::HEADER_PREFIX;
use crate::common::error::Error;

/// The marker that Curator's `Revoker` writes and that Curator's locks check for.
const REVOKE_MARKER: &str = "__REVOKE__";

/// A request from another client that the holder release its guard. Returned by
/// [`HeldResource::revocation`](crate::HeldResource::revocation).
///
/// ```
/// # use menagerie_recipes::Lock;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// let guard = Lock::acquire("/lock").on(&client).await?;
/// Lock::at("/lock").on(&client).request_revoke("maintenance").await?;
/// let request = guard.revocation().await?;
/// assert_eq!(request.reason, "maintenance");
/// guard.release().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RevocationRequest {
    /// The reason that the requester gave. Empty if it gave none.
    pub reason: String,
}

/// How a revocation request is combined with the existing data of the holder's znode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RevocationPayloadMode {
    /// The request replaces the payload, as in Curator. Curator's locks recognize it only if the request's `reason` is
    /// empty.
    Replace,
    /// The request is appended on separate lines. Used where the payload identifies the holder.
    Append,
}

impl RevocationPayloadMode {
    /// Returns the znode data for a request. [`RevocationPayloadMode::Replace`] with an empty reason gives exactly
    /// Curator's request, the only form that Curator's locks recognize.
    pub(crate) fn encode(self, payload: &[u8], reason: &str) -> Vec<u8> {
        let mut data = match self {
            RevocationPayloadMode::Replace => Vec::new(),
            RevocationPayloadMode::Append => [payload, b"\n"].concat(),
        };
        data.extend_from_slice(REVOKE_MARKER.as_bytes());
        if !reason.is_empty() {
            data.push(b'\n');
            data.extend_from_slice(reason.as_bytes());
        }
        data
    }
}

/// Rejects a payload that would be read as a revocation request or as the header of a durable lock.
pub(crate) fn check_payload(path: &str, payload: &Bytes) -> Result<(), Error> {
    // Reject the prefix even without the newline that ends a header. Appending a revocation request adds a newline, and
    // the payload could then be parsed as a header.
    if payload.starts_with(HEADER_PREFIX.as_bytes()) || split(payload).1.is_some() {
        return Err(Error::Invalid(format!(
            "{path}: a payload or id must not start with {HEADER_PREFIX} or contain the line {REVOKE_MARKER}"
        )));
    }
    Ok(())
}

/// Splits a holder's znode data into the payload and the revocation request, if there is one.
pub(crate) fn split(data: &Bytes) -> (Bytes, Option<RevocationRequest>) {
    let mut from = 0;
    while let Some(found) = data[from..].windows(REVOKE_MARKER.len()).position(|part| part == REVOKE_MARKER.as_bytes())
    {
        let (begin, end) = (from + found, from + found + REVOKE_MARKER.len());
        let reason = match data[end..] {
            [] => Some(end),
            [b'\n', ..] => Some(end + 1),
            _ => None,
        };
        // The marker counts only if it is on a line of its own.
        let payload = if begin == 0 { Some(0) } else { (data[begin - 1] == b'\n').then(|| begin - 1) };
        if let (Some(payload), Some(reason)) = (payload, reason) {
            let reason = String::from_utf8_lossy(&data[reason..]).into_owned();
            return (data.slice(..payload), Some(RevocationRequest { reason }));
        }
        from = end;
    }
    (data.clone(), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_finds_the_marker_only_on_its_own_line() {
        for (data, payload, reason) in [
            ("__REVOKE__", "", Some("")),
            ("__REVOKE__\nmaintenance\nat noon", "", Some("maintenance\nat noon")),
            ("host-1\n__REVOKE__", "host-1", Some("")),
            ("two\nlines\n__REVOKE__\nwhy", "two\nlines", Some("why")),
            ("\n__REVOKE__\nwhy", "", Some("why")),
            ("", "", None),
            ("host-1", "host-1", None),
            ("__REVOKE__ it is not", "__REVOKE__ it is not", None),
            ("nor\n__REVOKE__d", "nor\n__REVOKE__d", None),
            ("nor __REVOKE__", "nor __REVOKE__", None),
            ("not __REVOKE__ yet\n__REVOKE__", "not __REVOKE__ yet", Some("")),
        ] {
            let (parsed_payload, request) = split(&Bytes::from(data));
            assert_eq!(
                (&parsed_payload[..], request.as_ref().map(|it| &it.reason[..])),
                (payload.as_bytes(), reason),
                "{data:?}"
            );
        }
    }

    #[test]
    fn request_round_trips() {
        for reason in ["", "maintenance"] {
            let request = Some(RevocationRequest { reason: reason.to_owned() });
            for (format, payload, expected_payload) in [
                (RevocationPayloadMode::Replace, "host-1", ""),
                (RevocationPayloadMode::Append, "host-1", "host-1"),
                (RevocationPayloadMode::Append, "", ""),
            ] {
                let data = Bytes::from(format.encode(payload.as_bytes(), reason));
                assert_eq!(split(&data), (Bytes::from(expected_payload), request.clone()), "{data:?}");
            }
        }
    }
}
