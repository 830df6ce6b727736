//! A blocking interface to the recipes, for programs without an async runtime.
//!
//! ```
//! use menagerie_recipes::{Error, Lock, blocking::BlockingRuntime};
//! # use menagerie_core::embedded::Server;
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let tokio = tokio::runtime::Runtime::new()?;
//! # let server = tokio.block_on(Server::start())?;
//! # let hosts = server.connect_string();
//! let runtime = BlockingRuntime::connect(hosts)?; // "host:2181"
//! let guard = runtime.wait(Lock::acquire("/lock"))?;
//! // The critical section. Blocking this thread here is fine.
//! runtime.wait(guard.release())?;
//! # Ok(())
//! # }
//! ```

use std::sync::{Mutex, mpsc};
use std::thread::{self, ThreadId};
use std::time::Duration;

use menagerie_core::client::{Client, ClientBuilder, SessionStateWatch};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;

use crate::common::error::Error;
use crate::session::ambient::with_client;

/// How long dropping a `BlockingRuntime` waits for its session to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A session and a small runtime for calling recipes from synchronous code. It can be shared between threads.
///
/// The session and the runtime each have a thread. Pings, loss notifications, the release of dropped guards and spawned
/// tasks therefore continue while the program's own threads block. If the session expires, its guards are lost, and the
/// client starts a new session.
///
/// It cannot be used inside `spawn_blocking`, because tokio gives no way to distinguish such a thread from an async
/// task. There, call [`Handle::block_on`] on the current runtime with the recipe instead.
///
/// Dropping the runtime finishes pending releases and then closes the session. This takes several seconds if no server
/// responds, or if a guard or a clone of the client is still alive. Any remaining guards are then lost.
///
/// ```
/// # use menagerie_core::embedded::Server;
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let tokio = tokio::runtime::Runtime::new()?;
/// # let server = tokio.block_on(Server::start())?;
/// # let hosts = server.connect_string();
/// use menagerie_recipes::{Queue, blocking::BlockingRuntime};
/// let runtime = BlockingRuntime::connect(hosts)?;
/// let jobs = Queue::<String>::at("/jobs").on(&runtime.client());
/// runtime.wait(jobs.put(&"resize 7.png".to_owned()))?;
/// let job = runtime.wait(jobs.take())?;
/// println!("{}", job.payload());
/// runtime.wait(job.ack())?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct BlockingRuntime {
    client: Client,
    // Declared after `client` so that it is dropped later, when the session is already closing.
    background: BackgroundRuntime,
}

/// The thread that runs the tokio runtime's tasks and timers. Dropping it closes the session, even if clones of the
/// client remain.
///
/// Tasks must also run between calls of `wait`: an aborted task releases its guards only when the runtime runs it.
#[derive(Debug)]
struct BackgroundRuntime {
    handle: Handle,
    thread: ThreadId,
    /// Stops the thread. The value is how long it waits for the session to end first.
    stop: Option<oneshot::Sender<Duration>>,
    /// Disconnects when the runtime has shut down. The mutex only makes the receiver `Sync`.
    stopped: Mutex<mpsc::Receiver<()>>,
}

impl BlockingRuntime {
    /// Connects to `hosts`, a connect string such as `h1:2181,h2:2181/app`, and blocks until the session is
    /// established.
    ///
    /// # Errors
    /// See [`BlockingRuntime::connect_with`].
    pub fn connect(hosts: impl AsRef<str>) -> Result<Self, Error> {
        BlockingRuntime::connect_with(Client::builder().hosts(hosts))
    }

    /// Connects with the given settings, and blocks until the session is established.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if called from within an async runtime, or if the runtime cannot be started.
    /// - [`Error::Client`] if [`ClientBuilder::connect`] fails.
    pub fn connect_with(settings: ClientBuilder) -> Result<Self, Error> {
        ensure_not_in_runtime()?;
        let failed = |error| Error::Invalid(format!("cannot start the tokio runtime: {error}"));
        let tokio = Builder::new_current_thread().enable_all().build().map_err(failed)?;
        // A handler can block this runtime, so the session needs its own thread.
        let client = tokio.block_on(settings.dedicated_thread(true).connect())?;
        let background = BackgroundRuntime::start(tokio, client.states()).map_err(failed)?;
        Ok(BlockingRuntime { client, background })
    }

    /// Blocks the current thread until `work` completes, and returns its result.
    ///
    /// `work` can be a recipe, a call on the [client](Self::client), or an `async` block. Recipes use this runtime's
    /// session unless they are given another client.
    ///
    /// `work` runs on the calling thread. The tasks that it spawns, such as a queue's handlers, run on the runtime's
    /// thread and must not block, because that stalls the timeouts and retries of all callers.
    ///
    /// ```
    /// # use menagerie_core::embedded::Server;
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let tokio = tokio::runtime::Runtime::new()?;
    /// # let server = tokio.block_on(Server::start())?;
    /// # let hosts = server.connect_string();
    /// use menagerie_recipes::{Counter, Error, blocking::BlockingRuntime};
    /// let runtime = BlockingRuntime::connect(hosts)?;
    /// let changes = runtime.wait(async {
    ///     let visits = Counter::at("/visits");
    ///     Ok::<_, Error>((visits.add(1).await?, visits.add(1).await?))
    /// })?;
    /// assert_eq!((changes.0.post, changes.1.post), (1, 2));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// - Any error that `work` returns.
    /// - [`Error::Invalid`] if called from within an async runtime, where blocking would stall other tasks. Await the
    ///   recipe there instead.
    pub fn wait<T, E: Into<Error>>(&self, work: impl IntoFuture<Output = Result<T, E>>) -> Result<T, Error> {
        ensure_not_in_runtime()?;
        let client = self.client();
        // Call `into_future` inside the runtime and the client scope: it may look up the ambient client and start
        // timers.
        self.background.handle.block_on(with_client(client, async { work.into_future().await })).map_err(Into::into)
    }

    /// Returns the client, for direct requests or to pass to a recipe, as in `Lock::at(path).on(&client)`.
    pub fn client(&self) -> Client {
        self.client.clone()
    }
}

impl BackgroundRuntime {
    fn start(tokio: Runtime, mut states: SessionStateWatch) -> std::io::Result<Self> {
        let (handle, (stop, stop_requested)) = (tokio.handle().clone(), oneshot::channel());
        let (running, stopped) = mpsc::channel();
        let thread = thread::Builder::new().name("menagerie-blocking".to_owned()).spawn(move || {
            tokio.block_on(async {
                // Pending cleanups keep the session open until they finish, so this waits for them too.
                let _timed_out = tokio::time::timeout(stop_requested.await.unwrap_or_default(), states.ended()).await;
            });
            tokio.shutdown_background();
            drop(running);
        })?;
        Ok(BackgroundRuntime { handle, thread: thread.thread().id(), stop: Some(stop), stopped: Mutex::new(stopped) })
    }
}

impl Drop for BackgroundRuntime {
    fn drop(&mut self) {
        // In an async context, a long wait would stall other tasks.
        let timeout = if Handle::try_current().is_ok() { Duration::ZERO } else { CLOSE_TIMEOUT };
        let _is_sent = self.stop.take().map(|stop| stop.send(timeout));
        // Use a channel instead of a join, which has no time limit and can deadlock in a thread-local's destructor.
        if let Ok(stopped) = self.stopped.get_mut()
            && thread::current().id() != self.thread
        {
            let _disconnected = stopped.recv_timeout(timeout + CLOSE_TIMEOUT);
        }
    }
}

fn ensure_not_in_runtime() -> Result<(), Error> {
    if Handle::try_current().is_ok() {
        let message = "cannot block inside an async runtime, as that stalls other tasks: await the recipe \
                       instead, or use `Handle::current().block_on` inside `spawn_blocking`";
        return Err(Error::Invalid(message.to_owned()));
    }
    Ok(())
}
