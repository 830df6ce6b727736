//! In-memory byte streams between real clients and simulated members.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::BytesMut;
use menagerie_core::client::{Connect, Duplex, OpenStreamFuture};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::replica::ConnId;
use menagerie_core::wire::HostPort;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;

use crate::sim::network::SimMemberIndex;

/// All streams of a run, and a notification of client activity on any of them.
#[derive(Clone, Debug, Default)]
pub struct SimClientNetwork {
    pipes: Arc<Mutex<SimClientStreamTable>>,
    activity: Arc<Notify>,
}

/// All in-memory streams between clients and members.
#[derive(Debug, Default)]
pub struct SimClientStreamTable {
    /// The streams that the simulation has not yet removed, by id.
    pub all: BTreeMap<u64, SimClientStreamState>,
    opened: u64,
}

/// An in-memory stream between a client and a member.
#[derive(Debug, Default)]
pub struct SimClientStreamState {
    /// The number of the client.
    pub client: usize,
    /// The member that the client connected to.
    pub member: SimMemberIndex,
    /// The member's id for the connection, once it is accepted.
    pub conn: Option<ConnId>,
    /// Bytes in transit to the member.
    pub to_member: BytesMut,
    /// Bytes in transit to the client.
    pub to_client: BytesMut,
    /// True once the stream is closed towards the client, which then reads EOF.
    pub closed: bool,
    /// True once the client has dropped its end.
    pub dropped: bool,
    /// True if the next frame for the client will be lost, which also closes the stream.
    pub loses_reply: bool,
    waker: Option<Waker>,
}

impl SimClientStreamState {
    /// Wakes the client task that is waiting on this stream.
    pub fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Closes the stream and wakes the client.
    pub fn close(&mut self) {
        self.closed = true;
        self.wake();
    }
}

impl SimClientNetwork {
    /// Locks and returns the table of streams.
    pub fn pipes(&self) -> MutexGuard<'_, SimClientStreamTable> {
        self.pipes.lock()
    }

    /// Waits until a client connects, writes or drops a stream.
    pub async fn activity(&self) {
        self.activity.notified().await;
    }

    /// Returns the connector through which `client` opens its streams.
    pub fn connector(&self, client: usize) -> Arc<dyn Connect> {
        Arc::new(SimNetworkConnector { network: self.clone(), client })
    }
}

#[derive(Debug)]
struct SimNetworkConnector {
    network: SimClientNetwork,
    client: usize,
}

impl Connect for SimNetworkConnector {
    /// Connects to the member whose number, starting at 1, is the port.
    fn connect(&self, host: HostPort) -> OpenStreamFuture {
        let (network, client, member) = (self.network.clone(), self.client, SimMemberIndex::from(host.port) - 1);
        Box::pin(async move {
            let id = {
                let mut pipes = network.pipes();
                pipes.opened += 1;
                let id = pipes.opened;
                pipes.all.insert(id, SimClientStreamState { client, member, ..SimClientStreamState::default() });
                id
            };
            network.activity.notify_one();
            let end = SimClientStream { network, id };
            std::future::poll_fn(|cx| {
                end.poll_pipe(cx, |pipe| if pipe.conn.is_some() { Poll::Ready(()) } else { Poll::Pending })
            })
            .await;
            Ok(Box::new(end) as Box<dyn Duplex>)
        })
    }
}

/// The client's end of a stream.
struct SimClientStream {
    network: SimClientNetwork,
    id: u64,
}

impl SimClientStream {
    /// Calls `poll` on the stream, and registers the task's waker if the result is pending.
    fn poll_pipe<T>(&self, cx: &Context<'_>, poll: impl FnOnce(&mut SimClientStreamState) -> Poll<T>) -> Poll<T> {
        let mut pipes = self.network.pipes();
        let Some(pipe) = pipes.all.get_mut(&self.id) else { return Poll::Pending };
        let result = poll(pipe);
        if result.is_pending() {
            pipe.waker = Some(cx.waker().clone());
        }
        result
    }
}

impl AsyncRead for SimClientStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll_pipe(cx, |pipe| {
            if pipe.to_client.is_empty() && !pipe.closed {
                return Poll::Pending;
            }
            let length = pipe.to_client.len().min(buffer.remaining());
            buffer.put_slice(&pipe.to_client.split_to(length));
            Poll::Ready(Ok(()))
        })
    }
}

impl AsyncWrite for SimClientStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let wrote = self.poll_pipe(cx, |pipe| {
            if pipe.closed {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            pipe.to_member.extend_from_slice(bytes);
            Poll::Ready(Ok(bytes.len()))
        });
        self.network.activity.notify_one();
        wrote
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimClientStream {
    fn drop(&mut self) {
        if let Some(pipe) = self.network.pipes().all.get_mut(&self.id) {
            pipe.dropped = true;
        }
        self.network.activity.notify_one();
    }
}
