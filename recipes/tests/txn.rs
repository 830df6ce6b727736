//! Tests for the guarantees of optimistic transactions (`OptimisticTxnRunner`).

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    FaultProxy, LimitedPollOutcome, ProxyFault, TestResult, TestService, WAIT_TIMEOUT, assert_client_error,
    client_builder, create_znode, create_znodes, during_partition, eventually, lost_messages, poll_at_most, soon,
    spawn, start_with_client, start_with_follower, start_with_proxy, waits_for_catch_up, with_fault, world_acl,
};
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::path::parent;
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::txn::{OptimisticTxnContext, OptimisticTxnRunner};
use menagerie_recipes::{Error, with_client};

/// Starts a service with the znodes `a` and `b`, both set to 0. Returns the service, a client and the two paths.
async fn setup() -> TestResult<(TestService, Client, String, String)> {
    let (service, client) = start_with_client().await?;
    let [a, b] = create_znodes(&service, ["a", "b"]).await?;
    for path in [&a, &b] {
        client.set_data(path, "0", Version::Any).await?;
    }
    Ok((service, client, a, b))
}

async fn add(t: &OptimisticTxnContext, path: &str, amount: i64) -> Result<i64, Error> {
    let sum = t.get::<i64>(path).await?.unwrap_or(0) + amount;
    t.set(path, &sum)?;
    Ok(sum)
}

/// Increments the number at `path` in a transaction, and returns the new value.
async fn add_one(runner: &OptimisticTxnRunner, path: &str) -> Result<i64, Error> {
    runner.run(|t| async move { add(&t, path, 1).await }).await
}

async fn number(client: &Client, path: &str) -> TestResult<i64> {
    client.sync(path).await?;
    Ok(std::str::from_utf8(&client.get_data(path).await?.0)?.parse()?)
}

fn transactions(service: &TestService, client: &Client) -> OptimisticTxnRunner {
    OptimisticTxnRunner::new().on(client).witnesses(service.path("witnesses"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_transactions_lose_no_updates() -> TestResult {
    const TASKS: i64 = 4;
    const ROUNDS: i64 = 10;
    let (service, client, a, b) = setup().await?;
    let tasks: Vec<_> = (0..TASKS)
        .map(|_| {
            let (transactions, a, b) = (transactions(&service, &client).attempts(10_000), a.clone(), b.clone());
            spawn(async move {
                for _ in 0..ROUNDS {
                    let moved = transactions.run(|t| {
                        let (a, b) = (a.clone(), b.clone());
                        async move { Ok::<_, Error>((add(&t, &a, 1).await?, add(&t, &b, -1).await?)) }
                    });
                    let (up, down) = moved.await?;
                    assert_eq!(up + down, 0, "reads must come from one consistent snapshot");
                }
                Ok::<_, Error>(())
            })
        })
        .collect();
    for task in tasks {
        soon("the task finishes its transfers", task).await???;
    }
    assert_eq!((number(&client, &a).await?, number(&client, &b).await?), (TASKS * ROUNDS, -TASKS * ROUNDS));
    // A witness is an ephemeral znode that shows whether a commit was applied. A session has one per concurrent commit.
    assert!(service.children(&service.path("witnesses")).await?.len() <= TASKS as usize);
    client.close().await?;
    assert_eq!(service.children(&service.path("witnesses")).await?, Vec::<String>::new());
    Ok(())
}

/// A transaction must commit only once when the reply is lost. A naive retry would see its own write as a conflict and
/// add a second time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_19_transaction_commits_once_despite_a_lost_reply() -> TestResult {
    let (service, other, a, _) = setup().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    let transactions = transactions(&service, &client);
    for (expected, fault) in (1..).zip(lost_messages(OpCode::Multi)) {
        assert_eq!(with_fault(&proxy, fault, || Box::pin(add_one(&transactions, &a))).await??, expected);
        assert_eq!(number(&other, &a).await?, expected);
    }
    // Lose several replies while another client writes the same value. Mistaking that write for this client's own would
    // lose an addition.
    proxy.inject_all([ProxyFault::BeforeReply(OpCode::Multi), ProxyFault::BeforeReply(OpCode::Sync)]);
    let theirs = self::transactions(&service, &other);
    tokio::try_join!(add_one(&transactions, &a), add_one(&theirs, &a))?;
    assert!(!proxy.is_armed());
    assert_eq!(number(&other, &a).await?, 4);
    Ok(())
}

/// The outcome is indeterminate if the reply to the commit is lost and the session expires before the client can check
/// it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_expiry_after_a_lost_reply_is_indeterminate() -> TestResult {
    let (service, other, a, _) = setup().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    let transactions = transactions(&service, &client);
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
    let adding = add_one(&transactions, &a);
    let (outcome, ()) = during_partition(&proxy, &client, adding, async || service.expire(&client).await).await?;
    assert_matches!(outcome, Err(Error::Indeterminate { detail, .. }) if detail.contains(&a));
    assert_eq!(number(&other, &a).await?, 1);
    Ok(())
}

#[tokio::test]
async fn change_to_a_read_only_znode_causes_a_retry() -> TestResult {
    let (service, client, a, b) = setup().await?;
    let (runs, (a, b)) = (&AtomicUsize::new(0), (&a, &b));
    let client = &client;
    // Write skew: the transaction reads both znodes and writes `a` while another client writes `b`. Only validating the
    // read of `b` detects the conflict.
    let seen = transactions(&service, client)
        .run(|t| async move {
            let sum = t.get::<i64>(a).await?.unwrap_or(0) + t.get::<i64>(b).await?.unwrap_or(0);
            if runs.fetch_add(1, Ordering::SeqCst) == 0 {
                client.set_data(b, "7", Version::Any).await?;
            }
            t.set(a, &(sum + 1))?;
            Ok::<_, Error>(sum)
        })
        .await?;
    assert_eq!((seen, runs.load(Ordering::SeqCst)), (7, 2));
    assert_eq!(number(client, a).await?, 8);
    Ok(())
}

#[tokio::test]
async fn creation_of_a_znode_read_as_missing_causes_a_retry() -> TestResult {
    let (service, client, a, _) = setup().await?;
    let deep = service.path("not/there/yet");
    let (runs, client, a, deep) = (&AtomicUsize::new(0), &client, &a, &deep);
    let found = transactions(&service, client)
        .run(|t| async move {
            let found = t.read(deep).await?;
            if runs.fetch_add(1, Ordering::SeqCst) == 0 {
                for path in [parent(parent(deep)), parent(deep), deep] {
                    client.create(path, "here", CreateMode::Persistent).await?;
                }
            }
            t.set(a, &1)?;
            Ok::<_, Error>(found)
        })
        .await?;
    assert_eq!((found.as_deref(), runs.load(Ordering::SeqCst)), (Some(&b"here"[..]), 2));
    // Checking that a znode is missing leaves nothing behind.
    let other = service.path("nothing");
    let other = &other;
    let transactions = transactions(&service, client);
    let none = transactions.run(|t| async move {
        t.set(a, &2)?;
        t.read(other).await
    });
    assert_eq!(none.await?, None);
    assert!(client.exists(other).await?.is_none());
    assert_eq!(number(client, a).await?, 2);
    Ok(())
}

/// Regression test: the delete of a znode that was missing, and had not been read, was left out of the commit. A znode
/// that another client created just before the commit therefore survived it.
#[tokio::test]
async fn delete_of_a_missing_znode_conflicts_with_its_creation() -> TestResult {
    let (service, other, a, _) = setup().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    let (a, late) = (&a, &service.path("late"));
    let transactions = transactions(&service, &client);
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
    let ours = transactions.run(|t| async move {
        t.delete(late)?;
        t.set(a, &1)
    });
    let theirs = other.multi().create(late, "", CreateMode::Persistent).set_data(a, "2", Version::Any);
    during_partition(&proxy, &client, ours, async || Ok(theirs.commit().await?)).await?.0?;
    assert_eq!(number(&other, a).await?, 1);
    assert!(other.exists(late).await?.is_none(), "the transaction committed last, so its delete must apply");
    // Deleting a missing znode still succeeds, also under a missing parent, and leaves nothing behind.
    let deep = &format!("{late}/child");
    transactions.run(|t| async move { t.delete(deep) }).await?;
    assert!(client.exists(late).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn closure_error_writes_nothing_and_reflects_a_consistent_snapshot() -> TestResult {
    let (service, client, a, b) = setup().await?;
    let (runs, client, a, b) = (&AtomicUsize::new(0), &client, &a, &b);
    let refused: Result<(), Error> = transactions(&service, client)
        .run(|t| async move {
            let first = t.get::<i64>(a).await?.unwrap_or(0);
            if runs.fetch_add(1, Ordering::SeqCst) == 0 {
                client.multi().set_data(a, "5", Version::Any).set_data(b, "5", Version::Any).commit().await?;
            }
            let second = t.get::<i64>(b).await?.unwrap_or(0);
            t.set(a, &100)?;
            Err(Error::Invalid(format!("{first} and {second}")))
        })
        .await;
    // The error must never be "0 and 5", a state that did not exist at any time.
    assert_matches!(refused, Err(Error::Invalid(message)) if message == "5 and 5");
    assert_eq!((number(client, a).await?, runs.load(Ordering::SeqCst)), (5, 2));
    Ok(())
}

#[tokio::test]
async fn transaction_reads_its_own_writes_and_is_unusable_after_commit() -> TestResult {
    let (service, client, a, b) = setup().await?;
    let (client, a, b) = (&client, &a, &b);
    let child = &format!("{b}/child");
    let kept = with_client(client.clone(), async {
        OptimisticTxnRunner::new()
            .witnesses(service.path("witnesses"))
            .run(|t| async move {
                t.write(a, "written")?;
                t.set_as(&TextCodec, child, &"new".to_owned())?;
                assert_eq!(t.read(a).await?.as_deref(), Some(&b"written"[..]));
                assert_eq!(t.get_as::<String>(&TextCodec, child).await?.as_deref(), Some("new"));
                t.delete(a)?;
                assert_eq!(t.read(a).await?, None);
                Ok::<_, Error>(t)
            })
            .await
    })
    .await?;
    assert!(client.exists(a).await?.is_none());
    assert_eq!(client.get_data(child).await?.0, "new");
    assert_matches!(kept.read(b).await, Err(Error::Invalid(_)));
    assert_matches!(kept.write(b, ""), Err(Error::Invalid(_)));
    Ok(())
}

#[tokio::test]
async fn permanent_errors_are_not_retried() -> TestResult {
    let (service, client, _, b) = setup().await?;
    client.create(&format!("{b}/child"), "", CreateMode::Persistent).await?;
    let (orphan, b) = (&service.path("no/parent"), &b);
    let transactions = transactions(&service, &client);
    let refused = transactions.run(|t| async move { t.write(orphan, "") }).await;
    assert_matches!(refused, Err(Error::Client(error)) if error.is_no_node());
    let refused = transactions.run(|t| async move { t.delete(b) }).await;
    assert_matches!(refused, Err(Error::Client(error)) if error.is_not_empty());
    assert_matches!(transactions.run(|t| async move { t.write("no-slash", "") }).await, Err(Error::Path { .. }));
    service.set_permissions(b, "cda").await?;
    assert_client_error(transactions.run(|t| async move { t.read(b).await.map(drop) }).await, ErrorCode::NoAuth);
    Ok(())
}

#[tokio::test]
async fn transaction_fails_after_the_maximum_attempts() -> TestResult {
    let (service, client, a, _) = setup().await?;
    let (runs, client, a) = (&AtomicUsize::new(0), &client, &a);
    let outcome = transactions(&service, client)
        .attempts(3)
        .run(|t| async move {
            let number = t.get::<i64>(a).await?.unwrap_or(0);
            runs.fetch_add(1, Ordering::SeqCst);
            client.set_data(a, "1000", Version::Any).await?;
            t.set(a, &(number + 1))
        })
        .await;
    assert_matches!(outcome, Err(Error::Conflict { path, attempts: 3 }) if path == *a);
    assert_eq!((runs.load(Ordering::SeqCst), number(client, a).await?), (3, 1000));
    Ok(())
}

#[tokio::test]
async fn missing_chroot_reads_as_missing_znodes() -> TestResult {
    let (service, client, a, _) = setup().await?;
    let chrooted = client.chroot(&format!("{a}/app"))?;
    let transactions = OptimisticTxnRunner::new().on(&chrooted).witnesses("/witnesses");
    let read =
        soon("the transaction returns", transactions.run(|t| async move { t.get::<i64>("/x/y").await })).await??;
    assert_eq!(read, None);
    let both = transactions.run(|t| async move { Ok::<_, Error>((t.get::<i64>("/x").await?, t.read("/z").await?)) });
    assert_eq!(soon("the transaction returns", both).await??, (None, None));
    assert!(service.children(&a).await?.is_empty(), "checking for missing znodes must leave none behind");
    Ok(())
}

/// A transaction must still commit after the witness znode that its session keeps for the next commit has been deleted.
#[tokio::test]
async fn deleted_witness_is_recreated() -> TestResult {
    let (service, client, a, _) = setup().await?;
    let transactions = transactions(&service, &client);
    let witnesses = service.path("witnesses");
    for expected in 1..=3 {
        assert_eq!(add_one(&transactions, &a).await?, expected);
        let kept = service.children(&witnesses).await?;
        assert_eq!(kept.len(), 1, "{kept:?}");
        for name in kept {
            client.delete(&format!("{witnesses}/{name}"), Version::Any).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn cancelled_transaction_does_not_leak_witnesses() -> TestResult {
    let (service, client, a, _) = setup().await?;
    let witnesses = service.path("witnesses");
    for polls in 1.. {
        let run = transactions(&service, &client);
        let polled = poll_at_most(Box::pin(add_one(&run, &a)), polls, WAIT_TIMEOUT).await;
        if matches!(polled, LimitedPollOutcome::Ready(_)) {
            break;
        }
        assert!(polls < 60 && matches!(polled, LimitedPollOutcome::LimitReached), "{polls}");
        // An idle witness znode may remain, because the next commit reuses it.
        eventually("at most one witness remains", async || service.children(&witnesses).await, |left| left.len() <= 1)
            .await?;
    }
    // By default, a transaction uses the ambient client.
    let a = &a;
    with_client(client.clone(), OptimisticTxnRunner::new().run(|t| async move { t.read(a).await.map(drop) })).await?;
    Ok(())
}

/// Regression test: a commit lost its reply, and then the session expired. The `Indeterminate` error had the connection
/// loss as its source instead of the expiry, so `is_session_over` returned `false`.
#[tokio::test]
async fn indeterminate_commit_reports_the_end_of_the_session() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let runner = OptimisticTxnRunner::new().on(&client);
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
    let write = runner.run(|t| async move { t.write("/value", "1") });
    let (unknown, ()) = during_partition(&proxy, &client, write, async || service.expire(&client).await).await?;
    assert_matches!(unknown, Err(error @ Error::Indeterminate { .. }) if error.is_session_over());
    Ok(())
}

/// Regression test: an ACL refused a commit's write to its witness, the znode that records whether the commit was
/// applied. The commit assumed that another client had changed the witness, and retried forever.
#[tokio::test]
async fn commit_fails_if_the_witness_write_is_refused() -> TestResult {
    let (service, other, a, _) = setup().await?;
    let client = client_builder(service.hosts()).acl(world_acl("cdra")?).connect().await?;
    let (runner, a) = (transactions(&service, &client), &a);
    let refused = soon("the commit returns", runner.run(|t| async move { t.write(a, "1") })).await?;
    assert_client_error(refused, ErrorCode::NoAuth);
    assert_eq!(number(&other, a).await?, 0);
    Ok(())
}

/// Regression test: a multi reports only its first failure, so `NOTEMPTY` for one delete hid a stale read of another
/// znode. The transaction failed instead of running again.
#[tokio::test]
async fn stale_read_causes_a_retry_although_an_earlier_operation_is_rejected() -> TestResult {
    let (service, client, a, b) = setup().await?;
    let (runs, client, a, b) = (&AtomicUsize::new(0), &client, &a, &b);
    let child = &format!("{b}/child");
    // `a` counts the children of `b`. The commit deletes `b` before `a`.
    let children = transactions(&service, client)
        .run(|t| async move {
            let children = t.get::<i64>(a).await?.unwrap_or(0);
            if runs.fetch_add(1, Ordering::SeqCst) == 0 {
                let multi = client.multi().create(child, "", CreateMode::Persistent);
                multi.set_data(a, "1", Version::Any).commit().await?;
            }
            if children == 0 {
                t.delete(a)?;
                t.delete(b)?;
            }
            Ok::<_, Error>(children)
        })
        .await?;
    assert_eq!((children, runs.load(Ordering::SeqCst)), (1, 2));
    Ok(())
}

/// Regression test: a retry waited for an earlier one on the same znode only if it was already queued when that one
/// started. Transactions that conflicted at different times therefore retried concurrently.
#[tokio::test]
async fn retry_waits_for_a_retry_that_is_already_running() -> TestResult {
    let (service, client, path, _) = setup().await?;
    let runner = OptimisticTxnRunner::new().on(&client).witnesses(service.path("witnesses"));
    let retries = tokio::sync::watch::Sender::new(0_usize);
    let (runner, client, path, retries) = (&runner, &client, path.as_str(), &retries);
    // Runs a transaction whose first attempt waits until the number of started retries is `earlier`, and then causes a
    // conflict. Its own retry waits until the retries of both transactions have started.
    let conflict_once = |earlier: usize| {
        let mut has_run = false;
        runner.run(move |txn| {
            let is_retry = std::mem::replace(&mut has_run, true);
            async move {
                if is_retry {
                    retries.send_modify(|count| *count += 1);
                    drop(retries.subscribe().wait_for(|count| *count == 2).await);
                    return Ok::<(), Error>(());
                }
                drop(retries.subscribe().wait_for(|count| *count == earlier).await);
                txn.read(path).await?;
                client.set_data(path, "1", Version::Any).await?;
                txn.write(path, "2")
            }
        })
    };
    let started = tokio::time::Instant::now();
    soon("both transactions return", futures_util::future::try_join(conflict_once(0), conflict_once(1))).await??;
    assert!(started.elapsed() >= Duration::from_secs(1), "the second retry must wait for the first one's time limit");
    Ok(())
}

/// Regression test: a transaction needed the read permission for the znodes that it only wrote, and for the parent of
/// a missing znode.
#[tokio::test]
async fn transaction_needs_read_permission_only_for_what_it_reads() -> TestResult {
    let (service, client, a, _) = setup().await?;
    service.set_permissions(&a, "cdwa").await?;
    client.sync(&a).await?;
    let (runner, a, missing) = (transactions(&service, &client), &a, &format!("{a}/missing"));
    runner.run(|t| async move { t.write(a, "1") }).await?;
    let create = |t: OptimisticTxnContext| async move {
        assert!(t.read(missing).await?.is_none());
        t.write(missing, "1")
    };
    runner.run(create).await?;
    Ok(())
}

/// Regression test: a commit that the server rejected after a lost request returned `Indeterminate`.
#[tokio::test]
async fn rejection_after_a_lost_request_is_not_indeterminate() -> TestResult {
    let (service, _other, a, _) = setup().await?;
    let proxy = FaultProxy::start(service.hosts()).await?;
    // The witness gets this ACL, which forbids writes.
    let client = client_builder(proxy.hosts()).acl(world_acl("cdra")?).connect().await?;
    proxy.inject(ProxyFault::BeforeRequest(OpCode::Multi));
    let (runner, a) = (transactions(&service, &client), &a);
    let refused = soon("the commit returns", runner.run(|t| async move { t.write(a, "1") })).await?;
    assert_client_error(refused, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: a lagging server did not have the znode yet, so the commit tried to create it and got `NOAUTH`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_on_a_lagging_server_needs_no_create_permission() -> TestResult {
    write_on_a_lagging_server(false).await?;
    write_on_a_lagging_server(true).await
}

/// Regression test: only a transaction with writes was retried if a znode that it read as missing had been created.
#[tokio::test]
async fn read_of_a_znode_that_appears_needs_no_create_permission() -> TestResult {
    run_while_a_znode_appears("p/t", false).await
}

/// Regression test: a transaction was retried only if the missing znode itself had been created, not its parent.
#[tokio::test]
async fn write_below_a_znode_that_appears_needs_no_create_permission_above_it() -> TestResult {
    run_while_a_znode_appears("p/t/x", true).await
}

/// Runs a transaction that reads the missing znode `name`. Before the first commit, `p/t` is created, and `p` stops
/// allowing creates.
async fn run_while_a_znode_appears(name: &str, writes: bool) -> TestResult {
    let (service, client) = start_with_client().await?;
    let (parent, child, path) = (&service.path("p"), &service.path("p/t"), &service.path(name));
    service.create_znode(parent).await?;
    client.sync(parent).await?;
    let (client, acl) = (&client, &world_acl("rwda")?);
    let mut attempts = 0;
    let runner = OptimisticTxnRunner::new().on(client);
    let outcome = runner.run(|txn| {
        attempts += 1;
        let is_first = attempts == 1;
        async move {
            txn.read(parent).await?;
            txn.read(path).await?;
            if is_first {
                client.create(child, "", CreateMode::Persistent).await?;
                client.set_acl(parent, acl.clone(), Version::Any).await?;
            }
            if writes { txn.write(path, "new") } else { Ok(()) }
        }
    });
    outcome.await?;
    assert_eq!(attempts, 2);
    Ok(())
}

async fn write_on_a_lagging_server(reads_first: bool) -> TestResult {
    let (service, follower, fast, slow) = start_with_follower().await?;
    let (parent, path) = (service.path("p"), service.path("p/x"));
    service.create_znode(&parent).await?;
    slow.sync(&parent).await?;
    service.lag(follower).await?;
    fast.create(&path, "old", CreateMode::Persistent).await?;
    fast.set_acl(&parent, world_acl("rwda")?, Version::Any).await?;
    let (runner, path) = (OptimisticTxnRunner::new().on(&slow), &path);
    let write = runner.run(|txn| async move {
        if reads_first {
            txn.read(path).await?;
        }
        txn.write(path, "new")
    });
    waits_for_catch_up(&service, write).await??;
    assert_eq!(slow.get_data(path).await?.0, "new");
    Ok(())
}

/// Regression test: a session kept a witness under every chroot that it had ever committed in.
#[tokio::test]
async fn witnesses_are_kept_for_a_limited_number_of_chroots() -> TestResult {
    let (service, client) = start_with_client().await?;
    create_znode(&service, "tenants").await?;
    for tenant in 0..70 {
        let chroot = service.path(&format!("tenants/{tenant}"));
        client.create(&chroot, "", CreateMode::Persistent).await?;
        OptimisticTxnRunner::new().on(&client.chroot(&chroot)?).run(|t| async move { t.write("/a", "1") }).await?;
    }
    let witnesses = || async { Ok(client.get_ephemerals("/").await?.len()) };
    eventually("the oldest witnesses are deleted", witnesses, |count| *count == 64).await?;
    assert_eq!(client.get_ephemerals(&service.path("tenants/69/txn-witnesses")).await?.len(), 1);
    Ok(())
}
