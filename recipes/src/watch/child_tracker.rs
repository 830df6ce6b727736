//! Incremental tracking of a znode's children, so that a long list is read once instead of after every change.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};

use menagerie_core::client::{Call, Client, Error, OneshotWatch, PersistentWatch, WatchedEvent, WatchedEventKind};
use menagerie_core::wire::{AddWatchMode, ErrorCode, Stat, path};
use tokio::time::Instant;

use crate::common::retry::{await_or_retry, optional, pause_after, until_answered};

/// A watch on a directory that reports each created or deleted child.
#[derive(Debug)]
pub(crate) struct ChildChangeWatch {
    directory: String,
    watch: ChildChangeWatchState,
    /// Whether the children must be listed again.
    is_stale: bool,
    /// Whether the server lacks persistent watches (before ZooKeeper 3.6), or the caller cannot use them.
    is_oneshot_only: bool,
}

/// The creation or deletion of one child.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ChildCreatedOrDeleted {
    Created(String),
    Deleted(String),
}

#[derive(Debug)]
enum ChildChangeWatchState {
    Missing,
    /// A persistent recursive watch, whose events name the changed child.
    Persistent(PersistentWatch),
    /// A one-shot watch, which only signals that the directory changed. Its listing was requested at `listed_at`.
    Oneshot {
        watch: OneshotWatch,
        listed_at: Instant,
    },
}

/// Whether a server has refused this session's `addWatch` as unimplemented. Stored with [`Client::extension`].
///
/// ZooKeeper 3.5 also closes the connection, which interrupts all recipes of the session. So the request is not
/// repeated.
#[derive(Default)]
struct AddWatchUnsupportedFlag(AtomicBool);

impl ChildChangeWatch {
    pub(crate) fn new(directory: String) -> Self {
        ChildChangeWatch { directory, watch: ChildChangeWatchState::Missing, is_stale: true, is_oneshot_only: false }
    }

    /// Like [`Self::new`], but sets only one-shot watches on the server, so every change requires a new listing.
    ///
    /// Use it if the client also watches the directory elsewhere: before ZooKeeper 3.9, a persistent watch replaces the
    /// client's other watches on the same znode.
    pub(crate) fn with_oneshot_watches(directory: String) -> Self {
        ChildChangeWatch { is_oneshot_only: true, ..ChildChangeWatch::new(directory) }
    }

    /// Marks the last listing as stale, so that the caller lists the children again.
    pub(crate) fn invalidate(&mut self) {
        self.is_stale = true;
    }

    /// Returns `true` if the children must be listed again before changes can be tracked.
    pub(crate) fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Returns `true` if a valid listing with a one-shot watch was requested after `time`.
    ///
    /// An operation that started at `time` can use that listing without polling for later changes. Each change would
    /// require a new listing, so the operation might never finish in a busy directory.
    pub(crate) fn has_oneshot_listing_since(&self, time: Instant) -> bool {
        !self.is_stale && matches!(self.watch, ChildChangeWatchState::Oneshot { listed_at, .. } if listed_at > time)
    }

    /// Polls for the next change since the last listing or poll.
    ///
    /// Returns `Ready(None)` if the change is unknown and the children must be listed again.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<ChildCreatedOrDeleted>> {
        self.poll_with_writes(context, |_| {})
    }

    /// Like [`ChildChangeWatch::poll`], but also calls `on_write` with the name of each child whose data was written.
    /// One-shot watches report no writes.
    pub(crate) fn poll_with_writes(
        &mut self,
        context: &mut Context<'_>,
        mut on_write: impl FnMut(&str),
    ) -> Poll<Option<ChildCreatedOrDeleted>> {
        let change = loop {
            let event = match &mut self.watch {
                ChildChangeWatchState::Persistent(watch) => ready!(pin!(watch.next()).poll(context)),
                ChildChangeWatchState::Oneshot { watch, .. } => {
                    ready!(watch.poll_changed(context));
                    None
                }
                ChildChangeWatchState::Missing => None,
            };
            match event {
                Some(event) if event.kind == WatchedEventKind::NodeDataChanged => {
                    if event.path != self.directory && path::parent(&event.path) == self.directory {
                        on_write(path::name(&event.path));
                    }
                }
                Some(event) if !event.kind.is_final() => {
                    if event.path == self.directory {
                        break None;
                    } else if path::parent(&event.path) == self.directory {
                        break child_change(&event);
                    }
                }
                _ => {
                    self.watch = ChildChangeWatchState::Missing;
                    break None;
                }
            }
        };
        self.is_stale = change.is_none();
        Poll::Ready(change)
    }

    /// Waits for a change, for a caller that does not need the names. If the listing is stale, as on the first call,
    /// only sets the watch and returns.
    ///
    /// # Errors
    /// Fails if the watch cannot be set. A missing directory is not an error, because the caller's own read detects it.
    pub(crate) async fn changed(&mut self, client: &Client) -> Result<(), Error> {
        if !self.is_stale {
            poll_fn(|context| self.poll(context)).await;
        }
        while matches!(self.watch, ChildChangeWatchState::Missing)
            && let Some(watching) = self.send_add_watch(client)
        {
            if let Some(watch) = await_add_watch(client, watching).await? {
                self.watch = ChildChangeWatchState::Persistent(watch);
            }
        }
        if matches!(self.watch, ChildChangeWatchState::Persistent(_)) {
            self.is_stale = false;
            return Ok(());
        }
        optional(self.list(client).await).map(drop)
    }

    /// Lists the children and sets the watch if necessary. [`ChildChangeWatch::poll`] reports later changes.
    ///
    /// If the future is dropped, the listing stays stale.
    ///
    /// # Errors
    /// Returns `NONODE` if the directory does not exist. The watch then fires when it is created.
    pub(crate) async fn list(&mut self, client: &Client) -> Result<Vec<String>, Error> {
        Ok(self.list_with_stat(client).await?.0)
    }

    /// Like [`ChildChangeWatch::list`], but also returns the directory's `Stat`.
    pub(crate) async fn list_with_stat(&mut self, client: &Client) -> Result<(Vec<String>, Stat), Error> {
        self.is_stale = true;
        let names = self.read_list(client).await;
        if let (ChildChangeWatchState::Persistent(watch), Ok((children, _))) = (&self.watch, &names) {
            watch.set_buffer_limit(children.len());
        }
        let is_conclusive = names.as_ref().map_or_else(Error::is_no_node, |_| true);
        self.is_stale = !is_conclusive || matches!(self.watch, ChildChangeWatchState::Missing);
        names
    }

    async fn read_list(&mut self, client: &Client) -> Result<(Vec<String>, Stat), Error> {
        if let ChildChangeWatchState::Persistent(watch) = &mut self.watch {
            // Discard the queued events. The new listing includes their effects.
            while let Poll::Ready(Some(_)) = pin!(watch.next()).poll(&mut Context::from_waker(Waker::noop())) {}
            return until_answered(|| client.get_children_with_stat(&self.directory)).await;
        }
        while let Some(watching) = self.send_add_watch(client) {
            // Pipeline both requests so that they share one round trip. If the watch fails, discard the listing,
            // because no event would report a change between it and the retried watch.
            let read = || client.get_children_with_stat(&self.directory);
            let reading = read();
            if let Some(watch) = await_add_watch(client, watching).await? {
                let names = await_or_retry(reading, read).await;
                self.watch = ChildChangeWatchState::Persistent(watch);
                return names;
            }
        }
        self.list_with_oneshot_watch(client).await
    }

    /// Sends the request for a persistent watch, or returns `None` if only one-shot watches can be used.
    fn send_add_watch(&mut self, client: &Client) -> Option<Call<PersistentWatch>> {
        self.is_oneshot_only |= client.extension(AddWatchUnsupportedFlag::default).0.load(Ordering::Relaxed);
        (!self.is_oneshot_only).then(|| client.watch(&self.directory, AddWatchMode::PersistentRecursive))
    }

    async fn list_with_oneshot_watch(&mut self, client: &Client) -> Result<(Vec<String>, Stat), Error> {
        loop {
            let listed_at = Instant::now();
            let no_node = match until_answered(|| client.get_children_and_watch(&self.directory)).await {
                Ok((names, stat, watch)) => {
                    self.watch = ChildChangeWatchState::Oneshot { watch, listed_at };
                    return Ok((names, stat));
                }
                Err(error) if !error.is_no_node() => return Err(error),
                Err(error) => error,
            };
            let (stat, watch) = until_answered(|| client.exists_and_watch(&self.directory)).await?;
            if stat.is_none() {
                self.watch = ChildChangeWatchState::Oneshot { watch, listed_at };
                return Err(no_node);
            }
        }
    }
}

/// Returns the new watch, or `None` after a retryable error or if the server does not support `addWatch`.
async fn await_add_watch(client: &Client, watching: Call<PersistentWatch>) -> Result<Option<PersistentWatch>, Error> {
    match watching.await {
        Err(error) if error.code() == Some(ErrorCode::Unimplemented) => {
            client.extension(AddWatchUnsupportedFlag::default).0.store(true, Ordering::Relaxed);
        }
        Err(error) if error.is_retryable() => pause_after(&error).await,
        watch => return watch.map(Some),
    }
    Ok(None)
}

fn child_change(event: &WatchedEvent) -> Option<ChildCreatedOrDeleted> {
    let name = path::name(&event.path).to_owned();
    match event.kind {
        WatchedEventKind::NodeCreated => Some(ChildCreatedOrDeleted::Created(name)),
        WatchedEventKind::NodeDeleted => Some(ChildCreatedOrDeleted::Deleted(name)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use menagerie_core::embedded::Server;
    use menagerie_core::wire::{CreateMode, OpCode};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    /// Drains the tracker and returns a description of each listing and change.
    async fn drain(names: &mut ChildChangeWatch, client: &Client) -> Result<Vec<String>, Error> {
        let mut observed = Vec::new();
        let mut context = Context::from_waker(Waker::noop());
        loop {
            if names.is_stale() {
                match names.list(client).await {
                    Err(error) if error.is_no_node() => observed.push("missing".to_owned()),
                    list => observed.push(format!("list {}", list?.join(" "))),
                }
            }
            match names.poll(&mut context) {
                Poll::Pending => return Ok(observed),
                Poll::Ready(Some(ChildCreatedOrDeleted::Created(name))) => observed.push(format!("+{name}")),
                Poll::Ready(Some(ChildCreatedOrDeleted::Deleted(name))) => observed.push(format!("-{name}")),
                Poll::Ready(None) => {}
            }
        }
    }

    /// Checks that the tracker reports single changes with persistent watches, and lists the children again without
    /// them.
    #[tokio::test]
    async fn changes_are_reported_incrementally_or_by_relisting() -> TestResult {
        let server = Server::start().await?;
        let client = Client::connect(server.connect_string()).await?;
        for is_oneshot_only in [false, true] {
            let mut names = ChildChangeWatch { is_oneshot_only, ..ChildChangeWatch::new("/a".to_owned()) };
            assert_eq!(drain(&mut names, &client).await?, ["missing"]);
            assert_eq!(drain(&mut names, &client).await?, Vec::<String>::new());
            client.create("/a", "", CreateMode::Persistent).await?;
            assert_eq!(drain(&mut names, &client).await?, ["list "]);
            client.create("/a/b", "", CreateMode::Persistent).await?;
            client.set_data("/a/b", "x", -1).await?;
            client.create("/a/b/c", "", CreateMode::Persistent).await?;
            client.set_data("/a", "x", -1).await?;
            assert_eq!(drain(&mut names, &client).await?, [if is_oneshot_only { "list b" } else { "+b" }]);
            client.delete("/a/b/c", -1).await?;
            client.delete("/a/b", -1).await?;
            assert_eq!(drain(&mut names, &client).await?, [if is_oneshot_only { "list " } else { "-b" }]);
            client.delete("/a", -1).await?;
            assert_eq!(drain(&mut names, &client).await?, ["missing"]);
        }
        Ok(())
    }

    /// Regression test: if only the `addWatch` failed, the tracker retried it but kept the listing that was pipelined
    /// with the first attempt. A child that was created between that listing and the retry was never reported.
    #[tokio::test]
    async fn child_created_before_a_retried_watch_is_listed() -> TestResult {
        let server = Server::start().await?;
        let other = Client::connect(server.connect_string()).await?;
        other.create("/a", "", CreateMode::Persistent).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let observe = async {
            let client = Client::connect(address).await?;
            assert_eq!(drain(&mut ChildChangeWatch::new("/a".to_owned()), &client).await?, ["list b"]);
            TestResult::Ok(())
        };
        tokio::select! {
            biased;
            outcome = observe => outcome,
            outcome = throttle_first_add_watch(&listener, &server, &other) => outcome,
        }
    }

    /// Relays one connection, one request at a time. Answers the first `addWatch` with `THROTTLEDOP`, and creates
    /// `/a/b` through `other` before it forwards the second. Returns only errors.
    async fn throttle_first_add_watch(listener: &TcpListener, server: &Server, other: &Client) -> TestResult {
        let (mut downstream, _) = listener.accept().await?;
        let mut upstream = TcpStream::connect(server.connect_string()).await?;
        let mut has_throttled = false;
        loop {
            let request = read_frame(&mut downstream).await?;
            if request[8..12] == OpCode::AddWatch.code().to_be_bytes() {
                if !std::mem::replace(&mut has_throttled, true) {
                    downstream.write_all(&error_reply(&request, ErrorCode::ThrottledOp)).await?;
                    continue;
                }
                other.create("/a/b", "", CreateMode::Persistent).await?;
            }
            upstream.write_all(&request).await?;
            let reply = read_frame(&mut upstream).await?;
            downstream.write_all(&reply).await?;
        }
    }

    /// Regression test: every new tracker sent `addWatch` again, and ZooKeeper 3.5 closed the connection each time.
    #[tokio::test]
    async fn missing_persistent_watches_are_detected_once_per_session() -> TestResult {
        let server = Server::start().await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, mut refused) = (listener.local_addr()?.to_string(), 0);
        let observe = async {
            let client = Client::connect(address).await?;
            let list = async || drain(&mut ChildChangeWatch::new("/a".to_owned()), &client).await;
            let (first, second) = tokio::try_join!(list(), list())?;
            assert_eq!([first, second, list().await?], [["missing"]; 3]);
            ChildChangeWatch::new("/a".to_owned()).changed(&client).await?;
            TestResult::Ok(())
        };
        tokio::select! {
            biased;
            outcome = observe => outcome?,
            outcome = refuse_add_watch(&listener, &server, &mut refused) => outcome?,
        }
        assert_eq!(refused, 1);
        Ok(())
    }

    /// Relays one request at a time. Like ZooKeeper 3.5, answers `addWatch` with `UNIMPLEMENTED` and closes the
    /// connection. Returns only errors.
    async fn refuse_add_watch(listener: &TcpListener, server: &Server, refused: &mut usize) -> TestResult {
        loop {
            let (mut downstream, _) = listener.accept().await?;
            let mut upstream = TcpStream::connect(server.connect_string()).await?;
            upstream.write_all(&read_frame(&mut downstream).await?).await?;
            downstream.write_all(&read_frame(&mut upstream).await?).await?;
            while let Ok(request) = read_frame(&mut downstream).await {
                if request[8..12] == OpCode::AddWatch.code().to_be_bytes() {
                    *refused += 1;
                    downstream.write_all(&error_reply(&request, ErrorCode::Unimplemented)).await?;
                    // Closing a socket with unread requests could discard the reply.
                    downstream.shutdown().await?;
                    tokio::io::copy(&mut downstream, &mut tokio::io::sink()).await.ok();
                } else {
                    upstream.write_all(&request).await?;
                    downstream.write_all(&read_frame(&mut upstream).await?).await?;
                }
            }
        }
    }

    fn error_reply(request: &[u8], code: ErrorCode) -> Vec<u8> {
        [&16i32.to_be_bytes()[..], &request[4..8], &0i64.to_be_bytes(), &code.code().to_be_bytes()].concat()
    }

    /// Reads one frame, including its length prefix.
    async fn read_frame(stream: &mut TcpStream) -> std::io::Result<Vec<u8>> {
        let length = stream.read_u32().await?;
        let mut frame = length.to_be_bytes().to_vec();
        frame.resize(4 + length as usize, 0);
        stream.read_exact(&mut frame[4..]).await?;
        Ok(frame)
    }
}
