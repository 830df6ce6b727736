//! The handshake records, which are the first message in each direction on a client connection. Neither has a header.
//! Each ends with an optional read-only flag, which old clients neither send nor expect.

use std::fmt;

use bytes::{Bytes, BytesMut};

use crate::wire::Zxid;
use crate::wire::jute::{Decode, DecodeError, Encode, JuteBufMutExt, JuteReader};

/// Length of a session password in bytes.
pub const PASSWORD_LENGTH: usize = 16;

/// A client's request to open or resume a session.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ConnectRequest {
    /// The protocol version; always 0.
    pub protocol_version: i32,
    /// The highest zxid the client has seen.
    pub last_zxid_seen: Zxid,
    /// The requested session timeout in milliseconds.
    pub timeout_ms: i32,
    /// Id of the session to resume, or 0 to open a new session.
    pub session_id: i64,
    /// Password of the session to resume.
    pub password: Option<Bytes>,
    /// Whether the client accepts a read-only server. `None` if the client predates this flag.
    pub read_only: Option<bool>,
}

/// The server's response to a connect request. A timeout of 0 or less means that the session has expired.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ConnectResponse {
    /// The protocol version; always 0.
    pub protocol_version: i32,
    /// The negotiated session timeout in milliseconds.
    pub timeout_ms: i32,
    /// The session id.
    pub session_id: i64,
    /// The password that the client needs to resume the session.
    pub password: Option<Bytes>,
    /// Whether the server is read-only. `None` omits the flag, for clients that did not send it.
    pub read_only: Option<bool>,
}

/// Formats the request without the session password.
impl fmt::Debug for ConnectRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectRequest")
            .field("protocol_version", &self.protocol_version)
            .field("last_zxid_seen", &self.last_zxid_seen)
            .field("timeout_ms", &self.timeout_ms)
            .field("session_id", &format_args!("0x{:x}", self.session_id))
            .field("read_only", &self.read_only)
            .finish_non_exhaustive()
    }
}

/// Formats the response without the session password.
impl fmt::Debug for ConnectResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectResponse")
            .field("protocol_version", &self.protocol_version)
            .field("timeout_ms", &self.timeout_ms)
            .field("session_id", &format_args!("0x{:x}", self.session_id))
            .field("read_only", &self.read_only)
            .finish_non_exhaustive()
    }
}

impl Encode for ConnectRequest {
    fn encode(&self, out: &mut BytesMut) {
        out.put_int(self.protocol_version);
        self.last_zxid_seen.encode(out);
        out.put_int(self.timeout_ms);
        out.put_long(self.session_id);
        out.put_buffer(self.password.as_deref());
        put_read_only(self.read_only, out);
    }
}

impl Decode for ConnectRequest {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        Ok(ConnectRequest {
            protocol_version: reader.int()?,
            last_zxid_seen: Zxid::decode(reader)?,
            timeout_ms: reader.int()?,
            session_id: reader.long()?,
            password: reader.buffer()?,
            read_only: read_only(reader)?,
        })
    }
}

impl Encode for ConnectResponse {
    fn encode(&self, out: &mut BytesMut) {
        out.put_int(self.protocol_version);
        out.put_int(self.timeout_ms);
        out.put_long(self.session_id);
        out.put_buffer(self.password.as_deref());
        put_read_only(self.read_only, out);
    }
}

impl Decode for ConnectResponse {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        Ok(ConnectResponse {
            protocol_version: reader.int()?,
            timeout_ms: reader.int()?,
            session_id: reader.long()?,
            password: reader.buffer()?,
            read_only: read_only(reader)?,
        })
    }
}

fn put_read_only(read_only: Option<bool>, out: &mut BytesMut) {
    if let Some(read_only) = read_only {
        out.put_bool(read_only);
    }
}

fn read_only(reader: &mut JuteReader<'_>) -> Result<Option<bool>, DecodeError> {
    if reader.remaining() == 0 { Ok(None) } else { reader.bool().map(Some) }
}
