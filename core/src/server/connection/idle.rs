//! A connection between its pings. Most sessions do nothing most of the time: what serving one takes is made when it has something to do,
//! and freed when all it does is ping.

use std::sync::Arc;

use bytes::BytesMut;

use super::login::Login;
use super::{Connection, Ended};
use crate::replica::ConnId;
use crate::server::Context;
use crate::server::registry::Handle;
use crate::server::socket::Socket;

/// All that a connection without requests has to remember, beside what its handle does.
struct Idle {
    context: Arc<Context>,
    conn: ConnId,
    session: i64,
    handle: Arc<Handle>,
    ids_bytes: usize,
    login: Login,
}

impl Connection {
    /// Serves until the client or the server closes the connection. A client that is gone takes no answers, but what it had asked is done all the
    /// same, in its order: a program that ends closes its session and does not wait. `tell_gone` is called then.
    pub(in crate::server) async fn run(mut self: Box<Self>, stream: &mut Socket, tell_gone: impl Fn()) -> Ended {
        loop {
            if self.is_idle() {
                let idle = self.put_away();
                // What has happened, the connection finds out by itself.
                tokio::select! {
                    biased;
                    _ = stream.readable() => {}
                    () = idle.handle.filled() => {}
                    () = idle.handle.closed() => {}
                }
                self = idle.wake();
            }
            if let Some(ended) = Box::pin(self.work(stream, &tell_gone)).await {
                return ended;
            }
        }
    }

    /// Whether nothing of it is under way, and nothing is likely to come soon.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_in_use && self.line.is_empty() && self.input.is_empty()
    }

    fn put_away(mut self: Box<Self>) -> Idle {
        let (context, handle) = (Arc::clone(&self.context), Arc::clone(&self.handle));
        let login = std::mem::take(&mut self.login);
        Idle { context, conn: self.conn, session: self.session, handle, ids_bytes: self.ids_bytes, login }
    }
}

impl Idle {
    fn wake(self) -> Box<Connection> {
        let mut connection = Connection::new(self.context, self.conn, self.session, self.handle, BytesMut::new());
        (connection.ids_bytes, connection.login) = (self.ids_bytes, self.login);
        Box::new(connection)
    }
}
