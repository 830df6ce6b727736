//! Tests the recipe pages with raw HTTP requests.

use menagerie_core::wire::CreateMode;

use super::fixture::{CONTENDER_PREFIX, ConsoleTestServer, create_with_parents, owned_by_ann};

const STATUS: &str = r#"{"schedule":"@daily","time_zone":"UTC","next":"2020-01-04T00:00:00Z","started":0,"missed":3,
    "history":[{"scheduled":"2020-01-01T00:00:00Z","ticks":3,"outcome":"missed","runner":"host-7",
    "recorded":"2020-01-03T12:00:00Z","ended":null,"message":"the starting deadline passed"}]}"#;

#[tokio::test(flavor = "multi_thread")]
async fn schedule_and_kazoo_semaphore_are_each_listed_as_one_recipe() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    create_with_parents(&client, "/report", STATUS, CreateMode::Persistent).await;
    create_with_parents(&client, &format!("/pool/{:032x}", 1), "holder", CreateMode::Ephemeral).await;
    for prefix in [format!("/report/runners/{CONTENDER_PREFIX}-latch-"), format!("/pool-__lock__/{:032x}__lock__", 2)] {
        create_with_parents(&client, &prefix, "host-7", CreateMode::EphemeralSequential).await;
    }
    let list = console.page("recipes");
    for text in ["schedule · 1", "semaphore · 1", "1 leading", "1 overdue", "3 missed", "1 holding", "1 waiting"] {
        assert!(list.contains(text), "{text}: {list}");
    }
    for text in ["election · ", "group · ", "lock · "] {
        assert!(!list.contains(text), "{text}: {list}");
    }
    let page = console.page("recipe?path=/report");
    assert!(page.contains("@daily in UTC") && page.contains("3 ticks: the starting deadline passed"), "{page}");
    console.server.stop().await;
}

/// Regression test: children named `locks` and `leases` hid all recipes beside them.
#[tokio::test(flavor = "multi_thread")]
async fn recipe_beside_the_directories_of_a_semaphore_is_listed() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    for (directory, marker) in [("locks", "lock"), ("leases", "lease"), ("leader", "latch")] {
        let prefix = format!("/app/{directory}/{CONTENDER_PREFIX}-{marker}-");
        create_with_parents(&client, &prefix, "", CreateMode::EphemeralSequential).await;
    }
    let list = console.page("recipes");
    assert!(list.contains("election · 1") && list.contains("semaphore · 1") && !list.contains("lock · "), "{list}");
    console.server.stop().await;
}

/// Regression test: the console read only the first 16 KiB of a schedule's status. With about 80 records in the
/// history, the JSON was cut off, and the schedule was shown as not in use.
#[tokio::test(flavor = "multi_thread")]
async fn schedule_with_a_long_history_is_shown() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    let (head, record) = STATUS.trim_end_matches("]}").split_once('[').unwrap();
    let status = format!("{head}[{}]}}", vec![record; 200].join(","));
    create_with_parents(&client, "/report", status, CreateMode::Persistent).await;
    let page = console.page("recipe?path=/report");
    assert!(page.contains("600 missed"), "{page}");
    console.server.stop().await;
}

/// Regression test: waiting items were sorted by name, so items with IDs were numbered in the order of their IDs.
#[tokio::test(flavor = "multi_thread")]
async fn queue_items_are_listed_in_delivery_order() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    let native = "items/item-100000000-000000000000";
    for (queue, first, second) in [
        ("/ids", "queue-|b|0000000000".to_owned(), "queue-|a|0000000001".to_owned()),
        ("/native", format!("{native}|b|0000000000"), format!("{native}|a|0000000001")),
        ("/delays", "queue-|19000000000|0000000001".to_owned(), "queue-|19000000001|0000000000".to_owned()),
    ] {
        for name in [&first, &second] {
            create_with_parents(&client, &format!("{queue}/{name}"), "", CreateMode::Persistent).await;
        }
        let page = console.page(&format!("recipe?path={queue}"));
        assert!(page.find(&first).unwrap() < page.find(&second).unwrap(), "{page}");
    }
    console.server.stop().await;
}

/// Regression test: the console showed the first holder's czxid as the fencing token of every recipe. A permit cannot
/// fence, and a downgraded or reclaimed lock keeps the token of an earlier znode.
#[tokio::test(flavor = "multi_thread")]
async fn fencing_token_is_shown_only_for_exclusive_holders() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    create_with_parents(&client, "/sem/locks", "", CreateMode::Persistent).await;
    let page = async |recipe: &str, name: &str, data: &str| {
        let prefix = format!("{recipe}/{}", name.replace('*', CONTENDER_PREFIX));
        let holder = create_with_parents(&client, &prefix, data, CreateMode::PersistentSequential).await;
        let czxid = client.exists(&holder).await.unwrap().unwrap().czxid.0;
        (console.page(&format!("recipe?path={recipe}")), czxid)
    };
    for (recipe, name) in [("/sem", "leases/*-lease-"), ("/read", "*-__READ__")] {
        let (page, _) = page(recipe, name, "").await;
        assert!(page.contains("1 holding") && !page.contains("Fencing token"), "{page}");
    }
    for (recipe, name, data, kept) in [
        ("/write", "*-__WRIT__", "", None),
        ("/election", "*-latch-", "", None),
        ("/durable", "*-lock-", "__DURABLE__ host-7\n", None),
        ("/reclaimed", "*-lock-", "__DURABLE__2 host-7\n", Some(2)),
    ] {
        let (page, czxid) = page(recipe, name, data).await;
        assert!(page.contains(&format!("Fencing token</dt><dd>{}<", kept.unwrap_or(czxid))), "{page}");
    }
    console.server.stop().await;
}

/// Regression test: one unreadable entry made the page of the whole recipe fail.
#[tokio::test(flavor = "multi_thread")]
async fn unreadable_entry_is_omitted_with_a_warning() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    let contender = |number: u8| format!("/lock/{CONTENDER_PREFIX}-lock-{number:010}");
    create_with_parents(&client, &contender(0), "host-of-ann", owned_by_ann(None)).await;
    assert!(console.page("recipe?path=/lock").starts_with("403"));
    create_with_parents(&client, &contender(1), "host-7", CreateMode::Ephemeral).await;
    for page in ["recipe?path=/lock", "recipes"].map(|page| console.page(page)) {
        assert!(page.contains("1 waiting") && page.contains("partly unreadable"), "{page}");
        assert!(!page.contains("host-of-ann") && !page.contains("1 holding"), "{page}");
    }
    console.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn permanent_service_and_large_barrier_are_listed() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    let instance = r#"{"name":"db","id":"a","address":"h"}"#;
    create_with_parents(&client, "/services/db/a", instance, CreateMode::Persistent).await;
    for member in 0..20 {
        create_with_parents(&client, &format!("/barrier/{member:032x}"), "", CreateMode::Ephemeral).await;
    }
    create_with_parents(&client, "/barrier/ready", "", CreateMode::Persistent).await;
    let list = console.page("recipes");
    assert_eq!(["service registry · 1", "double barrier · 1"].map(|filter| list.contains(filter)), [true, true]);
    console.server.stop().await;
}

/// Regression test: a held semaphore was no longer recognised once the server had deleted its empty `locks` container.
#[tokio::test(flavor = "multi_thread")]
async fn semaphore_without_its_locks_container_is_shown() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    let lease = format!("/sem/leases/{CONTENDER_PREFIX}-lease-");
    create_with_parents(&client, &lease, "host-7", CreateMode::EphemeralSequential).await;
    create_with_parents(&client, "/dhcp/leases/host-8", "", CreateMode::Persistent).await;
    let list = console.page("recipes");
    assert!(list.contains("semaphore · 1") && list.contains("1 holding"), "{list}");
    console.server.stop().await;
}

/// Regression test: a recipe was not listed if its directories were not among the first 16 children of its znode.
#[tokio::test(flavor = "multi_thread")]
async fn recipe_with_many_unrelated_children_is_listed() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    let others = (0..20).flat_map(|number| ["", "/sem", "/jobs"].map(|parent| format!("{parent}/other-{number}")));
    let lease = format!("/sem/leases/{CONTENDER_PREFIX}-lease-0000000000");
    let own = ["/workers", "/tasks", "/assign", &lease, "/jobs/entries/entry-100-0000000000", "/jobs/taken"];
    for path in others.chain(own.map(str::to_owned)) {
        create_with_parents(&client, &path, "", CreateMode::Persistent).await;
    }
    let list = console.page("recipes");
    let kinds = ["master-worker cluster · 1", "semaphore · 1", "locking queue · 1"];
    assert_eq!(kinds.map(|kind| list.contains(kind)), [true; 3], "{list}");
    console.server.stop().await;
}

const DEAD_LETTER: &str = "dead letter: 2 rejected 10\nno printer\nreport";
const NATIVE_ITEM: &str = "item-100000000-000000000000||0000000000";

/// Regression test: dead letters were shown as the waiting items of a separate queue. In the native layout they were
/// not shown at all, and a drained queue was listed as not in use.
#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_shown_with_their_queue() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    let layouts = [
        ("/curator", "/curator-dead", "queue-0000000000"),
        ("/plain", "/plain-dead", "entry-100-0000000000"),
        // A dead letter gets a GUID if its name is taken.
        ("/kazoo", "/kazoo/dead", "entry-100-0000000000-6e9aa6d4-ce46-48a8-b3f0-2433fbe0b457"),
        ("/native", "/native/dead", NATIVE_ITEM),
    ];
    // `/plain` is missing, as after `deleteall /plain`.
    create_with_parents(&client, "/curator", "", CreateMode::Persistent).await;
    for (queue, directory, name) in layouts {
        create_with_parents(&client, &format!("{directory}/{name}"), DEAD_LETTER, CreateMode::Persistent).await;
        for page in [queue, directory].map(|path| console.page(&format!("recipe?path={path}"))) {
            assert!(page.contains("1 in dead letters") && page.contains("2 attempts, rejected: no printer"), "{page}");
            assert!(page.contains(">report<") && !page.contains("Longest wait"), "{page}");
        }
    }
    // A live queue may have a name that ends in `-dead`.
    for item in ["/mail/queue-0000000000", "/mail-dead/queue-0000000000"] {
        create_with_parents(&client, item, "", CreateMode::Persistent).await;
    }
    let list = console.page("recipes");
    let counts = ["1 in dead letters", "1 waiting", "not in use"].map(|state| list.matches(state).count());
    assert_eq!(counts, [4, 2, 0], "{list}");
    console.server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_queue_counts_its_items_and_dead_letters_separately() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    for (directory, data, count) in [("/jobs", "", 300), ("/jobs-dead", DEAD_LETTER, 400)] {
        create_with_parents(&client, directory, "", CreateMode::Persistent).await;
        let (prefix, mode) = (format!("{directory}/queue-"), CreateMode::PersistentSequential);
        (0..count).fold(client.multi(), |multi, _| multi.create(&prefix, data, mode)).commit().await.unwrap();
    }
    let list = console.page("recipes");
    assert!(list.contains("300 waiting") && list.contains("400 in dead letters"), "{list}");
    console.server.stop().await;
}

/// Regression test: the parent of a native queue's custom locks directory was listed as a queue.
#[tokio::test(flavor = "multi_thread")]
async fn parent_of_a_custom_locks_directory_is_not_a_queue() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    create_with_parents(&client, &format!("/app/job-locks/{NATIVE_ITEM}"), "", CreateMode::Ephemeral).await;
    for page in ["recipes", "tree?path=/app/job-locks"].map(|page| console.page(page)) {
        assert!(page.starts_with("200") && !page.contains("queue · ") && !page.contains("View as"), "{page}");
    }
    assert!(console.page("recipe?path=/app/job-locks").starts_with("404"));
    console.server.stop().await;
}

/// Regression test: items that were not due yet counted as waiting, and the due items of a native queue were numbered
/// in the order of their due times, although consumers ignore that order.
#[tokio::test(flavor = "multi_thread")]
async fn delayed_items_are_listed_after_the_due_items() {
    let (console, client) = ConsoleTestServer::with_client("").await;
    let native = [
        "items/item-100000000-019000000000||0000000001",
        "items/item-100000000-000000000000||0000000002",
        "items/item-0FFFFFFFF-0F0000000000||0000000000",
    ];
    let curator =
        ["queue-|19000000000|0000000002", "queue-|F0000000000|0000000001", "queue-|7FFFFFFFFFFFFFFF|0000000000"];
    for (queue, names, delayed) in [("/native", native, 1), ("/curator", curator, 2)] {
        let view = || console.page(&format!("recipe?path={queue}"));
        create_with_parents(&client, &format!("{queue}/{}", names[2]), "", CreateMode::Persistent).await;
        let page = view();
        assert!(page.contains("1 delayed") && page.contains("due in ") && !page.contains("Longest wait"), "{page}");
        for name in &names[..2] {
            create_with_parents(&client, &format!("{queue}/{name}"), "", CreateMode::Persistent).await;
        }
        let page = view();
        assert!(names.map(|name| page.find(name).unwrap()).is_sorted(), "{page}");
        assert!(page.contains(&format!("{} waiting", 3 - delayed)), "{page}");
    }
    console.server.stop().await;
}
