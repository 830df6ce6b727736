//! Typed tasks, whose input and output are stored as JSON.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::common::codec::{Codec, CodecError, JsonCodec};

/// A kind of task. The implementing type is the task's input.
///
/// Input and output are stored as JSON. Requires the `json` feature, which is enabled by default. For other encodings,
/// use [`TaskClient::submit_raw`](super::TaskClient::submit_raw) and [`Worker::handle_raw`](super::Worker::handle_raw).
///
/// ```
/// use menagerie_recipes::master_worker::TaskKind;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Resize { url: String }
///
/// impl TaskKind for Resize {
///     const NAME: &str = "resize";
///     type Output = Vec<u8>;
/// }
/// ```
pub trait TaskKind: Serialize + DeserializeOwned + Send + 'static {
    /// The name that selects the handler: one word without `/`, `,` or `=`.
    const NAME: &str;
    /// The value that the handler returns to the submitter.
    type Output: Serialize + DeserializeOwned + Send + 'static;
}

pub(super) fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, CodecError> {
    JsonCodec.encode(value)
}

/// Decodes JSON. Empty data counts as `null`, so that a record that is typed in the shell can omit a unit value.
pub(super) fn decode<T: DeserializeOwned>(data: &Bytes) -> Result<T, CodecError> {
    let json: &[u8] = if data.is_empty() { b"null" } else { data };
    serde_json::from_slice(json).map_err(CodecError::new)
}
