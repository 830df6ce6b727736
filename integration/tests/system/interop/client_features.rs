//! Runs the same client tests against Menagerie and ZooKeeper: chroots, ACLs, persistent watches, session resumption,
//! closing a session during an outage, and multi and reconfig results.

use std::assert_matches;
use std::time::{Duration, Instant};

use menagerie_core::client::{
    AddWatchMode, Client, CreateOptions, EnsembleConfig, MultiOpOutcome, MultiReadOutcome, ReconfigBuilder,
    SessionCredentials, SessionState, Version, WatchedEventKind,
};
use menagerie_core::wire::{Acl, CreateMode, ErrorCode, Id, Perms, Zxid};
use menagerie_integration::TestResult;
use menagerie_integration::harness::client::error_code;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;

/// Session timeout, longer than a server restart takes even on a slow machine.
const SESSION_TIMEOUT: Duration = Duration::from_mins(2);
/// Timeout for a whole test, so that a watch that never fires fails the test instead of hanging it.
const TEST_TIMEOUT: Duration = Duration::from_mins(5);
const SETTINGS: &[(&str, &str)] = &[("maxSessionTimeout", "120000")];

/// Defines two tests for each test function `$body`: one against Menagerie and one against ZooKeeper.
macro_rules! against_both {
    ($($menagerie:ident $zookeeper:ident $body:ident)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $menagerie() -> TestResult {
            let server = ServerProcess::menagerie(SETTINGS)?;
            tokio::time::timeout(TEST_TIMEOUT, $body(server)).await?
        }

        #[tokio::test(flavor = "multi_thread")]
        async fn $zookeeper() -> TestResult {
            let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
            let server = ServerProcess::start_with(zookeeper, SETTINGS)?;
            tokio::time::timeout(TEST_TIMEOUT, $body(server)).await?
        }
    )*};
}

against_both! {
    chroot_confines_the_client_on_menagerie chroot_confines_the_client_on_zookeeper chroot
    credentials_survive_a_restart_of_menagerie credentials_survive_a_restart_of_zookeeper credentials
    persistent_watches_report_resync_on_menagerie persistent_watches_report_resync_on_zookeeper watches
    session_can_be_resumed_on_menagerie session_can_be_resumed_on_zookeeper resumption
    close_during_an_outage_reaches_menagerie close_during_an_outage_reaches_zookeeper close_during_outage
    multi_and_reconfig_results_on_menagerie multi_and_reconfig_results_on_zookeeper multi_and_reconfig_results
}

async fn connect(server: &ServerProcess, chroot: &str) -> TestResult<Client> {
    let hosts = server.connect_string() + chroot;
    Ok(Client::builder().hosts(hosts).session_timeout(SESSION_TIMEOUT).connect().await?)
}

/// Kills the server, and starts it again once `clients` have noticed. Their next requests then use new connections.
async fn restart(server: &mut ServerProcess, clients: &[&Client]) -> TestResult {
    server.kill()?;
    for client in clients {
        client.states().wait_for(|state| state == SessionState::Suspended).await;
    }
    server.start_again()?;
    Ok(())
}

async fn chroot(mut server: ServerProcess) -> TestResult {
    let root_client = connect(&server, "").await?;
    root_client.create("/app", "", CreateMode::Persistent).await?;
    root_client.create("/apple", "", CreateMode::Persistent).await?;
    let app = connect(&server, "/app").await?;
    app.create("/dir", "", CreateMode::Persistent).await?;
    let numbered = app.create("/dir/n-", "", CreateMode::EphemeralSequential).await?.path;
    assert_eq!(numbered, "/dir/n-0000000000");
    app.whole_tree().create("/apple/e", "", CreateMode::Ephemeral).await?;
    app.create("/e", "", CreateMode::Ephemeral).await?;
    let mut ephemerals = app.get_ephemerals("/").await?;
    ephemerals.sort();
    assert_eq!(ephemerals, ["/dir/n-0000000000", "/e"]);
    assert_eq!(app.get_ephemerals("/dir/").await?, [numbered.as_str()]);
    assert_eq!(app.get_all_children_number("/").await?, 3);

    let made = app.multi().create("/dir/m-", "", CreateMode::PersistentSequential).check("/dir", 0).commit().await?;
    let MultiOpOutcome::Created { path, .. } = &made[0] else { return Err(format!("{made:?}").into()) };
    assert_eq!(path, "/dir/m-0000000001");
    let read = app.multi_read().get_children("/dir").get_data("/none").commit().await?;
    assert_matches!(&read[0], Ok(MultiReadOutcome::Children { children }) if children.len() == 2);
    assert!(read[1].as_ref().is_err_and(menagerie_core::client::Error::is_no_node));
    let mut walk = app.walk("/");
    let mut walked = Vec::new();
    while let Some(node) = walk.next().await.transpose()? {
        walked.push(node.path);
    }
    assert_eq!(walked, ["/", "/dir", "/dir/m-0000000001", "/dir/n-0000000000", "/e"]);

    // Check that one-shot and persistent recursive watches report chroot-relative paths after a reconnect has restored
    // them.
    let (_, _, data) = app.get_data_and_watch("/dir").await?;
    let (_, missing) = app.exists_and_watch("/missing").await?;
    let (_, _, children) = app.get_children_and_watch("/dir").await?;
    let mut recursive = app.watch("/", AddWatchMode::PersistentRecursive).await?;
    restart(&mut server, &[&root_client, &app]).await?;
    let resynced = recursive.next().await.ok_or("the stream has ended")?;
    assert_eq!((resynced.kind, resynced.path.as_str()), (WatchedEventKind::Resynced, "/"));
    // The reply to this read proves that the server has restored the watches.
    app.exists("/").await?;
    root_client.set_data("/app/dir", "x", Version::Any).await?;
    root_client.create("/app/missing", "", CreateMode::Persistent).await?;
    root_client.create("/app/dir/new", "", CreateMode::Persistent).await?;
    let events = [data.changed().await, missing.changed().await, children.changed().await];
    let events = events.map(|event| (event.kind, event.path));
    let expected = [
        (WatchedEventKind::NodeDataChanged, "/dir"),
        (WatchedEventKind::NodeCreated, "/missing"),
        (WatchedEventKind::NodeChildrenChanged, "/dir"),
    ];
    assert_eq!(events, expected.map(|(kind, path)| (kind, path.to_owned())));
    let event = recursive.next().await.ok_or("the stream has ended")?;
    assert_eq!((event.kind, event.path.as_str()), (WatchedEventKind::NodeDataChanged, "/dir"));
    Ok(())
}

async fn credentials(mut server: ServerProcess) -> TestResult {
    let owner = connect(&server, "").await?;
    owner.add_auth("digest", "bob:secret").await?;
    let acl = CreateOptions::default().acl(Acl::creator_all());
    owner.create("/private", "x", acl).await?;
    assert_eq!(owner.get_acl("/private").await?.0, [Acl::digest(Perms::ALL, "bob:secret")]);
    let shared = vec![Acl::digest(Perms::READ | Perms::ADMIN, "bob:secret"), Acl::digest(Perms::READ, "eve:other")];
    owner.create("/shared", "y", CreateOptions::default().acl(shared.clone())).await?;
    let identities = owner.who_am_i().await?;
    assert!(
        identities.iter().any(|identity| (identity.auth_scheme.as_str(), identity.user.as_str()) == ("digest", "bob"))
    );

    let eve = Client::builder().hosts(server.connect_string()).auth("digest", "eve:other").connect().await?;
    assert_eq!(error_code(eve.get_data("/private").await), Some(ErrorCode::NoAuth));
    assert_eq!(eve.get_data("/shared").await?.0, "y");
    eve.close().await?;

    restart(&mut server, &[&owner]).await?;
    assert_eq!(owner.get_data("/private").await?.0, "x", "the client must resend its credentials after a reconnect");
    assert_eq!(owner.get_acl("/shared").await?.0, shared);

    let unauthenticated = connect(&server, "").await?;
    let (_, watch) = unauthenticated.exists_and_watch("/a").await?;
    assert!(unauthenticated.add_auth("nonsense", "x").await.is_err_and(|error| error.is_auth_failed()));
    assert_eq!(unauthenticated.state(), SessionState::AuthFailed);
    assert!(unauthenticated.get_data("/shared").await.is_err_and(|error| error.is_auth_failed()));
    assert_eq!(watch.changed().await.kind, WatchedEventKind::AuthFailed);
    Ok(())
}

async fn watches(mut server: ServerProcess) -> TestResult {
    let client = connect(&server, "").await?;
    client.create("/a", "", CreateMode::Persistent).await?;
    let mut node = client.watch("/a", AddWatchMode::Persistent).await?;
    let mut recursive = client.watch("/a", AddWatchMode::PersistentRecursive).await?;
    // Both streams receive the event, although ZooKeeper 3.8 keeps only one watch mode per path and session.
    client.set_data("/a", "1", Version::Any).await?;
    for watch in [&mut node, &mut recursive] {
        assert_eq!(watch.next().await.map(|event| event.kind), Some(WatchedEventKind::NodeDataChanged));
    }
    drop(node);
    client.create("/a/b", "", CreateMode::Persistent).await?;
    client.sync("/").await?;
    restart(&mut server, &[&client]).await?;
    client.set_data("/a/b", "2", Version::Any).await?;
    let mut events = Vec::new();
    while events.last() != Some(&WatchedEventKind::NodeDataChanged) {
        events.push(recursive.next().await.ok_or("the stream has ended")?.kind);
    }
    assert_eq!(events.iter().filter(|kind| **kind == WatchedEventKind::Resynced).count(), 1, "{events:?}");
    drop(recursive);
    client.sync("/").await?;
    let watched = server.four_letter_word("wchs")?;
    assert!(watched.contains("Total watches:0"), "dropped watches must be removed from the server: {watched}");
    Ok(())
}

/// Opens a session with an ephemeral znode, detaches without closing it, and returns its credentials. To the server
/// this looks like a crashed process.
fn abandoned_session(hosts: &str) -> TestResult<SessionCredentials> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let client = Client::builder().hosts(hosts).session_timeout(SESSION_TIMEOUT).connect().await?;
        client.create("/here", "", CreateMode::Ephemeral).await?;
        let session = client.session().ok_or("no session")?;
        client.detach().await?;
        Ok(session)
    })
}

async fn resumption(server: ServerProcess) -> TestResult {
    let hosts = server.connect_string();
    let saved = tokio::task::block_in_place(|| abandoned_session(&hosts))?;
    assert!(saved.last_zxid > Zxid::ZERO);

    let resumed = Client::resume(&hosts, saved).await?;
    assert_eq!(resumed.session_id(), saved.id);
    let here = resumed.exists("/here").await?.ok_or("the ephemeral znode is gone")?;
    assert_eq!(here.ephemeral_owner, saved.id);
    let impostor = Client::resume(&hosts, SessionCredentials { password: [0; 16], ..saved }).await;
    assert!(impostor.is_err_and(|error| error.is_session_expired()), "a wrong password must be rejected");

    // The client must not connect to a server that is behind the last zxid it has seen.
    let ahead = SessionCredentials { last_zxid: Zxid(saved.last_zxid.0 + (1 << 40)), ..saved };
    let ahead = Client::builder().hosts(&hosts).resume(ahead).connect_timeout(Duration::from_secs(1)).connect().await;
    assert!(ahead.is_err_and(|error| error.is_timeout()));

    let other = connect(&server, "").await?;
    // Detach before resuming again. Otherwise the two clients keep taking the session from each other.
    let saved = resumed.detach().await?;
    let resumed = Client::resume(&hosts, saved).await?;
    resumed.close().await?;
    assert!(other.exists("/here").await?.is_none());
    assert!(Client::resume(&hosts, saved).await.is_err_and(|error| error.is_session_expired()));
    Ok(())
}

async fn close_during_outage(mut server: ServerProcess) -> TestResult {
    let client = connect(&server, "").await?;
    client.create("/here", "", CreateMode::Ephemeral).await?;
    let began = Instant::now();
    server.kill()?;
    client.states().wait_for(|state| state == SessionState::Suspended).await;
    let closed = client.close().await;
    assert!(closed.is_err_and(|error| error.is_connection_loss()), "`close` must fail while the server is down");
    drop(client);
    server.start_again()?;
    let other = connect(&server, "").await?;
    loop {
        let (stat, watch) = other.exists_and_watch("/here").await?;
        if stat.is_none() {
            break;
        }
        watch.changed().await;
    }
    // After the failed `close`, the client must close the session in the background once the server is back. An expiry
    // would also delete the znode, but no earlier than one session timeout after the restart.
    assert!(began.elapsed() < SESSION_TIMEOUT, "the session expired instead of being closed: {:?}", began.elapsed());
    Ok(())
}

async fn multi_and_reconfig_results(server: ServerProcess) -> TestResult {
    let client = connect(&server, "").await?;
    client.create("/a", "", CreateMode::Persistent).await?;
    let failed = client.multi().set_data("/a", "x", 0).delete("/none", -1).check("/a", 7).commit().await;
    let failed = failed.err().ok_or("the multi succeeded unexpectedly")?;
    assert_eq!(failed.multi_failure(), Some((1, ErrorCode::NoNode)));
    let codes = [ErrorCode::Ok, ErrorCode::NoNode, ErrorCode::RuntimeInconsistency];
    assert_eq!(failed.multi_codes(), Some(&codes[..]));
    let (data, stat) = client.get_data("/a").await?;
    assert_eq!((data.len(), stat.version), (0, 0), "no operation of a failed multi may be applied");

    let app = client.chroot("/a")?;
    let (members, _, watch) = app.config_and_watch().await?;
    assert_eq!((members, app.config().await?.0), (EnsembleConfig::default(), EnsembleConfig::default()));
    drop(watch);
    let refused = client.reconfigure(&ReconfigBuilder::incremental().leave(3)).await;
    assert_eq!(error_code(refused), Some(ErrorCode::ReconfigDisabled));
    let acl = vec![Acl { perms: Perms::ALL, id: Id::new("nonsense", "x") }];
    assert_eq!(error_code(client.set_acl("/a", acl, Version::Any).await), Some(ErrorCode::InvalidAcl));
    let status = client.status();
    assert_eq!((status.state, status.outstanding, status.connections), (SessionState::Connected, 0, 1));
    assert_eq!(status.server.map(|server| server.port()), Some(server.port()));
    Ok(())
}
