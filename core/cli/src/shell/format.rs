//! Formats results as text. Output that scripts may parse matches that of `zkCli.sh`.

use std::fmt::Write;

use menagerie_core::client::{SessionState, WatchedEvent, WatchedEventKind};
use menagerie_core::inspect::text::duration;
use menagerie_core::wire::{Acl, Stat};

use super::style::TerminalStyle;
use crate::text::java_time;

/// Formats a Stat as one `name = value` line per field, with times in the local time zone.
pub(super) fn stat(stat: &Stat) -> String {
    format!(
        "cZxid = 0x{:x}\nctime = {}\nmZxid = 0x{:x}\nmtime = {}\npZxid = 0x{:x}\ncversion = {}\ndataVersion = {}\n\
         aclVersion = {}\nephemeralOwner = 0x{:x}\ndataLength = {}\nnumChildren = {}\n",
        stat.czxid.0,
        java_time(stat.ctime),
        stat.mzxid.0,
        java_time(stat.mtime),
        stat.pzxid.0,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children,
    )
}

/// Formats a Stat for a terminal: aligned columns, relative times, and a marker if this session owns the znode.
pub(super) fn stat_table(value: &Stat, style: TerminalStyle, now: i64, own_session: i64) -> String {
    stat(value).lines().fold(String::new(), |out, line| {
        let (name, value_text) = line.split_once(" = ").unwrap_or((line, ""));
        let annotation = match name {
            "ctime" => ago(now - value.ctime),
            "mtime" => ago(now - value.mtime),
            "ephemeralOwner" if value.ephemeral_owner != 0 && value.ephemeral_owner == own_session => {
                "  (this session)".to_owned()
            }
            _ => String::new(),
        };
        format!("{out}{} {value_text}{}\n", style.dim(&format!("{name:<14} =")), style.dim(&annotation))
    })
}

/// Formats an age as `  (5 s ago)`. Returns an empty string for a time that is a second or more in the future.
pub(super) fn ago(ms: i64) -> String {
    if ms <= -1000 { String::new() } else { format!("  ({} ago)", duration(ms)) }
}

/// Formats names as a sorted list in brackets, such as `[a, b]`.
pub(super) fn names(mut names: Vec<String>) -> String {
    names.sort_unstable();
    format!("[{}]\n", names.join(", "))
}

/// Formats znode data as text, followed by a line break. For a terminal, control characters other than line breaks and
/// tabs are escaped, so that the data cannot inject escape sequences.
pub(super) fn text(data: &[u8], for_terminal: bool) -> Vec<u8> {
    if !for_terminal {
        return [data, b"\n"].concat();
    }
    let mut out = String::with_capacity(data.len() + 1);
    for c in String::from_utf8_lossy(data).chars() {
        if c.is_control() && c != '\n' && c != '\t' { out.extend(c.escape_default()) } else { out.push(c) }
    }
    out.push('\n');
    out.into_bytes()
}

/// Formats an ACL as `zkCli.sh` does, with two lines per entry.
pub(super) fn acl(acl: &[Acl]) -> String {
    acl.iter().fold(String::new(), |mut out, acl| {
        // Writing to a string cannot fail.
        let _ = writeln!(out, "'{},'{}\n: {}", acl.id.scheme, acl.id.id, acl.perms);
        out
    })
}

/// Returns the name of the session state shown in the prompt.
pub(super) fn prompt_state(state: SessionState) -> &'static str {
    match state {
        SessionState::Connecting => "CONNECTING",
        SessionState::Connected => "CONNECTED",
        SessionState::ConnectedReadOnly => "CONNECTEDREADONLY",
        SessionState::Suspended => "DISCONNECTED",
        SessionState::Expired => "EXPIRED",
        SessionState::Closed => "CLOSED",
        SessionState::AuthFailed => "AUTH_FAILED",
        _ => "UNKNOWN",
    }
}

/// A watch event or a session state change, ready for printing.
pub(super) struct PrintableWatchEvent {
    pub(super) state: SessionState,
    pub(super) kind: &'static str,
    pub(super) path: String,
}

impl PrintableWatchEvent {
    /// Converts a watch event.
    pub(super) fn from_watch(event: &WatchedEvent) -> Self {
        let kind = match event.kind {
            WatchedEventKind::NodeCreated => "NodeCreated",
            WatchedEventKind::NodeDeleted => "NodeDeleted",
            WatchedEventKind::NodeDataChanged => "NodeDataChanged",
            WatchedEventKind::NodeChildrenChanged => "NodeChildrenChanged",
            WatchedEventKind::Resynced => "Resynced",
            _ => "None",
        };
        Self { state: event.state, kind, path: event.path.clone() }
    }

    /// Converts a session state change.
    pub(super) fn from_state(state: SessionState) -> Self {
        Self { state, kind: "None", path: "null".to_owned() }
    }

    /// Formats the event as one line of JSON.
    pub(super) fn json(&self) -> String {
        let Self { kind, path, .. } = self;
        serde_json::json!({ "event": kind, "state": self.state(), "path": path }).to_string() + "\n"
    }

    fn state(&self) -> &'static str {
        match self.state {
            SessionState::Connected => "SyncConnected",
            SessionState::ConnectedReadOnly => "ConnectedReadOnly",
            SessionState::Connecting | SessionState::Suspended => "Disconnected",
            SessionState::Expired => "Expired",
            SessionState::Closed => "Closed",
            SessionState::AuthFailed => "AuthFailed",
            _ => "Unknown",
        }
    }
}

/// Formats the event as `zkCli.sh` does.
impl std::fmt::Display for PrintableWatchEvent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "\nWATCHER::\n\nWatchedEvent state:{} type:{} path:{}", self.state(), self.kind, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use menagerie_core::wire::Zxid;

    #[test]
    fn stat_format_matches_zkcli() {
        let value = Stat {
            czxid: Zxid(0x10),
            mzxid: Zxid(0x1_0000_0002),
            ctime: 0,
            mtime: 1_795_516_496_000,
            version: 1,
            cversion: 2,
            aversion: 3,
            ephemeral_owner: 0x0100_0094_9f37_0000,
            data_length: 5,
            num_children: 6,
            pzxid: Zxid(0x11),
        };
        let printed = stat(&value);
        let lines: Vec<_> = printed.lines().filter(|line| !line.contains("time = ")).collect();
        let expected = [
            "cZxid = 0x10",
            "mZxid = 0x100000002",
            "pZxid = 0x11",
            "cversion = 2",
            "dataVersion = 1",
            "aclVersion = 3",
            "ephemeralOwner = 0x10000949f370000",
            "dataLength = 5",
            "numChildren = 6",
        ];
        assert_eq!(lines, expected);
        assert!(printed.contains("\nctime = ") && printed.contains(" 1970\n") && printed.contains(" 2026\n"));
    }

    #[test]
    fn terminal_stat_shows_ages_and_owner() {
        let value = Stat { ctime: 0, mtime: 60_000, ephemeral_owner: 7, ..Stat::default() };
        let table = stat_table(&value, TerminalStyle::plain(), 3 * 86_400_000, 7);
        assert!(
            table.starts_with("cZxid          = 0x0\nctime          = ") && table.contains(" 1970  (3 days ago)\n"),
            "{table}"
        );
        assert!(table.contains("\nephemeralOwner = 0x7  (this session)\n"), "{table}");
        assert_eq!(
            [ago(-1000), ago(119_000), ago(120_000), ago(7_200_000)],
            ["", "  (119 s ago)", "  (2 min ago)", "  (2 h ago)"]
        );
    }

    #[test]
    fn control_characters_are_escaped_for_terminals() {
        assert_eq!(text(b"a\x1b[2J\tb\n", true), b"a\\u{1b}[2J\tb\n\n");
        assert_eq!(text(b"a\x1b[2J", false), b"a\x1b[2J\n");
    }

    #[test]
    fn acl_has_two_lines_per_entry() {
        let list = menagerie_core::wire::acl::parse("world:anyone:r,digest:bob:abc=:cdrwa").unwrap_or_default();
        assert_eq!(acl(&list), "'world,'anyone\n: r\n'digest,'bob:abc=\n: cdrwa\n");
    }

    #[test]
    fn names_are_sorted() {
        assert_eq!(names(vec!["b".into(), "a".into()]), "[a, b]\n");
        assert_eq!(names(vec![]), "[]\n");
    }

    #[test]
    fn event_format_matches_zkcli() {
        let event =
            WatchedEvent { kind: WatchedEventKind::NodeDataChanged, path: "/a".into(), state: SessionState::Connected };
        let event = PrintableWatchEvent::from_watch(&event);
        assert_eq!(event.to_string(), "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:NodeDataChanged path:/a\n");
        assert_eq!(event.json(), "{\"event\":\"NodeDataChanged\",\"path\":\"/a\",\"state\":\"SyncConnected\"}\n");
    }
}
