//! Tests that hard quotas count pending writes. ZooKeeper's do not, so these tests run on Menagerie only.

use bytes::Bytes;
use menagerie_core::wire::proto::{MultiOp, MultiResult};
use menagerie_core::wire::{ErrorCode, OpCode};
use menagerie_integration::TestResult;
use menagerie_integration::harness::raw::{
    RawConnection, create_op, create_request, delete_op, request_frame, set_data_request,
};

use super::extensions::{multi, start};
use super::quotas::ENFORCED;

/// Regression test: a hard quota of 10 znodes admitted up to 1,000 pipelined creates.
#[test]
fn hard_quotas_are_exact_for_pipelined_writes() -> TestResult {
    let (_server, mut connection) = start(ENFORCED)?;
    // The quota's own path counts as one znode.
    for (path, limits, admitted) in [("/count", "countHardLimit=10", 9), ("/bytes", "byteHardLimit=10", 5)] {
        let setup = quota_frames(path, limits);
        let creates = (0..200).map(|index| create_frame(&format!("{path}/{index}"), "xx"));
        let frames: Vec<Bytes> = setup.iter().cloned().chain(creates).collect();
        let mut expected = vec![ErrorCode::Ok; setup.len() + admitted];
        expected.resize(frames.len(), ErrorCode::QuotaExceeded);
        assert_eq!(pipeline(&mut connection, &frames)?, expected, "{limits}");
    }
    let set = |path: &str, data: &'static str| request_frame(1, OpCode::SetData, &set_data_request(path, data));
    let codes = pipeline(&mut connection, &[set("/bytes/0", ""), set("/bytes/1", "xxxx"), set("/bytes/2", "xxx")])?;
    assert_eq!(codes, [ErrorCode::Ok, ErrorCode::Ok, ErrorCode::QuotaExceeded]);
    Ok(())
}

/// Regression test: each operation of a multi was checked against the usage before the multi.
#[test]
fn hard_quotas_are_exact_within_a_multi() -> TestResult {
    let (_server, mut connection) = start(ENFORCED)?;
    pipeline(&mut connection, &quota_frames("/q", "countHardLimit=2"))?;
    let mut errors = |ops: Vec<MultiOp>| -> TestResult<Vec<ErrorCode>> {
        let errors = multi(&mut connection, ops)?.into_iter().filter_map(|result| match result {
            MultiResult::Error { err } => Some(ErrorCode::from_i32(err)),
            _ => None,
        });
        Ok(errors.collect())
    };
    let create = |path: &str| create_op(path, "");
    assert_eq!(errors(vec![create("/q/a"), create("/q/b")])?, [ErrorCode::Ok, ErrorCode::QuotaExceeded]);
    assert!(errors(vec![create("/q/a")])?.is_empty(), "a failed multi uses no quota");
    let delete = delete_op("/q/a");
    assert!(errors(vec![delete, create("/q/b")])?.is_empty(), "a delete makes room for a later operation");
    Ok(())
}

fn create_frame(path: &str, data: &'static str) -> Bytes {
    request_frame(1, OpCode::Create, &create_request(path, data))
}

/// Returns the requests that create `path` and set a quota on it.
fn quota_frames(path: &str, limits: &'static str) -> [Bytes; 4] {
    [
        create_frame(path, ""),
        create_frame(&format!("/zookeeper/quota{path}"), ""),
        create_frame(&format!("/zookeeper/quota{path}/zookeeper_limits"), limits),
        create_frame(&format!("/zookeeper/quota{path}/zookeeper_stats"), ""),
    ]
}

/// Sends all `frames` in one write, and returns the error codes of the replies.
fn pipeline(connection: &mut RawConnection, frames: &[Bytes]) -> TestResult<Vec<ErrorCode>> {
    connection.send_bytes(&frames.concat())?;
    let mut codes = Vec::new();
    for _ in frames {
        codes.push(ErrorCode::from_i32(connection.receive_reply()?.0.err));
    }
    Ok(codes)
}
