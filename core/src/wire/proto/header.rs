//! The headers of client requests and replies.

use crate::wire::Zxid;

records! {
    /// The header of every request after the connect request.
    pub struct RequestHeader {
        /// The request id chosen by the client. Some negative values are reserved; see [`xid`].
        pub xid: i32,
        /// The opcode.
        pub op: i32,
    }

    /// The header of every reply and watch event.
    pub struct ReplyHeader {
        /// The xid of the request, or [`xid::NOTIFICATION`] for a watch event.
        pub xid: i32,
        /// The last zxid that the server had applied. Some messages, such as authentication replies, have 0 or -1.
        pub zxid: Zxid,
        /// The error code. A response record follows only if this is 0.
        pub err: i32,
    }
}

/// Reserved xids.
pub mod xid {
    /// The xid of a watch event sent by the server.
    pub const NOTIFICATION: i32 = -1;
    /// The xid of a ping and its reply.
    pub const PING: i32 = -2;
    /// The xid of an `auth` request and its reply.
    pub const AUTH: i32 = -4;
    /// The xid of a `setWatches` or `setWatches2` request and its reply.
    pub const SET_WATCHES: i32 = -8;
}
