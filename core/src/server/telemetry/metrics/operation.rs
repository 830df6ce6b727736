//! The operations by which traffic is counted, and the extraction of their paths.

use crate::inspect::activity::WATCH_EVENT_OP;
use crate::wire::proto::EXTENSIONS_PATH;
use crate::wire::{OpCode, path};

/// Limits on a tracked path. The traffic of a longer or deeper path is attributed to an ancestor within the limits.
const MAX_PATH_BYTES: usize = 256;
const MAX_PATH_DEPTH: usize = 16;
/// Offset of the first path in a multi record, after the first operation's header.
const MULTI_PATH_OFFSET: usize = 9;
/// Offset of the path in a watch event frame: the length prefix, the reply header, the type and the state.
const EVENT_PATH_OFFSET: usize = 28;

/// A class of messages with its own sampling rate, so that a flood of one class does not hide the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TrafficSamplingCategory {
    Read,
    Write,
    /// A watch event sent to one client.
    Event,
    /// A change that fires watches.
    Trigger,
}

macro_rules! operations {
    ($($variant:ident = $name:expr, $class:expr, $path_offset:expr;)*) => {
        /// A group of opcodes that differ only in options or in the form of the reply, or a watch event.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum OpCodeMetricGroup { $($variant,)* }

        impl OpCodeMetricGroup {
            /// All operations, in the order of their discriminants.
            pub(crate) const ALL: &[OpCodeMetricGroup] = &[$(OpCodeMetricGroup::$variant,)*];

            pub(crate) fn name(self) -> &'static str {
                [$($name,)*][self as usize]
            }

            /// Returns the sampling class, or `None` for the operations that are counted but never sampled.
            pub(crate) fn class(self) -> Option<TrafficSamplingCategory> {
                const CLASSES: &[Option<TrafficSamplingCategory>] = &[$($class,)*];
                CLASSES[self as usize]
            }

            fn path_offset(self) -> Option<usize> {
                [$($path_offset,)*][self as usize]
            }
        }
    };
}

const READ: Option<TrafficSamplingCategory> = Some(TrafficSamplingCategory::Read);
const WRITE: Option<TrafficSamplingCategory> = Some(TrafficSamplingCategory::Write);

operations! {
    Exists = "exists", READ, Some(0);
    GetData = "getData", READ, Some(0);
    GetChildren = "getChildren", READ, Some(0);
    GetAcl = "getAcl", READ, Some(0);
    GetAllChildrenNumber = "getAllChildrenNumber", READ, Some(0);
    GetEphemerals = "getEphemerals", READ, None;
    MultiRead = "multiRead", READ, Some(MULTI_PATH_OFFSET);
    AddWatch = "addWatch", READ, Some(0);
    RemoveWatches = "removeWatches", READ, Some(0);
    SetWatches = "setWatches", READ, None;
    Sync = "sync", READ, Some(0);
    Create = "create", WRITE, Some(0);
    Delete = "delete", WRITE, Some(0);
    SetData = "setData", WRITE, Some(0);
    SetAcl = "setAcl", WRITE, Some(0);
    Multi = "multi", WRITE, Some(MULTI_PATH_OFFSET);
    Reconfig = "reconfig", WRITE, None;
    CloseSession = "closeSession", WRITE, None;
    Other = "other", READ, None;
    Ping = "ping", None, None;
    MemberReport = "memberReport", None, None;
    WatchEvent = WATCH_EVENT_OP, Some(TrafficSamplingCategory::Event), Some(EVENT_PATH_OFFSET);
}

impl From<OpCode> for OpCodeMetricGroup {
    fn from(op: OpCode) -> Self {
        match op {
            OpCode::Exists => Self::Exists,
            OpCode::GetData => Self::GetData,
            OpCode::GetChildren | OpCode::GetChildren2 | OpCode::FilteredList | OpCode::GetChildrenPage => {
                Self::GetChildren
            }
            OpCode::GetAcl => Self::GetAcl,
            OpCode::GetAllChildrenNumber => Self::GetAllChildrenNumber,
            OpCode::GetEphemerals => Self::GetEphemerals,
            OpCode::MultiRead => Self::MultiRead,
            OpCode::AddWatch => Self::AddWatch,
            OpCode::RemoveWatches => Self::RemoveWatches,
            OpCode::SetWatches | OpCode::SetWatches2 => Self::SetWatches,
            OpCode::Sync => Self::Sync,
            OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::CreateIfNotExists => Self::Create,
            OpCode::Delete | OpCode::RemoveRecursive => Self::Delete,
            OpCode::SetData => Self::SetData,
            OpCode::SetAcl => Self::SetAcl,
            OpCode::Multi => Self::Multi,
            OpCode::Reconfig => Self::Reconfig,
            OpCode::CloseSession => Self::CloseSession,
            OpCode::Ping => Self::Ping,
            OpCode::MemberReport => Self::MemberReport,
            _ => Self::Other,
        }
    }
}

impl OpCodeMetricGroup {
    /// Returns the path in `record`, which is a request without its header, or a watch event frame. For a multi, that
    /// is its first path. Returns `None` if the operation has no tracked path, the record is malformed, or the path
    /// starts with `EXTENSIONS_PATH`.
    pub(super) fn path_in(self, record: &[u8]) -> Option<ShortenedTelemetryPath> {
        let (length, rest) = record.get(self.path_offset()?..)?.split_first_chunk::<4>()?;
        let path = rest.get(..usize::try_from(i32::from_be_bytes(*length)).ok()?)?;
        (!path.starts_with(EXTENSIONS_PATH.as_bytes())).then(|| ShortenedTelemetryPath::new(path))
    }
}

/// A znode path as recorded in the traffic statistics, with a bounded size even for a malformed request.
///
/// A path that exceeds [`MAX_PATH_BYTES`] or [`MAX_PATH_DEPTH`] is replaced with an ancestor that fits. If the
/// remaining path is invalid, it is replaced with `/`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShortenedTelemetryPath {
    pub(crate) path: Box<str>,
    /// Whether `path` stands for a descendant that is too long or too deep, or for an invalid path.
    pub(crate) is_shortened: bool,
}

impl ShortenedTelemetryPath {
    pub(crate) fn new(full: &[u8]) -> Self {
        let head = full.get(..=MAX_PATH_BYTES).unwrap_or(full);
        let slashes = || head.iter().enumerate().filter(|(_, byte)| **byte == b'/').map(|(at, _)| at);
        // A sequential create may end with a slash.
        let drops_name = head.len() > MAX_PATH_BYTES || head.ends_with(b"/");
        let end = slashes().nth(MAX_PATH_DEPTH).or_else(|| slashes().next_back().filter(|_| drops_name));
        let kept = std::str::from_utf8(&head[..end.unwrap_or(head.len())]).ok();
        let path = kept.filter(|kept| path::validate(kept).is_ok()).unwrap_or("/");
        ShortenedTelemetryPath { path: path.into(), is_shortened: path.as_bytes() != full }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::jute::Encode;
    use crate::wire::proto::{MultiOp, MultiRequest, PathVersionRequest, WatchableReadRequest};

    #[test]
    fn long_deep_and_invalid_paths_count_for_an_ancestor() {
        let (long, deep) = (format!("/a/{}", "é".repeat(1 << 19)), "/d".repeat(100));
        for (full, kept) in [
            ("/a/b", "/a/b"),
            ("/", "/"),
            ("/queue/", "/queue"),
            (long.as_str(), "/a"),
            (&long[2..], "/"),
            (deep.as_str(), &deep[..2 * MAX_PATH_DEPTH]),
            ("relative", "/"),
            ("/a\nb", "/"),
            ("", "/"),
        ] {
            let expected = ShortenedTelemetryPath { path: kept.into(), is_shortened: kept != full };
            assert_eq!(ShortenedTelemetryPath::new(full.as_bytes()), expected);
        }
    }

    #[test]
    fn path_is_found_in_a_request_and_in_a_multi() {
        let path = |op: OpCodeMetricGroup, record: &[u8]| op.path_in(record).map(|found| found.path);
        let read = WatchableReadRequest { path: "/a".into(), watch: false }.to_bytes();
        let multi = MultiRequest { ops: vec![MultiOp::Delete(PathVersionRequest { path: "/b".into(), version: -1 })] };
        assert_eq!(path(OpCodeMetricGroup::GetData, &read), Some("/a".into()));
        assert_eq!(path(OpCodeMetricGroup::Multi, &multi.to_bytes()), Some("/b".into()));
        assert_eq!(path(OpCodeMetricGroup::GetData, &read[..5]), None);
        assert_eq!(path(OpCodeMetricGroup::GetData, &[0xff; 5]), None);
    }
}
