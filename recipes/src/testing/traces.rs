//! What recipes have left on the service: watches, and znodes that somebody should have removed.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Mutex, PoisonError};

use menagerie_core::client::Client;
use menagerie_core::wire::{Ttl, path};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::names::is_contender;
use super::{Result, Service, eventually};

/// So much of a znode's data is shown.
const SHOWN_BYTES: usize = 60;

impl Service {
    /// How many watches there are: all of them on embedded servers; elsewhere those on data below the test's own directory, since servers do
    /// not tell the paths of the others.
    ///
    /// # Errors
    /// A server cannot be reached, or does not answer the four-letter words `mntr` and `wchp`.
    pub async fn watches(&self) -> Result<usize> {
        if self.own_part().is_some() {
            return Ok(self.watched().await?.len());
        }
        let mut total = 0;
        for server in self.hosts().split(',') {
            let metrics = four_letter_word(server, "mntr").await?;
            let count = metrics.lines().find_map(|line| line.strip_prefix("zk_watch_count\t"));
            total += count.ok_or("mntr does not tell zk_watch_count")?.trim().parse::<usize>()?;
        }
        Ok(total)
    }

    /// Fails when watches are left after [`PATIENCE`](super::PATIENCE), and names the paths and sessions of those on data. What it counts
    /// is told at [`Service::watches`].
    ///
    /// # Errors
    /// Watches are left; those of [`Service::watches`].
    pub async fn assert_no_watches(&self) -> Result {
        let Err(error) = eventually("watches are left", || self.watches(), |count| *count == 0).await else {
            return Ok(());
        };
        let named: Vec<String> = self.watched().await?.into_iter().collect();
        let named = if named.is_empty() { "none on data".to_owned() } else { named.join(", ") };
        Err(format!("{error}; {named}").into())
    }

    /// Fails when below `path` something is left after [`PATIENCE`](super::PATIENCE) that ought to have gone with its owner: an ephemeral znode, or
    /// a contender for a lock, a lease or leadership, of Menagerie, Curator or Kazoo. Names each with its session and its data. A directory
    /// that is not there holds nothing.
    ///
    /// # Errors
    /// Something is left; the service refuses to tell, or cannot be reached.
    pub async fn assert_no_orphans(&self, path: &str) -> Result {
        let client = self.client().await?;
        client.sync(path).await?;
        let what = format!("orphans are left below {path}");
        // Not what `eventually` tells, which is made for people who debug the code that asks.
        let last = Mutex::new(String::new());
        let look = async || {
            let found = orphans(&client, path).await?;
            let listed: Vec<String> = found.iter().map(Orphan::to_string).collect();
            *last.lock().unwrap_or_else(PoisonError::into_inner) = listed.join("\n  ");
            Ok(found)
        };
        let looked = eventually(&what, look, Vec::is_empty).await;
        client.close().await?;
        let last = last.into_inner().unwrap_or_else(PoisonError::into_inner);
        match looked {
            Err(_) if !last.is_empty() => Err(format!("{what}:\n  {last}").into()),
            looked => looked.map(drop),
        }
    }

    /// `path (session)` of each watch on data that is the test's own.
    async fn watched(&self) -> Result<BTreeSet<String>> {
        let mut found = BTreeSet::new();
        for server in self.hosts().split(',') {
            found.extend(by_path(&four_letter_word(server, "wchp").await?, self.own_part().unwrap_or("/")));
        }
        Ok(found)
    }
}

/// The watches that `wchp` tells of below `root`: each path stands on a line of its own, and the sessions that watch it below it.
fn by_path(text: &str, root: &str) -> Vec<String> {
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

/// A znode that somebody should have removed.
#[derive(Debug)]
struct Orphan {
    path: String,
    /// 0 for one that stays without its session.
    session: i64,
    data: String,
}

impl fmt::Display for Orphan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.session {
            0 => write!(f, "{}: a contender without a session", self.path)?,
            session => write!(f, "{}: ephemeral, of session 0x{session:x}", self.path)?,
        }
        if self.data.is_empty() { Ok(()) } else { write!(f, ", {:?}", self.data) }
    }
}

async fn orphans(client: &Client, root: &str) -> Result<Vec<Orphan>> {
    let mut found = Vec::new();
    let mut walk = client.walk(root);
    while let Some(visited) = walk.next().await {
        let visited = match visited {
            Err(error) if error.is_no_node() => continue,
            visited => visited?,
        };
        let owner = visited.stat.ephemeral_owner;
        let session = if owner == Ttl::CONTAINER_OWNER || Ttl::of_owner(owner).is_some() { 0 } else { owner };
        if visited.path == root || session == 0 && !is_contender(path::name(&visited.path)) {
            continue;
        }
        match client.get_data(&visited.path).await {
            // It has gone meanwhile.
            Err(error) if error.is_no_node() => {}
            data => {
                let data = String::from_utf8_lossy(&data?.0).chars().take(SHOWN_BYTES).collect();
                found.push(Orphan { path: visited.path, session, data });
            }
        }
    }
    Ok(found)
}

pub(super) async fn four_letter_word(server: &str, word: &str) -> Result<String> {
    let mut socket = TcpStream::connect(server).await?;
    socket.write_all(word.as_bytes()).await?;
    let mut text = String::new();
    socket.read_to_string(&mut text).await?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_are_told_by_path_and_session() {
        let text = "/a/lock\n\t0x1\n\t0x2\n/b\n\t0x3\n\n";
        assert_eq!(by_path(text, "/a"), ["/a/lock (session 0x1)", "/a/lock (session 0x2)"]);
        assert_eq!(by_path(text, "/").len(), 3);
    }
}
