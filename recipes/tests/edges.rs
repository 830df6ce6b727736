//! What holds at the edges of the two counters that every znode has: the version of its data, and the number of znodes created in it.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks as an application does")]

use std::sync::atomic::{AtomicBool, Ordering};

use crate::support::{Aged, Fault, TestResult, eventually, soon};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt};
use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::master_worker::TaskClient;
use menagerie_recipes::queue::{Layout, Queue};
use menagerie_recipes::topic::{Start, Topic};
use menagerie_recipes::{Counter, Error, Lock, Names, RwLock, Shared, Txn};

/// The versions of data on both sides of each edge: where the numbers become negative, and where they come round to −1, which means *any* where
/// a client sends it.
const EDGES: [i32; 2] = [i32::MAX - 1, -3];

/// So many znodes were created in a directory that it gives one number more of its own. From then on each gets 2147483647, on every ZooKeeper.
const CREATES: i32 = i32::MAX - 1;

/// 40 concurrent additions made 33.
#[tokio::test]
async fn promise_07_a_version_of_minus_one_does_not_mean_any() -> TestResult {
    for version in EDGES {
        let old = Aged::start([Aged::znode("/count", 0_i64.to_be_bytes().to_vec(), version)]).await?;
        let client = old.service.client().await?;
        let counter = Counter::at("/count").on(&client);
        try_join_all((0..40).map(|_| counter.add(1))).await?;
        assert_eq!(counter.get().await?, 40, "from version {version} on");
    }
    Ok(())
}

#[tokio::test]
async fn each_kind_of_write_heeds_the_version_minus_one() -> TestResult {
    let old = Aged::start(["/a", "/b", "/c", "/d"].map(|path| Aged::znode(path, "old", -1))).await?;
    let client = old.service.client().await?;
    let round = Version::Is(-1);
    assert_eq!(client.set_data("/a", "new", round).await?.version, 0);
    assert_eq!(client.multi().set_data("/b", "new", round).delete("/c", round).commit().await?.len(), 2);
    assert_eq!((client.get_data("/b").await?.1.version, client.exists("/c").await?), (0, None));
    for path in ["/a", "/b"] {
        let refused = [
            client.set_data(path, "late", round).await.map(drop),
            client.delete(path, round).await,
            client.multi().set_data(path, "late", round).commit().await.map(drop),
            client.multi().delete(path, round).commit().await.map(drop),
        ];
        for outcome in refused {
            assert!(matches!(&outcome, Err(error) if error.is_bad_version()), "{outcome:?}");
        }
        assert_eq!(client.get_data(path).await?.0, "new");
    }
    client.delete("/d", round).await?;
    assert_eq!(client.exists("/d").await?, None);
    let unchecked = client.multi().check("/a", round).commit().await;
    assert_eq!(unchecked.err().and_then(|error| error.code()), Some(ErrorCode::BadArguments));
    Ok(())
}

/// What a transaction has only read was checked under −1, and so not at all.
#[tokio::test]
async fn what_a_transaction_reads_at_version_minus_one_is_not_changed_meanwhile() -> TestResult {
    let old = Aged::start([Aged::znode("/rate", "2", -1), Aged::znode("/price", "0", 0)]).await?;
    let client = old.service.client().await?;
    let has_changed = AtomicBool::new(false);
    let transactions = Txn::new().on(&client);
    let price = transactions.run(async |t| {
        let rate = t.get::<i64>("/rate").await?.unwrap_or(0);
        if !has_changed.swap(true, Ordering::Relaxed) {
            client.set_data("/rate", "3", Version::Any).await?;
        }
        t.set("/price", &(rate * 10))?;
        Ok::<_, Error>(rate * 10)
    });
    assert_eq!(soon("the price", price).await??, 30);
    Ok(())
}

#[tokio::test]
async fn a_shared_value_at_version_minus_one_is_written_over_once() -> TestResult {
    let old = Aged::start([Aged::znode("/value", "1", -1)]).await?;
    let client = old.service.client().await?;
    let value = Shared::open("/value", 0).on(&client).await?;
    let seen = value.get().await?.revision;
    assert!(value.set_if(seen, &2).await?.is_some());
    assert_eq!(value.set_if(seen, &3).await?, None);
    assert_eq!(value.get().await?.value, 2);
    Ok(())
}

/// All had the same number then, the order was that of their GUIDs, and two held one lock.
#[tokio::test]
async fn promise_06_scenario_14_after_two_thousand_million_creates_a_lock_has_one_holder() -> TestResult {
    let old = Aged::start([Aged::directory("/lock", CREATES)]).await?;
    let client = old.service.client().await?;
    let lock = Lock::at("/lock").on(&client);
    let mut tickets = Vec::new();
    for place in 0..12 {
        let ticket = lock.enqueue().await?;
        assert_eq!(ticket.position().await?, place);
        tickets.push(ticket);
    }
    let queue: Vec<_> = lock.contenders().await?.into_iter().map(|one| one.path).collect();
    assert_eq!(queue, tickets.iter().map(|ticket| ticket.path().to_owned()).collect::<Vec<_>>());
    for ticket in tickets {
        let guard = soon("the next holds", ticket.wait()).await??;
        assert!(lock.contenders().await?[0].path == guard.path());
        guard.release().await?;
    }
    Ok(())
}

/// A durable lock that is taken up again, and a writer that becomes a reader, are other znodes in the same place.
#[tokio::test]
async fn after_two_thousand_million_creates_a_place_is_kept() -> TestResult {
    let old = Aged::start(["/lock", "/rw"].map(|path| Aged::directory(path, i32::MAX))).await?;
    let (first, second) = (old.service.client().await?, old.service.client().await?);
    let held = Lock::acquire("/lock").on(&first).durable("host-7").await?;
    let lock = Lock::at("/lock").on(&second);
    let next = lock.enqueue().await?;
    let guard = soon("the owner has it again", lock.reclaim("host-7")).await??.ok_or("it is gone")?;
    assert_eq!((guard.token(), next.position().await?), (held.token(), 1));

    let writer = RwLock::write("/rw").on(&first).await?;
    let next = RwLock::write("/rw").on(&second).enqueue().await?;
    let reader = writer.downgrade().await?;
    assert_eq!(next.position().await?, 1);
    reader.release().await?;
    drop(soon("the next writes", next.wait()).await??);
    Ok(())
}

#[tokio::test]
async fn after_two_thousand_million_creates_names_are_new_and_rise() -> TestResult {
    let old = Aged::start([Aged::directory("/ids", CREATES)]).await?;
    let client = old.service.client().await?;
    let ids = Names::at("/ids").on(&client);
    let mut names = Vec::new();
    for _ in 0..6 {
        names.push(ids.next().await?);
    }
    assert!(names.is_sorted_by(|one, next| one.number < next.number && one.text < next.text), "{names:?}");
    let at_once = try_join_all((0..6).map(|_| ids.next().into_future())).await?;
    let mut numbers: Vec<_> = at_once.into_iter().map(|name| name.number).collect();
    numbers.sort_unstable();
    numbers.dedup();
    assert!(numbers.len() == 6 && numbers[0] > names[5].number, "{numbers:?}");
    Ok(())
}

/// A put was refused while the last number was an item's.
#[tokio::test]
async fn after_two_thousand_million_creates_a_queue_is_one_still() -> TestResult {
    let layouts = [
        (Layout::Curator, "/curator", "/curator"),
        (Layout::Kazoo, "/kazoo", "/kazoo/entries"),
        (Layout::Native, "/native", "/native/items"),
    ];
    let znodes = ["/kazoo", "/native"].map(|path| Aged::znode(path, "", 0)).into_iter();
    let old = Aged::start(znodes.chain(layouts.map(|(_, _, items)| Aged::directory(items, CREATES)))).await?;
    let client = old.service.client().await?;
    for (layout, path, _) in layouts {
        let queue = Queue::<u32>::at(path).on(&client).layout(layout);
        for item in 0..3 {
            queue.put(&item).await?;
        }
        queue.put_all(&[3, 4]).await?;
        for expected in 0..8 {
            let delivery = soon("an item", queue.take()).await??;
            assert_eq!(*delivery.payload(), expected, "{layout:?}");
            delivery.ack().await?;
            if expected < 3 {
                queue.put(&(5 + expected)).await?;
            }
        }
        assert!(queue.is_empty().await?);
    }
    Ok(())
}

#[tokio::test]
async fn after_two_thousand_million_creates_a_topic_goes_on() -> TestResult {
    let old = Aged::start([Aged::znode("/news", "", 0), Aged::directory("/news/messages", CREATES)]).await?;
    let client = old.service.client().await?;
    let topic = Topic::<u32>::at("/news").on(&client);
    let mut news = topic.subscribe(Start::Beginning).await?;
    for number in 0..6 {
        topic.publish(&number).await?;
        let message = soon("a message", news.try_next()).await??.ok_or("no message")?;
        assert_eq!((message.payload, message.missed), (number, 0));
    }
    let all: Vec<_> =
        topic.subscribe(Start::Beginning).await?.take(6).map_ok(|message| message.payload).try_collect().await?;
    assert_eq!(all, [0, 1, 2, 3, 4, 5]);
    Ok(())
}

/// Only a delete moves the `pzxid` of such a directory, and a subscriber passed over whatever was newer than that.
#[tokio::test]
async fn after_two_thousand_million_creates_a_message_needs_no_delete_to_be_read() -> TestResult {
    let old = Aged::start([Aged::znode("/news", "", 0), Aged::directory("/news/messages", i32::MAX)]).await?;
    let client = old.service.client().await?;
    // Another publisher has the last number, so this one makes its own at once.
    client.create("/news/messages/message-", "0", CreateMode::PersistentSequential).await?;
    let topic = Topic::<u32>::at("/news").on(&client);
    topic.publish(&1).await?;
    let mut news = topic.subscribe(Start::Beginning).await?;
    assert_eq!(soon("the message is read", news.try_next()).await??.map(|message| message.payload), Some(1));
    Ok(())
}

/// Numbers were made before the transactions that they are to order: who had read one message missed those that came late with a lower number, 11 of
/// 200.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_two_thousand_million_creates_no_message_is_missed() -> TestResult {
    let old = Aged::start([Aged::znode("/news", "", 0), Aged::directory("/news/messages", i32::MAX)]).await?;
    let reader = Topic::<(u32, u32)>::at("/news").on(&old.service.client().await?);
    let news = reader.subscribe(Start::Beginning).await?.take(60).map_ok(|message| message.payload);
    let publish = async |publisher| {
        let topic = Topic::at("/news").on(&old.service.client().await?);
        for number in 0..15 {
            topic.publish(&(publisher, number)).await?;
        }
        TestResult::Ok(())
    };
    let published = try_join_all((0..4).map(publish));
    let (read, published) = tokio::join!(soon("all are read", news.try_collect::<Vec<_>>()), published);
    published?;
    let mut read = read??;
    read.sort_by_key(|(publisher, _)| *publisher);
    let expected: Vec<_> = (0..4).flat_map(|publisher| (0..15).map(move |number| (publisher, number))).collect();
    assert_eq!(read, expected, "each publisher's in the order in which it has published them");
    Ok(())
}

/// A task that was given a number of its own was given it once more, as the reply was lost, and by then its old name was another's: that one was gone.
#[tokio::test]
async fn after_two_thousand_million_creates_a_lost_reply_costs_nobody_his_task() -> TestResult {
    let old = Aged::start([Aged::directory("/tasks", i32::MAX)]).await?;
    let ((client, proxy), other) = (old.service.client_with_proxy().await?, old.service.client().await?);
    proxy.inject_partition(Fault::BeforeReply(OpCode::Multi));
    let tasks = TaskClient::new().on(&client);
    let theirs = async {
        eventually("the reply is lost", async || Ok(proxy.is_armed()), |is_armed| !is_armed).await?;
        let theirs = other.create("/tasks/task-", "theirs", CreateMode::PersistentSequential).await?;
        proxy.heal();
        TestResult::Ok(theirs.path)
    };
    let (ours, theirs) = tokio::join!(soon("ours is handed in", tasks.submit("resize", "cat.png")), theirs);
    assert_eq!(theirs.as_deref().ok(), Some("/tasks/task-2147483647"));
    assert_eq!(other.get_data(&theirs?).await?.0, "theirs");
    assert!(other.exists(&format!("/tasks/{}", ours??.name())).await?.is_some());
    assert_eq!(other.get_children("/tasks").await?.len(), 2);
    Ok(())
}

#[tokio::test]
async fn after_two_thousand_million_creates_each_task_has_its_name() -> TestResult {
    let old = Aged::start([Aged::directory("/tasks", CREATES)]).await?;
    let tasks = TaskClient::new().on(&old.service.client().await?);
    let mut names = Vec::new();
    for _ in 0..4 {
        names.push(tasks.submit("resize", "cat.png").await?.name().to_owned());
    }
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), 4, "{names:?}");
    Ok(())
}
