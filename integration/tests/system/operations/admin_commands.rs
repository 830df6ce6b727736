//! Compares `/commands/…` with replies recorded from ZooKeeper 3.9.5, and checks that the commands leak no private
//! data.

use menagerie_core::wire::CreateMode;
use menagerie_integration::harness::http::{self, SUPER_USER};
use menagerie_integration::{TestResult, workspace};
use serde_json::{Value, json};

/// ZooKeeper's replies, recorded from a leader with one observer. One client had created and watched the ephemeral
/// znode `/e`, and had set `/` 130 times.
const RECORDED: &str = include_str!("admin_commands.jsonl");

/// Fields of ZooKeeper's replies that Menagerie omits, grouped by the suffix of their parent field's name.
#[rustfmt::skip]
const OMITTED_FIELDS: [(&str, &[&str]); 3] = [
    ("server_stats", &["non_mtlsremote_conn_count", "non_mtlslocal_conn_count"]),
    ("_address", &["reachable_address", "all_reachable_addresses", "all_reachable_addresses_or_all", "reachable_or_one"]),
    ("observers", &["remote_socket_address", "established", "queued_packets", "queued_packets_size", "packets_received", "packets_sent", "requests"]),
];

/// Fields whose values depend only on the test's setup, and so must equal ZooKeeper's recorded values.
#[rustfmt::skip]
const DETERMINISTIC_FIELDS: &[&str] = &[
    "command", "error", "tracemask", "read_only", "is_leader", "leader_ip", "node_count", "synced_observers", "server_state", "learner_type",
    "num_connections", "num_paths", "num_total_watches", "digest_version", "voting", "zabstate",
];

#[tokio::test(flavor = "multi_thread")]
async fn every_command_has_the_same_fields_as_zookeeper() -> TestResult {
    let (builder, ports) = http::three_members()?;
    let mut ensemble = builder.observer(3).dynamic().start()?;
    let leader = ensemble.wait_for_leader()?;
    let http = ports[usize::try_from(leader)? - 1];
    let client = ensemble.connect_to(&[leader]).await?;
    client.create("/e", "", CreateMode::Ephemeral).await?;
    let (_, stat, _watch) = client.get_data_and_watch("/e").await?;
    for _ in 0..130 {
        client.set_data("/", "x", -1).await?;
    }
    for line in RECORDED.lines() {
        let (command, expected): (String, Value) = serde_json::from_str(line)?;
        let actual = http.get(&format!("/commands/{command}"))?;
        assert_eq!(actual.status, if command == "snapshot" { 401 } else { 200 }, "{command}");
        assert_eq!(shape("", &actual.json()), shape("", &expected), "{command}");
    }
    assert_eq!(http.get("/commands/ruok")?.text(), "{\n  \"command\" : \"ruok\",\n  \"error\" : null\n}");
    assert_eq!(http.get("/commands/wchp")?.json()["path_to_session_ids"], json!({ "/e": [stat.ephemeral_owner] }));
    assert_eq!(ports[2].get("/commands/leader")?.json()["leader_id"], leader);
    assert_eq!(http.get("/commands/voting_view")?.json()["current_config"].get("3"), None);
    let monitor = http.get("/commands/monitor")?.json();
    assert_eq!((&monitor["server_state"], &monitor["synced_followers"]), (&json!("leader"), &json!(1)));

    let page = workspace::read("book/src/reference/compatibility.md")?;
    for field in OMITTED_FIELDS.iter().flat_map(|(_, fields)| *fields) {
        assert!(page.contains(&format!("`{field}`")), "the book does not say that {field} is omitted");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_super_user_sees_sessions_and_paths_and_passwords_are_hidden() -> TestResult {
    let (server, http) = http::server(&[
        ("4lw.commands.whitelist", "srvr,ruok,isro"),
        ("ssl.keyStore.password", "hush"),
        ("ssl.keyStore.pasword", "hush"),
    ])?;
    let client = server.connect().await?;
    client.create("/mine", "", CreateMode::Ephemeral).await?;
    let (_, stat, _watch) = client.get_data_and_watch("/mine").await?;
    let (index, page) = (http.get("/commands")?.text(), workspace::read("book/src/reference/http.md")?);
    let names: Vec<&str> = index.split('"').filter_map(|link| link.strip_prefix("/commands/")).collect();
    assert_eq!(names.len(), 35);
    for user in [None, Some("super:wrong"), Some(SUPER_USER)] {
        let mut seen = http.get("/metrics")?.text();
        for name in &names {
            assert!(page.contains(&format!("`{name}`")), "the book does not mention {name}");
            seen += &http.send("GET", &format!("/commands/{name}"), user, &[])?.text();
        }
        assert!(!seen.contains("hush") && !seen.contains("super:"), "{seen}");
        for private in ["/mine", &stat.ephemeral_owner.to_string(), "tickTime="] {
            assert_eq!(seen.contains(private), user == Some(SUPER_USER), "{private} for {user:?}");
        }
    }
    Ok(())
}

/// Reduces a JSON value to its field names and types, keeping the values of `DETERMINISTIC_FIELDS`. Numeric keys
/// collapse into one key, and an array is reduced to its first element.
fn shape(name: &str, value: &Value) -> Value {
    let is_omitted =
        |key: &str| OMITTED_FIELDS.iter().any(|(parent, fields)| name.ends_with(parent) && fields.contains(&key));
    match value {
        _ if DETERMINISTIC_FIELDS.contains(&name) => value.clone(),
        Value::Object(fields) => {
            let kept = fields.iter().filter(|(key, _)| !is_omitted(key));
            kept.map(|(key, value)| (key.trim_matches(char::is_numeric), shape(key, value))).collect()
        }
        Value::Array(items) => items.iter().take(1).map(|item| shape(name, item)).collect(),
        Value::Number(number) => json!(if number.is_f64() { "float" } else { "integer" }),
        Value::String(_) => json!("string"),
        Value::Bool(_) | Value::Null => value.clone(),
    }
}

#[test]
fn listing_sessions_without_a_login_requires_a_known_host_header() -> TestResult {
    let (_server, http) = http::server(&[("4lw.commands.whitelist", "*"), ("console.hosts", "zk.example")])?;
    for (host, status) in [("zk.example", "200"), ("other.example", "401")] {
        let reply = http.exchange(&format!("GET /commands/connections HTTP/1.0\r\nHost: {host}\r\n\r\n"))?;
        assert_eq!(reply.split(' ').nth(1), Some(status), "{reply}");
    }
    Ok(())
}
