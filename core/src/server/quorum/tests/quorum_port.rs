//! Tests of the quorum port: packet order, snapshots, backpressure and malformed input.

use super::*;
use crate::wire::jute::JuteBufMutExt;

fn commit(counter: u32) -> ZabPacket {
    ZabPacket::Commit { zxid: Zxid::new(1, counter) }
}

/// Connects a learner to a leader. Returns each transport with its id for the link.
async fn linked(network: &str) -> (QuorumTransportFixture, QuorumLinkId, QuorumTransportFixture, QuorumLinkId) {
    let members = ensemble(network, 2);
    let mut learner = start(1, &members).await;
    let mut leader = start(2, &members).await;
    learner.quorum.links.connect(2);
    let learner_link = learner.until_connected(2).await;
    let leader_link = leader.until_accepted().await;
    learner.send(learner_link, &commit(0));
    leader.until_input(ZabInput::Packet { link: leader_link, packet: commit(0) }).await;
    (learner, learner_link, leader, leader_link)
}

/// Regression test: the buffer had no room for the four bytes after the payload, so it doubled just before the end.
#[test]
fn a_large_proposal_keeps_a_buffer_of_about_its_own_size() {
    const LIMIT: usize = 1 << 20;
    let packet = ZabPacket::Proposal { zxid: Zxid::new(1, 1), payload: vec![7; 500_000].into() }.to_bytes();
    for bytes_per_read in [1_000, 65_536, usize::MAX] {
        let mut input = bytes::BytesMut::new();
        while input.len() < packet.len() {
            link::reserve_for_read(&mut input, LIMIT);
            let end = input.len().saturating_add(bytes_per_read).min(input.capacity()).min(packet.len());
            input.extend_from_slice(&packet[input.len()..end]);
        }
        assert!(input.capacity() < 510_000, "{bytes_per_read} bytes per read: {}", input.capacity());
    }
}

#[tokio::test]
async fn packets_and_a_snapshot_of_ten_megabytes_arrive_in_order() {
    let (mut learner, learner_link, leader, leader_link) = linked(&network()).await;
    let zxid = Zxid::new(1, 7);
    leader.send(leader_link, &commit(1));
    leader.send_snapshot(leader_link, zxid, TestSnapshotSource(10 << 20));
    for counter in 2..=500 {
        leader.send(leader_link, &commit(counter));
    }
    let mut received = Vec::new();
    while received.len() < 502 {
        let next = learner.until(|input| match input {
            ZabInput::Packet { .. } | ZabInput::SnapshotReceived { .. } | ZabInput::LinkClosed { .. } => Some(input),
            _ => None,
        });
        received.push(next.await);
    }
    let packet = |packet| ZabInput::Packet { link: learner_link, packet };
    let mut expected =
        vec![packet(commit(1)), packet(ZabPacket::Snap { zxid }), ZabInput::SnapshotReceived { link: learner_link }];
    expected.extend((2..=500).map(|counter| packet(commit(counter))));
    assert_eq!(received, expected);
    assert_eq!(*learner.snapshots.0.lock().unwrap(), [(learner_link, zxid, 10 << 20)]);
}

/// Regression test: a learner with a full or failing disk requested another snapshot within 160 ms, indefinitely.
/// So did a learner that rejected the snapshot, for example because a znode exceeded its `jute.maxbuffer`.
#[tokio::test]
async fn learner_backs_off_if_the_snapshot_cannot_be_written() {
    for zxid in [UNWRITABLE_SNAPSHOT, INVALID_SNAPSHOT] {
        let (mut learner, learner_link, leader, leader_link) = linked(&network()).await;
        let started = tokio::time::Instant::now();
        leader.send_snapshot(leader_link, zxid, TestSnapshotSource(1));
        learner.until_input(ZabInput::LinkClosed { link: learner_link }).await;
        assert!(started.elapsed() >= Duration::from_secs(1), "{zxid}");
    }
}

/// A snapshot that keeps writing until the link closes.
struct EndlessSnapshotSource;

impl LearnerSnapshotSource for EndlessSnapshotSource {
    fn write_to(self: Box<Self>, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&u64::MAX.to_be_bytes())?;
        loop {
            out.write_all(&[7; 4096])?;
        }
    }
}

/// Regression test: a learner sends nothing while it receives a snapshot, so it was dropped on every attempt if the
/// transfer took longer than `initLimit`.
#[tokio::test]
async fn snapshot_progress_counts_as_learner_liveness() {
    let (_learner, _, mut leader, leader_link) = linked(&network()).await;
    leader.send_snapshot(leader_link, Zxid::ZERO, TestSnapshotSource(10));
    leader.until_input(ZabInput::LinkActivity { link: leader_link }).await;
    leader.send_snapshot(leader_link, Zxid::ZERO, EndlessSnapshotSource);
    for _ in 0..3 {
        leader.until_input(ZabInput::LinkActivity { link: leader_link }).await;
    }
}

/// A snapshot that fails partway through.
struct FailingSnapshotSource;

impl LearnerSnapshotSource for FailingSnapshotSource {
    fn write_to(self: Box<Self>, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&1000_u64.to_be_bytes())?;
        Err(io::Error::other("the state cannot be written"))
    }
}

/// A complete snapshot that is not followed by `BenWasHere`, the fixed signature that ZooKeeper expects.
struct BadSignatureSnapshotSource;

impl LearnerSnapshotSource for BadSignatureSnapshotSource {
    fn write_to(self: Box<Self>, out: &mut dyn Write) -> io::Result<()> {
        let mut signature = bytes::BytesMut::new();
        signature.put_str("BenWasNot!");
        out.write_all(&0_u64.to_be_bytes())?;
        out.write_all(&signature)
    }
}

#[tokio::test]
async fn truncated_or_badly_signed_snapshot_is_rejected() {
    let snapshot_outcome =
        |input| matches!(input, ZabInput::SnapshotReceived { .. } | ZabInput::LinkClosed { .. }).then_some(input);
    let (mut learner, learner_link, mut leader, leader_link) = linked(&network()).await;
    leader.send_snapshot(leader_link, Zxid::ZERO, FailingSnapshotSource);
    leader.until_input(ZabInput::LinkClosed { link: leader_link }).await;
    assert_eq!(learner.until(snapshot_outcome).await, ZabInput::LinkClosed { link: learner_link });

    // Repeat with a complete snapshot that has a wrong signature.
    learner.quorum.links.connect(2);
    let learner_link = learner.until_connected(2).await;
    let leader_link = leader.until_accepted().await;
    leader.send_snapshot(leader_link, Zxid::ZERO, BadSignatureSnapshotSource);
    assert_eq!(learner.until(snapshot_outcome).await, ZabInput::LinkClosed { link: learner_link });
}

/// Regression test: a removed leader announced its successor and closed the links immediately. The followers rarely
/// received the packet and had to run an election.
#[tokio::test]
async fn queued_packets_are_delivered_before_disconnect() {
    let (mut learner, learner_link, mut leader, leader_link) = linked(&network()).await;
    let last = ZabPacket::CommitAndActivate { zxid: Zxid::new(1, 1), designated_leader: 3 };
    leader.quorum.links.send(leader_link, &last);
    leader.quorum.links.disconnect(leader_link);
    let next = learner.until(|input| match input {
        ZabInput::Packet { .. } | ZabInput::LinkClosed { .. } => Some(input),
        _ => None,
    });
    assert_eq!(next.await, ZabInput::Packet { link: learner_link, packet: last });
    learner.until_input(ZabInput::LinkClosed { link: learner_link }).await;
    leader.until_input(ZabInput::LinkClosed { link: leader_link }).await;
}

/// Regression test: closing a socket with unread input resets the connection, which discards the unsent output.
#[tokio::test]
async fn unread_input_does_not_discard_the_last_packets() {
    let (network, mut leader) = start_alone(1, 1).await;
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let mut peer = socket.connect(format!("{network}.1:{QUORUM_PORT}").parse().unwrap()).await.unwrap();
    peer.set_nodelay(true).unwrap();
    let link = leader.until_accepted().await;
    // The first packet is read despite the pause. The second stays in the leader's socket.
    leader.quorum.links.set_read_enabled(link, false);
    peer.write_all(&commit(1).to_bytes()).await.unwrap();
    leader.until_input(ZabInput::Packet { link, packet: commit(1) }).await;
    peer.write_all(&commit(2).to_bytes()).await.unwrap();

    // This packet fits in the leader's send buffer, but not in the peer's receive buffer.
    let last = ZabPacket::Proposal { zxid: Zxid::ZERO, payload: vec![0; 24 << 10].into() };
    leader.quorum.links.send(link, &last);
    leader.quorum.links.disconnect(link);
    leader.until_input(ZabInput::LinkClosed { link }).await;
    let received = tokio::io::copy(&mut peer, &mut tokio::io::sink()).await.unwrap();
    assert_eq!(received, last.to_bytes().len() as u64);
}

/// Closing a link must not wait forever for a peer that does not read.
#[tokio::test]
async fn disconnect_completes_even_if_peer_does_not_read() {
    let (network, mut leader) = start_alone(1, 1).await;
    let _silent = TcpStream::connect(format!("{network}.1:{QUORUM_PORT}")).await.unwrap();
    let link = leader.until_accepted().await;
    // The packet is larger than the socket buffers, so the write cannot finish.
    leader.quorum.links.send(link, &ZabPacket::Proposal { zxid: Zxid::ZERO, payload: vec![0; 32 << 20].into() });
    leader.quorum.links.disconnect(link);
    leader.until_input(ZabInput::LinkClosed { link }).await;
}

/// Regression test: a stopping leader kept all links open for a tick if one learner was still receiving a snapshot or
/// had stopped reading. The other followers could neither commit nor start an election meanwhile.
#[tokio::test]
async fn slow_learner_does_not_keep_other_links_open_at_shutdown() {
    let network = network();
    let (mut learner, learner_link, mut leader, leader_link) = linked(&network).await;
    let _silent = TcpStream::connect(format!("{network}.2:{QUORUM_PORT}")).await.unwrap();
    let slow_link = leader.until_accepted().await;
    leader.send_snapshot(slow_link, Zxid::ZERO, EndlessSnapshotSource);
    leader.quorum.links.send(slow_link, &commit(1));
    leader.quorum.links.send(leader_link, &commit(1));
    let closed = async {
        learner.until_input(ZabInput::Packet { link: learner_link, packet: commit(1) }).await;
        learner.until_input(ZabInput::LinkClosed { link: learner_link }).await;
    };
    let is_closed_first = tokio::select! {
        () = leader.quorum.close_links(TEST_TIMEOUT) => false,
        () = closed => true,
    };
    assert!(is_closed_first);
}

/// Zab's flow control relies on `ZabInput::Flushed`. Also a regression test: a link with 128 MiB queued used to be
/// closed.
#[tokio::test]
async fn flush_is_reported_only_after_peer_reads() {
    let (network, mut leader) = start_alone(1, 1).await;
    let mut silent = TcpStream::connect(format!("{network}.1:{QUORUM_PORT}")).await.unwrap();
    let link = leader.until_accepted().await;
    // The packets total much more than the socket buffers hold.
    let payload = bytes::Bytes::from(vec![0; 1 << 20]);
    for _ in 0..200 {
        leader.quorum.links.send(link, &ZabPacket::Proposal { zxid: Zxid::ZERO, payload: payload.clone() });
    }
    leader.quorum.links.notify_when_flushed(link);
    leader.quorum.links.wake();
    let too_early = tokio::time::timeout(FLUSH_POLL_INTERVAL * 50, leader.until_input(ZabInput::Flushed { link }));
    assert!(too_early.await.is_err());
    tokio::spawn(async move { until_closed(&mut silent).await });
    leader.until_input(ZabInput::Flushed { link }).await;
}

/// Regression test: only the leader's side of a link limited the unsent data in the kernel. On a slow link, a learner's
/// ACKs and pings waited behind megabytes of forwarded requests.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn learner_ack_overtakes_a_backlog_of_forwarded_requests() {
    use crate::wire::quorum::ForwardedRequest;

    let network = network();
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 << 10).unwrap();
    socket.bind(format!("{network}.2:{QUORUM_PORT}").parse().unwrap()).unwrap();
    let listener = socket.listen(1).unwrap();
    let mut learner = start(1, &ensemble(&network, 2)).await;
    learner.quorum.links.connect(2);
    let (mut leader, _) = listener.accept().await.unwrap();
    let link = learner.until_connected(2).await;
    let body = vec![0; 64 << 10].into();
    let request = ZabPacket::Request(ForwardedRequest { session: 1, cxid: 1, op: 1, body, ids: None });
    for _ in 0..200 {
        learner.send(link, &request);
    }
    // Let the writer fill the socket. If it is slower than this, less data precedes the ACK.
    tokio::time::sleep(Duration::from_millis(200)).await;
    let ack = ZabPacket::Ack { zxid: Zxid::new(1, 7) };
    learner.send(link, &ack);
    let mut received = vec![0; 3 << 19];
    leader.read_exact(&mut received).await.unwrap();
    let ack = ack.to_bytes();
    assert!(received.windows(ack.len()).any(|window| window == ack), "the ACK is not in the first 1.5 MiB");
}

/// A learner pauses reads when its disk falls behind, so that the backlog stays on the leader.
#[tokio::test]
async fn paused_link_is_not_read() {
    let (mut learner, learner_link, leader, leader_link) = linked(&network()).await;
    learner.quorum.links.set_read_enabled(learner_link, false);
    // A read may already have been pending when reads were paused, so one more packet can arrive.
    leader.send(leader_link, &commit(1));
    learner.until_input(ZabInput::Packet { link: learner_link, packet: commit(1) }).await;
    leader.send(leader_link, &commit(2));
    let second = ZabInput::Packet { link: learner_link, packet: commit(2) };
    assert!(tokio::time::timeout(FLUSH_POLL_INTERVAL * 50, learner.until_input(second.clone())).await.is_err());
    learner.quorum.links.set_read_enabled(learner_link, true);
    learner.until_input(second).await;
}

#[tokio::test]
async fn malformed_input_closes_only_its_own_link() {
    let network = network();
    let (learner, learner_link, mut leader, leader_link) = linked(&network).await;
    let snapshot = ZabPacket::Snap { zxid: Zxid::ZERO }.to_bytes().to_vec();
    let mut too_long = commit(1).to_bytes().to_vec();
    too_long[12..16].copy_from_slice(&[0x7f, 0, 0, 0]);
    let mut negative = too_long.clone();
    negative[12..16].copy_from_slice(&(-2_i32).to_be_bytes());
    let mut unknown = commit(1).to_bytes().to_vec();
    unknown[3] = 99;
    let table = [
        ("a snapshot from a learner", snapshot),
        ("a packet that is too long", too_long),
        ("a negative length", negative),
        ("an unknown type", unknown),
        ("text", b"GET / HTTP/1.1\r\nHost: nowhere\r\n\r\n".to_vec()),
    ];
    for (case, bytes) in table {
        let mut hostile = TcpStream::connect(format!("{network}.2:{QUORUM_PORT}")).await.unwrap();
        hostile.write_all(&bytes).await.unwrap();
        let link = leader.until_accepted().await;
        leader.until_input(ZabInput::LinkClosed { link }).await;
        assert_ne!(link, leader_link, "{case}");
    }
    learner.send(learner_link, &commit(2));
    leader.until_input(ZabInput::Packet { link: leader_link, packet: commit(2) }).await;
}

#[tokio::test]
async fn connect_fails_for_unreachable_or_unknown_leader() {
    let (_network, mut learner) = start_alone(1, 2).await;
    learner.quorum.links.connect(2);
    learner.until_input(ZabInput::ConnectFailed { leader: 2 }).await;
    learner.quorum.links.connect(3);
    learner.until_input(ZabInput::ConnectFailed { leader: 3 }).await;
}

#[tokio::test]
async fn promoted_observer_listens_on_its_new_address() {
    let network = network();
    let observer: EnsembleConfig =
        format!("server.1={network}.1:{QUORUM_PORT}:{ELECTION_PORT}:observer").parse().unwrap();
    let mut member = start(1, &observer).await;
    assert!(TcpStream::connect(format!("{network}.1:{QUORUM_PORT}")).await.is_err(), "an observer never leads");
    let moved: EnsembleConfig = format!("server.1={network}.3:{QUORUM_PORT}:{ELECTION_PORT}").parse().unwrap();
    member.quorum.set_members(&moved);
    until_listening(&format!("{network}.3:{QUORUM_PORT}")).await;
    member.until_accepted().await;
    // The old listener has its own task, which may close it after the new listener has accepted a connection.
    let closed = async {
        while TcpStream::connect(format!("{network}.1:{ELECTION_PORT}")).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(tokio::time::timeout(TEST_TIMEOUT, closed).await.is_ok(), "the old address is still bound");
}
