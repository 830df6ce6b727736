//! A mergeable sketch of the heaviest clients, identities and paths, in bounded memory.
//!
//! Each second's samples are counted exactly and then pruned, as in lossy counting (Manku and Motwani, 2002). The
//! measures are requests, writes, bytes and watch events. The 32 heaviest clients of each measure are kept, so a pruned
//! client has at most 1/33 of each total in that interval, which bounds the error of any sum of intervals. A pruned
//! path is added to its parent, as for hierarchical heavy hitters (Cormode and others, 2003), so a million paths with
//! little traffic each appear as their common prefix.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::metrics::{
    ActivitySampleBuffer, OpCodeMetricGroup, SampledRequestOrWatchEvent, ShortenedTelemetryPath,
    TrafficSamplingCategory,
};
use crate::inspect::activity::{
    ActivityReportClientInfo, IdentityTrafficEntry, PathTrafficEntry, SessionTrafficEntry, TrafficRankings,
    TrafficRates,
};
use crate::wire::path;

/// The four measures of traffic, in this order: requests, writes, bytes and watch events.
type HeavyHitterTrafficCounts = [u64; MEASURES];
const MEASURES: usize = 4;
/// The number of entries per measure that a sketch keeps, and that a report shows.
const KEPT_ENTRIES: usize = 32;
const REPORTED_ENTRIES: usize = 8;
/// The number of seconds in the short window.
pub(crate) const SHORT_WINDOW_SECONDS: usize = 5;
/// The long window consists of `LONG_WINDOW_SLICES` slices of `SLICE_SECONDS` seconds. The last one is incomplete.
const SLICE_SECONDS: usize = 15;
const LONG_WINDOW_SLICES: usize = 20;

/// The sketches of the last five seconds and of the last five minutes.
#[derive(Debug, Default)]
pub(crate) struct HeavyHitterSketchWindows {
    seconds: VecDeque<HeavyHitterSketch>,
    /// The newest, incomplete slice of the five-minute window. It is pruned only when complete, so that a client that
    /// starts late in it is not displaced.
    open: HeavyHitterSketch,
    open_seconds: usize,
    slices: VecDeque<HeavyHitterSketch>,
    /// The pruned sum of the completed `slices`.
    closed: HeavyHitterSketch,
}

impl HeavyHitterSketchWindows {
    /// Adds the samples of the last second, which lasted `elapsed_ms` milliseconds.
    pub(crate) fn push(&mut self, samples: &ActivitySampleBuffer, elapsed_ms: u64) {
        if self.open_seconds == SLICE_SECONDS {
            self.open_seconds = 0;
            let slice = std::mem::take(&mut self.open).pruned(KEPT_ENTRIES);
            push_bounded(&mut self.slices, slice, LONG_WINDOW_SLICES - 1);
            self.closed = HeavyHitterSketch::sum(&self.slices).pruned(KEPT_ENTRIES);
        }
        let second = HeavyHitterSketch::of_samples(samples, elapsed_ms).pruned(KEPT_ENTRIES);
        self.open.merge(&second);
        self.open_seconds += 1;
        push_bounded(&mut self.seconds, second, SHORT_WINDOW_SECONDS);
    }

    /// Returns the heavy hitters of the last five seconds and of the last five minutes. `find_writer` supplies the
    /// client details of a path's main writer if that session is not among the sketch's clients.
    pub(crate) fn report(&self, mut find_writer: impl FnMut(i64) -> ActivityReportClientInfo) -> [TrafficRankings; 2] {
        [HeavyHitterSketch::sum(&self.seconds), HeavyHitterSketch::sum([&self.closed, &self.open])]
            .map(|sketch| sketch.report(&mut find_writer))
    }
}

/// Appends `item`, and removes the oldest item if there are more than `limit`.
pub(crate) fn push_bounded<T>(items: &mut VecDeque<T>, item: T, limit: usize) {
    if items.len() == limit {
        items.pop_front();
    }
    items.push_back(item);
}

/// A summary of the traffic in one time interval: the totals, and the counts per client session, identity and path.
///
/// Pruning keeps only the entries with the most traffic (the heavy hitters), which bounds the memory. The sketches of
/// consecutive intervals can be merged into one for a longer interval.
#[derive(Debug, Default)]
struct HeavyHitterSketch {
    duration_ms: u64,
    total: HeavyHitterTrafficCounts,
    clients: BTreeMap<i64, HeavyHitterEntry>,
    identities: BTreeMap<String, HeavyHitterEntry>,
    paths: BTreeMap<Arc<str>, HeavyHitterEntry>,
}

/// The traffic of one client, identity or path. `ops`, `paths` and `writers` list candidates with their weights.
/// Pruning reduces each list to one element: the main operation, path or writer.
#[derive(Debug, Default)]
struct HeavyHitterEntry {
    measures: HeavyHitterTrafficCounts,
    ops: Vec<(OpCodeMetricGroup, u64)>,
    /// For a client or an identity, the paths of its messages.
    paths: Vec<(Arc<str>, u64)>,
    /// For a path, the sessions that wrote it.
    writers: Vec<(i64, u64)>,
    /// For a client, the number of its writes that are multis.
    multis: u64,
    /// For a client, its latest details.
    client: Option<Arc<ActivityReportClientInfo>>,
    /// For a path, whether descendants were added to it.
    is_subtree: bool,
    /// For a path, the part of `measures` that is not from its descendants.
    own_measures: HeavyHitterTrafficCounts,
}

impl HeavyHitterSketch {
    fn of_samples(samples: &ActivitySampleBuffer, duration_ms: u64) -> Self {
        let mut sketch = HeavyHitterSketch { duration_ms, ..HeavyHitterSketch::default() };
        // The newest sample comes first, because it has the client's latest login.
        for sample in samples.messages.iter().rev() {
            sketch.add_message(sample);
        }
        for trigger in &samples.triggers {
            sketch.path_entry(&trigger.path).1.writers.push((trigger.session, trigger.weight));
        }
        for entry in sketch.clients.values() {
            let identity = entry.client.as_ref().and_then(|client| client.identity.clone()).unwrap_or_default();
            sketch.identities.entry(identity).or_default().merge(entry);
        }
        sketch
    }

    fn add_message(&mut self, sample: &SampledRequestOrWatchEvent) {
        let SampledRequestOrWatchEvent { ref client, op, ref path, bytes, weight } = *sample;
        let (is_write, is_event) =
            (op.class() == Some(TrafficSamplingCategory::Write), op == OpCodeMetricGroup::WatchEvent);
        let measures =
            [u64::from(!is_event), u64::from(is_write), bytes, u64::from(is_event)].map(|each| each * weight);
        add(&mut self.total, measures);
        let path = path.as_ref().map(|tracked| {
            let (path, entry) = self.path_entry(tracked);
            add(&mut entry.measures, measures);
            if !tracked.is_shortened {
                add(&mut entry.own_measures, measures);
            }
            entry.ops.push((op, weight));
            entry.writers.extend(is_write.then_some((client.session, weight)));
            (path, weight)
        });
        let entry = self.clients.entry(client.session).or_default();
        add(&mut entry.measures, measures);
        entry.ops.push((op, weight));
        entry.paths.extend(path);
        entry.multis += u64::from(op == OpCodeMetricGroup::Multi) * weight;
        entry.client.get_or_insert_with(|| Arc::new(client.details()));
    }

    fn path_entry(&mut self, tracked: &ShortenedTelemetryPath) -> (Arc<str>, &mut HeavyHitterEntry) {
        let path: Arc<str> = Arc::from(&*tracked.path);
        let entry = self.paths.entry(Arc::clone(&path)).or_default();
        entry.is_subtree |= tracked.is_shortened;
        (path, entry)
    }

    /// Returns the sum of consecutive sketches, given from the oldest.
    fn sum<'a>(sketches: impl IntoIterator<Item = &'a HeavyHitterSketch>) -> Self {
        let mut sum = HeavyHitterSketch::default();
        for sketch in sketches {
            sum.merge(sketch);
        }
        sum
    }

    fn merge(&mut self, later: &HeavyHitterSketch) {
        self.duration_ms += later.duration_ms;
        add(&mut self.total, later.total);
        merge_entries(&mut self.clients, &later.clients);
        merge_entries(&mut self.identities, &later.identities);
        merge_entries(&mut self.paths, &later.paths);
    }

    /// Keeps at most `limit` clients and identities per measure, and merges light paths into their parents until at
    /// most `MEASURES * limit + 1` paths remain.
    fn pruned(mut self, limit: usize) -> Self {
        keep_heaviest(&mut self.clients, limit);
        keep_heaviest(&mut self.identities, limit);
        // At most `parts` paths can each have `1 / parts` of a measure, so the table fits once `parts == limit`.
        let mut parts = 16 * limit;
        while self.paths.len() > MEASURES * limit + 1 && parts >= limit {
            self.roll_up_paths(parts as u64);
            parts /= 2;
        }
        let entries = self.clients.values_mut().chain(self.identities.values_mut()).chain(self.paths.values_mut());
        entries.for_each(HeavyHitterEntry::pick_winners);
        self
    }

    /// Merges a path into its parent if it has less than `1 / parts` of the total in every measure.
    fn roll_up_paths(&mut self, parts: u64) {
        let mut rest = std::mem::take(&mut self.paths);
        // A path sorts after its ancestors, so it has received all its descendants when it is removed.
        while let Some((path, entry)) = rest.pop_last() {
            let is_heavy = |(own, all): (&u64, &u64)| *own > 0 && own.saturating_mul(parts) >= *all;
            if &*path == "/" || entry.measures.iter().zip(&self.total).any(is_heavy) {
                self.paths.insert(path, entry);
            } else {
                let parent = rest.entry(path::parent(&path).into()).or_default();
                parent.merge(&HeavyHitterEntry { is_subtree: true, own_measures: [0; MEASURES], ..entry });
            }
        }
    }

    fn report(self, find_writer: &mut impl FnMut(i64) -> ActivityReportClientInfo) -> TrafficRankings {
        let known: BTreeMap<i64, Arc<ActivityReportClientInfo>> =
            self.clients.iter().filter_map(|(session, entry)| Some((*session, entry.client.clone()?))).collect();
        let HeavyHitterSketch { duration_ms, total, clients, identities, paths } = self.pruned(REPORTED_ENTRIES);
        let rates = |measures: HeavyHitterTrafficCounts| {
            let [requests_per_s, writes_per_s, bytes_per_s, watch_events_per_s] =
                measures.map(|count| per_second(count, duration_ms));
            TrafficRates { requests_per_s, writes_per_s, bytes_per_s, watch_events_per_s }
        };
        let clients = ranked(clients).map(|(_, entry)| SessionTrafficEntry {
            client: entry.client.as_deref().cloned().unwrap_or_default(),
            rates: rates(entry.measures),
            multis_per_s: per_second(entry.multis, duration_ms),
            op: entry.op(),
            path: entry.path(),
        });
        let identities = ranked(identities).map(|(identity, entry)| IdentityTrafficEntry {
            identity: Some(identity),
            rates: rates(entry.measures),
            op: entry.op(),
            path: entry.path(),
        });
        let mut describe = |session: i64| known.get(&session).map_or_else(|| find_writer(session), |it| (**it).clone());
        let paths = ranked(paths).map(|(path, entry)| PathTrafficEntry {
            path: path.to_string(),
            is_subtree: entry.is_subtree,
            rates: rates(entry.measures),
            own_rates: rates(entry.own_measures),
            op: entry.op(),
            writer: entry.writers.first().map(|(session, _)| describe(*session)),
        });
        TrafficRankings {
            window_ms: duration_ms,
            total: rates(total),
            clients: clients.collect(),
            identities: identities.collect(),
            paths: paths.collect(),
        }
    }
}

impl HeavyHitterEntry {
    fn merge(&mut self, later: &HeavyHitterEntry) {
        add(&mut self.measures, later.measures);
        add(&mut self.own_measures, later.own_measures);
        self.ops.extend_from_slice(&later.ops);
        self.paths.extend_from_slice(&later.paths);
        self.writers.extend_from_slice(&later.writers);
        self.multis += later.multis;
        self.client = later.client.clone().or(self.client.take());
        self.is_subtree |= later.is_subtree;
    }

    fn pick_winners(&mut self) {
        self.ops = heaviest(&mut self.ops).into_iter().collect();
        self.writers = heaviest(&mut self.writers).into_iter().collect();
        self.paths = majority_prefix(&mut self.paths).into_iter().collect();
    }

    fn op(&self) -> String {
        self.ops.first().map_or("", |(op, _)| op.name()).to_owned()
    }

    fn path(&self) -> Option<String> {
        self.paths.first().map(|(path, _)| path.to_string())
    }
}

/// Returns `count` per second, rounded to two decimal places.
pub(crate) fn per_second(count: u64, duration_ms: u64) -> f64 {
    (count as f64 * 100_000.0 / duration_ms.max(1) as f64).round() / 100.0
}

fn add(sum: &mut HeavyHitterTrafficCounts, more: HeavyHitterTrafficCounts) {
    for (sum, more) in sum.iter_mut().zip(more) {
        *sum += more;
    }
}

fn merge_entries<K: Ord + Clone>(entries: &mut BTreeMap<K, HeavyHitterEntry>, later: &BTreeMap<K, HeavyHitterEntry>) {
    for (key, entry) in later {
        entries.entry(key.clone()).or_default().merge(entry);
    }
}

/// Keeps the `limit` heaviest entries of each measure.
fn keep_heaviest<K: Ord + Clone>(entries: &mut BTreeMap<K, HeavyHitterEntry>, limit: usize) {
    if entries.len() <= limit {
        return;
    }
    let mut kept = BTreeSet::new();
    for measure in 0..MEASURES {
        let mut ranking: Vec<_> = entries.iter().map(|(key, entry)| (entry.measures[measure], key)).collect();
        ranking.select_nth_unstable_by_key(limit, |(count, _)| Reverse(*count));
        kept.extend(ranking.into_iter().take(limit).filter(|(count, _)| *count > 0).map(|(_, key)| key.clone()));
    }
    entries.retain(|key, _| kept.contains(key));
}

/// Returns the entries that have traffic, by descending requests plus watch events.
fn ranked<K>(entries: BTreeMap<K, HeavyHitterEntry>) -> impl Iterator<Item = (K, HeavyHitterEntry)> {
    let mut entries: Vec<_> = entries.into_iter().filter(|(_, entry)| entry.measures != [0; MEASURES]).collect();
    entries.sort_by_key(|(_, HeavyHitterEntry { measures: [requests, _, _, events], .. })| Reverse(requests + events));
    entries.into_iter()
}

/// Returns the candidate with the largest total weight, and that weight.
fn heaviest<T: Ord + Copy>(candidates: &mut [(T, u64)]) -> Option<(T, u64)> {
    candidates.sort_unstable();
    let totals =
        candidates.chunk_by(|a, b| a.0 == b.0).map(|same| (same[0].0, same.iter().map(|it| it.1).sum::<u64>()));
    totals.max_by_key(|(_, weight)| *weight)
}

/// Returns the longest path whose subtree has more than half of the weight, and the weight of all `paths`.
fn majority_prefix(paths: &mut [(Arc<str>, u64)]) -> Option<(Arc<str>, u64)> {
    // In this order every subtree is contiguous, so a subtree with a majority contains the weighted median.
    paths.sort_unstable_by(|(a, _), (b, _)| a.split('/').cmp(b.split('/')));
    let (total, mut seen) = (paths.iter().map(|(_, weight)| weight).sum::<u64>(), 0);
    let (median, _) = paths.iter().find(|(_, weight)| {
        seen += weight;
        2 * seen > total
    })?;
    let has_majority = |top: &&str| {
        let is_below =
            |path: &str| path.strip_prefix(*top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        2 * paths.iter().filter(|(path, _)| is_below(path)).map(|(_, weight)| weight).sum::<u64>() > total
    };
    Some((path::ancestors(median).find(has_majority).unwrap_or("/").into(), total))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::inspect::activity::MemberReport;
    use crate::inspect::diagnosis::{DiagnosticFindingKind, MemberDiagnosisInput, MemberQueryOutcome, diagnose};
    use crate::server::telemetry::metrics::{
        ConnectionActivityCounts, ReplyOrWatchEventMetricsInput, RequestActivityMetrics, SampledClientIdentity,
    };
    use crate::wire::jute::Encode;
    use crate::wire::proto::PathOnlyMessage;
    use crate::wire::{Id, Zxid};

    #[derive(Default)]
    struct HeavyHittersFixture {
        tracker: RequestActivityMetrics,
        batch: ConnectionActivityCounts,
        windows: HeavyHitterSketchWindows,
    }

    impl HeavyHittersFixture {
        fn new() -> Self {
            HeavyHittersFixture { tracker: RequestActivityMetrics::new(true, 0), ..Self::default() }
        }

        fn send(&mut self, session: i64, op: OpCodeMetricGroup, path: String, bytes: usize) {
            let record = PathOnlyMessage { path }.to_bytes();
            let message = ReplyOrWatchEventMetricsInput {
                op,
                record: &record,
                bytes,
                zxid: Zxid::ZERO,
                received_ms: 0,
                replied_ms: 0,
            };
            self.batch.record(&self.tracker, &message, || SampledClientIdentity {
                session,
                remote: SocketAddr::from(([10, 0, 0, 1], 1)),
                ids: [Id::new("sasl", format!("user{session}"))].into(),
            });
        }

        fn end_second(&mut self) {
            self.windows.push(&self.tracker.take_samples(), 1000);
        }

        fn report(&self) -> [TrafficRankings; 2] {
            self.windows.report(|session| ActivityReportClientInfo {
                session: Some(session.to_string()),
                ..ActivityReportClientInfo::default()
            })
        }

        /// Estimates the heap memory of the windows, in bytes.
        fn memory(&self) -> usize {
            let entry = |entry: &HeavyHitterEntry| {
                let candidates = entry.ops.capacity() + entry.writers.capacity() + entry.paths.capacity();
                size_of::<HeavyHitterEntry>()
                    + 24 * candidates
                    + entry.paths.iter().map(|(path, _)| path.len()).sum::<usize>()
            };
            let sketch = |sketch: &HeavyHitterSketch| {
                let entries = sketch.clients.values().chain(sketch.identities.values()).chain(sketch.paths.values());
                entries.map(entry).sum::<usize>() + sketch.paths.keys().map(|path| path.len()).sum::<usize>()
            };
            let HeavyHitterSketchWindows { seconds, open, slices, closed, .. } = &self.windows;
            seconds.iter().chain(slices).chain([open, closed]).map(sketch).sum()
        }
    }

    /// Returns the paths that have more than a tenth of the requests.
    fn hot_paths(hitters: &TrafficRankings) -> Vec<(&str, bool)> {
        let hot = hitters.paths.iter().filter(|entry| entry.rates.requests_per_s > hitters.total.requests_per_s / 10.0);
        hot.map(|entry| (entry.path.as_str(), entry.is_subtree)).collect()
    }

    #[test]
    fn memory_stays_flat_with_a_million_distinct_paths_and_clients() {
        let (mut fixture, mut distinct) = (HeavyHittersFixture::new(), 0);
        let mut run = |fixture: &mut HeavyHittersFixture, seconds: usize, per_second: usize| {
            for _ in 0..seconds {
                for request in 0..per_second {
                    distinct += 1;
                    fixture.send(distinct + 1, OpCodeMetricGroup::GetData, format!("/many/{distinct}/leaf"), 100);
                    if request % 3 == 0 {
                        fixture.send(1, OpCodeMetricGroup::Exists, "/one/hot".to_owned(), 100);
                    }
                }
                fixture.end_second();
            }
            fixture.memory()
        };
        // Both runs end at the same point of a slice, and the first fills the long window.
        let filled = run(&mut fixture, 21 * SLICE_SECONDS, 150);
        let later = run(&mut fixture, 2 * SLICE_SECONDS, 35_000);
        assert!(distinct > 1_000_000);
        assert!(later < filled + filled / 4 && later < 2 << 20, "{filled} bytes, then {later}");
        for hitters in fixture.report() {
            assert_eq!(hot_paths(&hitters), [("/many", true), ("/one/hot", false)]);
            let SessionTrafficEntry { client, op, path, .. } = &hitters.clients[0];
            assert_eq!(client.session.as_deref(), Some("0x1"));
            assert_eq!((op.as_str(), path.as_deref()), ("exists", Some("/one/hot")));
            assert_eq!(hitters.identities[0].identity.as_deref(), Some("sasl:user1"));
        }
    }

    #[test]
    fn each_measure_keeps_its_own_heaviest_entries_and_paths_add_up() {
        let mut fixture = HeavyHittersFixture::new();
        for session in 10..210 {
            fixture.send(session, OpCodeMetricGroup::GetData, format!("/a/{session}"), 100);
            fixture.send(session, OpCodeMetricGroup::GetData, format!("/a/{session}"), 100);
        }
        fixture.send(1, OpCodeMetricGroup::GetData, "/a/large".to_owned(), 500_000);
        fixture.send(2, OpCodeMetricGroup::SetData, "/a/written".to_owned(), 100);
        fixture.end_second();
        let [short, _] = fixture.report();
        let paths: Vec<_> =
            short.paths.iter().map(|entry| (entry.path.as_str(), entry.rates.requests_per_s as u64)).collect();
        assert_eq!(paths, [("/a", 400), ("/a/large", 1), ("/a/written", 1)]);
        assert_eq!(short.paths[2].writer.as_ref().and_then(|writer| writer.identity.as_deref()), Some("sasl:user2"));
        let sessions: Vec<_> = short.clients.iter().filter_map(|entry| entry.client.session.as_deref()).collect();
        assert!(sessions.contains(&"0x1") && sessions.contains(&"0x2"), "{sessions:?}");
        assert!(sessions.len() <= 4 * REPORTED_ENTRIES, "{sessions:?}");
    }

    #[test]
    fn writer_that_causes_the_watch_events_outweighs_a_more_frequent_one() {
        let mut fixture = HeavyHittersFixture::new();
        (0..20).for_each(|_| fixture.send(1, OpCodeMetricGroup::SetAcl, "/config".to_owned(), 100));
        fixture.tracker.record_trigger(99, "/config", 300);
        fixture.end_second();
        let [short, _] = fixture.report();
        assert_eq!(short.paths[0].writer.as_ref().and_then(|writer| writer.session.as_deref()), Some("99"));
    }

    #[test]
    fn multis_are_counted_for_a_client_that_mostly_reads() {
        let mut fixture = HeavyHittersFixture::new();
        for _ in 0..2 {
            for (op, count) in
                [(OpCodeMetricGroup::GetData, 9), (OpCodeMetricGroup::SetData, 2), (OpCodeMetricGroup::Multi, 3)]
            {
                (0..count).for_each(|_| fixture.send(1, op, "/state".to_owned(), 100));
            }
            fixture.end_second();
        }
        for hitters in fixture.report() {
            let SessionTrafficEntry { op, multis_per_s, .. } = &hitters.clients[0];
            assert_eq!((op.as_str(), *multis_per_s), ("getData", 3.0));
        }
    }

    #[test]
    fn traffic_leaves_the_short_window_and_then_the_long_one() {
        let mut fixture = HeavyHittersFixture::new();
        fixture.send(1, OpCodeMetricGroup::GetData, "/once".to_owned(), 100);
        let mut listed_after = |seconds: usize| {
            (0..seconds).for_each(|_| fixture.end_second());
            fixture.report().map(|hitters| (hitters.window_ms / 1000, hitters.paths.len()))
        };
        assert_eq!(listed_after(5), [(5, 1), (5, 1)]);
        assert_eq!(listed_after(1), [(5, 0), (6, 1)]);
        assert_eq!(listed_after(294), [(5, 0), (300, 1)]);
        assert_eq!(listed_after(1), [(5, 0), (286, 0)]);
    }

    #[test]
    fn main_path_is_the_longest_prefix_with_a_majority() {
        let main = |paths: &[(&str, u64)]| {
            let mut paths: Vec<(Arc<str>, u64)> =
                paths.iter().map(|(path, weight)| ((*path).into(), *weight)).collect();
            majority_prefix(&mut paths).map_or_default(|(path, _)| path.to_string())
        };
        assert_eq!(main(&[("/b", 1), ("/a/x", 9), ("/c", 1)]), "/a/x");
        assert_eq!(main(&[("/a", 2), ("/a-b", 3), ("/a/x", 2)]), "/a");
        assert_eq!(main(&[("/a", 1), ("/b", 1)]), "/");
        assert_eq!(main(&[]), "");
    }

    fn diagnose_traffic(members: &[&HeavyHittersFixture]) -> Vec<DiagnosticFindingKind> {
        let report = |(id, fixture): (i64, &&HeavyHittersFixture)| {
            let ([short, _], role) = (fixture.report(), if id == 1 { "leader" } else { "follower" });
            MemberReport { id: Some(id), role: role.to_owned(), short, ..MemberReport::default() }
        };
        let reports: Vec<MemberReport> = (1..).zip(members).map(report).collect();
        let inputs = reports.iter().map(|report| MemberDiagnosisInput {
            id: report.id,
            state: MemberQueryOutcome::Reported(report),
            reports_damage: false,
        });
        diagnose(&inputs.collect::<Vec<_>>(), true).iter().map(|finding| finding.kind).collect()
    }

    /// Regression test: once a child's traffic was added to a polled znode, none of the requests counted as its own.
    #[test]
    fn polling_is_found_although_a_child_has_a_little_traffic() {
        let mut fixture = HeavyHittersFixture::new();
        (0..500).for_each(|_| fixture.send(1, OpCodeMetricGroup::GetChildren, "/service".to_owned(), 100));
        for number in 0..40 {
            fixture.send(2, OpCodeMetricGroup::GetData, format!("/service/{number}"), 100);
        }
        fixture.end_second();
        assert_eq!(hot_paths(&fixture.report()[0]), [("/service", true)]);
        assert_eq!(diagnose_traffic(&[&fixture]), [DiagnosticFindingKind::PollingClient]);
    }
}
