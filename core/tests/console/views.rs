//! Tests each console view in a browser. One test uses a server with 300,000 children under one znode and 50 locks with
//! 200 waiters each. The other uses an ensemble.

use std::io::Read;

use menagerie_core::client::Client;
use menagerie_core::wire::AddWatchMode;
use menagerie_core::wire::CreateMode::{Ephemeral, EphemeralSequential, Persistent, PersistentSequential};

use super::browser::HeadlessBrowser;
use super::changes::log_in;
use super::fixture::{
    CONTENDER_PREFIX, ConsoleTestServer, create_with_parents, ensemble_settings, member_ports, owned_by_ann,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts Chromium; `just verify` runs it"]
async fn every_view_works_on_a_large_tree() {
    let Some(browser) = &mut HeadlessBrowser::start() else { return };
    let console = ConsoleTestServer::start("snapCount=1000000\n4lw.commands.whitelist=cons,wchc,wchp").await;
    let (client, holder) = (console.client().await, console.client().await);
    create_recipe_layouts(&holder).await;
    create_large_subtrees(&client, &holder).await;
    browser.open(&format!("http://{}/", console.http));
    browser.wait_for_text(&["standalone", "Sessions 2"]);
    browser.check_page("server");
    check_tree_view(browser);
    check_data_view(browser);
    check_sessions_view(browser, &holder).await;
    browser.press_and_navigate("6");
    browser.wait_for_text(&[
        "Most znodes",
        "/events 300,000",
        "/locks 10,100",
        "Quotas 1",
        "/config 3 of 2 soft exceeded",
    ]);
    browser.check_page("usage");
    check_recipes_view(browser, &holder).await;

    let backgrounds = ["dark", "light"].map(|scheme| {
        browser.set_color_scheme(scheme);
        browser.eval("getComputedStyle(document.body).backgroundColor")
    });
    assert_ne!(backgrounds[0], backgrounds[1]);
    console.server.stop().await;
    browser.wait_for_text(&["Offline", "The server does not answer"]);
    browser.check_page("offline");
    let inline = "document.head.append(Object.assign(document.createElement('script'), { text: 'window.ran = \
        1' })); !window.ran";
    assert_eq!(browser.eval(inline), true, "the CSP must block inline scripts");
}

async fn create_recipe_layouts(client: &Client) {
    let json = r#"{"replicas":3,"regions":["eu-west","us-east"],"limits":{"rate":250,"burst":1000}}"#;
    let mut packed = Vec::new();
    flate2::read::GzEncoder::new(json.as_bytes(), flate2::Compression::fast()).read_to_end(&mut packed).unwrap();
    create_with_parents(client, "/config/search", packed, Persistent).await;
    create_with_parents(client, "/config/secrets", "", owned_by_ann(None)).await;
    let candidate = format!("/apps/scheduler/{CONTENDER_PREFIX}-latch-");
    for (path, data, mode) in [
        (&*candidate, "scheduler-a", EphemeralSequential),
        (&candidate, "scheduler-b", EphemeralSequential),
        (&format!("/apps/uploads/leases/{CONTENDER_PREFIX}-lease-"), "", EphemeralSequential),
        (&format!("/apps/uploads/locks/{CONTENDER_PREFIX}-lock-"), "", EphemeralSequential),
        ("/apps/mail/items/item-100000000-000000000000||", "welcome", PersistentSequential),
        ("/apps/batch/ready", "", Persistent),
        ("/apps/batch/0123456789abcdef0123456789abcdef", "", Ephemeral),
        ("/apps/search/i-1", r#"{"name":"search","id":"i-1","address":"10.0.0.1","port":80}"#, Ephemeral),
        ("/apps/render/master", "master-1", Ephemeral),
        ("/apps/render/workers/worker-1", "", Ephemeral),
        ("/apps/render/tasks/task-", "frame 1", PersistentSequential),
        ("/apps/render/tasks/task-", "frame 2", PersistentSequential),
        ("/apps/render/assign/worker-1/task-0000000000", "", Persistent),
        ("/zookeeper/quota/config/zookeeper_limits", "count=2,bytes=4096", Persistent),
        ("/zookeeper/quota/config/zookeeper_stats", "count=0,bytes=0", Persistent),
    ] {
        create_with_parents(client, path, data, mode).await;
    }
}

async fn create_large_subtrees(client: &Client, holder: &Client) {
    create_with_parents(client, "/events", "", Persistent).await;
    for batch in 0..600 {
        // Create the children out of name order.
        let paths = (0..500).map(|at| format!("/events/event-{:06}", at * 600 + batch));
        paths.fold(client.multi(), |multi, path| multi.create(&path, "shipped", Persistent)).commit().await.unwrap();
    }
    for lock in 0..50 {
        let path = format!("/locks/shard-{lock:02}/{CONTENDER_PREFIX}-lock-");
        create_with_parents(holder, &path, format!("indexer-{lock}"), EphemeralSequential).await;
        let waiters = (1..=200)
            .fold(client.multi(), |multi, at| multi.create(&path, format!("worker-{at}"), EphemeralSequential));
        waiters.commit().await.unwrap();
    }
}

fn check_tree_view(browser: &mut HeadlessBrowser) {
    browser.click("Tree");
    browser.check_page("tree");
    browser.click("events");
    browser.wait_for_text(&["event-000000", "event-000049", "1–50 of 300,000"]);
    browser.check_page("300000-children");
    assert_eq!(browser.eval("document.querySelectorAll('#children tbody tr').length"), 50);
    browser.click("Next");
    browser.wait_for_text(&["event-000050", "event-000099", "51–100 of 300,000"]);
    browser.click("Last");
    browser.click("Previous");
    browser.wait_for_text(&["event-299900", "event-299949", "299,901–299,950 of 300,000"]);
    browser.press_and_navigate("/-1234\r");
    browser.wait_for_text(&["event-123400", "1–50 of 100"]);
    browser.press_and_navigate("jjjk\r");
    browser.wait_for_text(&["events/event-123401", "shipped"]);
}

fn check_data_view(browser: &mut HeadlessBrowser) {
    browser.press_and_navigate("g/config/search\r");
    browser.wait_for_text(&["gzip, unpacked", r#"{ "replicas": 3, "regions": ["#, "world:anyone cdrwa"]);
    browser.check_page("json");
    for (view, shown) in [("Text", r#"{"replicas":3,"#), ("Base64", "eyJyZXBs"), ("Hex", "00000000 7b 22 72")] {
        browser.click(view);
        browser.wait_for_text(&[shown]);
    }
    browser.check_page("hex");
    browser.press_and_navigate("u");
    browser.wait_for_text(&["secrets no access"]);
}

async fn check_sessions_view(browser: &mut HeadlessBrowser, holder: &Client) {
    let session = format!("{:#x}", holder.session_id());
    let _watch = holder.watch("/config", AddWatchMode::PersistentRecursive).await.unwrap();
    browser.wait_for_text(&["Watchers", &session]);
    browser.click("Sessions");
    browser.click("Ephemerals");
    browser.wait_for_text(&[" 10,000 0 ", &session, "127.0.0.1:", " 58 1 "]);
    browser.check_page("sessions");
    browser.click(&session);
    browser.wait_for_text(&["Ephemeral znodes 58", "/apps/render/master", "Watches 1", "/config recursive"]);
    browser.check_page("session");
}

async fn check_recipes_view(browser: &mut HeadlessBrowser, holder: &Client) {
    browser.click("Recipes");
    browser.wait_for_text(&[
        "/apps/batch double barrier 1 present",
        "/apps/mail queue 1 waiting",
        "/apps/render master-worker cluster master-1",
        "/apps/scheduler election scheduler-a",
        "/apps/search service registry",
        "/apps/uploads semaphore",
        "1–50 of 56",
    ]);
    browser.check_page("recipes");
    browser.click("/apps/render");
    browser.wait_for_text(&["1 leading 1 present 1 taken 1 waiting", "assign/worker-1/task-0000000000", "frame 2"]);
    browser.check_page("master-worker");
    browser.click("Recipes");
    browser.click("lock · 50");
    browser.wait_for_text(&["1 holding 200 waiting"; 50]);
    browser.check_page("50-locks");
    browser.click("/locks/shard-07");
    let holds = format!("holds indexer-7 {:#x} 127.0.0.1:", holder.session_id());
    browser.wait_for_text(&[&holds, " ago", "waits #1 worker-1 ", "waits #49 worker-49 "]);
    browser.check_page("200-waiters");

    // The page refreshes automatically and preserves text that is being typed.
    browser.press("g/half");
    holder.close().await.unwrap();
    browser.wait_for_text(&["1 holding 199 waiting", "holds worker-1 ", "waits #1 worker-2 "]);
    assert_eq!(browser.eval("document.activeElement.value"), "/half");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts Chromium; `just verify` runs it"]
async fn follower_console_shows_the_ensemble_and_remote_clients_and_can_write() {
    let Some(browser) = &mut HeadlessBrowser::start() else { return };
    let settings = ensemble_settings(member_ports()) + "4lw.commands.whitelist=cons";
    // With equal histories, the member with the higher id becomes leader.
    let (first, second) =
        (ConsoleTestServer::start_member(1, &settings).await, ConsoleTestServer::start_member(2, &settings).await);
    let client = second.client().await;
    create_with_parents(&client, &format!("/lock/{CONTENDER_PREFIX}-lock-"), "indexer", EphemeralSequential).await;
    let third = ConsoleTestServer::start_member(3, &settings).await;
    let current = format!("{} 0 ", client.last_zxid());

    browser.open(&first.url(""));
    browser.wait_for_text(&[
        "server.1 this one follower",
        &current,
        "server.2 leader",
        &current,
        "server.3 follower",
        &current,
    ]);
    browser.wait_for_text(&["Last election", "Leader server.2", "Took"]);
    browser.check_page("ensemble");
    browser.click("Recipes");
    browser.wait_for_text(&["/lock lock indexer 127.0.0.1:", "at member 2"]);
    browser.open(&first.url("create"));
    log_in(browser, "ann");
    browser.fill("name", "by-follower");
    browser.click("Create");
    client.sync("/").await.unwrap();
    assert!(client.exists("/by-follower").await.unwrap().is_some());

    browser.click("Ensemble");
    third.server.stop().await;
    second.server.stop().await;
    browser.wait_for_text(&["This member has no leader", "server.2 no answer", "server.3 no answer"]);
    browser.check_page("no-quorum");
    browser.open(&first.url("delete?path=/by-follower"));
    browser.click("Delete this znode");
    browser.wait_for_text(&["Nothing was changed: this member is not serving clients"]);
    first.server.stop().await;
}
