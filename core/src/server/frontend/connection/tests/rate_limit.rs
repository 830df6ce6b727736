//! Tests of connections whose requests are delayed by a rate limit or by the fairness throttle.

use super::*;

/// Returns a server context with a rate limit on the address of the test connections.
fn rate_limited_context(per_second: u32) -> (Arc<ServerContext>, Receiver<EventLoopInput>) {
    let (context, events) = default_context();
    let mut tree = DataTree::new();
    for path in ["/zookeeper/limits", "/zookeeper/limits/ip:127.0.0.1"] {
        let (path, data) = (path.to_owned(), Some(Bytes::from(per_second.to_string())));
        let create = CreateTxn { path, data, acl: Acl::read_only(), ephemeral: false, parent_cversion: -1 };
        tree.apply(&TxnHeader::default(), &Txn::Create(false, create), &mut Vec::new());
    }
    context.shared.replace(tree, BTreeMap::new());
    (context, events)
}

/// Regression test: a client that keeps sending requests sends no pings. If many connections shared its rate limit, it
/// received nothing until its read timeout, and all its queued requests failed.
#[test]
fn rate_limited_client_that_does_not_ping_gets_a_reply_in_time() {
    let (context, _events) = rate_limited_context(1);
    let send = |client: &mut ClientConnection, now_ms: u64, frame: Bytes| {
        client.host.input.extend_from_slice(&frame);
        client.host.now_ms = now_ms;
        client.gate.begin_iteration(&client.host);
        client.submit_requests(&mut LazyTreeReadGuard::new(&context.shared));
        client.output_xids()
    };
    let mut clients: Vec<_> = (0..60).map(|_| connection(Arc::clone(&context))).collect();
    for (client, handle) in &mut clients {
        handle.timeout_ms.store(6_000, Ordering::Relaxed);
        send(client, 0, read_request(1));
    }
    let (last, _) = clients.last_mut().unwrap();
    assert_eq!(send(last, 2_500, read_request(2)), Vec::<i32>::new());
    assert_eq!(send(last, 3_500, read_request(3)), [1], "the client's read timeout is 4 s");
    assert_eq!(send(last, 6_000, ping()), [-2]);
    assert!(send(last, 7_000, read_request(4)).is_empty(), "the reply to the ping was enough");
}

/// Regression test: when a client shut down its sending side, the requests that a rate limit was holding were dropped.
#[tokio::test]
async fn rate_limited_requests_are_answered_after_eof() {
    let (context, _events) = rate_limited_context(10);
    let (mut client, handle, serving) = spawn_connection(context).await;
    handle.timeout_ms.store(30_000, Ordering::Relaxed);
    client.write_all(&[1, 2, 3, 4, 5].map(read_request).concat()).await.unwrap();
    client.shutdown().await.unwrap();
    for xid in 1..=5 {
        assert_eq!(receive_xid(&mut client).await, xid);
    }
    assert_eq!(serving.await.unwrap(), ConnectionCloseInitiator::Client);
}

/// Regression test: if a write failed while a request was delayed, a `closeSession` in the socket was never read.
#[tokio::test]
async fn rate_limited_connection_reads_its_close_after_a_failed_write() {
    let (context, events) = rate_limited_context(1);
    let (mut client, handle, serving) = spawn_connection(context).await;
    handle.timeout_ms.store(600_000, Ordering::Relaxed);
    client.write_all(&read_request(1).repeat(100)).await.unwrap();
    wait_until(|| !handle.reading.load(Ordering::Relaxed)).await;
    // Do not yield here, so that the connection handles the event before it notices the input.
    client.try_write(&request(2, OpCode::CloseSession, b"")).unwrap();
    socket2::SockRef::from(&client).set_linger(Some(Duration::ZERO)).unwrap();
    drop(client);
    deliver(&handle, ConnectionOutboxMessage::Event(vec![0; 100].into()));
    while !forwarded(&events).contains(&2) {
        assert!(!serving.is_finished(), "the close was not forwarded");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    serving.abort();
}

/// Regression test: the backlog of a rate-limited client kept its session alive for many minutes after its host died.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn rate_limited_connection_is_closed_if_its_host_dies() {
    let (context, _events) = rate_limited_context(1);
    let (mut client, handle, serving) = spawn_connection(context).await;
    handle.timeout_ms.store(500, Ordering::Relaxed);
    let request = read_request(1);
    client.write_all(&request.repeat(3 * MAX_READ_AHEAD_BYTES / 2 / request.len())).await.unwrap();
    wait_until(|| handle.input_bytes.load(Ordering::Relaxed) >= MAX_READ_AHEAD_BYTES).await;
    drop_incoming_packets(&client);
    let closed_by = tokio::time::timeout(Duration::from_secs(50), serving).await;
    assert_eq!(closed_by.unwrap().unwrap(), ConnectionCloseInitiator::Client);
}

/// Regression test: each delayed expensive read counted as a heartbeat, even after the client's host had died.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn connection_with_delayed_reads_is_closed_if_its_host_dies() {
    let (context, _events) = default_context();
    let gate = &context.registry.read_gate;
    let permit = gate.acquire(usize::MAX).await;
    let (mut client, socket, handle, serving) = spawn_with_socket(Arc::clone(&context)).await;
    handle.timeout_ms.store(500, Ordering::Relaxed);
    client.write_all(&expensive_read(1)).await.unwrap();
    wait_until(|| gate.waiting() == 1).await;
    drop_incoming_packets(&client);
    // The read stays delayed. The event stands for the reply to an earlier read of the backlog.
    deliver(&handle, ConnectionOutboxMessage::Event(vec![0; 100].into()));
    let disconnected = wait_until(|| socket.peer_addr().is_err());
    tokio::time::timeout(Duration::from_secs(50), disconnected).await.unwrap();
    drop(permit);
    assert_eq!(serving.await.unwrap(), ConnectionCloseInitiator::Client);
}

/// Linux applies `TCP_USER_TIMEOUT` to a full receive window too, so it would disconnect a client that reads slowly.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn tcp_timeout_applies_only_while_a_request_is_delayed_and_output_is_not_blocked() {
    let (context, _events) = default_context();
    let gate = &context.registry.read_gate;
    let (mut client, socket, handle, serving) = spawn_with_socket(Arc::clone(&context)).await;
    handle.timeout_ms.store(600_000, Ordering::Relaxed);
    let has_timeout = || socket.tcp_user_timeout().unwrap().is_some();
    let permit = gate.acquire(usize::MAX).await;
    client.write_all(&expensive_read(1)).await.unwrap();
    wait_until(has_timeout).await;
    drop(permit);
    assert_eq!(receive_xid(&mut client).await, 1);
    assert!(!has_timeout(), "no request is delayed");

    let _permit = gate.acquire(usize::MAX).await;
    client.write_all(&expensive_read(2)).await.unwrap();
    wait_until(has_timeout).await;
    block_output(&handle).await;
    assert!(!has_timeout(), "the output is blocked");
    serving.abort();
}

/// Like [`spawn_connection`], but also returns a duplicate of the server's socket.
#[cfg(target_os = "linux")]
async fn spawn_with_socket(
    context: Arc<ServerContext>,
) -> (TcpStream, socket2::Socket, Arc<ConnectionHandle>, tokio::task::JoinHandle<ConnectionCloseInitiator>) {
    let ((connection, handle), (client, mut stream)) = (connection(context), socket_pair().await);
    let socket = socket2::SockRef::from(stream.tcp()).try_clone().unwrap();
    (client, socket, handle, tokio::spawn(async move { Box::new(connection).run(&mut stream, || {}).await }))
}

/// Makes `socket` acknowledge nothing, like a host that has lost power.
#[cfg(target_os = "linux")]
fn drop_incoming_packets(socket: &TcpStream) {
    /// The classic BPF instruction `ret #k`, which keeps the first `k` bytes of a packet.
    const BPF_RET_K: u16 = 0x06;
    socket2::SockRef::from(socket).attach_filter(&[socket2::SockFilter::new(BPF_RET_K, 0, 0, 0)]).unwrap();
}
