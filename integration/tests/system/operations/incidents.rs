//! `menagerie top` and the console name the cause of planted incidents; `top` and `status` survive failed members.

use std::process::Command;
use std::time::{Duration, Instant};

use menagerie_core::wire::{Acl, CreateMode};
use menagerie_integration::TestResult;
use menagerie_integration::faults::incident::{InjectedIncidentKind, SlowEnsembleFixture};
use menagerie_integration::harness::ensemble::{ProcessEnsembleBuilder, WAIT_TIMEOUT};
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::{binary, http, offline, wait};
use serde_json::Value;

/// Returns the document that `menagerie top --json` prints.
fn top_json(mut top: Command) -> TestResult<Value> {
    let output = top.args(["--json", "--timeout", "20000"]).output()?;
    serde_json::from_slice(&output.stdout).map_err(|error| format!("{error}: {output:?}").into())
}

fn anonymous_top(server: &str) -> TestResult<Value> {
    let mut top = binary::command()?;
    top.args(["top", "--server", server]);
    top_json(top)
}

/// Returns the field `name` of each element of `list`.
fn column<'a>(list: &'a Value, name: &str) -> Vec<&'a str> {
    list.as_array().into_iter().flatten().map(|entry| entry[name].as_str().unwrap_or_default()).collect()
}

/// Plants `incident`, and waits until `menagerie top` and the console both name its cause. The detection times are only
/// printed, so that a slow machine does not fail the test.
fn check_incident(incident: InjectedIncidentKind, kind: &str, title: &str, details: &[&str]) -> TestResult {
    let mut scene = SlowEnsembleFixture::start()?;
    // Fill the activity report's five-second window with normal load, which the incident then has to outweigh.
    std::thread::sleep(Duration::from_secs(6));
    let healthy = top_json(scene.top()?)?;
    // The machine that runs the test may really be slow, or its disk full.
    let about_the_machine = ["slow_disk", "low_disk_space", "lagging_member", "high_latency"];
    assert!(column(&healthy["findings"], "kind").iter().all(|kind| about_the_machine.contains(kind)), "{healthy}");
    assert_eq!(column(&healthy["members"], "role").len(), 3, "{healthy}");

    let Some(culprit) = scene.plant(incident)? else { return Ok(()) };
    let onset = Instant::now();
    let names_culprit = |text: &str| culprit.iter().all(|part| text.contains(part));
    let in_top = |top: &Value| {
        let mut findings = column(&top["findings"], "kind").into_iter().zip(column(&top["findings"], "cause"));
        findings
            .any(|(found, cause)| found == kind && names_culprit(cause) && details.iter().all(|it| cause.contains(it)))
    };
    let console = scene.console;
    let (top_time, console_time) = std::thread::scope(|threads| {
        let page = threads.spawn(|| {
            let fetch = || Ok(console.get("/console/activity")?.text());
            wait::for_match(WAIT_TIMEOUT, fetch, |page| page.contains(title) && names_culprit(page))
                .map(|_| onset.elapsed())
        });
        (wait::for_match(WAIT_TIMEOUT, || top_json(scene.top()?), in_top).map(|_| onset.elapsed()), page.join())
    });
    println!("{title}: top {:.1?}, console {:.1?}", top_time?, console_time.map_err(|_| "the console timed out")??);
    Ok(())
}

#[test]
fn polling_client_is_named() -> TestResult {
    let details = ["digest:billing", " getData/s"];
    check_incident(InjectedIncidentKind::PollingClient, "polling_client", "Polling client", &details)
}

#[test]
fn watch_storm_is_named() -> TestResult {
    check_incident(InjectedIncidentKind::WatchStorm, "watch_storm", "Watch storm", &["digest:deploy", " watchers"])
}

#[test]
fn slow_disk_of_a_follower_is_named() -> TestResult {
    check_incident(InjectedIncidentKind::SlowDisk, "slow_disk", "Slow disk", &["per fsync, against "])
}

#[test]
fn stuck_lock_holder_is_named() -> TestResult {
    check_incident(InjectedIncidentKind::StuckLock, "stuck_lock", "Stuck lock", &["digest:billing", "3 waiters"])
}

#[tokio::test(flavor = "multi_thread")]
async fn stuck_lock_is_hidden_from_a_caller_who_may_not_read_it() -> TestResult {
    let (server, _) = http::server(&[])?;
    let builder = menagerie_core::client::Client::builder().hosts(server.connect_string());
    // Create the contenders for `/hidden` first. Once `top` reports `/visible` as stuck, `/hidden` has been stuck for
    // at least as long, so only its ACL can explain its absence from the report.
    let mut clients = Vec::new();
    for (lock, acl) in [("/hidden", Acl::creator_all()), ("/visible", Acl::open())] {
        let client = builder.clone().auth("digest", "app:secret").acl(acl).connect().await?;
        client.create(lock, "", CreateMode::Persistent).await?;
        for _ in 0..2 {
            client.create(&format!("{lock}/x-1f-"), "", CreateMode::EphemeralSequential).await?;
        }
        clients.push(client);
    }
    let fetch_top = || anonymous_top(&server.connect_string());
    let top = wait::for_match(WAIT_TIMEOUT, fetch_top, |top| !column(&top["locks"], "path").is_empty())?;
    assert!(column(&top["locks"], "path") == ["/visible"] && !top.to_string().contains("/hidden"), "{top}");
    clients[1].close().await?;
    wait::for_match(WAIT_TIMEOUT, fetch_top, |top| column(&top["locks"], "path").is_empty()).map(drop)
}

#[test]
fn top_and_status_report_a_dead_member_and_a_lost_quorum() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.dynamic().start()?;
    let [first, second, leader] = ensemble.ids_with_leader_last()?[..] else { return Err("not three members".into()) };
    let (server, config) = (ensemble.connect_string_of(&[leader]), ensemble.member(leader).config_path());
    let status = offline::run(&["status", "--timeout", "60000", "--connect", &server], &[])?;
    assert_eq!((status.code, status.stdout.matches(" follower ").count()), (0, 2), "{status:?}");

    ensemble.kill_members(&[first])?;
    let top = anonymous_top(&server)?;
    assert!(top["findings"][0]["kind"] == "member_down" && top["findings"][0]["member"] == first, "{top}");
    // `status` lists the dead member in both cases, but exits with 1 only if `--server` includes that member.
    for (servers, code) in [(server.clone(), 0), (ensemble.connect_string(), 1)] {
        let status = offline::run(&["status", "--timeout", "60000", "--server", &servers], &[])?;
        assert_eq!((status.code, status.stdout.matches(" down ").count()), (code, 1), "{status:?}");
    }

    ensemble.kill_members(&[second])?;
    wait::for_match(WAIT_TIMEOUT, || anonymous_top(&server), |top| top["findings"][0]["kind"] == "no_leader")?;
    let status = offline::run(&["status", "--json", "--timeout", "60000"], &[&config])?;
    let document: Value = serde_json::from_str(&status.stdout)?;
    let mut roles = column(&document["members"], "role");
    roles.sort_unstable();
    assert_eq!((status.code, roles), (1, vec!["down", "down", "looking"]), "{status:?}");
    Ok(())
}

#[test]
fn top_finds_the_members_through_a_zookeeper_member() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let ensemble = pair.builder("too")?.dynamic().start()?;
    let top = anonymous_top(&ensemble.connect_string_of(&[1]))?;
    let products: Vec<_> = column(&top["members"], "version").iter().filter_map(|it| it.split(' ').next()).collect();
    assert_eq!(products, ["ZooKeeper", "Menagerie", "Menagerie"], "{top}");
    assert!(top["members"][0]["id"] == 1 && !column(&top["findings"], "kind").contains(&"member_down"), "{top}");
    Ok(())
}
