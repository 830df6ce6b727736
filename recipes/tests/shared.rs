//! Tests for the guarantees of the shared value recipe.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks as an application does")]

use std::assert_matches;
use std::sync::{Arc, OnceLock};

use crate::queue::PanickingCodec;
use crate::support::{
    ProxyFault, TestResult, WAIT_TIMEOUT, assert_client_error, during_partition, eventually, lost_messages, soon,
    start_with_client, start_with_follower, start_with_proxy, start_with_proxy_and_other, start_with_two_clients,
    waits_for_catch_up,
};
use bytes::Bytes;
use futures_util::StreamExt;
use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::codec::{Codec, CodecError, RawCodec};
use menagerie_recipes::shared::{SharedValue, ValueChange, ValueChangeStream, VersionedValue};
use menagerie_recipes::{Error, MissingParentPolicy, with_client};
use tokio::sync::{Notify, watch};

async fn next(changes: &mut ValueChangeStream<i32>) -> TestResult<Result<ValueChange<i32>, Error>> {
    Ok(soon("a change arrives", changes.next()).await?.ok_or("the stream ended")?)
}

async fn next_value(changes: &mut ValueChangeStream<i32>) -> TestResult<i32> {
    match next(changes).await?? {
        ValueChange::Set(versioned) => Ok(versioned.value),
        other => Err(format!("expected a value, not {other:?}").into()),
    }
}

async fn wait_for_value(receiver: &mut watch::Receiver<Arc<VersionedValue<i32>>>, value: i32) -> TestResult {
    soon("the receiver has the expected value", receiver.wait_for(|versioned| versioned.value == value)).await??;
    Ok(())
}

#[tokio::test]
async fn initial_value_is_written_once_as_the_znode_data() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("deep/down/value");
    let required = SharedValue::open(&path, 1).on(&client).parents(MissingParentPolicy::Require).await;
    assert_matches!(required, Err(Error::Client(error)) if error.is_no_node());
    let first = SharedValue::open(&path, 1).on(&client).await?;
    let second = with_client(client.clone(), async { SharedValue::open(&path, 2).await }).await?;
    assert_eq!((first.get().await?.value, second.get().await?.value), (1, 1));
    assert_eq!(client.get_data(&path).await?.0, "1");
    let raw = SharedValue::open_as(RawCodec, &path, Bytes::new()).on(&client).await?;
    raw.set(&Bytes::from_static(b"7")).await?;
    assert_eq!(first.get().await?.value, 7);
    Ok(())
}

#[tokio::test]
async fn set_if_fails_on_a_stale_revision() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("value");
    let value = SharedValue::open(&path, 0).on(&client).await?;
    let seen = value.get().await?.revision;
    let written = value.set_if(seen, &1).await?.ok_or("`set_if` failed without a competing write")?;
    assert_eq!(value.get().await?, VersionedValue { value: 1, revision: written });
    assert_eq!(value.set_if(seen, &2).await?, None);
    value.set(&3).await?;
    assert_eq!(value.set_if(written, &4).await?, None);
    assert_eq!(value.get().await?.value, 3);
    // The recreated znode reaches the same version, but the old revision must not match it.
    let seen = value.get().await?.revision;
    eventually("the receipts are removed", || service.children(&path), Vec::is_empty).await?;
    client.delete(&path, Version::Any).await?;
    assert_eq!(value.set_if(seen, &5).await?, None);
    client.create(&path, "9", CreateMode::Persistent).await?;
    for _ in 0..2 {
        client.set_data(&path, "9", Version::Any).await?;
    }
    assert_eq!(value.set_if(seen, &5).await?, None);
    assert_eq!(value.get().await?.value, 9);
    Ok(())
}

/// Regression test: a lagging server still showed the revision of a deleted znode. Its successor had the same version,
/// so the write replaced a value that the caller had never read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn set_if_on_a_lagging_server_keeps_a_recreated_value() -> TestResult {
    let (service, follower, fast, slow) = start_with_follower().await?;
    let path = service.path("value");
    let value = SharedValue::open(&path, 1).on(&slow).await?;
    let seen = value.get().await?.revision;
    service.lag(follower).await?;
    fast.delete(&path, Version::Any).await?;
    fast.create(&path, "2", CreateMode::Persistent).await?;
    assert_eq!(waits_for_catch_up(&service, value.set_if(seen, &3)).await??, None);
    assert_eq!(value.get().await?.value, 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn set_if_reports_the_winner_after_a_lost_reply() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("value");
    let own_handle = SharedValue::open(&path, 0).on(&client).await?;
    let other_handle = SharedValue::open(&path, 0).on(&other).await?;
    for fault in lost_messages(OpCode::Multi) {
        let seen = own_handle.get().await?.revision;
        proxy.inject_partition(fault);
        // Both clients write the same value at the same revision. Exactly one of them must succeed.
        let compete = async || {
            let other_won = other_handle.set_if(seen, &1).await?.is_some();
            other_handle.set(&0).await?;
            Ok(other_won)
        };
        let (own_write, other_won) = during_partition(&proxy, &client, own_handle.set_if(seen, &1), compete).await?;
        assert_ne!(own_write?.is_some(), other_won, "{fault:?}");
        assert_eq!(other_handle.get().await?.value, 0, "the write must not be repeated, {fault:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_without_receipts_is_indeterminate_if_another_client_writes_the_same_value() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("value");
    let own_handle = SharedValue::open(&path, 0).on(&client).without_receipts().await?;
    let other_handle = SharedValue::open(&path, 0).on(&other).await?;
    let seen = own_handle.get().await?.revision;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::SetData));
    let compete = async || Ok(other_handle.set_if(seen, &1).await?.ok_or("the other client's write must succeed")?);
    let (unknown, _) = during_partition(&proxy, &client, own_handle.set_if(seen, &1), compete).await?;
    assert_matches!(unknown, Err(Error::Indeterminate { .. }));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_survive_bad_payloads_partitions_and_deletion() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("value");
    let value = SharedValue::open(&path, 1).on(&client).await?;
    let mut changes = value.changes();
    assert_eq!(next_value(&mut changes).await?, 1);
    other.set_data(&path, "2", Version::Any).await?;
    assert_eq!(next_value(&mut changes).await?, 2);
    // An undecodable payload yields one error, and the stream continues.
    other.set_data(&path, "none", Version::Any).await?;
    assert_matches!(next(&mut changes).await?, Err(Error::Payload { .. }));
    other.set_data(&path, "3", Version::Any).await?;
    assert_eq!(next_value(&mut changes).await?, 3);
    // Recreate the znode with the same version during a partition. The stream must still report the new value.
    let version = other.get_data(&path).await?.1.version;
    proxy.partition().await;
    other.delete(&path, Version::Any).await?;
    other.create(&path, "4", CreateMode::Persistent).await?;
    for _ in 0..version {
        other.set_data(&path, "4", Version::Any).await?;
    }
    proxy.heal();
    assert_eq!(next_value(&mut changes).await?, 4);
    other.delete(&path, Version::Any).await?;
    assert_eq!(next(&mut changes).await??, ValueChange::Deleted);
    assert_matches!(value.get().await, Err(Error::Client(error)) if error.is_no_node());
    value.set(&5).await?;
    assert_eq!(next_value(&mut changes).await?, 5);
    // After a session expiry, the stream reports the missed change in the new session.
    proxy.partition().await;
    service.expire(&client).await?;
    other.set_data(&path, "6", Version::Any).await?;
    proxy.heal();
    assert_eq!(next_value(&mut changes).await?, 6);
    // Only closing the client ends the stream.
    client.close().await?;
    assert_matches!(next(&mut changes).await?, Err(Error::Client(error)) if error.is_closed());
    assert!(soon("the stream ends", changes.next()).await?.is_none());
    Ok(())
}

/// Regression test: after a session expiry, the `watch` receiver kept its last value forever, and only a log line
/// reported it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_07_receiver_keeps_updating_after_session_expiry() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("value");
    let value = SharedValue::open(&path, 1).on(&client).await?;
    let mut receiver = value.watch().await?;
    for (remote_value, local_value) in [(2, 3), (4, 5)] {
        service.expire(&client).await?;
        other.set_data(&path, remote_value.to_string(), Version::Any).await?;
        wait_for_value(&mut receiver, remote_value).await?;
        assert_eq!(value.get().await?.value, remote_value);
        value.set(&local_value).await?;
        wait_for_value(&mut receiver, local_value).await?;
    }
    // The receiver alone keeps the session alive.
    drop((client, value));
    other.set_data(&path, "6", Version::Any).await?;
    wait_for_value(&mut receiver, 6).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receiver_keeps_the_last_good_value_and_survives_reconnects() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("value");
    let value = SharedValue::open(&path, 1).on(&client).await?;
    let mut receiver = value.watch().await?;
    assert_eq!(receiver.borrow().value, 1);
    other.set_data(&path, "{", Version::Any).await?;
    proxy.partition().await;
    other.set_data(&path, "2", Version::Any).await?;
    assert_eq!(receiver.borrow().value, 1);
    proxy.heal();
    wait_for_value(&mut receiver, 2).await?;
    other.set_data(&path, "{", Version::Any).await?;
    other.delete(&path, Version::Any).await?;
    other.create(&path, "3", CreateMode::Persistent).await?;
    wait_for_value(&mut receiver, 3).await?;
    // `watch` fails if there is no valid initial value.
    other.set_data(&path, "{", Version::Any).await?;
    eventually("the bad payload is seen", async || Ok(value.watch().await.is_err()), |failed| *failed).await?;
    assert_eq!(receiver.borrow().value, 3);
    client.close().await?;
    assert!(soon("the receiver closes with the client", receiver.wait_for(|_| false)).await?.is_err());
    Ok(())
}

#[tokio::test]
async fn streams_and_receivers_that_are_dropped_leave_no_watch() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("value");
    let value = SharedValue::open(&path, 1).on(&client).await?;
    let (mut changes, receiver) = (value.changes(), value.watch().await?);
    assert_eq!(next_value(&mut changes).await?, 1);
    eventually("a watch is set", || service.watches(), |count| *count > 0).await?;
    drop((changes, receiver));
    service.assert_no_watches().await
}

/// Regression test: opening an existing value failed with `NOAUTH` unless the client could create children of its
/// parent, so a process with read-only access could not read its configuration.
#[tokio::test]
async fn existing_value_opens_without_create_permission() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (parent, path) = (service.path("config"), service.path("config/limit"));
    SharedValue::open(&path, 1).on(&client).await?;
    service.set_permissions(&parent, "rda").await?;
    assert_eq!(SharedValue::open(&path, 2).on(&client).await?.get().await?.value, 1);
    assert_client_error(SharedValue::open(service.path("config/missing"), 1).on(&client).await, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: `set` recreated a deleted znode with the value, and then wrote the value again. If the second write
/// failed, `set` returned an error although the value was visible.
#[tokio::test]
async fn set_recreates_a_deleted_znode_with_one_write() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("value");
    let value = SharedValue::open(&path, 1).on(&client).await?;
    client.delete(&path, Version::Any).await?;
    value.set(&2).await?;
    let (data, stat) = client.get_data(&path).await?;
    assert_eq!(data, "2");
    assert_eq!(stat.version, 0, "the znode must not be written after its creation");
    Ok(())
}

/// Regression test: after the reply to its create was lost, `set` wrote the value again, which could overwrite a later
/// value from another client.
#[tokio::test]
async fn set_recreates_a_deleted_znode_once_despite_a_lost_reply() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("value");
    let value = SharedValue::open(&path, 1).on(&client).await?;
    // Drop the reply whether the create is sent alone or in a multi.
    for op in [OpCode::Create2, OpCode::Multi] {
        client.delete(&path, Version::Any).await?;
        proxy.inject(ProxyFault::BeforeReply(op));
        soon("`set` returns", value.set(&2)).await??;
        let (data, stat) = client.get_data(&path).await?;
        assert_eq!(data, "2");
        assert_eq!(stat.version, 0, "the znode must not be written after its creation, {op:?}");
        eventually("the receipts are removed", || service.children(&path), Vec::is_empty).await?;
    }
    assert!(!proxy.is_armed(), "the reply to the multi was not dropped");
    Ok(())
}

/// Regression test: `set` wrote the value twice if it recreated a deleted znode and the reply was lost. This test uses
/// `without_receipts`, which turns off the marker znodes that let a retry detect that the first write succeeded.
#[tokio::test]
async fn set_without_receipts_does_not_repeat_a_create_whose_reply_was_lost() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("value");
    let value = SharedValue::open(&path, 1).on(&client).without_receipts().await?;
    client.delete(&path, Version::Any).await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::Create2));
    assert_matches!(soon("`set` returns", value.set(&2)).await?, Err(Error::Indeterminate { .. }));
    assert_eq!(value.get().await?.value, 2);
    assert_eq!(client.get_data(&path).await?.1.version, 0, "the znode must not be written after its creation");
    Ok(())
}

/// A value that runs a callback, if one is set, when it is dropped.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct ValueWithDropCallback {
    #[serde(skip)]
    on_drop: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Drop for ValueWithDropCallback {
    fn drop(&mut self) {
        if let Some(on_drop) = self.on_drop.get() {
            on_drop();
        }
    }
}

/// Regression test: a replaced value was dropped under the channel's lock, so a destructor that read the channel
/// deadlocked.
#[tokio::test]
async fn destructor_of_a_replaced_value_can_read_the_watch_channel() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("value");
    let shared = SharedValue::open(&path, ValueWithDropCallback::default()).on(&client).await?;
    let updates = shared.watch().await?;
    let (reader, (report, mut reports)) = (updates.clone(), tokio::sync::mpsc::unbounded_channel());
    let on_drop = move || {
        // Read on another thread, so that a held lock fails the test instead of hanging it.
        let (reader, (sender, read)) = (reader.clone(), std::sync::mpsc::channel());
        std::thread::spawn(move || sender.send(reader.borrow().revision));
        let _ = report.send(read.recv_timeout(WAIT_TIMEOUT).is_ok());
    };
    assert!(updates.borrow().value.on_drop.set(Box::new(on_drop)).is_ok());
    client.set_data(&path, "{}", Version::Any).await?;
    assert_eq!(soon("the old value is dropped", reports.recv()).await?, Some(true));
    Ok(())
}

/// Regression test: if the codec panicked on one payload, the `watch` receiver never got a later valid value.
#[tokio::test]
async fn receiver_keeps_updating_after_the_codec_panics() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (path, decoded_bad) = (service.path("value"), Arc::new(Notify::new()));
    let codec = NotifyThenPanicCodec(Arc::clone(&decoded_bad));
    let mut receiver = SharedValue::open_as(codec, &path, "old".to_owned()).on(&client).await?.watch().await?;
    client.set_data(&path, "bad", Version::Any).await?;
    soon("the bad payload is read", decoded_bad.notified()).await?;
    client.set_data(&path, "new", Version::Any).await?;
    soon("the receiver has the new value", receiver.wait_for(|versioned| versioned.value == "new")).await??;
    Ok(())
}

/// A `PanickingCodec` that sends a notification before it panics.
struct NotifyThenPanicCodec(Arc<Notify>);

impl Codec<String> for NotifyThenPanicCodec {
    fn encode(&self, value: &String) -> Result<Bytes, CodecError> {
        PanickingCodec.encode(value)
    }

    fn decode(&self, bytes: &Bytes) -> Result<String, CodecError> {
        if bytes.starts_with(b"bad") {
            self.0.notify_one();
        }
        PanickingCodec.decode(bytes)
    }
}
