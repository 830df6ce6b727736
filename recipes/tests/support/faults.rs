//! Helpers that disrupt a client: session expiry, partitions, lost messages, lagging members and cancellation.

use std::panic::Location;
use std::pin::pin;
use std::time::Duration;

use menagerie_core::client::{Client, SessionState};
use menagerie_core::wire::OpCode;

use super::{FaultProxy, ProxyFault, TestResult, TestService, eventually, soon};

/// Returns the two faults that interrupt a request of type `op`: the loss of its reply, and of the request itself.
pub(crate) const fn lost_messages(op: OpCode) -> [ProxyFault; 2] {
    [ProxyFault::BeforeReply(op), ProxyFault::BeforeRequest(op)]
}

/// Injects `fault`, and returns the output of `call`. Fails if the call hangs, or returns before the fault has fired.
#[track_caller]
pub(crate) fn with_fault<F: IntoFuture>(
    proxy: &FaultProxy,
    fault: ProxyFault,
    call: impl FnOnce() -> F,
) -> impl Future<Output = TestResult<F::Output>> {
    let caller = Location::caller();
    async move {
        proxy.inject(fault);
        let output = soon(&format!("the call at {caller} returns despite {fault:?}"), call().into_future()).await?;
        assert!(!proxy.is_armed(), "{fault:?} did not fire during the call at {caller}");
        Ok(output)
    }
}

/// Runs `call` until the fault from `FaultProxy::inject_partition` disconnects `client`. Then runs `action`, heals the
/// partition and lets the call finish. Returns the outputs of both.
pub(crate) async fn during_partition<T, U>(
    proxy: &FaultProxy,
    client: &Client,
    call: impl IntoFuture<Output = T>,
    action: impl AsyncFnOnce() -> TestResult<U>,
) -> TestResult<(T, U)> {
    let act_and_heal = async {
        wait_for_partition(proxy, client).await?;
        let output = action().await?;
        proxy.heal();
        TestResult::Ok(output)
    };
    tokio::try_join!(soon("the interrupted call returns", Box::pin(call.into_future())), act_and_heal)
}

/// Asserts that `call` is blocked by the lagging member. Then lets the member catch up, and returns the call's output.
pub(crate) async fn waits_for_catch_up<T>(service: &TestService, call: impl Future<Output = T>) -> TestResult<T> {
    let mut call = pin!(call);
    let early = tokio::time::timeout(Duration::from_millis(500), &mut call).await;
    assert!(early.is_err(), "the call returned while the member was lagging");
    service.catch_up();
    soon("the call returns after the member has caught up", call).await
}

/// Gives the lagging member time to answer reads, and then lets it catch up. A correct result does not depend on this
/// delay.
pub(crate) async fn catch_up_after_a_delay(service: &TestService) {
    tokio::time::sleep(Duration::from_millis(200)).await;
    service.catch_up();
}

/// For each of `faults`, injects the fault and calls `attempt` with a limit of 1, 2, 3, … polls and the fault.
/// `attempt` cancels its operation at that limit, and returns `true` if the operation has completed first.
pub(crate) async fn cancel_at_each_poll<F: Future<Output = TestResult<bool>>>(
    proxy: &FaultProxy,
    faults: impl IntoIterator<Item = Option<ProxyFault>>,
    max_polls: usize,
    attempt: impl Fn(usize, Option<ProxyFault>) -> F,
) -> TestResult {
    for fault in faults {
        for polls in 1.. {
            assert!(polls < max_polls, "not complete within {max_polls} polls with {fault:?}");
            proxy.inject_all(fault);
            if attempt(polls, fault).await? {
                break;
            }
        }
    }
    Ok(())
}

/// Expires the client's session and waits until the client has noticed.
pub(crate) async fn expire_and_wait(service: &TestService, client: &Client) -> TestResult {
    let session = client.bind_session();
    soon("the session is established", session.states().wait_for(SessionState::is_connected)).await?;
    service.expire(&session).await?;
    soon("the client sees the session expire", session.states().ended()).await?;
    Ok(())
}

/// Expires the client's session during a partition, so that the client receives no watch events for its own znodes.
pub(crate) async fn expire_while_partitioned(service: &TestService, client: &Client, proxy: &FaultProxy) -> TestResult {
    proxy.partition().await;
    service.expire(client).await?;
    proxy.heal();
    Ok(())
}

/// Waits until all faults injected into `proxy` have fired.
///
/// A `BeforeReply` fault fires when the proxy receives the request, which the server may not have applied yet. See
/// [`wait_for_partition`].
pub(crate) async fn wait_for_fault(proxy: &FaultProxy) -> TestResult {
    eventually("the fault fires", async || Ok(proxy.is_armed()), |is_armed| !is_armed).await?;
    Ok(())
}

/// Waits until the fault from `FaultProxy::inject_partition` has disconnected `client`. For a `BeforeReply` fault, the
/// server has then answered the request, so a later write or session expiry cannot overtake it.
pub(crate) async fn wait_for_partition(proxy: &FaultProxy, client: &Client) -> TestResult {
    wait_for_fault(proxy).await?;
    wait_for_disconnect(client).await
}

/// Waits until `client` is disconnected.
pub(crate) async fn wait_for_disconnect(client: &Client) -> TestResult {
    soon("the client is disconnected", client.states().wait_for(|state| !state.is_connected())).await?;
    Ok(())
}
