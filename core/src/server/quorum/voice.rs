//! One connection of the election port: what is said last goes out, what is heard comes in (protocol §5.1, §5.2). It never
//! knows who dials whom.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

use super::arrival::{Inbox, Inputs};
use super::login;
use super::security::{self, Reader, Stream, Writer};
use crate::jute::Decode;
use crate::wire::frame;
use crate::wire::quorum::{Greeting, MAX_NOTIFICATION, Notification};
use crate::zab::{Input, ServerId};

/// Bytes of notifications that may wait for the event loop, from one connection.
const WAITING_BYTES: u32 = 2 * MAX_NOTIFICATION as u32;
/// How long nothing may be heard of the other machine before its kernel is asked, and between such questions.
const SILENCE: Duration = Duration::from_secs(1);
/// How long the other machine may leave bytes or such questions unacknowledged.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED: Duration = Duration::from_secs(4);

/// Reads who dials. What has come behind the greeting stays in the second value.
pub(super) async fn greeting(stream: &mut Stream) -> io::Result<(Greeting, BytesMut)> {
    let mut input = BytesMut::new();
    loop {
        if stream.read_buf(&mut input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        security::refuse_tls(&input)?;
        if let Some(greeting) = Greeting::take(&mut input).map_err(io::Error::other)? {
            return Ok((greeting, input));
        }
    }
}

/// Speaks with `peer` until the connection ends. What was said last before is said at once; the newest is all that matters.
pub(super) async fn converse(
    peer: ServerId,
    stream: Stream,
    input: BytesMut,
    said: watch::Receiver<Bytes>,
    inputs: &Inputs,
) -> io::Result<()> {
    notice_its_end(&stream)?;
    let (reader, writer) = security::split(stream);
    tokio::select! {
        ended = listen(peer, reader, input, inputs) => ended,
        ended = speak(writer, said) => ended,
    }
}

/// Lets the kernel end a connection that leads nowhere any more. While there is a leader nobody says anything on this port, and the next election
/// would be lost in it: a member with several addresses would not be dialled at the one that is left.
fn notice_its_end(stream: &Stream) -> io::Result<()> {
    let socket = SockRef::from(security::tcp(stream));
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(SILENCE).with_interval(SILENCE))?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED))?;
    Ok(())
}

async fn speak(mut writer: Writer, mut said: watch::Receiver<Bytes>) -> io::Result<()> {
    said.mark_changed();
    loop {
        // The sender lives as long as the peer is known.
        said.changed().await.map_err(io::Error::other)?;
        let newest = said.borrow_and_update().clone();
        writer.write_all(&newest).await?;
        writer.flush().await?;
    }
}

async fn listen(peer: ServerId, mut reader: Reader, mut input: BytesMut, inputs: &Inputs) -> io::Result<()> {
    let inbox = Inbox::new(inputs, WAITING_BYTES);
    loop {
        login::refuse(&input)?;
        security::refuse_tls(&input)?;
        while let Some(body) = frame::take(&mut input, MAX_NOTIFICATION).map_err(io::Error::other)? {
            if body.is_empty() {
                return Err(io::Error::other("a notification of no bytes"));
            }
            match Notification::from_bytes(&body) {
                Ok(notification) => inbox.put(vec![Input::Notification { from: peer, notification }], body.len()).await,
                Err(error) => tracing::info!(peer, %error, "ignoring what is no notification"),
            }
        }
        if reader.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
    }
}
