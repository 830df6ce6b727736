//! Checks the book's claims about recipes shared with Java programs that use Curator 5.4.0. Curator and Menagerie each
//! perform operations that the other library must observe. Contention and killed processes are covered by the
//! `curator_recipes` tests.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::StreamExt;
use menagerie_core::client::Client;
use menagerie_integration::TestResult;
use menagerie_integration::harness::interactive::InteractiveProcess;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::wait;
use menagerie_integration::interop::frameworks::CuratorInstall;
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::election::ElectionNamingScheme;
use menagerie_recipes::persistent_node::{PersistentNode, PersistentNodeKind};
use menagerie_recipes::queue::QueueLayout;
use menagerie_recipes::{Barrier, Counter, DoubleBarrier, Election, Group, Lock, Queue, SharedValue, counter};

/// A Menagerie server with two clients: a Java process that runs Curator commands from its stdin, and a Menagerie
/// `Client`.
struct CuratorFixture {
    client: Client,
    java: InteractiveProcess,
    server: ServerProcess,
}

impl CuratorFixture {
    /// Starts the server and both clients. Returns `None` if Curator is not installed.
    async fn start() -> TestResult<Option<Self>> {
        let Some(curator) = CuratorInstall::find()? else { return Ok(None) };
        let settings = [("maxSessionTimeout", "600000"), ("extendedTypesEnabled", "true")];
        let server = ServerProcess::menagerie(&settings)?;
        let mut command = curator.interactive_peer()?;
        command.arg(server.connect_string());
        let client = server.connect().await?;
        Ok(Some(CuratorFixture { client, java: InteractiveProcess::start(command)?, server }))
    }

    /// Sends a command to the Curator process without waiting for its result.
    fn begin(&mut self, line: &str) -> TestResult {
        Ok(self.java.send_line(line)?)
    }

    /// Waits for the Curator process to print the result of the command that starts with `verb_and_path`.
    fn result(&mut self, verb_and_path: &str) -> TestResult<String> {
        self.java.expect(&format!("{verb_and_path}: "))?;
        Ok(self.java.expect("\n")?.trim_end().to_owned())
    }

    /// Runs a command in the Curator process and returns its result. A command is a verb, a path and the verb's
    /// arguments. `CuratorPartner.java` defines the verbs.
    fn run(&mut self, line: &str) -> TestResult<String> {
        self.begin(line)?;
        let path_end = line.match_indices(' ').nth(1).map_or(line.len(), |(at, _)| at);
        self.result(&line[..path_end])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn barriers_block_both_sides() -> TestResult {
    let Some(mut fixture) = CuratorFixture::start().await? else { return Ok(()) };
    let barrier = Barrier::at("/barrier").on(&fixture.client);

    assert_eq!(fixture.run("raise /barrier")?, "done");
    let early = barrier.wait().timeout(Duration::from_millis(50)).await;
    assert!(early.is_err_and(|error| error.is_timeout()));
    let waits = tokio::spawn(barrier.wait().into_future());
    assert_eq!(fixture.run("lift /barrier")?, "done");
    waits.await??;

    // Use a new path, so that any watch on it is Curator's.
    let barrier = Barrier::at("/second").on(&fixture.client);
    barrier.raise().await?;
    fixture.begin("wait /second")?;
    let is_watched = || fixture.server.four_letter_word("wchp").is_ok_and(|paths| paths.contains("/second\n"));
    assert!(wait::until(Duration::from_mins(1), is_watched), "{}", fixture.java.transcript());
    // Replies arrive in order, so after this command Curator has also received the state of the second barrier.
    assert_eq!(fixture.run("raise /barrier")?, "done");
    assert!(!fixture.java.transcript().contains("wait /second: "), "Curator passed a raised barrier");
    assert!(barrier.lift().await?);
    assert_eq!(fixture.result("wait /second")?, "done");

    // Curator and Menagerie both enter and leave the double barrier. The recipe's own tests show that `DoubleBarrier`
    // waits for the other participants.
    fixture.begin("enter /step 2")?;
    let inside = DoubleBarrier::enter("/step", 2).on(&fixture.client).await?;
    assert_eq!(fixture.result("enter /step")?, "done");
    fixture.begin("leave /step")?;
    inside.leave().await?;
    assert_eq!(fixture.result("leave /step")?, "done");
    fixture.client.close().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn group_members_and_ttl_znodes_are_compatible() -> TestResult {
    let Some(mut fixture) = CuratorFixture::start().await? else { return Ok(()) };
    let group = Group::at("/group").on(&fixture.client);
    assert_eq!(fixture.run("join /group java idle")?, "done");
    let member = group.join("rust").payload("busy").await?;
    assert_eq!(fixture.run("members /group 2")?, "{java=idle, rust=busy}");
    let mut members = group.members().await?;
    let mut seen = BTreeMap::new();
    while seen.len() < 2 {
        let now = members.next().await.ok_or("the stream has ended")?;
        seen = now.iter().map(|peer| (peer.id.clone(), peer.payload.clone())).collect();
    }
    assert_eq!(seen, BTreeMap::from([("java".into(), "idle".into()), ("rust".into(), "busy".into())]));
    member.leave().await?;
    assert_eq!(fixture.run("members /group 1")?, "{java=idle}");
    assert_eq!(fixture.run("part /group")?, "done");
    while !members.next().await.ok_or("the stream has ended")?.is_empty() {}

    // Both libraries use the same layout for a TTL znode. Curator creates the `touch` child at its first refresh, after
    // half the TTL.
    assert_eq!(fixture.run("keep /theirs 1000 x")?, "true");
    let kind = PersistentNodeKind::Ttl(Duration::from_secs(1));
    let node = PersistentNode::start("/ours", kind, "x").on(&fixture.client).await?;
    while fixture.client.exists("/theirs/touch").await?.is_none() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(znode_layout(&fixture.client, "/ours").await?, znode_layout(&fixture.client, "/theirs").await?);
    node.remove().await?;
    fixture.client.close().await?;
    Ok(())
}

/// Returns a znode's data and `ephemeralOwner` (which encodes its kind), its children, and their `ephemeralOwner`
/// values.
async fn znode_layout(client: &Client, path: &str) -> TestResult<(Bytes, i64, Vec<String>, Vec<i64>)> {
    let (data, stat) = client.get_data(path).await?;
    let children = client.get_children(path).await?;
    let mut kinds = Vec::new();
    for child in &children {
        let stat = client.exists(&format!("{path}/{child}")).await?;
        kinds.push(stat.ok_or("the child was deleted concurrently")?.ephemeral_owner);
    }
    Ok((data, stat.ephemeral_owner, children, kinds))
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_selector_and_lock_revocation_are_compatible() -> TestResult {
    let Some(mut fixture) = CuratorFixture::start().await? else { return Ok(()) };
    let election = Election::at("/leader").on(&fixture.client);
    let leadership = election.campaign("rust").naming(ElectionNamingScheme::Selector).await?;
    fixture.begin("campaign /leader java")?;
    while election.candidates_as(ElectionNamingScheme::Selector).await?.len() < 2 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    leadership.resign().await?;
    assert_eq!(fixture.result("campaign /leader")?, "java");
    let next = tokio::spawn(election.campaign("rust").naming(ElectionNamingScheme::Selector).into_future());
    assert_eq!(fixture.run("resign /leader")?, "done");
    next.await??.resign().await?;

    let lock = Lock::at("/lock").on(&fixture.client);
    let guard = lock.acquire().await?;
    assert_eq!(fixture.run(&format!("revoke {}", guard.path()))?, "asked");
    assert_eq!(guard.revocation().await?.reason, "");
    fixture.begin("hold /lock")?;
    while lock.contenders().await?.len() < 2 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    guard.release().await?;
    let next = lock.enqueue().await?;
    // Retry the request: Curator's holder only starts watching for revocation after it has acquired the lock.
    while lock.request_revoke("").await?.is_some_and(|asked| asked.path != next.path()) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(fixture.result("hold /lock")?, "given back");
    next.wait().await?.release().await?;
    fixture.client.close().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_values_and_counters_use_the_same_encoding() -> TestResult {
    let Some(mut fixture) = CuratorFixture::start().await? else { return Ok(()) };
    let motto = SharedValue::open_as(TextCodec, "/motto", "brief".to_owned()).on(&fixture.client).await?;
    assert_eq!(fixture.run("set /motto long")?, "brief");
    assert_eq!(motto.get().await?.value, "long");
    let count = Counter::at("/count").on(&fixture.client).layout(counter::CounterByteLayout::Int);
    count.add(-7).await?;
    assert_eq!(fixture.run("count /count 41")?, "-7");
    assert_eq!(count.add(1).await?.post, 42);
    fixture.client.close().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_priorities_delays_and_ids_are_compatible() -> TestResult {
    let Some(mut fixture) = CuratorFixture::start().await? else { return Ok(()) };
    let client = fixture.client.clone();
    let queue = |path: &str, layout| Queue::with_codec(TextCodec, path).on(&client).layout(layout);
    let take = async |queue: &Queue<String>| {
        let delivery = queue.take().await?;
        let item = delivery.payload().clone();
        delivery.ack().await?;
        TestResult::Ok(item)
    };

    let urgent = queue("/urgent", QueueLayout::CuratorPriority);
    for round in ["theirs", "ours"] {
        fixture.run("put-priority /urgent third 7")?;
        urgent.put(&"first".to_owned()).priority(-3).await?;
        fixture.run("put-priority /urgent second -1")?;
        urgent.put(&"fourth".to_owned()).priority(8).await?;
        let order = "first second third fourth";
        if round == "theirs" {
            assert_eq!(fixture.run("take-priority /urgent 4")?, order);
        } else {
            let items = [take(&urgent).await?, take(&urgent).await?, take(&urgent).await?, take(&urgent).await?];
            assert_eq!(items.join(" "), order);
        }
    }

    let later = queue("/later", QueueLayout::CuratorDelay);
    let before = SystemTime::now();
    fixture.run("put-delay /later late 400")?;
    // An absolute due time keeps the order independent of how long Curator's put takes.
    later.put(&"soon".to_owned()).not_before(before + Duration::from_millis(200)).await?;
    assert_eq!([take(&later).await?, take(&later).await?], ["soon", "late"]);
    assert!(before.elapsed()? >= Duration::from_millis(400));
    later.put(&"ours".to_owned()).delay(Duration::from_millis(100)).await?;
    assert_eq!(fixture.run("take-delay /later 1")?, "ours");

    let named = queue("/named", QueueLayout::CuratorId);
    fixture.run("put-id /named theirs a/1")?;
    // Both libraries store a `/` in an id as `_`, but Curator's `remove` does not convert its argument. The item that
    // Curator removes therefore needs an id without a slash.
    named.put(&"ours".to_owned()).id("b-2").await?;
    assert_eq!(fixture.run("remove-id /named b-2")?, "1");
    assert_eq!(named.remove("a/1").await?, 1);
    assert!(named.is_empty().await?);

    let simple = queue("/simple", QueueLayout::ZooKeeper);
    assert_eq!(fixture.run("offer /simple theirs")?, "true");
    assert_eq!(take(&simple).await?, "theirs");
    simple.put(&"ours".to_owned()).await?;
    assert_eq!(fixture.run("take /simple")?, "ours");
    fixture.client.close().await?;
    Ok(())
}
