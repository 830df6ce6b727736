//! The child process of the handover benchmark: many contenders for one lock, controlled through standard input.
//!
//! - `round PATH` makes all contenders queue for the lock at `PATH`. The reply is `queued`.
//! - `go` makes the first contender release the lock; every other contender releases it as soon as it has acquired it.
//!   The reply is `times`, followed by the nanoseconds between consecutive acquisitions.
//!
//! A [`LockBenchClient`] adapts one client library. `CuratorCrowd.java` implements the same protocol with Curator.

use std::io::{self, BufRead};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::TestResult;

/// The session timeout that contenders should request. It is long enough that pings hardly affect the request count. A
/// server with `tickTime=10000` grants it.
pub const SESSION_TIMEOUT: Duration = Duration::from_mins(3);

/// Interval between checks that all contenders have queued.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A session of one client library that can acquire and release a lock.
pub trait LockBenchClient: Send + Sync + 'static {
    /// The guard of an acquired lock.
    type Held: Send;

    /// Acquires the lock at `path`.
    fn acquire(&self, path: &str) -> impl Future<Output = TestResult<Self::Held>> + Send;

    /// Releases the lock.
    fn release(&self, held: Self::Held) -> impl Future<Output = TestResult> + Send;

    /// Returns the number of sessions that hold or wait for the lock at `path`.
    fn count(&self, path: &str) -> impl Future<Output = TestResult<usize>> + Send;
}

/// Executes the commands on standard input until end of file.
pub async fn serve<C: LockBenchClient>(contenders: Vec<C>) -> TestResult {
    let contenders: Vec<Arc<C>> = contenders.into_iter().map(Arc::new).collect();
    let mut lines = io::stdin().lock().lines();
    while let Some(line) = lines.next() {
        let line = line?;
        let path = line.strip_prefix("round ").ok_or_else(|| format!("expected `round PATH`, received {line:?}"))?;
        let (first, others) = contenders.split_first().ok_or("there are no contenders")?;
        let held = first.acquire(path).await?;
        let mut waiters = JoinSet::new();
        for contender in others {
            waiters.spawn(acquire_once(Arc::clone(contender), path.to_owned()));
        }
        while first.count(path).await? < contenders.len() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        println!("queued");
        match lines.next().transpose()?.as_deref() {
            Some("go") => {}
            other => return Err(format!("expected `go`, received {other:?}").into()),
        }
        let mut acquired_at = vec![Instant::now()];
        first.release(held).await?;
        while let Some(joined) = waiters.join_next().await {
            acquired_at.push(joined??);
        }
        acquired_at.sort();
        let times: Vec<_> = acquired_at.windows(2).map(|pair| (pair[1] - pair[0]).as_nanos().to_string()).collect();
        println!("times {}", times.join(" "));
    }
    Ok(())
}

/// Acquires and releases the lock once, and returns the time of the acquisition.
async fn acquire_once<C: LockBenchClient>(contender: Arc<C>, path: String) -> TestResult<Instant> {
    let held = contender.acquire(&path).await?;
    let acquired_at = Instant::now();
    contender.release(held).await?;
    Ok(acquired_at)
}
