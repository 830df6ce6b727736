//! Tests for the guarantees of `Sequence`.

use std::assert_matches;
use std::collections::BTreeSet;

use crate::support::{
    LimitedPollOutcome, TestResult, TestService, WAIT_TIMEOUT, eventually, lost_messages, poll_at_most, soon, spawn,
    start_with_client, start_with_proxy, with_fault,
};
use menagerie_core::client::Version;
use menagerie_core::wire::OpCode;
use menagerie_recipes::{Error, Sequence, with_client};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_callers_get_unique_numbers_without_gaps() -> TestResult {
    const EACH: usize = 20;
    let service = TestService::start().await?;
    let path = service.path("sequence");
    let mut tasks = Vec::new();
    for _ in 0..3 {
        let sequence = Sequence::at(&path).on(&service.client().await?);
        tasks.push(spawn(async move {
            let mut got = Vec::new();
            for _ in 0..EACH {
                got.push(sequence.next().await?.number);
            }
            assert!(got.is_sorted(), "numbers must increase");
            Ok::<_, Error>(got)
        }));
    }
    let mut all = BTreeSet::new();
    for task in tasks {
        for number in soon("the task gets its names", task).await??? {
            assert!(all.insert(number), "{number} was returned twice");
        }
    }
    assert_eq!(all.into_iter().collect::<Vec<_>>(), (0..3 * EACH as u64).collect::<Vec<_>>());
    eventually("all znodes are removed", || service.children(&path), Vec::is_empty).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_reply_neither_skips_nor_repeats_a_number() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("sequence");
    let sequence = Sequence::at(&path).on(&client);
    // Create the parent first, so that the faults hit the sequential creates.
    assert_eq!(sequence.next().await?.number, 0);
    let [lost_reply, lost_request] = lost_messages(OpCode::Create2);
    for (number, fault) in [(1, lost_reply), (2, lost_request), (3, lost_reply)] {
        assert_eq!(with_fault(&proxy, fault, || sequence.next()).await??.number, number);
    }
    eventually("all znodes are removed", || service.children(&path), Vec::is_empty).await?;
    service.assert_no_watches().await
}

#[tokio::test]
async fn cancelled_next_leaves_no_znode_and_numbers_keep_increasing() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("sequence");
    let sequence = Sequence::at(&path).on(&client);
    let mut last = sequence.next().await?.number;
    for polls in 1.. {
        let polled = poll_at_most(sequence.next().into_future(), polls, WAIT_TIMEOUT).await;
        eventually("all znodes are removed", || service.children(&path), Vec::is_empty).await?;
        let next = sequence.next().await?.number;
        assert!(next > last);
        last = next;
        if let LimitedPollOutcome::Ready(name) = polled {
            assert!(name?.number < next);
            break;
        }
        assert!(polls < 60 && !matches!(polled, LimitedPollOutcome::Idle));
    }
    Ok(())
}

#[tokio::test]
async fn name_consists_of_prefix_and_number() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("sequence");
    let (first, second) = with_client(client.clone(), async {
        Ok::<_, Error>((Sequence::next(&path).prefix("worker-").await?, Sequence::next(&path).await?))
    })
    .await?;
    assert_eq!(first.to_string(), "worker-0000000000");
    assert_eq!((second.number, second.text.as_str()), (1, "0000000001"));
    // Deleting the parent znode resets the sequence.
    eventually("all znodes are removed", || service.children(&path), Vec::is_empty).await?;
    client.delete(&path, Version::Any).await?;
    assert_eq!(Sequence::next(&path).on(&client).await?.number, 0);
    assert_matches!(Sequence::next("no-slash").on(&client).await, Err(Error::Path { .. }));
    Ok(())
}
