//! Benchmarks of encoding and decoding wire records.

use std::hint::black_box;

use bytes::{Bytes, BytesMut};
use menagerie_core::wire::jute::{Decode, Encode, JuteReader};
use menagerie_core::wire::proto::{GetDataResponse, ReplyHeader, RequestHeader, SetDataRequest};
use menagerie_core::wire::{OpCode, Stat, Zxid, frame};

use super::BenchFn;

pub(super) fn decode_request() -> BenchFn {
    let data = Some(Bytes::from_static(&[b'x'; 100]));
    let mut request = BytesMut::new();
    RequestHeader { xid: 1, op: OpCode::SetData.code() }.encode(&mut request);
    SetDataRequest { path: "/app/config/database".to_owned(), data, version: -1 }.encode(&mut request);
    let request = request.freeze();
    Box::new(move || {
        let mut reader = JuteReader::new(black_box(&request));
        black_box(RequestHeader::decode(&mut reader).unwrap());
        black_box(SetDataRequest::decode(&mut reader).unwrap());
    })
}

pub(super) fn encode_reply() -> BenchFn {
    let reply = GetDataResponse { data: Some(Bytes::from_static(&[b'x'; 100])), stat: Stat::default() };
    let mut out = BytesMut::new();
    Box::new(move || {
        out.clear();
        frame::put(&mut out, |out| {
            ReplyHeader { xid: 1, zxid: Zxid::ZERO, err: 0 }.encode(out);
            black_box(&reply).encode(out);
        });
        black_box(&out);
    })
}
