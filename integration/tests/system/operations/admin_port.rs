//! Tests the HTTP port: binding, connection limits and timeouts, HTTPS, and the health checks.

use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use menagerie_core::server::{Server, ServerConfig};
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::http::{self, AdminHttpClient};
use menagerie_integration::harness::{offline, wait};
use menagerie_integration::{TestResult, port};

#[test]
fn member_without_a_quorum_is_live_but_not_ready() -> TestResult {
    let (builder, [http, ..]) = http::three_members()?;
    let mut ensemble = builder.prepare()?;
    ensemble.member_mut(1).start()?;
    assert_eq!(http.wait_until_ok("/livez")?.text(), "ok\n");
    let ready = http.get("/readyz")?;
    assert_eq!(ready.status, 503);
    assert!(ready.text().contains("[-]serving failed: this member has no leader"), "{}", ready.text());
    // Regression test: `ruok` answered 503, so a StatefulSet that probes it never got its second pod.
    let ruok = http.get("/commands/ruok")?;
    assert!(ruok.status == 200 && ruok.json()["error"].is_string(), "{}", ruok.text());
    assert_eq!(
        http.get("/commands/srvr")?.json()["error"],
        "This ZooKeeper instance is not currently serving requests"
    );
    assert_eq!(http.get("/commands/zabstate")?.json()["zabstate"], "election");
    assert_eq!(http.get("/metrics")?.sample("menagerie_has_leader"), Some(0.0));
    assert_eq!(http.send("GET", "/commands/snapshot", Some(http::SUPER_USER), &[])?.status, 503);

    ensemble.member_mut(2).start()?;
    let ready = http.wait_until_ok("/readyz?verbose")?.text();
    assert!(ready.contains("[+]serving ok\n") && ready.ends_with("readyz check passed\n"), "{ready}");
    assert_eq!(http.get("/commands/ruok")?.status, 200);
    Ok(())
}

/// Regression test: no metric showed that the event loop was stuck.
#[tokio::test(flavor = "multi_thread")]
async fn stuck_server_fails_livez_but_still_serves_metrics() -> TestResult {
    let home = tempfile::tempdir()?;
    let (server, http) = start(config(&home, 0).with_tick_time_ms(20)).await?;
    let pause_guard = server.pause();
    http.wait("/livez", |reply| reply.status == 503 && reply.text().contains("[-]event-loop failed"))?;
    assert_eq!(http.get("/metrics")?.sample("znode_count"), Some(5.0));
    http.wait("/metrics", |reply| reply.sample("menagerie_iteration_in_progress_seconds") > Some(0.2))?;
    drop(pause_guard);
    http.wait_until_ok("/livez")?;
    let _idle = http.connect()?;
    server.stop().await;
    Ok(())
}

/// Regression test: only log writes were timed. If the disk thread hung in its periodic file check, no log write began,
/// so `/livez` kept answering 200.
#[tokio::test(flavor = "multi_thread")]
async fn disk_thread_stuck_outside_a_log_write_fails_livez() -> TestResult {
    let home = tempfile::tempdir()?;
    let (server, http) = start(config(&home, 0).with_tick_time_ms(20)).await?;
    // The check reads this file once per second. Opening a FIFO for reading blocks until it has a writer.
    let fifo = home.path().join("version-2/committedZxid");
    assert!(Command::new("mkfifo").arg(&fifo).status()?.success());
    let stuck = http.wait("/livez", |reply| reply.status == 503 && reply.text().contains("[-]disk failed"));
    let timed = http.wait("/metrics", |reply| reply.sample("menagerie_file_operation_in_progress_seconds") > Some(0.2));
    // Unblock the disk thread before a failure ends the test, so that the server can stop. Its read then fails, because
    // it seeks first, which a FIFO does not support.
    let _writer = OpenOptions::new().read(true).write(true).open(&fifo)?;
    fs::remove_file(&fifo)?;
    stuck?;
    timed?;
    http.wait_until_ok("/livez")?;
    server.stop().await;
    Ok(())
}

/// Regression test: the number of closed slow readers only increases, but was exported as a gauge.
#[tokio::test(flavor = "multi_thread")]
async fn closed_slow_readers_are_exported_as_a_counter() -> TestResult {
    let home = tempfile::tempdir()?;
    let (server, http) = start(config(&home, 0)).await?;
    let metrics = http.get("/metrics")?.text();
    assert!(metrics.contains("# TYPE menagerie_slow_readers_closed_total counter\n"), "{metrics}");
    server.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_fails_startup_only_if_explicitly_configured() -> TestResult {
    let (home, taken) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?);
    let mut config = config(&home, taken.local_addr()?.port());
    let error =
        Server::start(config.clone()).await.err().ok_or("the server started although its HTTP port is in use")?;
    assert!(error.to_string().contains("admin.serverPort"), "{error}");
    config.admin.is_optional = true;
    let server = Server::start(config).await?;
    assert_eq!(server.admin_address(), None);
    server.stop().await;
    Ok(())
}

#[test]
fn metrics_provider_port_serves_no_commands() -> TestResult {
    let metrics = AdminHttpClient(port::free()?);
    let (_server, http) = http::server(&[
        ("metricsProvider.className", "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"),
        ("metricsProvider.httpHost", "127.0.0.1"),
        ("metricsProvider.httpPort", &metrics.0.to_string()),
        ("admin.commandURL", "/zk/admin"),
    ])?;
    for (path, expected) in [("/metrics", [200, 200]), ("/zk/admin/ruok", [200, 404]), ("/zk/adminruok", [404, 404])] {
        assert_eq!([http.get(path)?.status, metrics.get(path)?.status], expected, "{path}");
    }
    for (method, path, status) in [
        ("POST", "/metrics", 405),
        ("POST", "/zk/admin/ruok", 405),
        ("GET", "/zk/admin/restore", 405),
        ("TRACE", "/", 403),
    ] {
        assert_eq!(http.send(method, path, None, &[])?.status, status, "{method} {path}");
    }
    Ok(())
}

/// Regression test: idle connections used up `admin.maxConnections`, so `/livez` got no answer.
#[test]
fn idle_connections_give_way_to_a_probe() -> TestResult {
    let (_server, http) = http::server(&[("admin.maxConnections", "8"), ("admin.idleTimeout", "600000")])?;
    let mut held = (0..20).map(|_| http.connect()).collect::<Result<Vec<_>, _>>()?;
    assert_eq!(http.get("/livez")?.status, 200);
    assert_eq!(held[0].read(&mut [0])?, 0, "the oldest connection is closed");
    Ok(())
}

#[test]
fn restore_by_the_super_user_is_not_evicted() -> TestResult {
    let (_server, http) = http::server(&[("admin.maxConnections", "8"), ("admin.idleTimeout", "600000")])?;
    let mut upload = http.connect()?;
    let head = format!(
        "POST /commands/restore HTTP/1.1\r\nAuthorization: digest {}\r\nExpect: 100-continue\r\n\
         Content-Length: 9\r\n\r\n",
        http::SUPER_USER
    );
    upload.write_all(head.as_bytes())?;
    // The server asks for the body only after it has authenticated the request.
    upload.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()])?;
    let _held = (0..20).map(|_| http.connect()).collect::<Result<Vec<_>, _>>()?;
    assert_eq!(http.get("/livez")?.status, 200);
    upload.write_all(b"123456789")?;
    upload.read_exact(&mut [0; "HTTP/1.1".len()])?;
    Ok(())
}

/// Returns the number of sockets that a process has open.
fn open_sockets(pid: u32) -> usize {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let targets = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
    targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count()
}

#[test]
fn client_that_stops_sending_or_reading_is_disconnected() -> TestResult {
    let (server, http) = http::server(&[("admin.idleTimeout", "300")])?;
    let pid = server.running_pid()?;
    let idle_sockets = open_sockets(pid);
    let upload = format!(
        "POST /commands/restore HTTP/1.1\r\nAuthorization: digest {}\r\nContent-Length: 9\r\n\r\n",
        http::SUPER_USER
    );
    for sent in
        ["", "GET /livez HT", "GET /livez HTTP/1.1\r\n\r\n", &upload, &"GET /metrics HTTP/1.1\r\n\r\n".repeat(1000)]
    {
        // Retry until a request is answered, which proves that the server has accepted this connection.
        let mut stream = loop {
            let mut stream = http.connect()?;
            if stream.write_all(b"GET /livez HTTP/1.1\r\n\r\n").and_then(|()| stream.read_exact(&mut [0])).is_ok() {
                break stream;
            }
        };
        // On a slow machine the idle timeout may have closed the connection already.
        let _ = stream.write_all(sent.as_bytes());
        assert!(wait::until(Duration::from_mins(3), || open_sockets(pid) <= idle_sockets), "{sent:.40}");
    }
    Ok(())
}

#[test]
fn https_authenticates_the_super_user_by_certificate() -> TestResult {
    let home = tempfile::tempdir()?;
    let authority = CertificateAuthority::new()?;
    let (key_store, trust) =
        (authority.key_store("server")?.display().to_string(), authority.trust_store()?.display().to_string());
    for (switch, has_plain) in [("admin.forceHttps", false), ("admin.portUnification", true)] {
        let (_server, http) = http::server(&[
            (switch, "true"),
            ("admin.needClientAuth", "true"),
            ("ssl.quorum.keyStore.location", &key_store),
            ("ssl.quorum.trustStore.location", &trust),
            ("X509AuthenticationProvider.superUser", "CN=root,O=Menagerie"),
        ])?;
        assert_eq!(http.get("/metrics").is_ok(), has_plain);
        for (user, code, message) in [(Some("root"), 0, ""), (Some("ann"), 1, "403"), (None, 1, "no answer")] {
            let (properties, url) = (authority.java_properties(user)?, format!("https://127.0.0.1:{}", http.0));
            let backup = home.path().join("backup");
            let output =
                offline::run(&["backup", "--server", &url, "--client-configuration"], &[&properties, &backup])?;
            assert!(output.code == code && output.stderr.contains(message), "{user:?}: {output:?}");
        }
    }
    Ok(())
}

/// Starts a server in this process, and returns it with a client of its HTTP port.
async fn start(config: ServerConfig) -> TestResult<(Server, AdminHttpClient)> {
    let server = Server::start(config).await?;
    let port = server.admin_address().ok_or("no HTTP port")?.port();
    Ok((server, AdminHttpClient(port)))
}

fn config(home: &tempfile::TempDir, http_port: u16) -> ServerConfig {
    let (data_dir, client_address) = (home.path().to_owned(), Some(([127, 0, 0, 1], 0).into()));
    let mut config =
        ServerConfig { data_log_dir: data_dir.clone(), data_dir, client_address, ..ServerConfig::default() };
    config.admin.address = Some(([127, 0, 0, 1], http_port).into());
    config
}
