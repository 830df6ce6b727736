//! Rewrites server-specific values into a form that two servers can share.
//!
//! Zxids become offsets from the start of the script, and session ids become client names. Timestamps become a verdict
//! on whether they are consistent with their transaction.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

/// The maximum difference between a server's clock and the harness's, in milliseconds.
const MAX_CLOCK_SKEW_MS: i64 = 600_000;

/// Maps one server's zxids, session ids and timestamps to server-independent text.
#[derive(Debug)]
pub struct ReplyCanonicalizer {
    /// The base zxids and their labels, oldest first. A zxid is printed as an offset from the last base at or below it.
    bases: Vec<(i64, String)>,
    sessions: BTreeMap<i64, String>,
    times: BTreeMap<i64, i64>,
    now_ms: i64,
}

impl ReplyCanonicalizer {
    /// Creates the mapping for a server whose last zxid is `base` at the wall-clock time `now_ms`.
    pub fn new(base: i64, now_ms: i64) -> Self {
        Self { bases: vec![(base, String::new())], sessions: BTreeMap::new(), times: BTreeMap::new(), now_ms }
    }

    /// Returns the zxid from which offsets are currently counted. Scripts and transcripts write it as `+0`.
    pub fn base(&self) -> i64 {
        self.bases.last().map_or(0, |(start, _)| *start)
    }

    /// Starts counting from `zxid`, after a step for which servers may commit different numbers of transactions.
    pub fn rebase(&mut self, zxid: i64, label: &str) {
        self.bases.push((zxid, label.to_owned()));
    }

    /// Formats a zxid as an offset from its base, such as `+2`. Zero and negative values are printed unchanged. Other
    /// zxids before the first base all become `earlier`, because servers need not agree on them.
    pub fn zxid(&self, zxid: i64) -> String {
        if zxid <= 0 {
            return zxid.to_string();
        }
        match self.bases.iter().rev().find(|(start, _)| zxid >= *start) {
            Some((start, label)) => format!("{label}{:+}", zxid - start),
            None => "earlier".to_owned(),
        }
    }

    /// Names a session after its client. The client's later sessions get the suffixes `.2`, `.3` and so on.
    pub fn name_session(&mut self, session: i64, client: &str) {
        let earlier_sessions = self.sessions.values().filter(|name| name.split('.').next() == Some(client)).count();
        let name = if earlier_sessions == 0 { client.to_owned() } else { format!("{client}.{}", earlier_sessions + 1) };
        self.sessions.entry(session).or_insert(name);
    }

    /// Returns the name of a session: `0` for the id 0, and `unknown` for an id that `name_session` was not given.
    pub fn session(&self, session: i64) -> String {
        match self.sessions.get(&session) {
            _ if session == 0 => "0".to_owned(),
            Some(name) => name.clone(),
            None => "unknown".to_owned(),
        }
    }

    /// Classifies `ms` as the timestamp of transaction `zxid`. It is `ok` if it never changes, follows the zxid order
    /// and is close to the harness's clock. If `zxid` is not positive, the result only tells whether `ms` is zero.
    pub fn time(&mut self, zxid: i64, ms: i64) -> &'static str {
        if zxid <= 0 {
            return if ms == 0 { "0" } else { "set" };
        }
        if let Some(known) = self.times.get(&zxid) {
            return if *known == ms { "ok" } else { "another" };
        }
        let before = self.times.range(..zxid).next_back().is_none_or(|(_, earlier)| *earlier <= ms);
        let after = self.times.range((Excluded(zxid), Unbounded)).next().is_none_or(|(_, later)| ms <= *later);
        if !before || !after {
            // Do not store this timestamp, or it would make correct ones look out of order.
            return "disordered";
        }
        self.times.insert(zxid, ms);
        if (ms - self.now_ms).abs() > MAX_CLOCK_SKEW_MS { "wrong" } else { "ok" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_must_be_stable_and_in_zxid_order() {
        let mut canonicalizer = ReplyCanonicalizer::new(10, 1000);
        assert_eq!(canonicalizer.time(12, 900), "ok");
        assert_eq!((canonicalizer.time(12, 900), canonicalizer.time(12, 901)), ("ok", "another"));
        assert_eq!((canonicalizer.time(11, 901), canonicalizer.time(14, 899)), ("disordered", "disordered"));
        assert_eq!((canonicalizer.time(13, 900), canonicalizer.time(20, i64::MAX / 2)), ("ok", "wrong"));
        assert_eq!((canonicalizer.time(0, 0), canonicalizer.time(0, 1)), ("0", "set"));
    }

    #[test]
    fn zxids_are_offsets_from_the_last_base() {
        let mut canonicalizer = ReplyCanonicalizer::new(10, 0);
        canonicalizer.rebase(15, "later");
        let formatted = [0, -1, 4, 12, 15, 17].map(|zxid| canonicalizer.zxid(zxid));
        assert_eq!(formatted, ["0", "-1", "earlier", "+2", "later+0", "later+2"]);
    }

    #[test]
    fn sessions_are_named_after_their_clients() {
        let mut canonicalizer = ReplyCanonicalizer::new(0, 0);
        canonicalizer.name_session(7, "a");
        canonicalizer.name_session(8, "a");
        canonicalizer.name_session(7, "a");
        assert_eq!([0, 7, 8, 9].map(|id| canonicalizer.session(id)), ["0", "a", "a.2", "unknown"]);
    }
}
