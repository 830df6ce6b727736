//! Tests the Grafana dashboard and the Prometheus alert rules in `core/packaging/monitoring`.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use menagerie_core::client::{Client, Error, Version};
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::ensemble::client::create_with_retry;
use menagerie_integration::harness::{http, process};
use menagerie_integration::{TestResult, workspace};
use regex_lite::Regex;
use serde_json::Value;

use super::admin_metrics::{PrometheusProcess, is_installed};

const FOLDER: &str = "core/packaging/monitoring";

#[test]
fn every_alert_rule_is_valid_and_passes_its_unit_test() -> TestResult {
    if !is_installed(&["prometheus", "promtool"])? {
        return Ok(());
    }
    for args in [["check", "rules", "alerts.yml"], ["test", "rules", "alerts.test.yml"]] {
        process::run(Command::new("promtool").args(args).current_dir(workspace::root().join(FOLDER)))?;
    }
    let (tests, page) = (read("alerts.test.yml")?, workspace::read("book/src/operating/monitoring.md")?);
    for alert in rule_fields("- alert: ")? {
        assert!(tests.contains(&format!("alertname=\"{alert}\"")), "no test expects {alert} to fire");
        assert!(page.contains(&format!("`{alert}`")), "the book does not list {alert}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ensemble_exports_every_metric_of_the_rules_and_fills_every_panel() -> TestResult {
    if !is_installed(&["prometheus", "promtool"])? {
        return Ok(());
    }
    // Only a server with TLS exports the expiry of its certificates.
    let authority = CertificateAuthority::new()?;
    let (builder, ports) = http::three_members()?;
    let prometheus = PrometheusProcess::start(ports)?;
    let ensemble = builder.quorum_tls(&authority)?.start()?;
    let client = ensemble.connect().await?;
    create_with_retry(&client, "/app").await?;
    let traffic = tokio::spawn(async move {
        loop {
            drop(watch_and_write(&client).await);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });

    let dashboard: Value = serde_json::from_str(&read("dashboard.json")?)?;
    let panels = dashboard["panels"].as_array().into_iter().flatten();
    let targets = panels.filter_map(|panel| panel["targets"].as_array()).flatten();
    let expand = |query: &str| query.replace("$job", "zk").replace("$instance", ".*").replace("$__rate_interval", "1m");
    let queries: Vec<String> = targets.filter_map(|target| target["expr"].as_str()).map(expand).collect();
    let names = metric_names(&[rule_fields("expr: ")?, queries.clone()].concat().join(" "))?;
    assert!(queries.len() > 25 && names.len() > 35, "{names:?}");
    names.iter().chain(&queries).try_for_each(|query| prometheus.values(query).map(drop))?;
    traffic.abort();
    Ok(())
}

async fn watch_and_write(client: &Client) -> Result<(), Error> {
    let _watch = client.exists_and_watch("/app").await?;
    client.get_data("/app").await?;
    client.set_data("/app", "x", Version::Any).await.map(drop)
}

/// Returns the metric names in `queries`: the identifiers that are not functions, keywords or labels.
fn metric_names(queries: &str) -> TestResult<BTreeSet<String>> {
    let others = Regex::new(r"\{[^}]*\}|\[[^\]]*\]|(\w+ by|and on) \([^)]*\)|\w+\(")?;
    let (rest, name) = (others.replace_all(queries, " "), Regex::new(r"\b[a-z]\w*")?);
    Ok(name.find_iter(&rest).map(|found| found.as_str().to_owned()).collect())
}

/// Returns the values of the lines in `alerts.yml` that start with `key`.
fn rule_fields(key: &str) -> TestResult<Vec<String>> {
    let values: Vec<String> =
        read("alerts.yml")?.lines().filter_map(|line| line.trim().strip_prefix(key)).map(str::to_owned).collect();
    assert!(values.len() > 10, "{values:?}");
    Ok(values)
}

fn read(name: &str) -> TestResult<String> {
    Ok(workspace::read(format!("{FOLDER}/{name}"))?)
}
