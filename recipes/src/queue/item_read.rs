//! Reads an item before a consumer rewrites it or moves it to the dead letters.
//!
//! A recreated queue reuses its item names and versions, and a multi cannot check a czxid. So a write that is based on
//! a read of the old queue destroys the new item. This module bounds the age of such reads, without a `sync` per take.

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, Error, SessionState};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::{ErrorCode, Zxid};
use tokio::time::Instant;

use crate::common::retry::until_answered;

/// How long a `sync` covers later reads, and how long a read is used without a check.
const MAX_AGE: Duration = Duration::from_secs(1);

/// When a session's consumers sent their last successful `sync`. Stored with [`Client::extension`].
#[derive(Debug, Default)]
struct LastQueueSync(Mutex<Option<Instant>>);

/// An item as a consumer has read it.
#[derive(Debug)]
pub(super) struct QueueItemRead {
    /// The item's raw data, or `None` if it is null.
    pub(super) data: Option<Bytes>,
    pub(super) version: i32,
    czxid: Zxid,
    started_at: Instant,
}

impl QueueItemRead {
    /// Reads the item at the path `item`.
    pub(super) async fn new(client: &Client, item: &str) -> Result<Self, Error> {
        if client.state() == SessionState::ConnectedReadOnly {
            // This server refuses the `sync`. Do not wait for a writable one if the item is unreadable or missing.
            until_answered(|| client.get_data(item)).await?;
        }
        sync_unless_recent(client, item).await?;
        let started_at = Instant::now();
        let (data, stat) = until_answered(|| client.get_nullable_data(item)).await?;
        Ok(QueueItemRead { data, version: stat.version, czxid: stat.czxid, started_at })
    }

    /// Returns the item's version, and the length of its data in bytes.
    pub(super) fn version_and_len(&self) -> (i32, usize) {
        (self.version, self.data.as_ref().map_or(0, Bytes::len))
    }

    /// Returns `true` if the item was deleted, replaced or made unreadable. Call this before each attempt to write it.
    ///
    /// Returns `false` without a request if the read is recent, the client is connected and `must_check` is not set.
    /// Retries set `must_check`.
    pub(super) async fn is_obsolete(&self, client: &Client, item: &str, must_check: bool) -> Result<bool, Error> {
        if !must_check && self.started_at.elapsed() < MAX_AGE && client.state() == SessionState::Connected {
            return Ok(false);
        }
        // The reply can be old too, after an outage or if the caller has stopped polling. Repeat the check only once,
        // so that a slow link makes progress.
        for _ in 0..2 {
            sync_unless_recent(client, item).await?;
            let sent_at = Instant::now();
            match until_answered(|| client.exists(item)).await {
                Ok(Some(stat)) if stat.czxid == self.czxid => {}
                Err(error) if error.code() != Some(ErrorCode::NoAuth) => return Err(error),
                _ => return Ok(true),
            }
            if sent_at.elapsed() < MAX_AGE {
                break;
            }
        }
        Ok(false)
    }
}

async fn sync_unless_recent(client: &Client, path: &str) -> Result<(), Error> {
    let (last_sync, now) = (client.extension(LastQueueSync::default), Instant::now());
    if last_sync.0.lock().is_none_or(|sent_at| sent_at + MAX_AGE <= now) {
        until_answered(|| client.sync(path)).await?;
        *last_sync.0.lock() = Some(now);
    }
    Ok(())
}
