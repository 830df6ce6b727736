//! Tests `/metrics` with a real Prometheus server, and measures the CPU cost of a scrape.

use std::fmt::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use menagerie_core::client::Version;
use menagerie_core::wire::OpCode;
use menagerie_integration::harness::ensemble::client::create_with_retry;
use menagerie_integration::harness::http::{self, AdminHttpClient, HttpResponse};
use menagerie_integration::harness::raw::{RawConnection, watch_request};
use menagerie_integration::harness::{process, requirement};
use menagerie_integration::{TestResult, port, workspace};

/// Runs the `PromQL` queries from the book's tables against an ensemble, so that the book cannot recommend a query that
/// returns nothing.
#[tokio::test(flavor = "multi_thread")]
async fn every_prometheus_query_in_the_book_returns_a_value() -> TestResult {
    if !is_installed(&["prometheus"])? {
        return Ok(());
    }
    let (builder, ports) = http::three_members()?;
    let mut ensemble = builder.start()?;
    let prometheus = PrometheusProcess::start(ports)?;
    prometheus.values("count(menagerie_has_leader == 1) == 3")?;

    let leader = ensemble.wait_for_leader()?;
    ensemble.member_mut(leader).kill9()?;
    prometheus.values("count(up == 0) == 1")?;
    prometheus.values("count(increase(election_time_count[10m]) > 0) >= 2")?;
    ensemble.start_all_and_wait()?;
    let client = ensemble.connect().await?;
    prometheus.values("count(menagerie_has_leader == 1) == 3")?;
    for znode in 0..50 {
        create_with_retry(&client, &format!("/{znode}")).await?;
    }
    for measured in [
        "count(znode_count == 55) == 3",
        "count(quorum_size == 3) == 3",
        "count(leader_uptime) == 1",
        "sum(quorum_ack_latency_count) > 50",
    ] {
        prometheus.values(measured)?;
    }

    create_with_retry(&client, "/zookeeper/quota/0").await?;
    create_with_retry(&client, "/zookeeper/quota/0/zookeeper_limits").await?;
    client.set_data("/zookeeper/quota/0/zookeeper_limits", "count=7,bytes=-1", Version::Any).await?;
    create_with_retry(&client, "/zookeeper/quota/0/zookeeper_stats").await?;
    prometheus.values(r#"quota_count_limit_per_namespace{key="0"} - quota_count_usage_per_namespace == 6"#)?;

    let page = workspace::read("book/src/reference/metrics.md")?;
    let tables = page.split("\n\n").filter(|table| table.starts_with("| query |"));
    let cells = tables.flat_map(str::lines).filter_map(|row| row.split('|').nth(1));
    let queries: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    assert!(queries.len() > 30, "{queries:?}");
    for query in queries {
        println!("{query}: {:?}", prometheus.values(query)?);
    }
    Ok(())
}

#[test]
#[ignore = "benchmark: needs a release build in MENAGERIE_BINARY, an idle machine, and `ulimit -n 20000`"]
fn a_scrape_every_second_uses_under_one_percent_cpu_with_10_000_sessions() -> TestResult {
    const SESSIONS: u32 = 10_000;
    let (builder, ports) = http::three_members()?;
    let mut ensemble =
        builder.set("maxSessionTimeout", "3600000").set("tickTime", "2000").set("forceSync", "no").start()?;
    let id = ensemble.wait_for_leader()?;
    let (leader, http) = (ensemble.member(id), ports[usize::try_from(id)? - 1]);
    let mut sessions = Vec::new();
    for session in 0..SESSIONS {
        let mut connection = RawConnection::with_session(leader.spec().client, 3_600_000)?;
        connection.request(1, OpCode::Exists, &watch_request(&format!("/{session}")))?;
        sessions.push(connection);
    }
    let pid = leader.pid().ok_or("the leader has exited")?;
    let (began, before) = (Instant::now(), process::cpu_time(pid)?);
    for _ in 0..30 {
        let (scraped_at, reply) = (Instant::now(), http.get("/metrics")?);
        for name in ["global_sessions", "num_alive_connections", "watch_count", "open_file_descriptor_count"] {
            assert!(reply.sample(name) >= Some(SESSIONS.into()), "{name}");
        }
        std::thread::sleep(Duration::from_secs(1).saturating_sub(scraped_at.elapsed()));
    }
    let percent = process::cpu_time(pid)?.saturating_sub(before).div_duration_f64(began.elapsed()) * 100.0;
    println!("the leader used {percent:.2} % of a core with {SESSIONS} idle sessions and one scrape per second");
    assert!(percent < 1.0);
    Ok(())
}

/// Returns whether these programs of the Debian package `prometheus` exist. Reports the missing requirement if not.
pub(super) fn is_installed(programs: &[&str]) -> TestResult<bool> {
    let missing = programs.iter().find(|program| Command::new(program).arg("--version").output().is_err());
    if let Some(program) = missing {
        let reason = format!("`{program}` is not installed (Debian package `prometheus`)");
        requirement::skip_or_fail("prometheus", &reason)?;
    }
    Ok(missing.is_none())
}

pub(super) struct PrometheusProcess {
    _process: process::KillOnDrop,
    http: AdminHttpClient,
    _home: tempfile::TempDir,
}

impl PrometheusProcess {
    pub(super) fn start(targets: [AdminHttpClient; 3]) -> TestResult<Self> {
        let (home, http) = (tempfile::tempdir()?, AdminHttpClient(port::free()?));
        let targets = targets.map(|target| format!("127.0.0.1:{}", target.0));
        let config = format!(
            "scrape_configs: [{{job_name: zk, scrape_interval: 1s, static_configs: [{{targets: {targets:?}}}]}}]"
        );
        std::fs::write(home.path().join("config.yml"), config)?;
        let mut command = Command::new("prometheus");
        command.args(["--config.file=config.yml", "--storage.tsdb.path=data", "--log.level=error"]);
        command.arg(format!("--web.listen-address=127.0.0.1:{}", http.0)).current_dir(&home).stdin(Stdio::null());
        Ok(PrometheusProcess { _process: process::KillOnDrop(command.spawn()?), http, _home: home })
    }

    /// Waits until the query returns at least one finite value, and returns the values.
    pub(super) fn values(&self, query: &str) -> TestResult<Vec<f64>> {
        let mut path = "/api/v1/query?query=".to_owned();
        query.bytes().try_for_each(|byte| write!(path, "%{byte:02x}"))?;
        let numbers = |reply: &HttpResponse| -> Vec<f64> {
            let json = reply.json();
            let series = json["data"]["result"].as_array().into_iter().flatten();
            let values = series.filter_map(|one| one["value"][1].as_str()?.parse::<f64>().ok());
            values.filter(|value| value.is_finite()).collect()
        };
        let reply = self.http.wait(&path, |reply| !numbers(reply).is_empty());
        Ok(numbers(&reply.map_err(|error| format!("{query}: {error}"))?))
    }
}
