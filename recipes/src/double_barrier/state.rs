//! The state of a double barrier, and the two multis that open and close it.

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, Stat, Zxid, path};
use uuid::Uuid;

use crate::common::error::Error;
use crate::common::paths::is_system_znode;
use crate::common::request_size;
use crate::common::retry::{await_or_retry, if_exists};

/// The name of the child that exists while a generation (the members admitted by one opening) is inside the barrier.
const READY: &str = "ready";

/// The data written to the barrier znode at each opening. Only the write matters, not the value.
const OPENED: &str = "open";
/// The znode version that the next write would turn into -1. Version checks treat -1 as "any version", so `open` writes
/// twice to skip it.
const VERSION_BEFORE_ANY: i32 = -2;

/// Returns the path of the `ready` znode, which exists from the opening of the barrier until the admitted members have
/// left.
pub(super) fn ready_path(directory: &str) -> String {
    path::join(directory, READY)
}

/// A snapshot of the barrier znode and its children.
#[derive(Debug)]
pub(super) struct DoubleBarrierSnapshot {
    /// The names of the possible member znodes, sorted. [`member_stats`] excludes non-ephemeral znodes.
    pub(super) members: Vec<String>,
    /// The data version of the barrier znode, which changes at each opening. The multis in `open` and `close` are
    /// conditional on it.
    version: i32,
    /// The zxid of the last opening, if any.
    pub(super) opened: Option<Zxid>,
}

impl DoubleBarrierSnapshot {
    /// Reads the barrier's state. Returns `None` if the barrier znode does not exist.
    pub(super) async fn read(client: &Client, directory: &str) -> Result<Option<DoubleBarrierSnapshot>, Error> {
        let Some((mut members, stat)) = if_exists(|| client.get_children_with_stat(directory)).await? else {
            return Ok(None);
        };
        members.retain(|name| name != READY && !is_system_znode(client, directory, name));
        members.sort_unstable();
        // Compare zxids instead of testing for version 0, because the version can wrap around.
        let opened = (stat.mzxid != stat.czxid).then_some(stat.mzxid);
        Ok(Some(DoubleBarrierSnapshot { members, version: stat.version, opened }))
    }

    /// Tries to open the barrier for all current members.
    ///
    /// Has no effect if the barrier was opened after this state was read, if `ready` exists, or if one of `required`
    /// has left. The caller must read the state again to learn the outcome.
    pub(super) async fn open(&self, client: &Client, directory: &str, required: &[String]) -> Result<(), Error> {
        let mut multi = client.multi().set_data(directory, OPENED, Version::Is(self.version));
        if self.version == VERSION_BEFORE_ANY {
            multi = multi.set_data(directory, OPENED, Version::Any);
        }
        let multi = multi.create(&ready_path(directory), "", CreateMode::Persistent);
        let multi = required.iter().fold(multi, |multi, name| multi.check(&path::join(directory, name), Version::Any));
        ignore_races(client, multi.commit().await).await
    }

    /// Tries to delete `ready`.
    ///
    /// Has no effect if the barrier was opened after this state was read, unless the barrier znode was also recreated
    /// and has reached the same version. The caller must read the state again to learn the outcome.
    pub(super) async fn close(&self, client: &Client, directory: &str) -> Result<(), Error> {
        let multi = client.multi().check(directory, Version::Is(self.version));
        ignore_races(client, multi.delete(&ready_path(directory), Version::Any).commit().await).await
    }
}

/// Ignores errors from a lost race or a lost connection. In both cases the caller reads the state again.
async fn ignore_races<T>(client: &Client, outcome: Result<T, menagerie_core::client::Error>) -> Result<(), Error> {
    match outcome {
        Err(error) if error.is_retryable() => request_size::check_and_pause(client, &error).await?,
        Err(error) if !(error.is_no_node() || error.is_node_exists() || error.is_bad_version()) => {
            return Err(error.into());
        }
        _ => {}
    }
    Ok(())
}

/// Returns the `members` whose znodes still exist, are ephemeral and were created before `zxid`.
pub(super) async fn created_before(
    client: &Client,
    directory: &str,
    members: &[String],
    zxid: Zxid,
) -> Result<Vec<String>, Error> {
    let found = member_stats(client, directory, members).await?;
    Ok(found.into_iter().filter(|(_, stat)| stat.czxid < zxid).map(|(name, _)| name).collect())
}

/// Returns the `members` whose znodes still exist and are ephemeral, each with its `Stat`. The reads are pipelined in
/// one round trip.
///
/// Any other child, such as the directory of a nested recipe, represents no process and would never leave.
pub(super) async fn member_stats(
    client: &Client,
    directory: &str,
    members: &[String],
) -> Result<Vec<(String, Stat)>, Error> {
    let reads: Vec<_> =
        members.iter().map(|name| path::join(directory, name)).map(|member| (client.exists(&member), member)).collect();
    let mut found = Vec::new();
    for ((read, member), name) in reads.into_iter().zip(members) {
        let stat = match await_or_retry(read, || client.exists(&member)).await {
            // Members are named with a UUID, so this unreadable child is not one.
            Err(error) if error.code() == Some(ErrorCode::NoAuth) && Uuid::try_parse(name).is_err() => None,
            stat => stat?,
        };
        if let Some(stat) = stat.filter(|stat| stat.ephemeral_owner != 0) {
            found.push((name.clone(), stat));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use menagerie_core::embedded::Server;

    use super::*;

    /// Regression test: one of two members cancelled between the other's read and its opening multi. It was still
    /// counted, so the other member entered alone.
    #[tokio::test]
    async fn member_that_cancels_before_opening_is_not_counted() -> Result<(), Box<dyn std::error::Error>> {
        let server = Server::start().await?;
        let client = Client::connect(server.connect_string()).await?;
        for path in ["/b", "/b/one", "/b/two", "/b/three"] {
            client.create(path, "", CreateMode::Persistent).await?;
        }
        let state = DoubleBarrierSnapshot::read(&client, "/b").await?.ok_or("no directory")?;
        client.delete("/b/two", Version::Any).await?;
        state.open(&client, "/b", &["one".into(), "two".into()]).await?;
        assert_eq!(client.exists("/b/ready").await?, None);
        state.open(&client, "/b", &["one".into(), "three".into()]).await?;
        assert!(client.exists("/b/ready").await?.is_some());
        Ok(())
    }
}
