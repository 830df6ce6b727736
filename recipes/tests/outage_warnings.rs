//! Tests that a recipe that waits for a server, or stops in the background, logs a warning with the reason.
//!
//! The client's own tests cover the timing of these warnings in virtual time. These tests cover the details that the
//! recipes add.

use std::time::Duration;

use menagerie_core::client::{Client, ClientUnavailableReason, CreateOptions};
use menagerie_core::embedded::Server;
use menagerie_core::wire::{CreateMode, ErrorCode};
use menagerie_recipes::persistent_node::{PersistentNode, PersistentNodeKind};
use menagerie_recipes::topic::TopicRetentionPolicy;
use menagerie_recipes::{Cache, Election, Error, Lock, MissingParentPolicy, Queue, Topic};

use crate::persistent_node::wait_until_present;
use crate::support::task_cluster::{completed, start_cluster, start_with_tasks};
use crate::support::{
    FaultProxy, LONG_SESSION_TIMEOUT, TestResult, TestService, WAIT_TIMEOUT, assert_client_error, capture_logs,
    eventually, expire_while_partitioned, server_config, skip_past_session_timeout, skip_time, soon, start_with_client,
    start_with_watch_limit, wait_for_log_line, world_acl,
};

/// The session timeout of clients that wait for a warning in real time. The first warning comes after one timeout.
const SHORT_SESSION_TIMEOUT: Duration = Duration::from_secs(4);

async fn start(port: u16) -> TestResult<Server> {
    Ok(Server::builder().port(port).max_session_timeout(LONG_SESSION_TIMEOUT).start().await?)
}

async fn connect(hosts: &str, session_timeout: Duration) -> TestResult<Client> {
    let builder = Client::builder().dedicated_thread(false).hosts(hosts).session_timeout(session_timeout);
    Ok(builder.connect_timeout(WAIT_TIMEOUT).connect().await?)
}

#[tokio::test]
async fn warning_names_the_recipes_that_wait_for_a_server() -> TestResult {
    let (lines, _guard) = capture_logs();
    let server = start(0).await?;
    let hosts = server.connect_string();
    let (holder, client) = (connect(&hosts, LONG_SESSION_TIMEOUT).await?, connect(&hosts, LONG_SESSION_TIMEOUT).await?);
    let held = Lock::acquire("/lock").on(&holder).await?;
    let leadership = Election::campaign("/leader", "first").on(&holder).await?;
    let second =
        Election::run("/leader", "second", |_| std::future::pending::<std::ops::ControlFlow<()>>()).on(&client);
    let queue = Queue::<String>::at("/jobs").on(&client);
    let (lock, ticket) = (Lock::at("/lock").on(&client), Lock::at("/lock").on(&client).enqueue().await?);
    let waiting = async {
        tokio::select! {
            _ = lock.acquire().into_future() => {}
            _ = ticket.wait() => {}
            _ = second.into_future() => {}
            _ = queue.take() => {}
        }
    };
    let logged = async {
        // Wait until the recipes are queued.
        while client.get_children("/leader").await?.len() < 2 || client.exists("/jobs").await?.is_none() {}
        server.stop().await;
        soon("the connection is refused", client.all_hosts_refused()).await?;
        skip_time(LONG_SESSION_TIMEOUT).await?;
        let parts = [
            "cannot connect to any server",
            "connection refused",
            "waiting_for=\"election /leader, lock /lock, queue /jobs\"",
        ];
        wait_for_log_line(&lines, &parts).await
    };
    tokio::select! {
        () = waiting => return Err("a recipe completed unexpectedly".into()),
        logged = logged => logged?,
    }
    drop((held, leadership));

    let refused = Lock::acquire("/lock").on(&client).timeout(Duration::from_millis(10)).await;
    let Err(error @ Error::Timeout { unavailable_reason: Some(ClientUnavailableReason::NoServer { .. }), .. }) =
        refused
    else {
        return Err(format!("{refused:?}").into());
    };
    assert!(error.to_string().contains("connection refused"), "{error}");
    Ok(())
}

/// Regression test: a service that had lost its data rejected the client's session, and nothing was logged. The client
/// can continue only in a new session.
#[tokio::test]
async fn warning_distinguishes_data_loss_from_an_outage() -> TestResult {
    let (lines, _guard) = capture_logs();
    let server = start(0).await?;
    let (hosts, port) = (server.connect_string(), server.address().port());
    // An early expiry is harmless: the next session inherits the last zxid, so the empty server rejects it too.
    let client = connect(&hosts, SHORT_SESSION_TIMEOUT).await?;
    let held = Lock::acquire("/lock").on(&client).await?;
    server.stop().await;
    let _empty = start(port).await?;
    held.lost().await;
    let next = Lock::acquire("/lock").on(&client);
    tokio::select! {
        _ = next.into_future() => return Err("acquired a lock in a rejected session".into()),
        logged = wait_for_log_line(&lines, &["is behind this client", "waiting_for=\"lock /lock\""]) => logged?,
    }
    let other = connect(&hosts, LONG_SESSION_TIMEOUT).await?;
    Lock::acquire("/lock").on(&other).await?.release().await?;
    Ok(())
}

#[tokio::test]
async fn missing_chroot_is_named_in_the_error_and_the_log() -> TestResult {
    let (lines, _guard) = capture_logs();
    let server = start(0).await?;
    let client = connect(&format!("{}/app", server.connect_string()), LONG_SESSION_TIMEOUT).await?;
    let refused = Lock::acquire("/lock").on(&client).parents(MissingParentPolicy::Require).await;
    let error = refused.err().ok_or("acquired a lock under a missing chroot")?.to_string();
    assert!(error.ends_with("NONODE: the chroot /app does not exist"), "{error}");
    skip_past_session_timeout(&client).await?;
    wait_for_log_line(&lines, &["chroot=\"/app\"", "does not exist"]).await?;
    // A recipe that creates its parent znodes also creates the chroot.
    Lock::acquire("/lock").on(&client).await?.release().await?;
    wait_for_log_line(&lines, &["the missing chroot has been created; the client can use it now"]).await
}

/// Regression test: after a session expiry, the client retried opening a new session without logging anything.
#[tokio::test]
async fn waiting_for_a_new_session_logs_the_reason() -> TestResult {
    let (lines, _guard) = capture_logs();
    // The server raises the first session's timeout, so that it cannot expire by accident. The second session reaches
    // no server and keeps the short requested timeout, after which the warning is due.
    let server = Server::builder().min_session_timeout(LONG_SESSION_TIMEOUT).max_session_timeout(LONG_SESSION_TIMEOUT);
    let server = server.start().await?;
    let service = TestService::external(server.connect_string());
    let proxy = FaultProxy::start(service.hosts()).await?;
    let client = connect(&proxy.hosts(), SHORT_SESSION_TIMEOUT).await?;
    let session = client.bind_session();
    expire_while_partitioned(&service, &session, &proxy).await?;
    session.states().ended().await;
    // Point the client at a closed port. The client runs on this thread, so it cannot open a new session before then.
    client.set_hosts("127.0.0.1:1")?;
    let parts = ["session=0x0", "cannot connect to any server", "connection refused"];
    tokio::select! {
        _ = client.exists("/") => return Err("opened a session without a server".into()),
        logged = wait_for_log_line(&lines, &parts) => logged?,
    }
    Ok(())
}

/// Regression test: a watcher that stopped after an error kept returning its last value, and neither its stream nor the
/// default log reported the error.
#[tokio::test]
async fn stopped_watcher_logs_the_reason() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (service, client) = start_with_client().await?;
    let path = service.path("leader");
    let _watcher = Election::at(&path).on(&client).observe().await?;
    let _held = Lock::acquire(&path).on(&client).await?;
    wait_for_log_line(&lines, &["WARN", "/leader has children from another recipe"]).await
}

/// Regression test: the default log showed nothing when a cache stopped.
#[tokio::test]
async fn stopped_cache_logs_the_reason() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (_directory, _server, client) = start_with_watch_limit(1).await?;
    let cache = Cache::<String>::at(format!("/{}", "x".repeat(4000))).on(&client).await?;
    assert!(cache.ready().await.is_err());
    wait_for_log_line(&lines, &["WARN", "cache or resolver stopped"]).await
}

/// Regression test: if a quota refused to recreate the znode of a group member, a service instance or a persistent
/// node, the znode stayed absent after space was freed, and the default log showed nothing.
#[tokio::test]
async fn maintained_znode_is_recreated_once_the_quota_allows_it() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (_directory, mut config) = server_config(3000)?;
    config.data_size_limit_kb = Some(64);
    let server = menagerie_core::server::Server::start(config).await?;
    let client = connect(&server.address().to_string(), LONG_SESSION_TIMEOUT).await?;
    let data = || vec![0_u8; 40_000];
    let node = PersistentNode::start("/kept", PersistentNodeKind::Ephemeral, data()).on(&client).await?;
    client.multi().delete("/kept", -1).create("/filler", data(), CreateMode::Persistent).commit().await?;
    wait_for_log_line(&lines, &["WARN", "/kept", "cannot restore znode"]).await?;

    // `set` must fail instead of waiting for space, also when the previous `set` has just been rejected.
    for _ in 0..2 {
        assert_client_error(soon("`set` returns", node.set(data())).await?, ErrorCode::QuotaExceeded);
    }
    client.delete("/filler", -1).await?;
    wait_until_present(&mut node.status()).await
}

/// Regression test: a group member, a service instance or a persistent node that was not allowed to recreate its znode
/// stopped permanently, and the default log showed nothing.
#[tokio::test]
async fn stopped_node_keeper_logs_the_reason() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (service, client) = start_with_client().await?;
    let (directory, path) = (service.path("dir"), service.path("dir/kept"));
    service.create_znode(&directory).await?;
    let _node = PersistentNode::start(&path, PersistentNodeKind::Ephemeral, "here").on(&client).await?;
    service.set_permissions(&directory, "drwa").await?;
    client.delete(&path, -1).await?;
    wait_for_log_line(&lines, &["WARN", "dir/kept", "no longer maintained"]).await
}

/// Regression test: a TTL znode whose refresh was refused could expire, and the default log showed nothing.
#[tokio::test]
async fn refused_ttl_refresh_logs_the_reason() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (service, client) = start_with_client().await?;
    let (path, ttl) = (service.path("kept"), Duration::from_secs(20));
    let _node = PersistentNode::start(&path, PersistentNodeKind::Ttl(ttl), "here").on(&client).await?;
    service.set_permissions(&format!("{path}/touch"), "cdra").await?;
    skip_time(ttl / 2).await?;
    wait_for_log_line(&lines, &["WARN", "kept/touch", "cannot refresh TTL znode"]).await
}

/// Regression test: a topic grew without limit, and without a warning, if its publisher could not delete messages.
#[tokio::test]
async fn publisher_warns_once_that_it_cannot_delete_old_messages() -> TestResult {
    let service = TestService::server().await?;
    let (lines, _guard) = capture_logs();
    let topic = Topic::<u32>::at("/news").on(&service.client().await?).retention(TopicRetentionPolicy::Last(1));
    topic.publish(&1).await?;
    for (permissions, expected) in [("crwa", 1), ("cdrwa", 0), ("crwa", 1)] {
        service.set_permissions("/news/messages", permissions).await?;
        topic.publish(&2).await?;
        topic.clone().publish(&3).await?;
        let warnings = lines.take().iter().filter(|line| line.contains("WARN") && line.contains("NOAUTH")).count();
        assert_eq!(warnings, expected, "{permissions}");
    }
    Ok(())
}

/// Regression test: servers send no event for an unreadable znode. A task therefore waited without a log line if the
/// master could not read it, or if the worker could not read its assignment, even after the ACL was corrected.
#[tokio::test]
async fn unreadable_task_or_assignment_is_reported_and_retried() -> TestResult {
    for is_assignment in [false, true] {
        let (cluster, tasks) = start_with_tasks().await?;
        let (lines, _guard) = capture_logs();
        let _worker = cluster.worker("w1").await?;
        let mut master = cluster.master("m1").await?;
        master.joined(1).await?;
        // Once a task has completed, the master and the worker have finished their first listings.
        completed(&tasks.submit_raw("echo", "").await?).await?;
        let client = cluster.service.client().await?;
        let hidden = if is_assignment { "assign/w1/task-x" } else { "tasks/task-x" };
        if is_assignment {
            // Without a master, only the worker can find the assignment.
            master.shut_down().await?;
            client.create(&cluster.path("tasks/task-x"), "echo 1", CreateMode::Persistent).await?;
        }
        let options = CreateOptions::new(CreateMode::Persistent).acl(world_acl("cdwa")?);
        client.create(&cluster.path(hidden), "echo 1", options.clone()).await?;
        skip_time(Duration::from_secs(10)).await?;
        wait_for_log_line(&lines, &["WARN", hidden, "NOAUTH"]).await?;
        // A second such znode is reported too, although the retries of the first one continue.
        let second = hidden.replace("task-x", "task-y");
        client.create(&cluster.path(&second), "echo 1", options).await?;
        skip_time(Duration::from_secs(10)).await?;
        wait_for_log_line(&lines, &["WARN", &second, "NOAUTH"]).await?;
        cluster.set_permissions(hidden, "cdrwa").await?;
        eventually("the task has an outcome", || cluster.children("tasks/task-x"), |names| names == &["status"])
            .await?;
    }
    Ok(())
}

/// Regression test: the master got no event for a worker with unreadable znodes. It logged nothing about that worker,
/// and did not use it after the ACLs were corrected.
#[tokio::test]
async fn worker_that_joined_unreadable_receives_tasks_later() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (cluster, tasks, _master, _w1) = start_cluster().await?;
    completed(&tasks.submit_raw("echo", "").await?).await?;
    let (task, client) = (tasks.submit_raw("other", "").await?, cluster.service.client().await?);
    for path in ["workers/w0", "assign/w0"] {
        let options = CreateOptions::new(CreateMode::Persistent).acl(world_acl("cdwa")?);
        client.create(&cluster.path(path), "", options).await?;
    }
    skip_time(Duration::from_secs(10)).await?;
    wait_for_log_line(&lines, &["WARN", "cannot read the worker's inbox", "w0"]).await?;
    for path in ["workers/w0", "assign/w0"] {
        cluster.set_permissions(path, "cdrwa").await?;
    }
    skip_time(Duration::from_secs(10)).await?;
    assert_eq!(cluster.wait_for_children("assign/w0", 1).await?, [task.name()]);
    Ok(())
}

/// Regression test: a leader watcher or group watcher stopped for good at the watch limit.
#[tokio::test]
async fn leader_watcher_recovers_from_the_watch_limit() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (_directory, _server, client) = start_with_watch_limit(1).await?;
    // One more watch fits, but the watcher needs two once there is a leader.
    let filler = client.exists_and_watch(&format!("/{}", "f".repeat(400))).await?;
    let watcher = Election::at("/e").on(&client).observe().await?;
    let candidate = "/e/_c_00000000-0000-4000-8000-000000000000-latch-";
    let create = client.multi().create("/e", "", CreateMode::Persistent);
    create.create(candidate, "a", CreateMode::EphemeralSequential).commit().await?;
    wait_for_log_line(&lines, &["WARN", "BADARGUMENTS"]).await?;
    drop(filler);
    eventually("the leader is seen", async || Ok(watcher.now()), Option::is_some).await.map(drop)
}

/// Regression test: the watch channel of a shared value stopped for good at the watch limit.
#[tokio::test]
async fn shared_value_watch_recovers_from_the_watch_limit() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (_directory, _server, client) = start_with_watch_limit(1).await?;
    let value = menagerie_recipes::SharedValue::open("/a-shared-value", 1).on(&client).await?;
    let mut fillers = Vec::new();
    while let Ok(filler) = client.exists_and_watch(&format!("/f{}", fillers.len())).await {
        fillers.push(filler);
    }
    let mut updates = value.watch().await?;
    wait_for_log_line(&lines, &["WARN", "BADARGUMENTS"]).await?;
    drop(fillers);
    value.set(&2).await?;
    soon("the update arrives", updates.wait_for(|now| now.value == 2)).await??;
    Ok(())
}

/// Regression test: while a worker retried an unreadable assignment, it did not log a denied registration update.
#[tokio::test]
async fn denied_registration_update_is_reported_during_other_retries() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let (lines, _guard) = capture_logs();
    let master = cluster.master("m1").await?;
    let mut worker = cluster.worker_with(|worker| worker.name("w1").grace_period(Duration::from_hours(1))).await?;
    let _hang = tasks.submit_raw("hang", "").await?;
    worker.started().await?;
    master.shut_down().await?;
    let options = CreateOptions::new(CreateMode::Persistent).acl(world_acl("cdwa")?);
    cluster.service.client().await?.create(&cluster.path("assign/w1/task-x"), "", options).await?;
    skip_time(Duration::from_secs(10)).await?;
    wait_for_log_line(&lines, &["WARN", "task-x", "NOAUTH"]).await?;
    cluster.set_permissions("workers/w1", "cdra").await?;
    worker.request_shutdown();
    wait_for_log_line(&lines, &["cannot update the worker's registration"]).await?;
    Ok(())
}
