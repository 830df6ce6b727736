//! Appends Jute primitives to a buffer. Encoding is infallible: callers never hold values too long for an `i32` length.

use bytes::BytesMut;

use super::Encode;

/// Extension methods that append Jute primitives to a buffer.
pub trait JuteBufMutExt {
    /// Appends a boolean as one byte, 0 or 1.
    fn put_bool(&mut self, value: bool);
    /// Appends a big-endian 32-bit integer.
    fn put_int(&mut self, value: i32);
    /// Appends a big-endian 64-bit integer.
    fn put_long(&mut self, value: i64);
    /// Appends a length-prefixed string.
    fn put_str(&mut self, value: &str);
    /// Appends a length-prefixed string, or null for `None`.
    fn put_opt_str(&mut self, value: Option<&str>);
    /// Appends a length-prefixed buffer, or null for `None`.
    fn put_buffer(&mut self, value: Option<&[u8]>);
    /// Appends the number of elements, followed by each element.
    fn put_vector<T: Encode>(&mut self, values: &[T]);
}

impl JuteBufMutExt for BytesMut {
    fn put_bool(&mut self, value: bool) {
        self.extend_from_slice(&[u8::from(value)]);
    }

    #[inline]
    fn put_int(&mut self, value: i32) {
        self.extend_from_slice(&value.to_be_bytes());
    }

    #[inline]
    fn put_long(&mut self, value: i64) {
        self.extend_from_slice(&value.to_be_bytes());
    }

    fn put_str(&mut self, value: &str) {
        self.put_buffer(Some(value.as_bytes()));
    }

    fn put_opt_str(&mut self, value: Option<&str>) {
        self.put_buffer(value.map(str::as_bytes));
    }

    fn put_buffer(&mut self, value: Option<&[u8]>) {
        match value {
            None => self.put_int(-1),
            Some(bytes) => {
                self.put_int(bytes.len() as i32);
                self.extend_from_slice(bytes);
            }
        }
    }

    fn put_vector<T: Encode>(&mut self, values: &[T]) {
        self.put_int(values.len() as i32);
        for value in values {
            value.encode(self);
        }
    }
}
