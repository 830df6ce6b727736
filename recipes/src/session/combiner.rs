//! Hands the concurrent calls on one session and path to a single background worker, so that they do not race each
//! other on the server.
//!
//! The worker starts with the first caller and is cancelled when the last one leaves. It does not run in a caller's
//! future, so a caller that is dropped or no longer polled does not affect the others. A dropped caller leaves the
//! queue at once, so the queue is never longer than the number of pending calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use menagerie_core::client::Client;
use menagerie_core::nonpoison::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::common::error::{Error, GuardLossReason};

/// Identifies a caller. Later callers have higher ids.
pub(crate) type CombinerCallerId = u64;

/// The worker's view of the callers that wait for a reply. `Q` is the type of their requests and `R` that of the
/// replies.
pub(crate) struct CallCombinerReceiver<Q, R>(Arc<CallCombinerQueue<Q, R>>);

/// The calls that wait for one background worker, which serves all concurrent calls on a session and path. `Q` is the
/// type of their requests and `R` that of the replies.
struct CallCombinerQueue<Q, R> {
    state: Mutex<CallCombinerQueueState<Q, R>>,
    /// Notified when a caller arrives or leaves.
    changed: Notify,
}

struct CallCombinerQueueState<Q, R> {
    waiting: BTreeMap<CombinerCallerId, (Q, oneshot::Sender<Result<R, Error>>)>,
    next_id: CombinerCallerId,
    /// Whether the worker was dropped, for example with its runtime.
    is_stopped: bool,
}

/// The chroot, the path, and the options that callers must agree on to share a worker.
type SharedCallWorkerKey = (String, String, String);

/// A session's running workers, stored with `Client::extension`.
struct CallCombinerRegistry<Q, R>(Mutex<BTreeMap<SharedCallWorkerKey, CallCombinerTaskHandle<Q, R>>>);

struct CallCombinerTaskHandle<Q, R> {
    queue: Arc<CallCombinerQueue<Q, R>>,
    /// The number of calls whose `CombinerCallGuard` exists, including answered ones.
    calls: usize,
    /// Dropping this sender cancels the worker.
    _stop: oneshot::Sender<!>,
}

/// Removes a call from its queue on drop, and keeps the worker running until then.
pub(crate) struct CombinerCallGuard<Q, R> {
    registry: Arc<CallCombinerRegistry<Q, R>>,
    key: SharedCallWorkerKey,
    queue: Arc<CallCombinerQueue<Q, R>>,
    id: CombinerCallerId,
}

/// Queues `request` for the worker of `path` and `options`, and waits for its reply. `start` creates the worker if none
/// is running. `client` must be bound to a session.
///
/// # Errors
/// The worker's error, or the error that ended the session before the call. If the worker is dropped without replying,
/// as when the client ends, returns [`Error::Indeterminate`], or `Error::Lost` if the client still works.
pub(crate) async fn call<Q, R, W>(
    client: &Client,
    path: &str,
    options: String,
    request: Q,
    start: impl FnOnce(CallCombinerReceiver<Q, R>) -> W,
) -> Result<R, Error>
where
    Q: Send + 'static,
    R: Send + 'static,
    W: Future<Output = !> + Send + 'static,
{
    call_and_keep_worker(client, path, options, request, start).await.map(|(reply, _guard)| reply)
}

/// Like [`call`], but the worker keeps running, and serves later callers, until the returned guard is dropped.
pub(crate) async fn call_and_keep_worker<Q, R, W>(
    client: &Client,
    path: &str,
    options: String,
    request: Q,
    start: impl FnOnce(CallCombinerReceiver<Q, R>) -> W,
) -> Result<(R, CombinerCallGuard<Q, R>), Error>
where
    Q: Send + 'static,
    R: Send + 'static,
    W: Future<Output = !> + Send + 'static,
{
    if client.has_ended() {
        // This request fails with the error that ended the session.
        client.exists(path).await?;
    }
    let registry = client.extension(|| CallCombinerRegistry::<Q, R>(Mutex::default()));
    let key = (client.complete_path("/"), path.to_owned(), options);
    let mut stopped = None;
    let queue = {
        let mut workers = registry.0.lock();
        let worker = workers.entry(key.clone()).or_insert_with(|| {
            let (stop, stop_rx) = oneshot::channel();
            stopped = Some(stop_rx);
            CallCombinerTaskHandle { queue: Arc::new(CallCombinerQueue::new()), calls: 0, _stop: stop }
        });
        worker.calls += 1;
        Arc::clone(&worker.queue)
    };
    let (id, reply) = queue.push(request);
    let guard = CombinerCallGuard { registry, key, queue: Arc::clone(&queue), id };
    if let Some(stopped) = stopped {
        let worker = start(CallCombinerReceiver(queue));
        client.spawn(async move {
            tokio::select! {
                biased;
                _stopped = stopped => {}
                _never = worker => {}
            }
        });
    }
    match reply.await {
        Ok(reply) => Ok((reply?, guard)),
        Err(_) => Err(match client.exists(path).await {
            Err(source) => Error::Indeterminate { detail: format!("updating {path}"), source },
            Ok(_) => Error::lost(path, GuardLossReason::SessionClosed),
        }),
    }
}

impl<Q, R> CallCombinerReceiver<Q, R> {
    /// Waits until a caller is waiting, and returns the oldest one's id and request.
    pub(crate) async fn oldest(&self) -> (CombinerCallerId, Q)
    where
        Q: Clone,
    {
        self.wait_for(|state| state.waiting.first_key_value().map(|(id, (request, _))| (*id, request.clone()))).await
    }

    /// Returns the ids and requests of all waiting callers, oldest first.
    pub(crate) fn waiting(&self) -> Vec<(CombinerCallerId, Q)>
    where
        Q: Clone,
    {
        self.0.state.lock().waiting.iter().map(|(id, (request, _))| (*id, request.clone())).collect()
    }

    /// Returns the ids of up to `count` waiting callers, oldest first.
    pub(crate) fn oldest_ids(&self, count: usize) -> Vec<CombinerCallerId> {
        self.0.state.lock().waiting.keys().take(count).copied().collect()
    }

    /// Returns the id that the next caller will get.
    pub(crate) fn next_id(&self) -> CombinerCallerId {
        self.0.state.lock().next_id
    }

    /// Waits until the call `id` has been cancelled or answered.
    pub(crate) async fn left(&self, id: CombinerCallerId) {
        self.wait_for(|state| (!state.waiting.contains_key(&id)).then_some(())).await;
    }

    /// Completes the call `id`, unless its caller has left.
    pub(crate) fn reply(&self, id: CombinerCallerId, reply: Result<R, Error>) {
        let caller = self.0.state.lock().waiting.remove(&id);
        if let Some((_, sender)) = caller {
            drop(sender.send(reply));
        }
    }

    async fn wait_for<T>(&self, find: impl Fn(&CallCombinerQueueState<Q, R>) -> Option<T>) -> T {
        loop {
            let found = find(&self.0.state.lock());
            match found {
                Some(found) => return found,
                None => self.0.changed.notified().await,
            }
        }
    }
}

impl<Q, R> Drop for CallCombinerReceiver<Q, R> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_stopped = true;
        state.waiting.clear();
    }
}

impl<Q, R> CallCombinerQueue<Q, R> {
    fn new() -> Self {
        let state = CallCombinerQueueState { waiting: BTreeMap::new(), next_id: 0, is_stopped: false };
        CallCombinerQueue { state: Mutex::new(state), changed: Notify::new() }
    }

    fn push(&self, request: Q) -> (CombinerCallerId, oneshot::Receiver<Result<R, Error>>) {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        if !state.is_stopped {
            state.waiting.insert(id, (request, sender));
        }
        self.changed.notify_one();
        (id, receiver)
    }
}

impl<Q, R> Drop for CombinerCallGuard<Q, R> {
    fn drop(&mut self) {
        let _request = self.queue.state.lock().waiting.remove(&self.id);
        self.queue.changed.notify_one();
        let mut workers = self.registry.0.lock();
        if let Some(worker) = workers.get_mut(&self.key) {
            worker.calls -= 1;
            if worker.calls == 0 {
                workers.remove(&self.key);
            }
        }
    }
}
