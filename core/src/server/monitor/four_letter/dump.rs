//! The `dump` command, which lists session and connection expiry times and the ephemeral znodes of each session. Dates
//! use ZooKeeper's format, but always in UTC.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Deref;
use std::sync::atomic::Ordering;

use jiff::Timestamp;

use super::connections::address;
use crate::server::ServerContext;
use crate::server::mailbox::EventLoopInput;
use crate::state::tree::DataTree;

/// The output size in bytes after which the listing of ephemeral znodes yields to other tasks.
const BYTES_PER_STEP: usize = 64 << 10;

/// Returns the `dump` output, or `None` if the server is stopping.
pub(super) async fn dump(context: &ServerContext) -> Option<String> {
    let mut text = String::from("SessionTracker dump:\n");
    if context.config.has_local_sessions() {
        let sessions = session_lines(context.query(EventLoopInput::GetLocalSessionExpiries).await?);
        buckets(&mut text, context, "Local Session", sessions);
    }
    if context.mode().is_some_and(|mode| mode == "follower" || mode == "observer") {
        write_global_sessions(&mut text, context);
    } else {
        let sessions = session_lines(context.query(EventLoopInput::GetSessionExpiries).await?);
        let label = if context.config.has_local_sessions() { "Global Session" } else { "Session" };
        buckets(&mut text, context, label, sessions);
    }
    ephemerals(&mut text, context).await;
    text += "Connections dump:\n";
    buckets(&mut text, context, "Connections", connections(context));
    Some(text)
}

/// Formats the session ids in each expiry bucket.
fn session_lines(expiries: Vec<(u64, Vec<i64>)>) -> BTreeMap<u64, Vec<String>> {
    let lines = |sessions: Vec<i64>| sessions.into_iter().map(|session| format!("0x{session:x}")).collect();
    expiries.into_iter().map(|(due_ms, ids)| (due_ms, lines(ids))).collect()
}

/// Writes all sessions and their timeouts. Used on learners, because only the leader tracks expiry times.
fn write_global_sessions(text: &mut String, context: &ServerContext) {
    let sessions = context.shared.sessions();
    let _ = writeln!(text, "Global Sessions({}):", sessions.len());
    for (session, timeout_ms) in sessions {
        let _ = writeln!(text, "0x{session:x}\t{timeout_ms}ms");
    }
}

/// Writes expiry buckets, each with its deadline and entries.
fn buckets(text: &mut String, context: &ServerContext, label: &str, buckets: BTreeMap<u64, Vec<String>>) {
    let all: usize = buckets.values().map(Vec::len).sum();
    let _ = writeln!(text, "{label} Sets ({})/({all}):", buckets.len());
    let now = context.clock.now();
    for (due_ms, lines) in buckets {
        let due = now.wall_ms.saturating_add_unsigned(due_ms).saturating_sub_unsigned(now.monotonic_ms);
        let _ = writeln!(text, "{} expire at {}:", lines.len(), format_date(due));
        for line in lines {
            let _ = writeln!(text, "\t{line}");
        }
    }
}

/// Writes the ephemeral znodes of each session. Locks the tree only briefly, so that writes continue.
async fn ephemerals(text: &mut String, context: &ServerContext) {
    let sessions: Vec<i64> = context.shared.tree().sessions_with_ephemerals().collect();
    let _ = writeln!(text, "ephemeral nodes dump:\nSessions with Ephemerals ({}):", sessions.len());
    let mut step_start = text.len();
    for session in sessions {
        let _ = writeln!(text, "0x{session:x}:");
        for_each_ephemeral(|| context.shared.tree(), session, |path| text.extend(["\t", &path, "\n"])).await;
        if text.len() - step_start >= BYTES_PER_STEP {
            step_start = text.len();
            tokio::task::yield_now().await;
        }
    }
}

/// Calls `visit` with the path of each ephemeral znode of `session`. Unlocks the tree and yields after every
/// `BYTES_PER_STEP`. A znode that is created or deleted meanwhile may be missed or visited twice.
pub(crate) async fn for_each_ephemeral<T: Deref<Target = DataTree>>(
    mut lock_tree: impl FnMut() -> T,
    session: i64,
    mut visit: impl FnMut(String),
) {
    let mut step = |after: Option<u32>| {
        let mut bytes = 0;
        lock_tree().ephemerals_after(session, after).find_map(|(cursor, path)| {
            bytes += path.len();
            visit(path);
            (bytes >= BYTES_PER_STEP).then_some(cursor)
        })
    };
    let mut cursor = step(None);
    while cursor.is_some() {
        tokio::task::yield_now().await;
        cursor = step(cursor);
    }
}

/// Groups the connections by idle deadline. The timeout is the session timeout, or `nio.sessionlessCnxnTimeout` without
/// a session. Deadlines are rounded up to a multiple of the latter.
fn connections(context: &ServerContext) -> BTreeMap<u64, Vec<String>> {
    let sessionless_timeout_ms = u64::from(context.config.sessionless_cnxn_timeout_ms).max(1);
    let mut buckets: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for handle in context.registry.all() {
        let session = handle.session.load(Ordering::Relaxed);
        let timeout_ms = if session == 0 { sessionless_timeout_ms } else { handle.timeout_ms.load(Ordering::Relaxed) };
        let due_ms = handle.last_activity_ms() + timeout_ms;
        let line = format!("ip: {} sessionId: 0x{session:x}", address(&handle));
        buckets.entry((due_ms / sessionless_timeout_ms + 1) * sessionless_timeout_ms).or_default().push(line);
    }
    buckets
}

/// Formats milliseconds since the Unix epoch like `Tue Nov 24 13:06:23 UTC 2026`.
pub(crate) fn format_date(unix_ms: i64) -> String {
    let moment =
        Timestamp::from_millisecond(unix_ms).unwrap_or(if unix_ms < 0 { Timestamp::MIN } else { Timestamp::MAX });
    moment.strftime("%a %b %d %H:%M:%S UTC %Y").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tree::TreeLoader;
    use crate::wire::{StatPersisted, Zxid};

    /// Regression test: the tree stayed locked while all ephemeral znodes of one session were listed.
    #[tokio::test]
    async fn ephemerals_of_one_session_are_listed_in_steps() {
        let paths: Vec<_> = (0..50).map(|number| format!("/{number:0>10000}")).collect();
        let mut loader = TreeLoader::new(0);
        loader.node("", None, -1, StatPersisted::default()).unwrap();
        for path in &paths {
            loader.node(path, None, -1, StatPersisted { ephemeral_owner: 1, ..StatPersisted::default() }).unwrap();
        }
        let (tree, mut locks, mut listed) = (loader.finish(Zxid(1)).unwrap(), 0, Vec::new());
        let lock_tree = || {
            locks += 1;
            &tree
        };
        for_each_ephemeral(lock_tree, 1, |path| listed.push(path)).await;
        listed.sort();
        assert!(listed == paths && locks > 5, "{} paths in {locks} steps", listed.len());
    }

    #[test]
    fn formats_dates_including_leap_days() {
        let table = [
            (0, "Thu Jan 01 00:00:00 UTC 1970"),
            (-1, "Wed Dec 31 23:59:59 UTC 1969"),
            (951_782_400_000, "Tue Feb 29 00:00:00 UTC 2000"),
            (951_868_800_000, "Wed Mar 01 00:00:00 UTC 2000"),
            (1_709_164_799_000, "Wed Feb 28 23:59:59 UTC 2024"),
            (1_795_525_583_087, "Tue Nov 24 13:06:23 UTC 2026"),
            (4_107_542_400_000, "Mon Mar 01 00:00:00 UTC 2100"),
        ];
        for (unix_ms, expected) in table {
            assert_eq!(format_date(unix_ms), expected);
        }
    }
}
