//! Tests against traffic recorded between ZooKeeper 3.8.0 servers. Each message must decode to the expected value and
//! encode back to the same bytes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use bytes::{Bytes, BytesMut};

use super::*;
use crate::wire::jute::{Decode, Encode};
use crate::wire::{HostPort, Id, Zxid, frame};

/// The configuration of the two recorded servers.
const CONFIG: &str =
    "server.1=127.0.0.1:28881:38881:participant\nserver.2=127.0.0.1:28882:38882:participant\nversion=0";

fn hex(text: &str) -> Bytes {
    hex::decode(text.replace(char::is_whitespace, "")).unwrap().into()
}

fn assert_round_trip(bytes: &Bytes, expected: &ZabPacket) {
    let mut input = BytesMut::from(&bytes[..]);
    let raw = take_packet(&mut input, 1 << 20).unwrap().unwrap();
    assert!(input.is_empty());
    assert_eq!(raw.to_bytes(), bytes, "encoding of the raw packet");
    assert_eq!(&ZabPacket::try_from(raw).unwrap(), expected);
    assert_eq!(expected.to_bytes(), bytes, "encoding of the decoded packet");
}

/// Like [`assert_round_trip`], for a packet that was recorded as hexadecimal text.
fn assert_recorded(text: &str, expected: &ZabPacket) {
    assert_round_trip(&hex(text), expected);
}

fn at(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(epoch, counter)
}

#[test]
fn follower_handshake_matches_recording() {
    let info = LearnerInfo { server_id: 2, protocol_version: 0x1_0000, config_version: 0 };
    assert_recorded(
        "0000000b 0000000000000000 00000014 0000000000000002 00010000 0000000000000000 ffffffff",
        &ZabPacket::FollowerInfo { zxid: Zxid::ZERO, info },
    );
    assert_recorded(
        "00000011 0000000100000000 00000004 00010000 ffffffff",
        &ZabPacket::LeaderInfo { zxid: at(1, 0), protocol_version: PROTOCOL_VERSION },
    );
    assert_recorded(
        "00000012 0000000000000000 00000004 00000000 ffffffff",
        &ZabPacket::AckEpoch { zxid: Zxid::ZERO, current_epoch: Some(0) },
    );
    assert_recorded(
        "0000000d 0000000000000000 ffffffff ffffffff",
        &ZabPacket::Diff { zxid: Zxid::ZERO, fingerprint: None },
    );
    assert_recorded(
        &format!("0000000a 0000000100000000 0000005f {} ffffffff", hex::encode(CONFIG)),
        &ZabPacket::NewLeader { zxid: at(1, 0), config: Some(Bytes::from_static(CONFIG.as_bytes())) },
    );
    assert_recorded("00000003 0000000100000000 ffffffff ffffffff", &ZabPacket::Ack { zxid: at(1, 0) });
    assert_recorded("0000000c ffffffffffffffff ffffffff ffffffff", &ZabPacket::UpToDate);
    assert_recorded("0000000f 0000000100000000 ffffffff ffffffff", &ZabPacket::Snap { zxid: at(1, 0) });
}

#[test]
fn pings_match_recording() {
    assert_recorded("00000005 0000000100000000 ffffffff ffffffff", &ZabPacket::Ping { zxid: at(1, 0), touches: None });
    assert_recorded(
        "00000005 0000000100000000 00000000 ffffffff",
        &ZabPacket::Ping { zxid: at(1, 0), touches: Some(Vec::new()) },
    );
    assert_recorded(
        "00000005 0000000100000005 0000000c 0000000000000123 00000fa0 ffffffff",
        &ZabPacket::Ping { zxid: at(1, 5), touches: Some(vec![SessionTouch { session: 0x123, timeout_ms: 4000 }]) },
    );
}

#[test]
fn proposal_ack_commit_and_inform_match_recording() {
    let payload = hex("010000191fb60000 00000000 0000000100000001 000001a20ab8a897 fffffff6 00002710
        00000002 0000000051c6d660");
    assert_recorded(
        "00000002 0000000100000001 00000030 010000191fb60000 00000000 0000000100000001 000001a20ab8a897 fffffff6
            00002710 00000002 0000000051c6d660 ffffffff",
        &ZabPacket::Proposal { zxid: at(1, 1), payload: payload.clone() },
    );
    assert_recorded("00000003 0000000100000001 ffffffff ffffffff", &ZabPacket::Ack { zxid: at(1, 1) });
    assert_recorded("00000004 0000000100000001 ffffffff ffffffff", &ZabPacket::Commit { zxid: at(1, 1) });
    assert_recorded(
        "00000008 0000000100000001 00000030 010000191fb60000 00000000 0000000100000001 000001a20ab8a897 fffffff6
            00002710 00000002 0000000051c6d660 ffffffff",
        &ZabPacket::Inform { zxid: at(1, 1), payload },
    );
    assert_recorded(
        "00000009 0000000100000005 00000008 0000000000000001 ffffffff",
        &ZabPacket::CommitAndActivate { zxid: at(1, 5), designated_leader: 1 },
    );
}

#[test]
fn forwarded_requests_match_recording() {
    let ids = Some(vec![Id { scheme: "ip".to_owned(), id: "127.0.0.1".to_owned() }]);
    let request = |session, cxid, op, body: &str, ids| {
        ZabPacket::Request(ForwardedRequest { session, cxid, op, body: hex(body), ids })
    };
    assert_recorded(
        "00000001 ffffffffffffffff 00000014 0200000000000001 00000000 fffffff6 00001f40 ffffffff",
        &request(0x0200_0000_0000_0001, 0, -10, "00001f40", None),
    );
    assert_recorded(
        "00000001 ffffffffffffffff 0000003c 0200000000000001 00000007 00000001 000000042f667764 000000017a
            000000010000001f00000005776f726c6400000006616e796f6e65 00000001
            00000001 000000026970 000000093132372e302e302e31",
        &request(
            0x0200_0000_0000_0001,
            7,
            1,
            "000000042f667764 000000017a 000000010000001f00000005776f726c6400000006616e796f6e65 00000001",
            ids.clone(),
        ),
    );
    assert_recorded(
        "00000001 ffffffffffffffff 00000010 0100001a0cfc0000 00000004 fffffff5
            00000001 000000026970 000000093132372e302e302e31",
        &request(0x0100_001a_0cfc_0000, 4, -11, "", ids),
    );
}

#[test]
fn sync_and_revalidate_match_recording() {
    assert_recorded("00000007 0000000000000000 ffffffff ffffffff", &ZabPacket::Sync);
    assert_recorded(
        "00000006 ffffffffffffffff 0000000c 0200000000000001 00001f40 ffffffff",
        &ZabPacket::Revalidate { session: 0x0200_0000_0000_0001, timeout_ms: 8000 },
    );
    assert_recorded(
        "00000006 ffffffffffffffff 00000009 0200000000000001 01 ffffffff",
        &ZabPacket::Revalidated { session: 0x0200_0000_0000_0001, valid: true },
    );
}

/// These packets do not occur in the recordings, so the test only checks that they round-trip.
#[test]
fn unrecorded_packets_round_trip() {
    let info = LearnerInfo { server_id: 4, protocol_version: PROTOCOL_VERSION, config_version: 7 };
    let packets = [
        ZabPacket::ObserverInfo { zxid: at(3, 0), info },
        ZabPacket::Trunc { zxid: at(2, 9), fingerprint: Some(Bytes::from_static(b"header")) },
        ZabPacket::AckEpoch { zxid: at(2, 9), current_epoch: None },
        ZabPacket::InformAndActivate { zxid: at(2, 9), designated_leader: 3, payload: Bytes::from_static(b"txn") },
        ZabPacket::Revalidated { session: 5, valid: false },
        ZabPacket::NewLeader { zxid: at(3, 0), config: None },
    ];
    for packet in packets {
        assert_round_trip(&packet.to_bytes(), &packet);
    }
}

#[test]
fn legacy_learner_info_is_decoded() {
    for (hex_text, protocol_version) in
        [("00000008 0000000000000002", 0), ("0000000c 0000000000000002 00010000", PROTOCOL_VERSION)]
    {
        let bytes = hex(&format!("0000000b 0000000000000000 {hex_text} ffffffff"));
        let packet = ZabPacket::try_from(QuorumPacket::from_bytes(&bytes).unwrap()).unwrap();
        let info = LearnerInfo { server_id: 2, protocol_version, config_version: 0 };
        assert_eq!(packet, ZabPacket::FollowerInfo { zxid: Zxid::ZERO, info });
    }
    let none = hex("0000000b 0000000000000000 ffffffff ffffffff");
    assert!(ZabPacket::try_from(QuorumPacket::from_bytes(&none).unwrap()).is_err(), "the server id is required");
}

#[test]
fn notifications_match_recording() {
    let looking = VoteNotification {
        state: ServerState::Looking,
        leader: 1,
        zxid: Zxid::ZERO,
        round: 1,
        peer_epoch: 0,
        version: 2,
        config: Bytes::from_static(CONFIG.as_bytes()),
    };
    let recorded = [
        ("00000000 0000000000000001 0000000000000000 0000000000000001 0000000000000000", looking.clone()),
        (
            "00000002 0000000000000001 0000000000000000 0000000000000001 0000000000000001",
            VoteNotification { state: ServerState::Leading, peer_epoch: 1, ..looking.clone() },
        ),
        (
            "00000000 8000000000000000 8000000000000000 0000000000000001 8000000000000000",
            VoteNotification { leader: i64::MIN, zxid: Zxid(i64::MIN), peer_epoch: i64::MIN, ..looking },
        ),
    ];
    for (head, expected) in recorded {
        let bytes = hex(&format!("0000008b {head} 00000002 0000005f {}", hex::encode(CONFIG)));
        let body = frame::take(&mut BytesMut::from(&bytes[..]), MAX_NOTIFICATION_BYTES).unwrap().unwrap();
        assert_eq!(VoteNotification::from_bytes(&body).unwrap(), expected);
        assert_eq!(frame::encode(&expected), bytes);
    }
}

#[test]
fn greetings_match_recording() {
    let address = |host: &str| HostPort { host: host.to_owned(), port: 38882 };
    let one = "ffffffffffff0000 0000000000000002 0000000f 3132372e302e302e313a3338383832";
    let two = "ffffffffffff0001 0000000000000002 0000001f 3132372e302e302e313a3338383832 7c
        3132372e302e302e323a3338383832";
    for (text, addresses, multi_address) in
        [(one, vec![address("127.0.0.1")], false), (two, vec![address("127.0.0.1"), address("127.0.0.2")], true)]
    {
        let greeting = ElectionGreeting { server_id: 2, addresses, multi_address };
        assert_eq!(ElectionGreeting::take(&mut BytesMut::from(&hex(text)[..])).unwrap().unwrap(), greeting);
        assert_eq!(greeting.to_bytes(), hex(text));
    }
}
