//! Codecs that convert between typed values and znode data.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;

/// Encodes values of type `T` as bytes, and decodes them again.
///
/// ```
/// use bytes::Bytes;
/// use menagerie_recipes::codec::{Codec, CodecError};
///
/// /// Stores a temperature as a line of text.
/// struct Degrees;
///
/// impl Codec<f64> for Degrees {
///     fn encode(&self, value: &f64) -> Result<Bytes, CodecError> {
///         Ok(format!("{value}\n").into())
///     }
///
///     fn decode(&self, bytes: &Bytes) -> Result<f64, CodecError> {
///         let text = std::str::from_utf8(bytes).map_err(CodecError::new)?;
///         text.trim().parse().map_err(CodecError::new)
///     }
/// }
///
/// assert_eq!(Degrees.decode(&Degrees.encode(&21.5)?)?, 21.5);
/// assert!(Degrees.decode(&Bytes::from("warm")).is_err());
/// # Ok::<(), CodecError>(())
/// ```
pub trait Codec<T> {
    /// Encodes `value` as bytes.
    fn encode(&self, value: &T) -> Result<Bytes, CodecError>;
    /// Decodes a value from `bytes`.
    fn decode(&self, bytes: &Bytes) -> Result<T, CodecError>;
}

/// The error returned when a codec cannot encode or decode a value.
///
/// ```
/// use menagerie_recipes::codec::CodecError;
/// fn percent(text: &str) -> Result<u8, CodecError> {
///     match text.parse().map_err(CodecError::new)? {
///         number @ 0..=100 => Ok(number),
///         number => Err(CodecError::new(format!("{number} is more than 100"))),
///     }
/// }
/// assert_eq!(percent("120").expect_err("above 100").to_string(), "payload: 120 is more than 100");
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[error("payload: {source}")]
pub struct CodecError {
    source: Arc<dyn std::error::Error + Send + Sync>,
}

impl CodecError {
    /// Wraps the underlying error, or an error message.
    pub fn new(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        CodecError { source: Arc::from(source.into()) }
    }
}

/// A shared, type-erased codec, as stored by recipes with typed payloads.
pub(crate) type DynCodec<T> = Arc<dyn Codec<T> + Send + Sync>;

/// Decodes `bytes`, and turns a panic of the codec into an error, so that one bad payload cannot end a background task.
pub(crate) fn decode_catching_panic<T>(codec: &DynCodec<T>, bytes: &Bytes) -> Result<T, CodecError> {
    catch_codec_panic(|| codec.decode(bytes))
}

/// Calls `decode`, and turns its panic into an error.
pub(crate) fn catch_codec_panic<T>(decode: impl FnOnce() -> Result<T, CodecError>) -> Result<T, CodecError> {
    catch_unwind(AssertUnwindSafe(decode))
        .unwrap_or_else(|panic| Err(CodecError::new(format!("the codec panicked: {}", panic_message(&*panic)))))
}

/// Returns the message in the payload of a panic.
pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let message = panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    message.unwrap_or("no message")
}

/// A codec that passes bytes through unchanged.
///
/// ```
/// use bytes::Bytes;
/// use menagerie_recipes::codec::{Codec, RawCodec};
/// let bytes = Bytes::from_static(&[0xff, 0]);
/// assert_eq!(RawCodec.decode(&RawCodec.encode(&bytes)?)?, bytes);
/// # Ok::<(), menagerie_recipes::codec::CodecError>(())
/// ```
#[derive(Debug, Clone, Copy, Default)]
pub struct RawCodec;

impl Codec<Bytes> for RawCodec {
    fn encode(&self, value: &Bytes) -> Result<Bytes, CodecError> {
        Ok(value.clone())
    }

    fn decode(&self, bytes: &Bytes) -> Result<Bytes, CodecError> {
        Ok(bytes.clone())
    }
}

/// A codec for UTF-8 strings. The data is readable as is in the command-line shell.
///
/// ```
/// use menagerie_recipes::codec::{Codec, TextCodec};
/// let bytes = TextCodec.encode(&"42".to_owned())?;
/// assert_eq!(TextCodec.decode(&bytes)?, "42");
/// # Ok::<(), menagerie_recipes::codec::CodecError>(())
/// ```
#[derive(Debug, Clone, Copy, Default)]
pub struct TextCodec;

impl Codec<String> for TextCodec {
    fn encode(&self, value: &String) -> Result<Bytes, CodecError> {
        Ok(Bytes::copy_from_slice(value.as_bytes()))
    }

    fn decode(&self, bytes: &Bytes) -> Result<String, CodecError> {
        std::str::from_utf8(bytes).map(str::to_owned).map_err(CodecError::new)
    }
}

/// A codec that stores an `i32` as 4 big-endian bytes.
///
/// This is the format of Apache Curator's `SharedCount` and `DistributedAtomicInteger`.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{SharedValue, codec::BigEndianI32Codec};
/// let permits = SharedValue::open_as(BigEndianI32Codec, "/pool/permits", 258).on(&client).await?;
/// assert_eq!(client.get_data(permits.path()).await?.0, &[0, 0, 1, 2][..]);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, Default)]
pub struct BigEndianI32Codec;

impl Codec<i32> for BigEndianI32Codec {
    fn encode(&self, value: &i32) -> Result<Bytes, CodecError> {
        Ok(Bytes::copy_from_slice(&value.to_be_bytes()))
    }

    fn decode(&self, bytes: &Bytes) -> Result<i32, CodecError> {
        Ok(i32::from_be_bytes(to_array(bytes)?))
    }
}

/// A codec that stores an `i64` as 8 big-endian bytes.
///
/// This is the format of Apache Curator's `DistributedAtomicLong`.
///
/// ```
/// use menagerie_recipes::codec::{BigEndianI64Codec, Codec};
/// let bytes = BigEndianI64Codec.encode(&-2)?;
/// assert_eq!((bytes.len(), BigEndianI64Codec.decode(&bytes)?), (8, -2));
/// # Ok::<(), menagerie_recipes::codec::CodecError>(())
/// ```
#[derive(Debug, Clone, Copy, Default)]
pub struct BigEndianI64Codec;

impl Codec<i64> for BigEndianI64Codec {
    fn encode(&self, value: &i64) -> Result<Bytes, CodecError> {
        Ok(Bytes::copy_from_slice(&value.to_be_bytes()))
    }

    fn decode(&self, bytes: &Bytes) -> Result<i64, CodecError> {
        Ok(i64::from_be_bytes(to_array(bytes)?))
    }
}

fn to_array<const N: usize>(bytes: &Bytes) -> Result<[u8; N], CodecError> {
    bytes[..].try_into().map_err(|_| CodecError::new(format!("expected {N} bytes, not {}", bytes.len())))
}

/// A JSON codec for any type that serde can serialize and deserialize.
///
/// Finite floats keep their exact value. Encoding fails for NaN, infinity, and nesting of 128 levels or more, because
/// the data could not be decoded. To find them, `encode` decodes its output if that contains `null` or many brackets.
///
/// NaN and infinity are still written, as `null`, where the type accepts `null` or hides the cause of the error:
/// `Some(f64::NAN)` is read back as `None`, and an untagged enum may fail to decode.
///
/// Requires the `json` feature, which is enabled by default.
///
/// ```
/// use menagerie_recipes::codec::{Codec, JsonCodec};
/// let bytes = JsonCodec.encode(&vec![1, 2, 3])?;
/// assert_eq!(&bytes[..], b"[1,2,3]");
/// assert_eq!(Codec::<Vec<i32>>::decode(&JsonCodec, &bytes)?, [1, 2, 3]);
/// # Ok::<(), menagerie_recipes::codec::CodecError>(())
/// ```
#[cfg(feature = "json")]
#[derive(Debug, Clone, Copy, Default)]
pub struct JsonCodec;

#[cfg(feature = "json")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Codec<T> for JsonCodec {
    fn encode(&self, value: &T) -> Result<Bytes, CodecError> {
        let json = serde_json::to_string(value).map_err(CodecError::new)?;
        check_decodable::<T>(&json)?;
        Ok(json.into())
    }

    fn decode(&self, bytes: &Bytes) -> Result<T, CodecError> {
        serde_json::from_slice(bytes).map_err(CodecError::new)
    }
}

/// Rejects the values that `serde_json` writes but cannot read: non-finite floats and deep nesting.
///
/// Other decoding errors are ignored, because a type may deliberately write one format and read another.
#[cfg(feature = "json")]
fn check_decodable<T: serde::de::DeserializeOwned>(json: &str) -> Result<(), CodecError> {
    /// The deepest nesting that `serde_json` decodes.
    const MAX_DEPTH: usize = 127;
    if !json.contains("null") && json.bytes().filter(|byte| matches!(byte, b'[' | b'{')).count() <= MAX_DEPTH {
        return Ok(());
    }
    // `serde_json` identifies these errors only by their messages.
    match serde_json::from_str::<T>(json).map_err(|error| error.to_string()) {
        Err(error) if error.starts_with("invalid type: null") => Err(CodecError::new(format!(
            "the value could not be read back (JSON stores NaN and infinity as null): {error}"
        ))),
        Err(error) if error.starts_with("recursion limit exceeded") => {
            Err(CodecError::new(format!("the value is nested more than {MAX_DEPTH} levels deep")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests report failure by panicking")]
    use super::*;

    #[test]
    fn decode_error_includes_the_cause() {
        let error = TextCodec.decode(&Bytes::from_static(&[0xff])).unwrap_err();
        assert!(error.to_string().starts_with("payload: invalid utf-8"), "{error}");
    }

    /// Regression test: some floats changed in their last digit, so a handler did not get the submitted value.
    #[cfg(feature = "json")]
    #[test]
    fn json_codec_preserves_floats_exactly() {
        for number in (1..40_u8).map(|numerator| f64::from(numerator) / 11.0) {
            let decoded: f64 = JsonCodec.decode(&JsonCodec.encode(&number).unwrap()).unwrap();
            assert_eq!(decoded.to_bits(), number.to_bits(), "{number} became {decoded}");
        }
    }

    /// Regression test: these values were written without an error, and then no reader could decode the znode.
    #[cfg(feature = "json")]
    #[test]
    fn json_codec_rejects_non_finite_floats_and_deep_nesting() {
        #[derive(serde::Serialize, serde::Deserialize)]
        struct AsymmetricSerdeTestValue {
            #[serde(rename(serialize = "new"))]
            old: u8,
            optional: Option<f64>,
        }

        for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            let error = JsonCodec.encode(&vec![1.0, number]).unwrap_err();
            assert!(error.to_string().contains("NaN"), "{error}");
        }
        let nested = |depth: usize| (0..depth).fold(serde_json::json!(1), |inner, _| serde_json::json!([inner]));
        assert!(JsonCodec.encode(&nested(128)).is_err());
        let decoded: serde_json::Value = JsonCodec.decode(&JsonCodec.encode(&nested(127)).unwrap()).unwrap();
        assert_eq!(decoded, nested(127));
        assert_eq!(
            JsonCodec.encode(&AsymmetricSerdeTestValue { old: 1, optional: None }).unwrap(),
            r#"{"new":1,"optional":null}"#
        );
    }

    #[test]
    fn integer_codecs_are_big_endian_and_reject_other_lengths() {
        for number in [0, 258, -1, i32::MAX, i32::MIN] {
            assert_eq!(BigEndianI32Codec.decode(&BigEndianI32Codec.encode(&number).unwrap()).unwrap(), number);
            assert_eq!(
                BigEndianI64Codec.decode(&BigEndianI64Codec.encode(&number.into()).unwrap()).unwrap(),
                i64::from(number)
            );
        }
        assert_eq!(&BigEndianI32Codec.encode(&258).unwrap()[..], [0, 0, 1, 2]);
        assert_eq!(&BigEndianI64Codec.encode(&i64::MIN).unwrap()[..], [0x80, 0, 0, 0, 0, 0, 0, 0]);
        for (bytes, length) in [(&b""[..], 0), (b"1", 1), (&[0; 9], 9)] {
            let bytes = Bytes::from_static(bytes);
            let errors = [BigEndianI32Codec.decode(&bytes).unwrap_err(), BigEndianI64Codec.decode(&bytes).unwrap_err()]
                .map(|error| error.to_string());
            assert_eq!(errors, [4, 8].map(|wanted| format!("payload: expected {wanted} bytes, not {length}")));
        }
    }
}
