//! Tests the output of `menagerie cli recipes` for znodes created by Menagerie's recipes.

use std::sync::Arc;

use menagerie::shell::{PasswordLoginOptions, Shell, ShellOptions, ShellOutputDestination};
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::election::Election;
use menagerie_recipes::queue::{Queue, QueueLayout};
use menagerie_recipes::schedule::{Schedule, Timestamp};
use menagerie_recipes::semaphore::{Semaphore, SemaphoreLimit};
use menagerie_recipes::{CreateMode, Group, Lock, RwLock};

use menagerie_integration::TestResult;
use menagerie_recipes::testing::{TestService, eventually, soon};

/// Runs the shell's `recipes` command on `path` and returns the lines of its output or error.
async fn run_recipes_command(service: &TestService, path: &str) -> TestResult<Vec<String>> {
    let options = ShellOptions {
        server: service.hosts().to_owned(),
        timeout: 30_000,
        readonly: false,
        waitforconnection: true,
        login: PasswordLoginOptions::default(),
        jaas: None,
        client_configuration: None,
        json: false,
        command: Vec::new(),
    };
    let mut shell = Shell::open(options, Arc::new(|_event| {}), ShellOutputDestination::Raw)?;
    let mut out = Vec::new();
    let outcome = shell.run_line(&format!("recipes {path}"), &mut out).await;
    shell.close().await;
    let printed =
        outcome.map_or_else(|failure| failure.to_string(), |_flow| String::from_utf8_lossy(&out).into_owned());
    Ok(printed.lines().map(str::to_owned).collect())
}

/// Returns the first line of the `recipes` command's output, without the path prefix.
async fn summary(service: &TestService, path: &str) -> TestResult<String> {
    let lines = run_recipes_command(service, path).await?;
    let first = lines.first().ok_or("the shell printed nothing")?;
    Ok(first.trim_prefix(&format!("{path}: ")).to_owned())
}

/// Regression test: as soon as any client waited, the shell listed the holder of the newest permit as waiting too.
#[tokio::test]
async fn permit_holder_is_shown_as_holding_while_others_wait() -> TestResult {
    let service = TestService::start().await?;
    let (client, other) = (service.client().await?, service.client().await?);
    let (fixed, shared, count) = (service.path("fixed"), service.path("shared"), service.path("count"));
    service.create_znode(&count).await?;
    client.set_data(&count, vec![0, 0, 0, 1], -1).await?;
    let semaphore = Semaphore::at(&fixed, SemaphoreLimit::Fixed(1)).on(&client);
    let first = semaphore.acquire().await?;
    let (second, _third) = (semaphore.acquire().enqueue().await?, semaphore.acquire().enqueue().await?);
    assert_eq!(summary(&service, &fixed).await?, "semaphore (Curator), holds: 1, waits: 2");
    // Once the second contender acquires, its permit znode is newer than the third contender's queue entry, and both
    // belong to the same session. The shell must still tell them apart.
    first.release().await?;
    let _permit = soon("the second contender acquires a permit", second.wait()).await??;
    assert_eq!(summary(&service, &fixed).await?, "semaphore (Curator), holds: 1, waits: 1");

    let _permit = Semaphore::at(&shared, SemaphoreLimit::Shared(count.clone())).on(&client).acquire().await?;
    let _ticket = Semaphore::at(&shared, SemaphoreLimit::Shared(count.clone())).on(&other).acquire().enqueue().await?;
    assert_eq!(summary(&service, &shared).await?, "semaphore (Curator), holds: 1, waits: 1");
    Ok(())
}

/// Regression test: the shell listed items in progress as waiting, and did not recognise `QueueLayout::Native` queues.
#[tokio::test]
async fn taken_queue_item_is_shown_with_its_consumer() -> TestResult {
    let service = TestService::start().await?;
    let client = service.client().await?;
    let layouts = [
        (QueueLayout::Curator, "queue (Curator)"),
        (QueueLayout::CuratorPriority, "queue (Curator)"),
        (QueueLayout::Kazoo, "locking queue (Kazoo)"),
        (QueueLayout::KazooPlain, "queue (Kazoo)"),
        (QueueLayout::Native, "queue (Menagerie)"),
    ];
    for (layout, name) in layouts {
        let path = service.path(&format!("{layout:?}"));
        let queue = Queue::with_codec(TextCodec, &path).on(&client).layout(layout).consumer("host-7");
        queue.put_all(&["a".to_owned(), "b".to_owned()]).await?;
        assert_eq!(summary(&service, &path).await?, format!("{name}, waits: 2"));
        let delivery = soon("a delivery", queue.take()).await??;
        let lines = run_recipes_command(&service, &path).await?;
        assert_eq!(lines[0], format!("{path}: {name}, taken: 1, waits: 1"));
        let item = delivery.item().rsplit('/').next().unwrap_or_default();
        let session = format!("{item}  session 0x{:x}", client.session_id());
        assert!(lines[1].starts_with("  taken") && lines[1].contains(&session), "{lines:?}");
        assert!(lines[1].contains("\"host-7"), "{lines:?}");
        delivery.ack().await?;
        assert_eq!(summary(&service, &path).await?, format!("{name}, waits: 1"));
    }
    Ok(())
}

#[tokio::test]
async fn locks_elections_and_groups_are_recognised() -> TestResult {
    let service = TestService::start().await?;
    let client = service.client().await?;
    let (lock, shared, leader, group) =
        (service.path("lock"), service.path("rw"), service.path("leader"), service.path("group"));
    let _guard = Lock::acquire(&lock).on(&client).await?;
    let _ticket = Lock::acquire(&lock).on(&client).enqueue().await?;
    assert_eq!(summary(&service, &lock).await?, "lock (Curator), holds: 1, waits: 1");
    let rw_lock = RwLock::at(&shared).on(&client);
    let _readers = (rw_lock.read().await?, rw_lock.read().await?);
    let _ticket = rw_lock.write().enqueue().await?;
    assert_eq!(summary(&service, &shared).await?, "read-write lock (Curator), holds: 2, waits: 1");
    let _leadership = Election::campaign(&leader, "host-7").on(&client).await?;
    assert_eq!(summary(&service, &leader).await?, "election (Curator), leads: 1");
    let _member = Group::join(&group, "host-7").on(&client).await?;
    assert_eq!(summary(&service, &group).await?, "group, member: 1");
    Ok(())
}

/// Regression test: the shell showed the leases as a group, and the first waiter as the holder of a lock.
#[tokio::test]
async fn kazoo_semaphore_is_shown_with_its_holders_and_waiters() -> TestResult {
    let service = TestService::start().await?;
    let client = service.client().await?;
    let (pool, lock) = (service.path("pool"), service.path("pool-__lock__"));
    service.create_znode(&pool).await?;
    service.create_znode(&lock).await?;
    client.set_data(&pool, "2", -1).await?;
    for id in 0..2 {
        client.create(&format!("{pool}/{id:032x}"), "holder", CreateMode::Ephemeral).await?;
    }
    client.create(&format!("{lock}/{:032x}__lock__", 2), "waiter", CreateMode::EphemeralSequential).await?;
    for path in [&pool, &lock] {
        let lines = run_recipes_command(&service, path).await?;
        assert_eq!(lines[0], format!("{pool}: semaphore (Kazoo), holds: 2, waits: 1"));
    }
    Ok(())
}

#[tokio::test]
async fn schedule_is_shown_with_its_runners_and_history() -> TestResult {
    let service = TestService::start().await?;
    let (client, path) = (service.client().await?, service.path("report"));
    let (clock, time) = tokio::sync::watch::channel(Timestamp::UNIX_EPOCH);
    let schedule = Schedule::at(&path, "@hourly")?.on(&client).id("host-7").manual_clock(time);
    let inspect = async {
        eventually("a leader is elected", || async { Ok(schedule.status().await?) }, Option::is_some).await?;
        clock.send_replace(Timestamp::from_second(3 * 3600)?);
        let expected = "schedule, leads: 1, overdue: 1, failed: 1, missed: 2";
        eventually("the run fails", || summary(&service, &path), |line| line == expected).await?;
        run_recipes_command(&service, &path).await
    };
    let lines = tokio::select! {
        lines = inspect => lines?,
        stopped = schedule.run(|_tick| async { Err("disk full".into()) }) => match stopped? {},
    };
    assert!(lines[2].contains("1970-01-01T04:00:00Z") && lines[2].contains("1 started, 2 missed"), "{lines:?}");
    assert!(lines[3].contains("on host-7") && lines[3].contains("disk full"), "{lines:?}");
    assert!(lines[4].contains("2 ticks: a later tick was already due"), "{lines:?}");
    Ok(())
}
