//! Tests for `blocking::BlockingRuntime`, which runs recipes from threads outside an async runtime.
#![allow(clippy::disallowed_methods, reason = "a test blocks its thread as an application does")]

use std::assert_matches;
use std::cell::Cell;
use std::thread;
use std::time::Duration;

use crate::support::{
    TestResult, TestService, WAIT_TIMEOUT, block_past_session_timeout, client_builder, eventually, expire_and_wait,
    soon, start_with_runtime,
};
use menagerie_core::client::Client;
use menagerie_recipes::blocking::BlockingRuntime;
use menagerie_recipes::{Counter, Election, Error, GuardLossReason, Lock, Queue};

fn connect(service: &TestService) -> Result<BlockingRuntime, Error> {
    BlockingRuntime::connect_with(client_builder(service.hosts()))
}

#[test]
fn dropped_guards_are_released_while_the_thread_blocks() -> TestResult {
    let (server_runtime, service) = start_with_runtime()?;
    let (first, second) = (connect(&service)?, connect(&service)?);
    let (path, leader) = (service.path("lock"), service.path("leader"));
    let guard = first.wait(Lock::acquire(&path))?;
    assert!(second.wait(Lock::acquire(&path).try_acquire())?.is_none());
    first.wait(guard.release())?;
    let guard = second.wait(Lock::acquire(&path))?;
    let leadership = second.wait(Election::campaign(&leader, "second"))?;
    drop((guard, leadership));
    // The releases must happen in the background: nothing calls `wait` on `second`, and its session is too long to
    // expire.
    server_runtime.block_on(async {
        eventually("the lock is free", || service.children(&path), Vec::is_empty).await?;
        eventually("the leadership is released", || service.children(&leader), Vec::is_empty).await
    })?;
    Ok(())
}

#[test]
fn heartbeats_and_lease_timers_run_while_the_thread_blocks() -> TestResult {
    let (server_runtime, service) = start_with_runtime()?;
    let runtime = connect(&service)?;
    let guard = runtime.wait(Lock::acquire(service.path("lock")))?;
    let lease = runtime.wait(Lock::acquire(service.path("lease")).lease(Duration::from_millis(100)))?;
    assert_eq!(server_runtime.block_on(soon("the lease ends", lease.lost()))?, GuardLossReason::LeaseEnded);
    block_past_session_timeout(&runtime.client())?;
    assert!(guard.is_valid(), "lost: {:?}", guard.lost().loss());
    runtime.wait(guard.release())?;
    Ok(())
}

/// Regression test: the tasks of a cancelled consumer were dropped only during the next `wait`, so their items stayed
/// locked while the program blocked.
#[test]
fn cancelled_consumer_releases_its_items_while_the_thread_blocks() -> TestResult {
    let (server_runtime, service) = start_with_runtime()?;
    let (first, second) = (connect(&service)?, connect(&service)?);
    let [queue, other] = [&first, &second].map(|runtime| Queue::<u32>::at(service.path("queue")).on(&runtime.client()));
    first.wait(queue.put(&7))?;
    let (started, mut has_started) = tokio::sync::mpsc::unbounded_channel();
    let consumer = queue.consume(1, move |_, _| {
        let _ = started.send(());
        std::future::pending()
    });
    first.wait(async {
        tokio::select! {
            result = consumer.run() => result.map(|never| never),
            _ = has_started.recv() => Ok(()),
        }
    })?;
    assert_eq!(*server_runtime.block_on(soon("the item is delivered again", other.take()))??.payload(), 7);
    Ok(())
}

#[test]
fn threads_share_a_runtime() -> TestResult {
    let (_server_runtime, service) = start_with_runtime()?;
    let runtime = connect(&service)?;
    let (path, lock) = (service.path("count"), service.path("lock"));
    thread::scope(|scope| -> TestResult {
        let add = || -> Result<(), Error> {
            for _ in 0..5 {
                // This read-modify-write is not atomic, so only the lock prevents lost updates.
                let guard = runtime.wait(Lock::acquire(&lock))?;
                let count = runtime.wait(Counter::at(&path).get())?;
                runtime.wait(Counter::at(&path).set(count + 1))?;
                runtime.wait(guard.release())?;
            }
            Ok(())
        };
        let threads: Vec<_> = (0..4).map(|_| scope.spawn(add)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a thread panicked")?.map_err(Into::into))
    })?;
    assert_eq!(runtime.wait(Counter::at(&path).get())?, 20);
    Ok(())
}

#[test]
fn wait_accepts_client_and_queue_futures() -> TestResult {
    let (_server_runtime, service) = start_with_runtime()?;
    let runtime = connect(&service)?;
    let client = runtime.client();
    let missing = runtime.wait(client.get_data(&service.path("nothing")));
    assert_matches!(missing, Err(Error::Client(error)) if error.is_no_node());
    let queue = Queue::<u32>::at(service.path("queue")).on(&client);
    runtime.wait(queue.put(&7))?;
    let delivery = runtime.wait(queue.take())?;
    assert_eq!(*delivery.payload(), 7);
    runtime.wait(delivery.ack())?;
    Ok(())
}

#[test]
fn use_in_an_async_context_fails_without_panicking() -> TestResult {
    let (server_runtime, service) = start_with_runtime()?;
    let runtime = connect(&service)?;
    let assert_rejected = |outcome: Result<(), Error>| match outcome {
        Err(Error::Invalid(message)) => assert!(message.contains("await the recipe instead"), "{message}"),
        other => panic!("{other:?}"),
    };
    let lock = service.path("lock");
    server_runtime.block_on(async {
        assert_rejected(BlockingRuntime::connect(service.hosts()).map(drop));
        assert_rejected(runtime.wait(Lock::acquire(&lock)).map(drop));
    });
    let inside = runtime.wait(async { runtime.wait(Lock::acquire(&lock)).map(drop) });
    assert_rejected(inside);
    // Dropping the `BlockingRuntime` inside an async context still closes its session.
    let guard = runtime.wait(Lock::acquire(&lock))?;
    server_runtime.block_on(async {
        drop(runtime);
        eventually("the lock is free", || service.children(&lock), Vec::is_empty).await
    })?;
    assert!(!guard.is_valid());
    Ok(())
}

#[test]
fn drop_finishes_pending_releases_before_closing_the_session() -> TestResult {
    let (server_runtime, service) = start_with_runtime()?;
    let runtime = connect(&service)?;
    let lock = service.path("lock");
    let member = runtime.wait(Lock::acquire(&lock))?;
    let durable = runtime.wait(Lock::acquire(service.path("durable")).durable("host-7"))?;
    let session = runtime.client().session().ok_or("no session")?;
    drop((member, durable, runtime));
    server_runtime.block_on(async {
        assert_eq!(service.children(&lock).await?, [""; 0]);
        let left = service.children(&service.path("durable")).await?;
        assert_eq!(left, [""; 0], "closing the session alone would not remove a durable lock");
        let resumed = Client::builder().hosts(service.hosts()).resume(session).connect().await;
        assert_matches!(resumed, Err(error) if error.is_session_expired());
        TestResult::Ok(())
    })
}

#[test]
fn drop_completes_when_the_server_is_down() -> TestResult {
    let (server_runtime, service) = start_with_runtime()?;
    let runtime = connect(&service)?;
    let guard = runtime.wait(Lock::acquire(service.path("lock")))?;
    let lost = guard.lost();
    drop((service, server_runtime));
    let (done, ended) = std::sync::mpsc::channel();
    thread::spawn(move || {
        drop((guard, runtime));
        done.send(())
    });
    ended.recv_timeout(WAIT_TIMEOUT)?;
    assert!(lost.loss().is_some());
    Ok(())
}

#[test]
fn wait_uses_a_new_session_after_expiry() -> TestResult {
    let (server_runtime, service) = start_with_runtime()?;
    let runtime = connect(&service)?;
    let (client, path) = (runtime.client().bind_session(), service.path("lock"));
    let guard = runtime.wait(Lock::acquire(&path))?;
    server_runtime.block_on(expire_and_wait(&service, &client))?;
    assert!(!guard.is_valid());
    let again = runtime.wait(Lock::acquire(&path).timeout(WAIT_TIMEOUT))?;
    assert!(again.is_valid() && again.client().session_id() != client.session_id());
    Ok(())
}

/// Regression test: dropping a `BlockingRuntime` after tokio's thread-local context was destroyed aborted the process.
#[test]
fn runtime_in_a_thread_local_closes_its_session_when_the_thread_exits() -> TestResult {
    thread_local! {
        static RUNTIME: Cell<Option<BlockingRuntime>> = const { Cell::new(None) };
    }
    let (_server_runtime, service) = start_with_runtime()?;
    let builder = client_builder(service.hosts());
    let worker = thread::spawn(move || {
        // `RUNTIME` is used before tokio's context, so it is destroyed later.
        RUNTIME.with(|slot| {
            let runtime = BlockingRuntime::connect_with(builder)?;
            let client = runtime.client();
            slot.set(Some(runtime));
            Ok::<_, Error>(client)
        })
    });
    assert!(worker.join().map_err(|_| "the thread panicked")??.has_ended());
    Ok(())
}
