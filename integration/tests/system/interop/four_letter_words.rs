//! Compares every four-letter word with ZooKeeper's output after running the same requests on both servers. Counters
//! must be equal; times, ports and session ids must have the same format. `OMITTED_METRICS` and `JAVA_ENVIRONMENT` list
//! the intentional omissions, which the book also documents.

use std::collections::{BTreeMap, BTreeSet};

use menagerie_core::wire::OpCode;
use menagerie_core::wire::proto::{CreateRequest, WatchableReadRequest};
use menagerie_integration::harness::process;
use menagerie_integration::harness::raw::{EmptyRequestBody, RawConnection, create_request, set_data_request};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::{TestResult, workspace};
use regex_lite::Regex;

/// ZooKeeper's `mntr` metrics that Menagerie omits, grouped by reason.
#[rustfmt::skip]
const OMITTED_METRICS: &[(&str, &[&str])] = &[
    (
        "stages and caches of the Java implementation",
        &[
            "jvm_pause_time_ms", "netty_queued_buffer_capacity", "proposal_process_time", "outstanding_changes_queued",
            "outstanding_changes_removed", "dead_watchers_queued", "dead_watchers_cleared", "add_dead_watcher_stall_time",
            "dead_watchers_cleaner_latency", "response_packet_cache_hits", "response_packet_cache_misses",
            "response_packet_get_children_cache_hits", "response_packet_get_children_cache_misses",
            "requests_not_forwarded_to_commit_processor", "skip_learner_request_to_next_processor_count",
            "cnxn_closed_without_zk_server_running", "socket_closing_time",
            "request_commit_queued", "session_queues_drained", "write_commit_proc_req_queued",
            "read_commit_proc_req_queued", "commit_commit_proc_req_queued", "reads_issued_from_session_queue",
            "reads_after_write_in_session_queue", "requests_in_session_queue", "pending_session_queue_size",
            "write_commit_proc_issued", "read_commit_proc_issued",
            "time_waiting_empty_pool_in_commit_processor_read_ms", "commit_process_time",
            "write_batch_time_in_commit_processor", "concurrent_request_processing_in_commit_processor",
            "read_commitproc_time_ms", "write_commitproc_time_ms", "local_write_committed_time_ms",
            "server_write_committed_time_ms", "read_final_proc_time_ms", "write_final_proc_time_ms",
        ],
    ),
    (
        "ensemble metrics that Menagerie does not collect",
        &[
            "connection_revalidate_count",
            "revalidate_count", "quit_leading_due_to_disloyal_voter",
            "inflight_snap_count", "inflight_diff_count", "learner_request_processor_queue_size",
            "om_commit_process_time_ms", "om_proposal_process_time_ms",
            "commit_propagation_latency", "proposal_ack_creation_latency",
        ],
    ),
    (
        "connections without TLS or without certificates are not counted separately",
        &["non_mtls_remote_conn_count", "non_mtls_local_conn_count", "insecure_admin_count"],
    ),
    (
        "not measured separately",
        &[
            "startup_txns_load_time", "startup_snap_load_time", "close_session_prep_time",
        ],
    ),
];

/// Metrics whose values depend only on the scripted requests, and so must be equal on both servers.
#[rustfmt::skip]
const DETERMINISTIC_METRICS: &[&str] = &[
    "server_state", "ephemerals_count", "num_alive_connections", "outstanding_requests", "znode_count", "global_sessions",
    "last_client_response_size", "min_client_response_size", "max_client_response_size", "packets_received",
    "packets_sent", "connection_drop_probability", "watch_count", "auth_failed_count", "approximate_data_size",
    "watch_bytes", "throttled_ops", "stale_requests", "stale_requests_dropped",
    "large_requests_rejected", "connection_rejected", "sessionless_connections_expired", "connection_drop_count",
    "digest_mismatches_count", "bytes_received_count", "request_throttle_wait_count", "stale_replies",
    "connection_request_count", "response_bytes", "stale_sessions_expired", "cnt_connection_token_deficit",
    "sum_connection_token_deficit", "cnt_node_created_watch_count", "sum_node_created_watch_count",
    "cnt_node_deleted_watch_count", "sum_node_deleted_watch_count", "cnt_node_changed_watch_count",
    "sum_node_changed_watch_count", "max_node_changed_watch_count", "cnt_node_children_watch_count",
    "sum_node_children_watch_count", "cnt_readlatency", "cnt_updatelatency",
];

/// Keys of `envi` that describe the JVM, and that Menagerie therefore omits.
#[rustfmt::skip]
const JAVA_ENVIRONMENT: &[&str] = &[
    "java.version", "java.vendor", "java.home", "java.class.path", "java.library.path", "java.io.tmpdir",
    "java.compiler", "os.memory.free", "os.memory.max", "os.memory.total",
];

/// Timing fields of `cons`. Their values differ between servers, so only the format is compared.
const TIMING_FIELDS: &[&str] = &["est", "lresp", "llat", "minlat", "avglat", "maxlat"];

const SESSION_MS: i32 = 600_000;

#[test]
fn every_word_matches_zookeeper() -> TestResult {
    let Some(zookeeper_software) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let zookeeper = FourLetterFixture::start(zookeeper_software)?;
    let menagerie = FourLetterFixture::start(ServerSoftware::menagerie()?)?;
    for server in [&zookeeper, &menagerie] {
        server.settle()?;
    }
    for word in ["isro", "ruok", "wchs", "srvr", "stat", "cons", "wchp", "wchc", "dump", "conf", "dirs", "hash"] {
        assert_eq!(menagerie.normalized(word)?, zookeeper.normalized(word)?, "{word}");
    }
    compare_envi(&zookeeper.server.four_letter_word("envi")?, &menagerie.server.four_letter_word("envi")?);
    compare_mntr(&zookeeper.server.four_letter_word("mntr")?, &menagerie.server.four_letter_word("mntr")?);
    for server in [&zookeeper, &menagerie] {
        server.check_open_file_limit()?;
    }
    for word in ["gtmk", "stmk\0\0\0\0\0\0\0M", "gtmk", "crst", "srst", "xxxx"] {
        assert_eq!(menagerie.server.four_letter_word(word)?, zookeeper.server.four_letter_word(word)?, "{word}");
    }
    for word in ["cons", "srvr"] {
        assert_eq!(menagerie.normalized(word)?, zookeeper.normalized(word)?, "{word} after srst and crst");
    }
    Ok(())
}

#[test]
fn word_outside_the_whitelist_is_refused_like_zookeeper() -> TestResult {
    let Some(zookeeper_software) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let settings = [("4lw.commands.whitelist", "ruok, cons")];
    let zookeeper = ServerProcess::start_with(zookeeper_software, &settings)?;
    let menagerie = ServerProcess::menagerie(&settings)?;
    for word in ["ruok", "dump", "mntr", "stmk\0\0\0\0\0\0\0M", "isro", "crst", "xxxx"] {
        assert_eq!(menagerie.four_letter_word(word)?, zookeeper.four_letter_word(word)?, "{word}");
    }
    Ok(())
}

#[test]
fn book_lists_the_omitted_metrics() -> TestResult {
    let page = workspace::read("book/src/reference/four-letter-words.md")?;
    let names = OMITTED_METRICS.iter().flat_map(|(_, names)| names.iter()).chain(JAVA_ENVIRONMENT);
    let missing: Vec<_> = names.filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "the page does not mention {missing:?}");
    Ok(())
}

/// A server with two open sessions, after a fixed series of requests that affects the output of the four-letter words.
struct FourLetterFixture {
    server: ServerProcess,
    sessions: [(i64, RawConnection); 2],
}

impl FourLetterFixture {
    fn start(software: ServerSoftware) -> TestResult<Self> {
        // The sessions must outlive the other server's startup, even on a slow machine.
        let server = ServerProcess::start_with(software, &[("maxSessionTimeout", &SESSION_MS.to_string())])?;
        // Reset the statistics, which include the harness's readiness polls.
        server.four_letter_word("srst")?;
        let [mut first, mut second] = [RawConnection::open(server.port())?, RawConnection::open(server.port())?];
        let ids = [first.open_session(SESSION_MS)?.session_id, second.open_session(SESSION_MS)?.session_id];
        let path = |path: &str, watch| WatchableReadRequest { path: path.to_owned(), watch };
        first.request(1, OpCode::Create, &create("/app", 0))?;
        first.request(2, OpCode::Create2, &create("/app/mine", 1))?;
        second.request(1, OpCode::GetData, &path("/app", true))?;
        second.request(2, OpCode::Exists, &path("/missing", true))?;
        let (refused, _) = first.request(3, OpCode::Create, &create("/no/parent", 0))?;
        assert_eq!(refused.err, -101);
        first.request(4, OpCode::SetData, &set_data_request("/app", "longer data"))?;
        second.receive()?;
        first.request(5, OpCode::GetAcl, &path("/app", false))?;
        first.request(-2, OpCode::Ping, &EmptyRequestBody)?;
        for missing in ["/app", "/missing"] {
            second.request(3, OpCode::Exists, &path(missing, true))?;
        }
        first.request(6, OpCode::GetChildren2, &path("/app", true))?;
        // Advance the zxid far enough for `hash` to have an entry.
        for xid in 7..130 {
            first.request(xid, OpCode::Create, &create("/app", 0))?;
        }
        let [first_id, second_id] = ids;
        Ok(Self { server, sessions: [(first_id, first), (second_id, second)] })
    }

    /// Gives ZooKeeper time to update its counters of sent packets, which lag slightly. The number of queries is fixed
    /// so that both servers receive equally many.
    fn settle(&self) -> TestResult {
        for _ in 0..5 {
            self.server.four_letter_word("ruok")?;
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        Ok(())
    }

    /// Checks that `mntr` reports the process's open-file limit.
    fn check_open_file_limit(&self) -> TestResult {
        let limit = process::max_open_files(self.server.running_pid()?)?;
        assert_eq!(self.server.counter("max_file_descriptor_count")?, limit, "{}", self.server.software().name());
        Ok(())
    }

    /// Returns the output of a four-letter word with times, ports, directories, session ids and hash-table order
    /// normalised.
    fn normalized(&self, word: &str) -> TestResult<Vec<String>> {
        let mut text = self.server.four_letter_word(word)?;
        assert!(text.is_empty() || text.ends_with('\n') || ["isro", "ruok"].contains(&word), "{word}: {text:?}");
        for (number, (id, _)) in self.sessions.iter().enumerate() {
            text = text.replace(&format!("0x{id:x}"), &format!("<session {number}>"));
        }
        let home = self.server.data_dir().display().to_string();
        text = text.replace(&home, "<data>");
        // Match whole numbers only, because a timestamp or a digest can contain the digits of the port.
        let port = Regex::new(&format!(r"\b{}\b", self.server.port()))?;
        let text = port.replace_all(&text, "<port>");
        let mut lines: Vec<String> = text.lines().map(|line| normalize_line(word, line)).collect();
        match word {
            // Drop the expiry-bucket headings, which `normalize_line` has blanked. Bucket boundaries depend on the
            // clock.
            "dump" => lines.retain(|line| !line.is_empty()),
            "wchp" | "wchc" | "stat" | "cons" => {}
            _ => return Ok(lines),
        }
        lines.sort();
        Ok(lines)
    }
}

fn create(path: &str, flags: i32) -> CreateRequest {
    CreateRequest { flags, ..create_request(path, "data") }
}

fn normalize_line(word: &str, line: &str) -> String {
    if let Some((before, _)) = line.split_once("Zookeeper version: ") {
        return format!("{before}Zookeeper version: <version>");
    }
    if let Some(latencies) = line.strip_prefix("Latency min/avg/max: ") {
        let values: Vec<&str> = latencies.split('/').collect();
        let form = values.len() == 3 && values.iter().all(|value| value.parse::<f64>().is_ok());
        return format!("Latency: {}", if form && values[1].contains('.') { "<times>" } else { latencies });
    }
    if let Some((_, date)) = line.split_once(" expire at ") {
        // Expected format: `Tue Nov 24 13:06:23 UTC 2026:`
        let words: Vec<&str> = date.split(' ').collect();
        let form = words.len() == 6 && words[3].len() == 8 && date.ends_with(':');
        return if form { String::new() } else { line.to_owned() };
    }
    if line.contains(" Sets (") {
        return line.split_once('(').map_or(line, |(name, _)| name).to_owned() + "<buckets>";
    }
    let line = without_port(line);
    match word {
        "cons" => {
            line.split(',').map(|field| normalize_field(field, ",)", TIMING_FIELDS)).collect::<Vec<_>>().join(",")
        }
        "conf" => normalize_field(&line, "", &["dataDirSize", "dataLogSize"]),
        "dirs" | "hash" => line.split_once(": ").map_or(line.clone(), |(key, value)| {
            let number = value.parse::<u64>().is_ok();
            format!("{key}: {}", if number { "<number>" } else { value })
        }),
        _ => line,
    }
}

/// Replaces the number in a `name=value` field with a placeholder if `masked` contains the name. Keeps trailing
/// characters from `closing`.
fn normalize_field(field: &str, closing: &str, masked: &[&str]) -> String {
    let Some((name, value)) = field.split_once('=').filter(|(name, _)| masked.contains(name)) else {
        return field.to_owned();
    };
    let number = value.trim_end_matches(|end| closing.contains(end));
    if number.parse::<u64>().is_err() {
        return field.to_owned();
    }
    format!("{name}=<number>{}", value.strip_prefix(number).unwrap_or_default())
}

/// Replaces a client's port with a placeholder.
fn without_port(line: &str) -> String {
    let Some((before, rest)) = line.split_once("/127.0.0.1:") else { return line.to_owned() };
    let after = rest.trim_start_matches(|digit: char| digit.is_ascii_digit());
    format!("{before}/127.0.0.1:<client>{after}")
}

fn compare_envi(zookeeper: &str, menagerie: &str) {
    fn pairs(text: &str) -> Vec<(&str, &str)> {
        text.lines().filter_map(|line| line.split_once('=')).collect()
    }
    // For a user without a name, as in many containers, Java prints `?` and Menagerie omits the key.
    let nameless = |key: &str| zookeeper.contains("user.name=?") && ["user.name", "user.home"].contains(&key);
    let kept = |(key, _): &(&str, &str)| !JAVA_ENVIRONMENT.contains(key) && !nameless(key);
    let kept: Vec<_> = pairs(zookeeper).into_iter().filter(kept).collect();
    let menagerie_pairs = pairs(menagerie);
    let keys = |pairs: &[(&str, &str)]| pairs.iter().map(|(key, _)| (*key).to_owned()).collect::<Vec<_>>();
    assert_eq!(keys(&menagerie_pairs), keys(&kept));
    assert_eq!(menagerie.lines().next(), zookeeper.lines().next());
    for ((key, menagerie), (_, zookeeper)) in menagerie_pairs.into_iter().zip(kept) {
        // Three values may differ: the host name depends on the resolver, and each server has its own directory and
        // version.
        assert!(
            ["zookeeper.version", "host.name", "user.dir"].contains(&key) || menagerie == zookeeper,
            "{key}: {menagerie}, {zookeeper}"
        );
    }
}

fn compare_mntr(zookeeper: &str, menagerie: &str) {
    let omitted: BTreeSet<&str> = OMITTED_METRICS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    let is_omitted = |name: &str| {
        let part = ["avg_", "min_", "max_", "cnt_", "sum_", "p50_", "p95_", "p99_", "p999_"];
        let bare = part.iter().find_map(|part| name.strip_prefix(part)).unwrap_or(name);
        omitted.contains(bare) || bare.ends_with("_per_namespace")
    };
    let (zookeeper, menagerie) = (parse_mntr(zookeeper), parse_mntr(menagerie));
    let expected: Vec<&str> = zookeeper.iter().map(|(name, _)| *name).filter(|name| !is_omitted(name)).collect();
    // Skip the metrics per namespace (a child of the root), whose presence depends on timing. Menagerie lists them up
    // to a second after the first request in that namespace, and only if its znode exists then.
    let is_compared = |name: &&str| !name.starts_with("menagerie_") && !name.ends_with("_per_namespace");
    let given: Vec<&str> = menagerie.iter().map(|(name, _)| *name).filter(is_compared).collect();
    assert_eq!(given, expected, "metric names and their order");
    let (zookeeper, menagerie): (BTreeMap<_, _>, BTreeMap<_, _>) =
        (zookeeper.into_iter().collect(), menagerie.into_iter().collect());
    for name in DETERMINISTIC_METRICS {
        assert_eq!(menagerie.get(name), zookeeper.get(name), "zk_{name}");
    }
    for (name, value) in zookeeper.iter().filter(|(name, _)| menagerie.contains_key(*name) && **name != "version") {
        let form = |value: &str| (value.parse::<f64>().is_ok(), value.contains('.'));
        assert_eq!(form(menagerie.get(name).copied().unwrap_or_default()), form(value), "the format of zk_{name}");
    }
}

fn parse_mntr(answer: &str) -> Vec<(&str, &str)> {
    answer.lines().filter_map(|line| line.strip_prefix("zk_")?.split_once('\t')).collect()
}
