//! Decodes Jute primitives from an in-memory buffer. Allocates only the strings and vectors that it returns.

use std::borrow::Cow;

use bytes::Bytes;

use super::DecodeError;

/// A cursor that decodes Jute values from a frame, record or buffer. Decoded buffers are zero-copy slices of the input.
#[derive(Debug, Clone)]
pub struct JuteReader<'a> {
    input: &'a Bytes,
    position: usize,
}

impl<'a> JuteReader<'a> {
    /// Creates a reader positioned at the start of `input`.
    pub fn new(input: &'a Bytes) -> Self {
        JuteReader { input, position: 0 }
    }

    /// Returns the number of unread bytes.
    pub fn remaining(&self) -> usize {
        self.input.len() - self.position
    }

    /// Returns the number of bytes read so far.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Consumes all unread bytes and returns them as a slice of the input.
    pub fn rest(&mut self) -> Bytes {
        let rest = self.input.slice(self.position..);
        self.position = self.input.len();
        rest
    }

    /// Reads a one-byte boolean. As in ZooKeeper, any non-zero value is true.
    #[inline]
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.take(1)?[0] != 0)
    }

    /// Reads a big-endian 32-bit integer.
    #[inline]
    pub fn int(&mut self) -> Result<i32, DecodeError> {
        let mut bytes = [0; 4];
        bytes.copy_from_slice(self.take(4)?);
        Ok(i32::from_be_bytes(bytes))
    }

    /// Reads a big-endian 64-bit integer.
    #[inline]
    pub fn long(&mut self) -> Result<i64, DecodeError> {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(self.take(8)?);
        Ok(i64::from_be_bytes(bytes))
    }

    /// Reads a string, or `None` for null. Like ZooKeeper, replaces invalid UTF-8 with U+FFFD.
    #[inline]
    pub fn str(&mut self) -> Result<Option<Cow<'a, str>>, DecodeError> {
        match self.length()? {
            None => Ok(None),
            Some(length) => {
                let bytes = self.take(length)?;
                // Fast path: almost all strings are valid, and `from_utf8` validates a machine word at a time.
                Ok(Some(str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)))
            }
        }
    }

    /// Reads a string that must not be null.
    ///
    /// # Errors
    /// Returns [`DecodeError::UnexpectedNull`] if the string is null.
    #[inline]
    pub fn required_str(&mut self) -> Result<Cow<'a, str>, DecodeError> {
        let offset = self.position;
        self.str()?.ok_or(DecodeError::UnexpectedNull { offset })
    }

    /// Reads a string that must not be null, and returns an owned copy.
    ///
    /// # Errors
    /// Returns [`DecodeError::UnexpectedNull`] if the string is null.
    pub fn string(&mut self) -> Result<String, DecodeError> {
        self.required_str().map(Cow::into_owned)
    }

    /// Reads a buffer as a slice of the input. Returns `None` for null, which is distinct from an empty buffer.
    #[inline]
    pub fn buffer(&mut self) -> Result<Option<Bytes>, DecodeError> {
        match self.length()? {
            None => Ok(None),
            Some(length) => {
                let start = self.position;
                self.take(length)?;
                Ok(Some(self.input.slice(start..start + length)))
            }
        }
    }

    /// Reads a vector, calling `element` to decode each element. A null vector is read as empty.
    pub fn vector<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let offset = self.position;
        let Some(count) = self.length()? else {
            return Ok(Vec::new());
        };
        // Each element takes at least one byte, so a larger count is invalid. Reject it before allocating.
        if count > self.remaining() {
            return Err(DecodeError::Truncated { offset, needed: count, available: self.remaining() });
        }
        let mut elements = Vec::with_capacity(count.min(1024));
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(elements)
    }

    #[inline]
    fn length(&mut self) -> Result<Option<usize>, DecodeError> {
        let offset = self.position;
        match self.int()? {
            -1 => Ok(None),
            length if length < 0 => Err(DecodeError::NegativeLength { offset, length }),
            length => Ok(Some(length as usize)),
        }
    }

    #[inline]
    fn take(&mut self, needed: usize) -> Result<&'a [u8], DecodeError> {
        let available = self.remaining();
        if needed > available {
            return Err(DecodeError::Truncated { offset: self.position, needed, available });
        }
        let taken = &self.input[self.position..self.position + needed];
        self.position += needed;
        Ok(taken)
    }
}
