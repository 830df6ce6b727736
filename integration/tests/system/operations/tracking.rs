//! Tests a member's activity report on real processes: the busiest clients and paths, access rules, learner lag, and
//! the latency breakdown of slow requests.

use std::time::{Duration, Instant};

use menagerie_core::client::{Client, CreateOptions, Version};
use menagerie_core::inspect::activity::{
    LatencyBreakdown, MemberReport, PathTrafficEntry, ReportRedactionPolicy, WATCH_EVENT_OP,
};
use menagerie_core::wire::{Acl, CreateMode, ErrorCode, Id, Perms};
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder, WAIT_TIMEOUT};
use menagerie_integration::harness::http::{self, SUPER_USER};
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::{four_letter, process};

const ANN: &str = "ann:secret";
/// Keeps sessions and the quorum alive while members are paused.
const LONG_TIMEOUTS: &[(&str, &str)] = &[("syncLimit", "600"), ("maxSessionTimeout", "300000")];

#[tokio::test(flavor = "multi_thread")]
async fn report_names_a_poller_and_the_writer_behind_watch_events() -> TestResult {
    let mut ensemble = three()?;
    let leader = ensemble.wait_until_all_serve()?;
    let follower = ensemble.follower()?;
    let (here, there) = (ensemble.connect_string_of(&[follower]), ensemble.connect_string_of(&[leader]));
    let (writer, poller, watcher) =
        (connect(&there, Some(ANN)).await?, connect(&here, None).await?, connect(&here, None).await?);
    writer.create("/config", "", CreateMode::Persistent).await?;
    watcher.sync("/").await?;
    let load = async || -> TestResult {
        let (_, _, watch) = watcher.get_data_and_watch("/config").await?;
        writer.set_data("/config", "new", Version::Any).await?;
        watch.changed().await;
        for _ in 0..20 {
            poller.exists("/flag").await?;
        }
        Ok(())
    };
    let is_ready = |report: &MemberReport| {
        let [config, flag] = ["/config", "/flag"].map(|path| entry(report, path).map_or_default(|it| it.rates));
        config.watch_events_per_s > 0.0 && flag.requests_per_s > 10.0 * config.requests_per_s
    };
    let report = report_when(&watcher, &load, is_ready).await?;
    assert_eq!((report.id, report.leader, report.role.as_str()), (Some(follower), Some(leader), "follower"));
    assert!(report.members.len() == 3 && report.disk.free_bytes.is_some() && report.learners.is_empty(), "{report:?}");
    assert!(report.load.reads_per_s > 0.0, "{report:?}");
    let heaviest = &report.long.clients[0];
    assert_eq!((heaviest.op.as_str(), heaviest.path.as_deref()), ("exists", Some("/flag")));
    assert_eq!(heaviest.client.session, Some(session(&poller)));
    let receivers = report.long.clients.iter().filter(|it| it.rates.watch_events_per_s > 0.0);
    let receivers: Vec<_> =
        receivers.map(|it| (it.client.session.clone(), ["getData", WATCH_EVENT_OP].contains(&&*it.op))).collect();
    assert_eq!(receivers, [(Some(session(&watcher)), true)]);
    let remote = entry(&report, "/config").and_then(|it| it.writer.clone()).ok_or("no writer")?;
    assert_eq!((remote.session, remote.address), (Some(session(&writer)), None));

    let is_ready = |report: &MemberReport| {
        entry(report, "/config").is_some() && report.learners.iter().filter(|it| it.ack_latency.count > 0).count() == 2
    };
    let report = report_when(&writer, &load, is_ready).await?;
    let local = entry(&report, "/config").and_then(|it| it.writer.clone()).ok_or("no writer")?;
    assert_eq!((local.session, local.identity.as_deref()), (Some(session(&writer)), Some("digest:ann")));
    let mntr = ensemble.member(leader).four_letter_word("mntr")?;
    for name in [&format!("cnt_{follower}_ack_latency"), "cnt_config_write_per_namespace", "cnt_propagation_latency"] {
        assert!(four_letter::counter(&mntr, name)? > 0, "{name}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn report_and_metrics_hide_paths_and_clients_from_callers_without_permission() -> TestResult {
    let (server, http) = http::server(&[("4lw.commands.whitelist", "srvr,ruok,isro,mntr")])?;
    let hosts = server.connect_string();
    let (ann, anonymous, operator) =
        (connect(&hosts, Some(ANN)).await?, connect(&hosts, None).await?, connect(&hosts, Some(SUPER_USER)).await?);
    let own = vec![Acl { perms: Perms::ALL, id: Id::digest(ANN) }];
    ann.create("/team", "", CreateMode::Persistent).await?;
    ann.create("/team/vault", "", CreateOptions::new(CreateMode::Persistent).acl(own.clone())).await?;
    ann.create("/team/vault/key", "", CreateMode::Persistent).await?;
    let load = async || -> TestResult {
        for _ in 0..10 {
            ann.get_data("/team/vault/key").await?;
        }
        ann.exists("/team/deleted/inner").await?;
        Ok(())
    };
    let is_listed = |report: &MemberReport| entry(report, "/team/deleted/inner").is_some();
    let full = report_when(&operator, &load, is_listed).await?;
    assert_eq!(full.long.identities[0].identity.as_deref(), Some("digest:ann"));
    assert_eq!(report(&ann).await?.long.paths[0].path, "/team/vault/key");
    let json = String::from_utf8(anonymous.member_report(true).await?.to_vec())?;
    assert!(!["vault", "inner", "digest:ann"].iter().any(|secret| json.contains(secret)), "{json}");
    let open = MemberReport::from_json(json.as_bytes())?;
    assert_eq!(open.visibility, ReportRedactionPolicy { addresses: true, sessions: true, identities: false });
    assert_eq!((open.long.paths[0].path.as_str(), open.long.paths[0].is_subtree), ("/team", true));
    assert!(http.get("/metrics")?.sample(r#"read_per_namespace_count{key="team"}"#) >= Some(10.0));
    assert_eq!(http.get("/commands/report")?.status, 401);
    assert!(http.send("GET", "/commands/report", Some(SUPER_USER), &[])?.text().contains("/team/vault/key"));

    operator.set_acl("/", own, Version::Any).await?;
    let json = String::from_utf8(anonymous.member_report(true).await?.to_vec())?;
    assert!(!["team", "127.0.0.1", &session(&ann)].iter().any(|secret| json.contains(secret)), "{json}");
    load().await?;
    let is_other = |metrics: &http::HttpResponse| metrics.text().contains(r#"read_per_namespace_count{key="_other"}"#);
    http.wait("/metrics", |metrics| is_other(metrics) && !metrics.text().contains("team"))?;
    assert!(!server.four_letter_word("mntr")?.contains("team"));
    Ok(())
}

/// Regression test: the report listed the members to a caller that could not read `/zookeeper/config`.
#[tokio::test(flavor = "multi_thread")]
async fn report_lists_the_members_only_to_readers_of_the_configuration() -> TestResult {
    let (key, digest) = http::super_user_setting();
    let builder = ProcessEnsembleBuilder::menagerie(3)?.set_all(LONG_TIMEOUTS);
    let mut ensemble = builder.set(key, &digest).start()?;
    let leader = ensemble.wait_until_all_serve()?;
    let hosts = ensemble.connect_string_of(&[leader]);
    let (anonymous, operator) = (connect(&hosts, None).await?, connect(&hosts, Some(SUPER_USER)).await?);
    operator.set_acl("/zookeeper/config", vec![Acl::ip(Perms::READ, "10.0.0.7")], Version::Any).await?;
    assert_eq!((report(&anonymous).await?.members.len(), report(&operator).await?.members.len()), (0, 3));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_members_show_as_lag_and_in_the_split_of_a_slow_write() -> TestResult {
    let mut ensemble = three()?;
    let leader = ensemble.wait_until_all_serve()?;
    let followers = ensemble.ids_except(leader);
    let (here, there) = (ensemble.connect_string_of(&[leader]), ensemble.connect_string_of(&followers[..1]));
    let (writer, observer) = (connect(&here, None).await?, connect(&here, None).await?);
    let (remote_writer, remote_observer) = (connect(&there, None).await?, connect(&there, None).await?);
    report_when(&observer, idle, |report| report.learners.iter().all(|it| it.is_synced && it.lag_txns == 0)).await?;

    followers.iter().try_for_each(|id| ensemble.member(*id).pause())?;
    let write = writer.create("/quorum", "", CreateMode::Persistent);
    let is_behind =
        |report: &MemberReport| report.learners.iter().filter(|it| it.lag_txns > 0 && it.lag_ms >= 500).count() == 2;
    report_when(&observer, idle, |report| is_behind(report) && report.disk.fsync_in_progress_ms == 0).await?;
    tokio::time::sleep(Duration::from_millis(300)).await;
    followers.iter().try_for_each(|id| ensemble.member(*id).resume())?;
    write.await?;
    let split = slow_split(&observer, "/quorum").await?;
    assert!(split.quorum_ms >= 250, "{split:?}");

    // On a follower, the time until the leader proposes the write counts as queueing.
    ensemble.member(leader).pause()?;
    let write = remote_writer.create("/queue", "", CreateMode::Persistent);
    report_when(&remote_observer, idle, |report| report.outstanding_requests > 0).await?;
    tokio::time::sleep(Duration::from_millis(300)).await;
    ensemble.member(leader).resume()?;
    write.await?;
    let split = slow_split(&remote_observer, "/queue").await?;
    assert!(split.queue_ms >= 250, "{split:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_fsync_is_reported_while_it_runs_and_logged_afterwards() -> TestResult {
    let (server, _) = http::server(&[("forceSync", "yes"), ("maxSessionTimeout", "300000")])?;
    let (writer, observer) =
        (connect(&server.connect_string(), None).await?, connect(&server.connect_string(), None).await?);
    let pid = server.running_pid()?;
    let Some(_strace) = process::delay_fsyncs(pid, Duration::from_millis(1500))? else { return Ok(()) };
    let mut paths = (0..).map(|index| format!("/slow{index}"));
    // The server may run the first slow fsync on the thread that also serves the `observer` client, so retry until a
    // report shows an fsync in progress.
    let path = loop {
        let path = paths.next().unwrap_or_default();
        let mut write = writer.create(&path, "", CreateMode::Persistent);
        tokio::select! {
            seen = report_when(&observer, idle, |report| report.disk.fsync_in_progress_ms > 0) => drop(seen?),
            created = &mut write => {
                created?;
                assert_ne!(path, "/slow20", "no report showed an fsync in progress");
                continue;
            }
        }
        write.await?;
        break path;
    };
    let split = slow_split(&observer, &path).await?;
    assert!(split.fsync_ms >= 1_400 && split.quorum_ms == 0, "{split:?}");
    let is_logged = |line: &str| {
        line.contains("slow request") && line.contains(&format!("path=\"{path}\"")) && line.contains("fsync_ms=")
    };
    server.wait_for_log(&format!("path=\"{path}\""))?;
    assert!(server.log().lines().any(is_logged), "{}", server.log_tail());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn report_has_rates_but_no_rankings_if_tracking_is_off() -> TestResult {
    let (server, http) = http::server(&[("tracking.enabled", "false")])?;
    let client = connect(&server.connect_string(), None).await?;
    let load = async || -> TestResult { Ok(client.set_data("/", "", Version::Any).await.map(drop)?) };
    let report =
        report_when(&client, &load, |report| report.load.write_latency.count > 1 && !report.history.is_empty()).await?;
    assert!(!report.is_tracking && report.long.clients.is_empty() && report.load.writes_per_s > 0.0, "{report:?}");
    assert_eq!(http.get("/metrics")?.sample(r#"menagerie_requests_total{op="setData"}"#), Some(0.0));
    Ok(())
}

/// Regression test: without tracking, the count and the rate of watch events were always 0.
#[tokio::test(flavor = "multi_thread")]
async fn watch_events_are_counted_if_tracking_is_off() -> TestResult {
    let (server, http) = http::server(&[("tracking.enabled", "false")])?;
    let client = connect(&server.connect_string(), None).await?;
    let load = async || -> TestResult {
        let (_, _, watch) = client.get_data_and_watch("/").await?;
        client.set_data("/", "", Version::Any).await?;
        watch.changed().await;
        Ok(())
    };
    report_when(&client, &load, |report| report.load.watch_events_per_s > 0.0).await?;
    assert!(http.get("/metrics")?.sample("menagerie_watch_events_total") >= Some(1.0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_mixed_ensemble_only_zookeeper_refuses_the_report_and_keeps_the_connection() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let ensemble = pair.builder("zoo")?.set_all(LONG_TIMEOUTS).start()?;
    assert_eq!(report(&connect(&ensemble.connect_string_of(&[2]), None).await?).await?.id, Some(2));
    let client = connect(&ensemble.connect_string_of(&[1]), None).await?;
    let connections = client.status().connections;
    let error = client.member_report(false).await.err().ok_or("ZooKeeper sent a report")?;
    assert!(error.code() == Some(ErrorCode::Unimplemented) && error.to_string().contains("runs ZooKeeper"), "{error}");
    client.exists("/").await?;
    assert_eq!(client.status().connections, connections);
    Ok(())
}

fn three() -> TestResult<ProcessEnsemble> {
    Ok(ProcessEnsembleBuilder::menagerie(3)?.set_all(LONG_TIMEOUTS).start()?)
}

async fn connect(hosts: &str, user: Option<&'static str>) -> TestResult<Client> {
    let builder = Client::builder().hosts(hosts).session_timeout(WAIT_TIMEOUT).connect_timeout(WAIT_TIMEOUT);
    Ok(user.into_iter().fold(builder, |builder, user| builder.auth("digest", user)).connect().await?)
}

fn session(client: &Client) -> String {
    format!("{:#x}", client.session_id())
}

fn entry<'a>(report: &'a MemberReport, path: &str) -> Option<&'a PathTrafficEntry> {
    report.long.paths.iter().find(|entry| entry.path == path)
}

async fn report(client: &Client) -> TestResult<MemberReport> {
    Ok(MemberReport::from_json(&client.member_report(true).await?)?)
}

fn idle() -> std::future::Ready<TestResult> {
    std::future::ready(Ok(()))
}

/// Repeats `load` until the report of `client` satisfies `is_wanted`.
async fn report_when(
    client: &Client,
    load: impl AsyncFn() -> TestResult,
    is_wanted: impl Fn(&MemberReport) -> bool,
) -> TestResult<MemberReport> {
    let began = Instant::now();
    loop {
        load().await?;
        let report = report(client).await?;
        if is_wanted(&report) {
            return Ok(report);
        }
        assert!(began.elapsed() < WAIT_TIMEOUT, "{report:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until the report lists the create of `path` as a slow request, and returns its latency per stage.
async fn slow_split(client: &Client, path: &str) -> TestResult<LatencyBreakdown> {
    let find = |report: &MemberReport| report.slow_requests.iter().find(|it| it.path.as_deref() == Some(path)).cloned();
    let slow = find(&report_when(client, idle, |report| find(report).is_some()).await?).unwrap_or_default();
    let split = slow.split.ok_or("the request has no split")?;
    assert_eq!(slow.op, "create");
    assert_eq!(split.queue_ms + split.fsync_ms + split.quorum_ms + split.apply_ms, slow.total_ms);
    Ok(split)
}
