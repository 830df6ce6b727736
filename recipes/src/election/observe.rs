//! Watching an election's leader without being a candidate.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::Stream;
use menagerie_core::client::{Client, OneshotWatch};
use menagerie_core::wire::path;
use tokio::sync::watch;

use super::{ElectionNamingScheme, proclamation};
use crate::common::error::Error;
use crate::common::retry::{children_or_empty, if_exists, until_answered};
use crate::common::server_clock::created_at;
use crate::guard::fence::FencingToken;
use crate::guard::revocation_request;
use crate::reliable_write::protected::LockNaming;
use crate::wait_queue::contenders::list_until;
use crate::wait_queue::queue::{contenders, sorted_contenders};
use crate::watch::state_watcher::{WatchedStateSource, ZnodeDerivedValueWatcher};

/// How many names from its cached candidate list an observer reads before it lists the children again. Two covers a
/// normal handover: the old leader, which is gone, and its successor.
const MAX_CACHED_ATTEMPTS: usize = 2;

/// Information about the current leader of an election.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # let leadership = menagerie_recipes::Election::campaign("/leader", "host-7").on(&client).await?;
/// # leadership.proclaim("10.0.0.7:80").await?;
/// use menagerie_recipes::Election;
/// let watcher = Election::at("/leader").on(&client).observe().await?;
/// let leader = watcher.now().ok_or("no leader")?;
/// let address = leader.proclamation.ok_or("the leader has not published its address")?;
/// assert_eq!((leader.id.as_str(), &address[..]), ("host-7", &b"10.0.0.7:80"[..]));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaderInfo {
    /// The leader's candidate id.
    pub id: String,
    /// The leader's epoch. Each new leader has a higher one.
    pub epoch: FencingToken,
    /// The leader's session id.
    pub session: i64,
    /// The time at which the leader became a candidate, by the server's clock.
    pub since: SystemTime,
    /// The data that the leader has [proclaimed](super::LeadershipContext::proclaim), if any.
    pub proclamation: Option<Bytes>,
}

/// Tracks the leader of an election.
///
/// As a stream, it yields the current leader first and then each change. `None` means that there is no leader. A slow
/// reader may miss intermediate values, but always sees the latest one. The watcher wakes when the leader changes or
/// proclaims data, but not when other candidates join or leave.
///
/// While disconnected, the watcher keeps its last value. After session expiry, it continues in a new session. The
/// stream ends when the client is closed, the server rejects a read, or a listing finds znodes of another recipe or
/// naming scheme. The last two causes are logged as a warning. The children are not listed while the leader stays the
/// same. At the server's limit on watches, the watcher logs a warning, keeps its last value and retries.
///
/// The watches are removed once the watcher and all its receivers are dropped.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use futures_util::StreamExt;
/// use menagerie_recipes::Election;
/// let election = Election::at("/leader").on(&client);
/// let mut watcher = election.observe().await?;
/// assert_eq!(watcher.next().await, Some(None));
/// let leadership = election.campaign("host-7").await?;
/// let leader = watcher.next().await.flatten().ok_or("no leader")?;
/// assert_eq!((leader.id.as_str(), leader.epoch), ("host-7", leadership.epoch()));
/// # Ok(()) });
/// ```
pub struct LeaderWatcher(ZnodeDerivedValueWatcher<Option<LeaderInfo>>);

impl LeaderWatcher {
    pub(super) async fn open(client: Client, path: String, naming: ElectionNamingScheme) -> Result<Self, Error> {
        let (naming, watches, candidates) = (naming.lock_naming(), Vec::new(), VecDeque::new());
        let reader = CurrentLeaderReader { client, path: path.clone(), naming, watches, candidates };
        ZnodeDerivedValueWatcher::open(path, reader).await.map(LeaderWatcher)
    }

    /// Returns the most recently observed leader.
    pub fn now(&self) -> Option<LeaderInfo> {
        self.0.now()
    }

    /// Returns a watch channel receiver, for reading the current leader or waiting for a change.
    pub fn watch(&self) -> watch::Receiver<Option<LeaderInfo>> {
        self.0.watch()
    }
}

impl Stream for LeaderWatcher {
    type Item = Option<LeaderInfo>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next(context)
    }
}

impl fmt::Debug for LeaderWatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderWatcher").field("now", &self.now()).finish_non_exhaustive()
    }
}

/// Reads an election's current leader without joining the election, and holds the watches that signal a change of that
/// leader.
struct CurrentLeaderReader {
    client: Client,
    path: String,
    naming: LockNaming,
    /// Watches on every znode that the last result depends on. If any of them fires, the result is stale.
    watches: Vec<OneshotWatch>,
    /// The candidates at the last listing, in queue order. New candidates queue behind them, so the first one that
    /// still exists is the leader.
    candidates: VecDeque<String>,
}

impl WatchedStateSource for CurrentLeaderReader {
    type State = Option<LeaderInfo>;

    fn client(&self) -> &Client {
        &self.client
    }

    async fn read(&mut self) -> Result<Option<LeaderInfo>, Error> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            if attempts > MAX_CACHED_ATTEMPTS {
                self.candidates.clear();
            }
            if let Some((watches, leader)) = self.try_read().await? {
                self.watches = watches;
                return Ok(leader);
            }
            if attempts > MAX_CACHED_ATTEMPTS
                && let Some(leader) = self.read_unwatched().await?
            {
                // Without watches, `changed` resolves at once, so the next read tries to set them again.
                self.watches.clear();
                self.candidates.clear();
                return Ok(Some(leader));
            }
        }
    }

    async fn changed(&mut self) {
        poll_fn(|context| {
            let has_changed = self.watches.iter_mut().any(|watch| watch.poll_changed(context).is_ready());
            if has_changed || self.watches.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        self.watches.clear();
    }
}

/// The result of one attempt to read an election's current leader.
///
/// The outer `Option` is `None` if the election changed during the attempt, which must then be repeated. The inner
/// `Option` is `None` if the election has no leader. One of the watches fires when the result may be out of date.
type LeaderReadAttempt = Option<(Vec<OneshotWatch>, Option<LeaderInfo>)>;

impl CurrentLeaderReader {
    async fn try_read(&mut self) -> Result<LeaderReadAttempt, Error> {
        let directory = if_exists(|| self.client.get_data_and_watch(&self.path)).await?;
        let Some((proclamation, _, proclamation_watch)) = directory else {
            return self.watch_missing_directory().await;
        };
        if self.candidates.is_empty() {
            let names = children_or_empty(&self.client, &self.path).await?;
            self.candidates = sorted_contenders(&self.client, &self.naming, &self.path, names).await?.into();
        }
        let Some(first) = self.candidates.front().cloned() else {
            return self.watch_for_candidates(proclamation_watch).await;
        };
        let first = path::join(&self.path, &first);
        let Some((id, stat, watch)) = if_exists(|| self.client.get_data_and_watch(&first)).await? else {
            self.candidates.pop_front();
            return Ok(None);
        };
        let epoch = FencingToken::from(stat.czxid);
        let (id, _) = revocation_request::split(&id);
        let leader = LeaderInfo {
            id: String::from_utf8_lossy(&id).into_owned(),
            epoch,
            session: stat.ephemeral_owner,
            since: created_at(&stat),
            proclamation: proclamation::decode(&proclamation, epoch),
        };
        Ok(Some((vec![proclamation_watch, watch], Some(leader))))
    }

    /// Finds the leader even if each term is shorter than a round trip. The candidates are read in one pipeline, so the
    /// first that still exists is the leader at the time of its read.
    async fn read_unwatched(&self) -> Result<Option<LeaderInfo>, Error> {
        let found = list_until(&self.client, &self.path, &self.naming, &|_, _| true).await?;
        let Some(first) = found.into_iter().next() else { return Ok(None) };
        let directory = if_exists(|| self.client.get_data(&self.path)).await?;
        Ok(Some(LeaderInfo {
            id: String::from_utf8_lossy(&first.payload).into_owned(),
            epoch: first.token,
            session: first.session,
            since: first.since,
            proclamation: directory.and_then(|(data, _)| proclamation::decode(&data, first.token)),
        }))
    }

    async fn watch_missing_directory(&self) -> Result<LeaderReadAttempt, Error> {
        let (stat, watch) = until_answered(|| self.client.exists_and_watch(&self.path)).await?;
        Ok(stat.is_none().then(|| (vec![watch], None)))
    }

    /// Watches the child list. This is needed only while there is no leader; otherwise a new candidate cannot change
    /// the result.
    async fn watch_for_candidates(&self, proclamation: OneshotWatch) -> Result<LeaderReadAttempt, Error> {
        let Some((names, _, watch)) = if_exists(|| self.client.get_children_and_watch(&self.path)).await? else {
            return Ok(None);
        };
        let is_empty = contenders(&self.naming, &self.path, names)?.is_empty();
        Ok(is_empty.then(|| (vec![proclamation, watch], None)))
    }
}
