//! One connection on the election port: sends the latest notification and delivers received ones to the event loop.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

use super::input::BoundedPeerInputSender;
use super::security::{self, PeerReader, PeerStream, PeerWriter};
use super::{QuorumTransportState, login, reports};
use crate::wire::frame;
use crate::wire::jute::Decode;
use crate::wire::quorum::{ElectionGreeting, MAX_NOTIFICATION_BYTES, VoteNotification};
use crate::zab::{ServerId, ZabInput};

/// Maximum bytes of notifications that one connection may queue for the event loop.
const MAX_QUEUED_BYTES: u32 = 2 * MAX_NOTIFICATION_BYTES as u32;
/// TCP keepalive idle time and probe interval.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// `TCP_USER_TIMEOUT`: how long data or keepalive probes may remain unacknowledged.
#[cfg(target_os = "linux")]
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(4);

/// Reads the connecting peer's greeting.
///
/// Also returns whether the connection is for a member report (see [`reports`]) instead of votes, and any bytes that
/// were read past the greeting.
pub(super) async fn greeting(stream: &mut PeerStream) -> io::Result<(ElectionGreeting, bool, BytesMut)> {
    let (mut input, mut is_report) = (BytesMut::new(), false);
    loop {
        if stream.read_buf(&mut input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        security::reject_unexpected_tls(&input)?;
        is_report = is_report || reports::take_magic(&mut input);
        if let Some(greeting) = ElectionGreeting::take(&mut input).map_err(io::Error::other)? {
            return Ok((greeting, is_report, input));
        }
    }
}

/// Exchanges notifications with `peer` until the connection closes. The latest notification is sent immediately, and
/// superseded ones are skipped.
pub(super) async fn run(
    peer: ServerId,
    stream: PeerStream,
    input: BytesMut,
    latest_notification: watch::Receiver<Bytes>,
    shared: &QuorumTransportState,
) -> io::Result<()> {
    enable_keepalive(&stream)?;
    let (reader, writer) = security::split(stream);
    tokio::select! {
        ended = read_notifications(peer, reader, input, shared) => ended,
        ended = write_notifications(writer, latest_notification) => ended,
    }
}

/// Enables TCP keepalive, so that the kernel closes a dead connection.
///
/// The election port is idle while there is a leader. An undetected dead connection would lose the next election's
/// notifications, and a member with several addresses would not be retried at a working one.
fn enable_keepalive(stream: &PeerStream) -> io::Result<()> {
    let socket = SockRef::from(security::tcp(stream));
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL).with_interval(KEEPALIVE_INTERVAL))?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?;
    Ok(())
}

async fn write_notifications(
    mut writer: PeerWriter,
    mut latest_notification: watch::Receiver<Bytes>,
) -> io::Result<()> {
    latest_notification.mark_changed();
    loop {
        // The sender lives as long as the peer is in the peer table.
        latest_notification.changed().await.map_err(io::Error::other)?;
        let newest = latest_notification.borrow_and_update().clone();
        writer.write_all(&newest).await?;
        writer.flush().await?;
    }
}

async fn read_notifications(
    peer: ServerId,
    mut reader: PeerReader,
    mut input: BytesMut,
    shared: &QuorumTransportState,
) -> io::Result<()> {
    let sender = BoundedPeerInputSender::new(&shared.inputs, MAX_QUEUED_BYTES);
    reports::observe(shared, peer, None);
    loop {
        login::reject_unexpected_login(&input)?;
        security::reject_unexpected_tls(&input)?;
        while let Some(body) = frame::take(&mut input, MAX_NOTIFICATION_BYTES).map_err(io::Error::other)? {
            if body.is_empty() {
                return Err(io::Error::other("received an empty notification"));
            }
            match VoteNotification::from_bytes(&body) {
                Ok(notification) => {
                    reports::observe(shared, peer, Some(&body));
                    sender.send(vec![ZabInput::Notification { from: peer, notification }], body.len()).await;
                }
                Err(error) => tracing::info!(peer, %error, "ignoring a malformed election notification"),
            }
        }
        if reader.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
    }
}
