//! The session's task, with its stream and its clock. It carries bytes and time to the pure session, and does what that says.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, PoisonError};
use std::task::Poll;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep};

use super::clock::Moment;
use super::completion::Completion;
use super::connector::{Connector, Opened, Stream, first_of};
use super::event_queue::EventQueue;
use super::obstacle;
use super::published::Published;
use super::question::{self, ServerState};
use super::request::{Ticket, Time, Watcher};
use super::session::{Config, Output, Session, Snapshot};
use super::shared::{Inbox, Shared};
use crate::wire::HostPort;

/// Bytes of a fresh read buffer; replies of a whole pipeline fit, so that they are handled at once.
const READ_BYTES: usize = 64 * 1024;
/// The buffer is renewed when less than this is free.
const READ_BYTES_MIN: usize = 8 * 1024;
/// Connections that are being opened at once: enough for hosts that take seconds, and the oldest is given up for another one.
const OPENING_MAX: usize = 16;
/// Messages taken from the handles at once, before the socket gets its turn.
const COMMANDS_MAX: usize = 4096;

/// Runs a session until it ends.
pub(super) async fn run(
    config: Config,
    connector: Connector,
    shared: Arc<Shared>,
    mut commands: mpsc::UnboundedReceiver<Inbox>,
) {
    let mut driver = Driver::new(config, connector, shared);
    let mut timer = Box::pin(tokio::time::sleep_until(driver.start));
    let mut has_handles = true;
    loop {
        driver.count_sleep();
        for _ in 0..COMMANDS_MAX {
            let Ok(command) = commands.try_recv() else { break };
            driver.session.handle(driver.now(), command);
        }
        driver.carry_out();
        if driver.session.is_ended() {
            break;
        }
        driver.fill();
        driver.arm(timer.as_mut());
        tokio::select! {
            biased;
            moved = driver.link.progress(&driver.out, &mut driver.input) => driver.moved(moved),
            said = answer(&mut driver.asking) => match said {
                Said::Writes(writes) => driver.session.asked(driver.now(), writes),
                Said::State(state) => driver.session.explained(state),
            },
            () = timer.as_mut() => driver.session.handle_timeout(driver.now()),
            command = commands.recv(), if has_handles => match command {
                Some(command) => driver.session.handle(driver.now(), command),
                // Every handle and watch is gone. The handle's own last word was to close: the session ends when that is done, or has
                // taken too long.
                None => has_handles = false,
            },
        }
    }
    commands.close();
    while let Ok(command) = commands.try_recv() {
        driver.session.handle(driver.now(), command);
    }
    driver.carry_out();
}

/// The session, its connection, and what is on its way between them.
struct Driver {
    session: Session<Completion, Arc<EventQueue>>,
    shared: Arc<Shared>,
    start: Instant,
    /// How much of the machine's sleep the time since the start has in it.
    slept: Duration,
    connector: Connector,
    link: Link,
    out: BytesMut,
    input: BytesMut,
    /// A host that is being asked something.
    asking: Option<Asking>,
    /// The other end of the connection.
    server: Option<SocketAddr>,
    published: Option<(Option<SocketAddr>, Snapshot)>,
}

type Asking = Pin<Box<dyn Future<Output = Said> + Send>>;

/// What a host says without a session.
enum Said {
    Writes(bool),
    State(Option<ServerState>),
}

enum Link {
    /// With the connections that are being opened, the oldest first.
    Down(Vec<Opening>),
    Open(Stream),
}

type Opening = Pin<Box<dyn Future<Output = (HostPort, io::Result<Opened>)> + Send>>;

/// What a connection has done.
enum Moved {
    Opened(HostPort, Opened),
    Unopened(HostPort, io::Error),
    Wrote(usize),
    Read(usize),
    Failed(io::Error),
}

impl Driver {
    fn new(config: Config, connector: Connector, shared: Arc<Shared>) -> Self {
        Driver {
            slept: shared.clock.slept(),
            connector,
            session: Session::new(config, Time::ZERO),
            shared,
            start: Instant::now(),
            link: Link::Down(Vec::new()),
            out: BytesMut::new(),
            input: BytesMut::new(),
            asking: None,
            server: None,
            published: None,
        }
    }

    /// The session's time goes on while the machine sleeps, as that of the servers does.
    fn count_sleep(&mut self) {
        let slept = self.shared.clock.slept();
        if let Some(start) = self.start.checked_sub(slept.saturating_sub(self.slept)) {
            (self.start, self.slept) = (start, slept);
        }
    }

    fn now(&self) -> Time {
        self.start.elapsed()
    }

    /// Does all that the session says. What others may know is published first, so that a caller whose call completes sees it.
    fn carry_out(&mut self) {
        self.publish();
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Connect(host) => self.open(host),
                Output::Disconnect => self.disconnect(),
                Output::Ask(host) => {
                    let writes = question::writes(self.connector.clone(), host);
                    self.asking = Some(Box::pin(async { Said::Writes(writes.await) }));
                }
                Output::Inquire(host) => {
                    let state = question::state(self.connector.clone(), host);
                    self.asking = Some(Box::pin(async { Said::State(state.await) }));
                }
                Output::Failures(failures) => {
                    self.shared.failures.send_replace(failures);
                }
                Output::Unserved(waited) => self.warn(waited),
                Output::Served(waited) => {
                    let session = format_args!("0x{:x}", self.session.snapshot().id());
                    tracing::warn!(session, waited_s = waited.as_secs(), "a server serves this client again");
                }
                Output::State(state) => {
                    self.shared.state.send_replace(state);
                }
                Output::Complete(ticket, answer) => ticket.complete(answer),
                Output::Tell(watcher, event) => watcher.tell(event),
            }
        }
    }

    /// Opens a connection, beside those that are being opened.
    fn open(&mut self, host: HostPort) {
        let connector = self.connector.clone();
        let opening: Opening = Box::pin(async move { (host.clone(), connector.open_for_session(&host).await) });
        match &mut self.link {
            Link::Down(openings) => {
                if openings.len() >= OPENING_MAX {
                    drop(openings.remove(0));
                }
                openings.push(opening);
            }
            Link::Open(_) => self.link = Link::Down(vec![opening]),
        }
    }

    /// Says that nobody serves the session, and who waits for that.
    fn warn(&self, waited: Duration) {
        let snapshot = self.session.snapshot();
        tracing::warn!(
            session = format_args!("0x{:x}", snapshot.id()),
            waited_s = waited.as_secs(),
            hosts = obstacle::listed(&self.shared.failures.borrow()),
            seen = %snapshot.last_zxid,
            calls = snapshot.queued,
            waiting = self.shared.purposes.listed(),
            "no server serves this client; it goes on trying"
        );
    }

    fn publish(&mut self) {
        let snapshot = self.session.snapshot();
        if self.published != Some((self.server, snapshot)) {
            self.published = Some((self.server, snapshot));
            let (start, slept) = (self.start, self.slept);
            let valid_until = snapshot.valid_until.map(|time| Moment { instant: (start + time).into_std(), slept });
            let unserved_since = snapshot.unserved_since.map(|time| (self.start + time).into_std());
            let published = Published { session: snapshot, server: self.server, valid_until, unserved_since };
            *self.shared.published.lock().unwrap_or_else(PoisonError::into_inner) = published;
        }
    }

    /// Fetches the next batch once the last one is written.
    fn fill(&mut self) {
        if self.out.is_empty() && matches!(self.link, Link::Open(_)) && self.session.wants_to_transmit() {
            let now = self.now();
            self.session.transmit(now, &mut self.out);
        }
    }

    /// Lets the timer fire no later than the session's next timeout. It may fire earlier: resetting it with every request, only because
    /// the next ping moves, would cost more than a look now and then.
    fn arm(&self, timer: Pin<&mut Sleep>) {
        let Some(timeout) = self.session.poll_timeout() else { return };
        let deadline = self.start + timeout;
        if timer.is_elapsed() || deadline < timer.deadline() {
            timer.reset(deadline);
        }
    }

    fn moved(&mut self, moved: Moved) {
        let now = self.now();
        match moved {
            Moved::Opened(host, (stream, proof)) => {
                self.shared.host.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&host.host);
                self.server = stream.peer();
                // The others are given up with this.
                self.link = Link::Open(stream);
                self.session.opened(now, host, proof);
            }
            Moved::Unopened(host, error) => self.session.unopened(now, &host, &error),
            Moved::Wrote(bytes) => {
                let _written = self.out.split_to(bytes);
            }
            Moved::Read(0) => self.lost(now, &io::Error::new(io::ErrorKind::UnexpectedEof, "closed by the server")),
            Moved::Read(_) => self.session.received(now, &mut self.input),
            Moved::Failed(error) => self.lost(now, &error),
        }
    }

    fn lost(&mut self, now: Time, why: &io::Error) {
        self.disconnect();
        self.session.lost(now, why);
    }

    fn disconnect(&mut self) {
        self.link = Link::Down(Vec::new());
        self.server = None;
        self.out.clear();
        self.input.clear();
    }
}

/// A task that ends early, because its runtime does, closes the session, and leaves no call and no watch waiting for ever.
impl Drop for Driver {
    fn drop(&mut self) {
        if let Link::Open(stream) = &mut self.link
            && self.session.say_goodbye(self.start.elapsed(), &mut self.out)
        {
            stream.write_at_once(&self.out);
        }
        self.session.abort();
        self.carry_out();
    }
}

impl Link {
    /// Waits until the connection is open, or some of `out` is written, or something is read into `input`. Dropping the future loses
    /// nothing.
    async fn progress(&mut self, out: &[u8], input: &mut BytesMut) -> Moved {
        match self {
            Link::Down(openings) => match first_of(openings).await {
                (host, Ok(opened)) => Moved::Opened(host, opened),
                (host, Err(error)) => Moved::Unopened(host, error),
            },
            Link::Open(stream) => {
                if input.capacity() - input.len() < READ_BYTES_MIN {
                    input.reserve(READ_BYTES);
                }
                let moved = std::future::poll_fn(|cx| {
                    let mut writer = Pin::new(&mut *stream);
                    if !out.is_empty() {
                        if let Poll::Ready(wrote) = writer.as_mut().poll_write(cx, out) {
                            // A stream that takes nothing more would be asked again and again.
                            let is_closed = matches!(wrote, Ok(0));
                            let wrote = if is_closed { Err(io::ErrorKind::WriteZero.into()) } else { wrote };
                            return Poll::Ready(wrote.map(Moved::Wrote));
                        }
                    } else if let Poll::Ready(Err(error)) = writer.as_mut().poll_flush(cx) {
                        // Streams other than TCP may keep what was written until they are told that it is all.
                        return Poll::Ready(Err(error));
                    }
                    pin!(stream.read_buf(input)).poll(cx).map_ok(Moved::Read)
                });
                moved.await.unwrap_or_else(Moved::Failed)
            }
        }
    }
}

/// What a host says that is being asked, which is then asked no more; it waits while none is.
async fn answer(asking: &mut Option<Asking>) -> Said {
    let Some(question) = asking else { return std::future::pending().await };
    let said = question.await;
    *asking = None;
    said
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    /// A stream that took nothing more, and said so with a 0, was asked again at once and for ever: its client kept a thread busy, and did
    /// nothing else.
    #[tokio::test]
    async fn a_stream_that_takes_nothing_more_is_closed() {
        let full = Cursor::new(Box::<[u8]>::default());
        let mut link = Link::Open(Stream::Other(Box::new(full)));
        let moved = link.progress(b"request", &mut BytesMut::new()).await;
        assert!(matches!(moved, Moved::Failed(error) if error.kind() == io::ErrorKind::WriteZero));
    }
}
