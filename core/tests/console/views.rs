//! Each view in a browser: on a server with 300,000 children in one znode and 50 locks with 200 waiters each, and on an ensemble.

use std::io::Read;

use menagerie_core::client::Client;
use menagerie_core::port;
use menagerie_core::wire::AddWatchMode;
use menagerie_core::wire::CreateMode::{Ephemeral, EphemeralSequential, Persistent, PersistentSequential};

use super::browser::Browser;
use super::changes::log_in;
use super::site::{CONTENDER, Site, anns, make};

#[tokio::test(flavor = "multi_thread")]
async fn every_view_of_a_crowded_server() {
    let Some(browser) = &mut Browser::start() else { return };
    let site = Site::start("snapCount=1000000\n4lw.commands.whitelist=cons,wchc,wchp").await;
    let (client, holder) = (site.client().await, site.client().await);
    applications(&holder).await;
    crowds(&client, &holder).await;
    browser.open(&format!("http://{}/", site.http));
    browser.sees(&["standalone", "Sessions 2"]);
    browser.look("server");
    tree(browser);
    data(browser);
    sessions(browser, &holder).await;
    browser.go("5");
    browser.sees(&["Most znodes", "/events 300,000", "/locks 10,100", "Quotas 1", "/config 3 of 2 soft exceeded"]);
    browser.look("usage");
    recipes(browser, &holder).await;

    let backgrounds = ["dark", "light"].map(|scheme| {
        browser.prefer(scheme);
        browser.eval("getComputedStyle(document.body).backgroundColor")
    });
    assert_ne!(backgrounds[0], backgrounds[1]);
    site.server.stop().await;
    browser.sees(&["Offline", "The server does not answer"]);
    browser.look("offline");
    let inline = "document.head.append(Object.assign(document.createElement('script'), { text: 'window.ran = 1' })); !window.ran";
    assert_eq!(browser.eval(inline), true, "the content policy lets an inline script run");
}

async fn applications(client: &Client) {
    let json = r#"{"replicas":3,"regions":["eu-west","us-east"],"limits":{"rate":250,"burst":1000}}"#;
    let mut packed = Vec::new();
    flate2::read::GzEncoder::new(json.as_bytes(), flate2::Compression::fast()).read_to_end(&mut packed).unwrap();
    make(client, "/config/search", packed, Persistent).await;
    make(client, "/config/secrets", "", anns(None)).await;
    let candidate = format!("/apps/scheduler/{CONTENDER}-latch-");
    for (path, data, mode) in [
        (&*candidate, "scheduler-a", EphemeralSequential),
        (&candidate, "scheduler-b", EphemeralSequential),
        (&format!("/apps/uploads/leases/{CONTENDER}-lease-"), "", EphemeralSequential),
        (&format!("/apps/uploads/locks/{CONTENDER}-lock-"), "", EphemeralSequential),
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
        make(client, path, data, mode).await;
    }
}

async fn crowds(client: &Client, holder: &Client) {
    make(client, "/events", "", Persistent).await;
    for batch in 0..600 {
        // Not in the order of their names.
        let paths = (0..500).map(|at| format!("/events/event-{:06}", at * 600 + batch));
        paths.fold(client.multi(), |multi, path| multi.create(&path, "shipped", Persistent)).commit().await.unwrap();
    }
    for lock in 0..50 {
        let path = format!("/locks/shard-{lock:02}/{CONTENDER}-lock-");
        make(holder, &path, format!("indexer-{lock}"), EphemeralSequential).await;
        let waiters = (1..=200)
            .fold(client.multi(), |multi, at| multi.create(&path, format!("worker-{at}"), EphemeralSequential));
        waiters.commit().await.unwrap();
    }
}

fn tree(browser: &mut Browser) {
    browser.click("Tree");
    browser.look("tree");
    browser.click("events");
    browser.sees(&["event-000000", "event-000049", "1–50 of 300,000"]);
    browser.look("300000-children");
    assert_eq!(browser.eval("document.querySelectorAll('#children tbody tr').length"), 50);
    browser.click("Next");
    browser.sees(&["event-000050", "event-000099", "51–100 of 300,000"]);
    browser.click("Last");
    browser.click("Previous");
    browser.sees(&["event-299900", "event-299949", "299,901–299,950 of 300,000"]);
    browser.go("/-1234\r");
    browser.sees(&["event-123400", "1–50 of 100"]);
    browser.go("jjjk\r");
    browser.sees(&["events/event-123401", "shipped"]);
}

fn data(browser: &mut Browser) {
    browser.go("g/config/search\r");
    browser.sees(&["gzip, unpacked", r#"{ "replicas": 3, "regions": ["#, "world:anyone cdrwa"]);
    browser.look("json");
    for (view, shown) in [("Text", r#"{"replicas":3,"#), ("Base64", "eyJyZXBs"), ("Hex", "00000000 7b 22 72")] {
        browser.click(view);
        browser.sees(&[shown]);
    }
    browser.look("hex");
    browser.go("u");
    browser.sees(&["secrets no access"]);
}

async fn sessions(browser: &mut Browser, holder: &Client) {
    let session = format!("{:#x}", holder.session_id());
    let _watch = holder.watch("/config", AddWatchMode::PersistentRecursive).await.unwrap();
    browser.sees(&["Watchers", &session]);
    browser.click("Sessions");
    browser.sees(&[" 10,000 0 ", &session, "127.0.0.1:", " 58 1 "]);
    browser.look("sessions");
    browser.click(&session);
    browser.sees(&["Ephemeral znodes 58", "/apps/render/master", "Watches 1", "/config recursive"]);
    browser.look("session");
}

async fn recipes(browser: &mut Browser, holder: &Client) {
    browser.click("Recipes");
    browser.sees(&[
        "/apps/batch double barrier 1 present",
        "/apps/mail queue 1 waiting",
        "/apps/render master-worker cluster master-1",
        "/apps/scheduler election scheduler-a",
        "/apps/search service registry",
        "/apps/uploads semaphore",
        "1–50 of 56",
    ]);
    browser.look("recipes");
    browser.click("/apps/render");
    browser.sees(&["1 leading 1 present 1 taken 1 waiting", "assign/worker-1/task-0000000000", "frame 2"]);
    browser.look("master-worker");
    browser.click("Recipes");
    browser.click("lock · 50");
    browser.sees(&["1 holding 200 waiting"; 50]);
    browser.look("50-locks");
    browser.click("/locks/shard-07");
    let holds = format!("holds indexer-7 {:#x} 127.0.0.1:", holder.session_id());
    browser.sees(&[&holds, " ago", "waits #1 worker-1 ", "waits #49 worker-49 "]);
    browser.look("200-waiters");

    // The page follows by itself, and leaves alone what is being typed.
    browser.press("g/half");
    holder.close().await.unwrap();
    browser.sees(&["1 holding 199 waiting", "holds worker-1 ", "waits #1 worker-2 "]);
    assert_eq!(browser.eval("document.activeElement.value"), "/half");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_shows_the_ensemble_and_clients_of_other_members_and_writes() {
    let Some(browser) = &mut Browser::start() else { return };
    let free = || port::free().unwrap();
    let members =
        [1, 2, 3].map(|id| format!("server.{id}=127.0.0.1:{}:{};127.0.0.1:{}\n", free(), free(), free())).concat();
    let settings = format!(
        "{members}tickTime=2000\ninitLimit=60\nsyncLimit=60\n4lw.commands.whitelist=cons\nconsole.writable=true"
    );
    // Of two with the same history, the higher id leads.
    let (first, second) = (Site::member(1, &settings).await, Site::member(2, &settings).await);
    let client = second.client().await;
    make(&client, &format!("/lock/{CONTENDER}-lock-"), "indexer", EphemeralSequential).await;
    let third = Site::member(3, &settings).await;
    let current = format!("{} 0 ", client.last_zxid());

    browser.open(&first.url(""));
    browser.sees(&["server.1 this one follower", &current, "server.2 leader", &current, "server.3 follower", &current]);
    browser.sees(&["Last election", "Leader server.2", "Took"]);
    browser.look("ensemble");
    browser.click("Recipes");
    browser.sees(&["/lock lock indexer 127.0.0.1:", "at member 2"]);
    browser.open(&first.url("create"));
    log_in(browser, "ann");
    browser.fill("name", "by-follower");
    browser.click("Create");
    client.sync("/").await.unwrap();
    assert!(client.exists("/by-follower").await.unwrap().is_some());

    browser.click("Ensemble");
    third.server.stop().await;
    second.server.stop().await;
    browser.sees(&["This member has no leader", "server.2 no answer", "server.3 no answer"]);
    browser.look("no-quorum");
    browser.open(&first.url("delete?path=/by-follower"));
    browser.click("Delete this znode");
    browser.sees(&["Nothing was changed: this member does not serve clients now"]);
    first.server.stop().await;
}
