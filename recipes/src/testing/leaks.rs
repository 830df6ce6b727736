//! Checks for watches and znodes that a test has leaked.

use std::collections::BTreeSet;
use std::fmt;

use menagerie_core::client::Client;
use menagerie_core::four_letter;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::{EphemeralOwnerCodec, path};
use tokio::net::TcpStream;

use super::client::split_connect_string;
use super::contender_name::is_contender;
use super::{Result, TestService, eventually, soon};
use crate::common::retry::optional;
use crate::guard::owner::DurableLockOwnerHeader;

/// The number of characters of a leaked znode's data to include in the error.
const MAX_SHOWN_CHARS: usize = 60;

impl TestService {
    /// Returns the number of watches on the service.
    ///
    /// For embedded servers and a `DockerEnsemble`, this counts all watches. For an external service, it counts only
    /// the data watches under the test's directory, because servers do not report the paths of other watches.
    ///
    /// A server drops a client's watches with its connection, so they are not counted until the client has reconnected.
    /// After a connection fault, wait for one successful request of that client first.
    ///
    /// # Errors
    /// Fails if a server is unreachable, does not answer within [`WAIT_TIMEOUT`](super::WAIT_TIMEOUT), or does not
    /// allow the four-letter word `wchp` (an external service) or `mntr` (any other).
    pub async fn watches(&self) -> Result<usize> {
        if self.shared_service_root().is_some() {
            return Ok(self.watched().await?.len());
        }
        let mut total = 0;
        for server in self.hosts().split(',') {
            let metrics = four_letter_word(server, "mntr").await?;
            let count = four_letter::metric(&metrics, "watch_count");
            let count = count.ok_or_else(|| format!("{server} reports no watch count; check that it is serving"))?;
            total += count.parse::<usize>()?;
        }
        Ok(total)
    }

    /// Waits up to [`WAIT_TIMEOUT`](super::WAIT_TIMEOUT) for all watches to be removed.
    ///
    /// See [`TestService::watches`] for the watches that are counted.
    ///
    /// # Errors
    /// Fails if any watch remains, listing the path and session of each data watch. Also fails like
    /// [`TestService::watches`].
    pub async fn assert_no_watches(&self) -> Result {
        let Err(error) = eventually("leaked watches", || self.watches(), |count| *count == 0).await else {
            return Ok(());
        };
        let named: Vec<String> = self.watched().await?.into_iter().collect();
        let named = if named.is_empty() { "no data watches".to_owned() } else { named.join(", ") };
        Err(format!("{error}; {named}").into())
    }

    /// Waits up to [`WAIT_TIMEOUT`](super::WAIT_TIMEOUT) for all orphans under `path` to be deleted.
    ///
    /// An orphan is a znode that its owner should have removed: any ephemeral znode, or a lock, lease or election
    /// contender of Menagerie, Curator or Kazoo. `path` itself is not checked, and need not exist.
    ///
    /// # Errors
    /// Fails if any orphan remains, listing each one with its session and data. Also fails if the service is
    /// unreachable or rejects a request.
    pub async fn assert_no_orphans(&self, path: &str) -> Result {
        let client = self.client().await?;
        client.sync(path).await?;
        let description = format!("orphaned znodes under {path}");
        // Keep a readable listing for the error, because `eventually` reports only the `Debug` output.
        let last = Mutex::new(String::new());
        let scan = async || {
            let found = orphans(&client, path).await?;
            let listed: Vec<String> = found.iter().map(LeakedNode::to_string).collect();
            *last.lock() = listed.join("\n  ");
            Ok(found)
        };
        let outcome = eventually(&description, scan, Vec::is_empty).await;
        client.close().await?;
        let last = last.into_inner();
        match outcome {
            Err(_) if !last.is_empty() => Err(format!("{description}:\n  {last}").into()),
            outcome => outcome.map(drop),
        }
    }

    /// Returns `path (session)` for each data watch that belongs to this test.
    async fn watched(&self) -> Result<BTreeSet<String>> {
        let (servers, chroot) = split_connect_string(self.hosts())?;
        let root = format!("{chroot}{}", self.shared_service_root().unwrap_or("/"));
        let mut found = BTreeSet::new();
        for server in &servers {
            let text = four_letter_word(server, "wchp").await?;
            if text.starts_with("wchp is not executed") {
                return Err(format!("cannot list the watches of {server}; add wchp to 4lw.commands.whitelist").into());
            }
            found.extend(parse_wchp(&text, &root));
        }
        Ok(found)
    }
}

/// Parses the watches under `root` from `wchp` output, in which each path is followed by one indented line per watching
/// session.
fn parse_wchp(text: &str, root: &str) -> Vec<String> {
    let mut watched = "";
    let mut found = Vec::new();
    for line in text.lines() {
        match line.strip_prefix('\t') {
            Some(session) if watched.starts_with(root) => found.push(format!("{watched} (session {session})")),
            Some(_) => {}
            None => watched = line,
        }
    }
    found
}

/// A znode that its owner should have deleted.
#[derive(Debug)]
struct LeakedNode {
    path: String,
    /// The owning session, or 0 if the znode is not ephemeral.
    session: i64,
    data: String,
}

impl fmt::Display for LeakedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.session {
            0 => write!(f, "{}: a contender without a session", self.path)?,
            session => write!(f, "{}: ephemeral, of session 0x{session:x}", self.path)?,
        }
        if self.data.is_empty() { Ok(()) } else { write!(f, ", {:?}", self.data) }
    }
}

async fn orphans(client: &Client, root: &str) -> Result<Vec<LeakedNode>> {
    let mut found = Vec::new();
    let mut walk = client.walk(root);
    while let Some(visited) = walk.next().await {
        let Some(visited) = optional(visited)? else { continue };
        let owner = visited.stat.ephemeral_owner;
        let session =
            if owner == EphemeralOwnerCodec::CONTAINER_OWNER || EphemeralOwnerCodec::decode_ttl(owner).is_some() {
                0
            } else {
                owner
            };
        // The name of every contender ends with a sequence number.
        if visited.path == root || session == 0 && !visited.path.ends_with(|c: char| c.is_ascii_digit()) {
            continue;
        }
        // The znode may have been deleted during the walk.
        let Some((data, _)) = optional(client.get_data(&visited.path).await)? else { continue };
        // A durable lock can have a custom naming, so it is also recognized by its data.
        if session == 0 && !is_contender(path::name(&visited.path)) && DurableLockOwnerHeader::decode(&data).0.is_none()
        {
            continue;
        }
        let data = String::from_utf8_lossy(&data).chars().take(MAX_SHOWN_CHARS).collect();
        found.push(LeakedNode { path: visited.path, session, data });
    }
    Ok(found)
}

pub(super) async fn four_letter_word(server: &str, word: &str) -> Result<String> {
    // A truncated list of watches could hide a leak.
    let query = async { four_letter::send_with_limit(TcpStream::connect(server).await?, server, word, u64::MAX).await };
    let response = soon(&format!("the answer of {server} to {word}"), query).await?;
    Ok(response.map_err(|error| format!("{server} did not answer {word}: {error}; check that it is running"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wchp_output_is_parsed_by_path_and_session() {
        let text = "/a/lock\n\t0x1\n\t0x2\n/b\n\t0x3\n\n";
        assert_eq!(parse_wchp(text, "/a"), ["/a/lock (session 0x1)", "/a/lock (session 0x2)"]);
        assert_eq!(parse_wchp(text, "/").len(), 3);
    }
}
