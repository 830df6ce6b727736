//! Checks one client's log: replies arrive in request order and match the replay, the observed zxid never decreases, no
//! request succeeds after its session has ended, and each watch fires once and before any newer data.

use std::collections::{BTreeMap, VecDeque};

use menagerie_core::wire::{ErrorCode, WatchEventType, Zxid};

use super::history::{ClientHistory, ClientHistoryEvent, ModelRequest, ModelResponse};
use super::replay::ModelReplayResult;
use super::{CheckedHistoryOpCounts, HistoryViolation, violation};

/// The number of preceding log entries that a violation message includes.
const CONTEXT_ENTRIES: usize = 12;

/// The kind of a one-shot watch: on a znode's data or existence, or on its children.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ModelWatchKind {
    Data,
    Children,
}

struct ClientHistoryChecker<'a> {
    log: &'a ClientHistory,
    replay: &'a ModelReplayResult,
    session: i64,
    in_flight: VecDeque<(i32, &'a ModelRequest)>,
    /// The highest zxid that the client has observed.
    last_zxid: Zxid,
    /// The active watches of the current connection, each with the zxid at which it was set.
    watches: BTreeMap<(ModelWatchKind, String), Zxid>,
}

/// Checks one client's log against the replay, and adds its operations to `summary`.
///
/// # Errors
/// Returns the first violated invariant.
pub fn check(
    log: &ClientHistory,
    replay: &ModelReplayResult,
    summary: &mut CheckedHistoryOpCounts,
) -> Result<(), HistoryViolation> {
    let (in_flight, watches) = Default::default();
    let mut client = ClientHistoryChecker { log, replay, session: 0, in_flight, last_zxid: Zxid::ZERO, watches };
    for (index, entry) in log.entries.iter().enumerate() {
        client.check_event(&entry.event, summary).map_err(|HistoryViolation { invariant, detail }| {
            let context = &log.entries[index.saturating_sub(CONTEXT_ENTRIES)..=index];
            let context: Vec<String> = context.iter().map(|entry| format!("\n  {entry:?}")).collect();
            let detail = format!("{detail}; the client's last log entries:{}", context.concat());
            HistoryViolation { invariant, detail }
        })?;
    }
    Ok(())
}

impl<'a> ClientHistoryChecker<'a> {
    fn check_event(
        &mut self,
        event: &'a ClientHistoryEvent,
        summary: &mut CheckedHistoryOpCounts,
    ) -> Result<(), HistoryViolation> {
        match event {
            ClientHistoryEvent::Connected { session } => {
                self.session = *session;
                self.reset_connection();
            }
            ClientHistoryEvent::Disconnected | ClientHistoryEvent::SessionExpired => self.reset_connection(),
            ClientHistoryEvent::Request { xid, request } => self.in_flight.push_back((*xid, request)),
            ClientHistoryEvent::PingReply { zxid } => return self.observe_zxid(*zxid),
            ClientHistoryEvent::Response { xid, zxid, response } => {
                return self.check_response(*xid, *zxid, response, summary);
            }
            ClientHistoryEvent::WatchEvent { zxid, kind, path } => {
                summary.events += 1;
                return self.check_watch_event(*zxid, *kind, path);
            }
        }
        Ok(())
    }

    fn reset_connection(&mut self) {
        self.in_flight.clear();
        self.watches.clear();
    }

    fn violation<T>(&self, invariant: &'static str, detail: &str) -> Result<T, HistoryViolation> {
        violation(invariant, format!("{} (session 0x{:x}): {detail}", self.log.name, self.session))
    }

    /// Handles a reply that reflects `zxid`. The events of all watches triggered up to that zxid must have arrived.
    fn observe_zxid(&mut self, zxid: Zxid) -> Result<(), HistoryViolation> {
        if zxid < self.last_zxid {
            let detail = format!("observed zxid {zxid} after {}", self.last_zxid);
            return self.violation("a client's zxid never decreases", &detail);
        }
        self.last_zxid = zxid;
        let late = self.watches.iter().find_map(|((watch_kind, path), since)| {
            let (at, kind) = self.first_trigger_after(*watch_kind, path, *since)?;
            (at <= zxid).then(|| format!("observed zxid {zxid} before the event {kind:?} on {path}, triggered at {at}"))
        });
        late.map_or(Ok(()), |detail| self.violation("watch events precede newer data", &detail))
    }

    /// Returns the first change after `since` that triggers the given watch.
    fn first_trigger_after(
        &self,
        watch_kind: ModelWatchKind,
        path: &str,
        since: Zxid,
    ) -> Option<(Zxid, WatchEventType)> {
        let changes = self.replay.changes.get(path)?;
        let begin = changes.partition_point(|(zxid, _)| *zxid <= since);
        let triggers = |kind: WatchEventType| match watch_kind {
            ModelWatchKind::Data => kind != WatchEventType::NodeChildrenChanged,
            ModelWatchKind::Children => {
                matches!(kind, WatchEventType::NodeChildrenChanged | WatchEventType::NodeDeleted)
            }
        };
        changes[begin..].iter().copied().find(|(_, kind)| triggers(*kind))
    }

    fn check_watch_event(&mut self, zxid: Zxid, kind: WatchEventType, path: &str) -> Result<(), HistoryViolation> {
        let event_zxid = (zxid != Zxid(-1)).then_some(zxid);
        let first = |watch_kind| {
            let since = *self.watches.get(&(watch_kind, path.to_owned()))?;
            self.first_trigger_after(watch_kind, path, since)
                .filter(|(at, of)| *of == kind && event_zxid.is_none_or(|event_zxid| event_zxid == *at))
        };
        let found = [ModelWatchKind::Data, ModelWatchKind::Children]
            .map(|watch_kind| first(watch_kind).map(|(at, _)| (watch_kind, at)));
        let Some(at) = found.iter().flatten().map(|(_, at)| *at).min() else {
            let detail = format!("event {kind:?} on {path} at {zxid} matches no watch or no committed change");
            return self.violation("watches fire once", &detail);
        };
        for (watch_kind, _) in found.iter().flatten().filter(|(_, other)| *other == at) {
            self.watches.remove(&(*watch_kind, path.to_owned()));
        }
        if at < self.last_zxid {
            let detail = format!("event {kind:?} on {path}, triggered at {at}, arrived after zxid {}", self.last_zxid);
            return self.violation("watch events precede newer data", &detail);
        }
        self.last_zxid = at;
        Ok(())
    }

    fn check_response(
        &mut self,
        xid: i32,
        zxid: Zxid,
        response: &ModelResponse,
        summary: &mut CheckedHistoryOpCounts,
    ) -> Result<(), HistoryViolation> {
        let Some((_, request)) = self.in_flight.pop_front_if(|(sent_xid, _)| *sent_xid == xid) else {
            let next = self.in_flight.front();
            return self
                .violation("replies are in request order", &format!("got a reply to xid {xid}, expected {next:?}"));
        };
        self.observe_zxid(zxid)?;
        let after_end = self.replay.session_ends.get(&self.session).is_some_and(|end| zxid > *end);
        if after_end && !matches!(response, ModelResponse::Error(ErrorCode::SessionExpired)) {
            return self
                .violation("sessions end once", &format!("{request:?} was served at {zxid}, after the session ended"));
        }
        if request.is_write() {
            summary.writes += 1;
            return self.check_write(xid, zxid, request, response);
        }
        summary.reads += usize::from(!matches!(request, ModelRequest::Sync { .. }));
        self.set_watches(zxid, request, response);
        Ok(())
    }

    fn check_write(
        &self,
        xid: i32,
        zxid: Zxid,
        request: &ModelRequest,
        response: &ModelResponse,
    ) -> Result<(), HistoryViolation> {
        match self.replay.writes.get(&(self.session, xid)) {
            Some((at, expected)) if *at == zxid && expected == response => Ok(()),
            // Closing a local session needs no transaction.
            None if (request, response) == (&ModelRequest::Close, &ModelResponse::Done)
                && self.replay.is_local(self.session) =>
            {
                let mut writes = self.replay.writes.range((self.session, 0)..=(self.session, i32::MAX));
                let Some((_, (at, _))) = writes.find(|(_, (at, _))| *at > zxid) else { return Ok(()) };
                self.violation("sessions end once", &format!("{at} was committed after the close at {zxid}"))
            }
            None => self
                .violation("acknowledged writes are durable", &format!("{request:?}, acknowledged at {zxid}, is lost")),
            Some((at, expected)) => {
                let detail = format!("{request:?} returned {response:?} at {zxid}, expected {expected:?} at {at}");
                self.violation("write results match the model", &detail)
            }
        }
    }

    fn set_watches(&mut self, zxid: Zxid, request: &ModelRequest, response: &ModelResponse) {
        let found = !matches!(response, ModelResponse::Error(_));
        match request {
            ModelRequest::GetData { path, watch: true } if found => self.watch(ModelWatchKind::Data, path, zxid),
            ModelRequest::Exists { path, watch: true } => self.watch(ModelWatchKind::Data, path, zxid),
            ModelRequest::GetChildren { path, watch: true } if found => {
                self.watch(ModelWatchKind::Children, path, zxid);
            }
            ModelRequest::SetWatches { data, exist, child, .. } => {
                let fired = if let ModelResponse::WatchesRestored(fired) = response { fired.as_slice() } else { &[] };
                let has_fired = |path: &String, children: bool| {
                    fired.iter().any(|(kind, of)| {
                        let triggers = *kind == WatchEventType::NodeDeleted
                            || (*kind == WatchEventType::NodeChildrenChanged) == children;
                        of == path && triggers
                    })
                };
                for path in data.iter().chain(exist).filter(|path| !has_fired(path, false)) {
                    self.watch(ModelWatchKind::Data, path, zxid);
                }
                for path in child.iter().filter(|path| !has_fired(path, true)) {
                    self.watch(ModelWatchKind::Children, path, zxid);
                }
            }
            _ => {}
        }
    }

    fn watch(&mut self, watch_kind: ModelWatchKind, path: &str, zxid: Zxid) {
        // An existing watch keeps its original zxid.
        self.watches.entry((watch_kind, path.to_owned())).or_insert(zxid);
    }
}
