//! Tests the tonic and axum examples. Every step waits for an event or a condition, never for a fixed time.

use std::collections::{BTreeSet, VecDeque};
use std::process::Stdio;

use futures_util::StreamExt;
use futures_util::future::select_all;
use menagerie_ecosystem::{BalancedGrpcChannel, RegisteredGrpcServer, balance, call, call_with_retries, connect};
use menagerie_recipes::client::Version;
use menagerie_recipes::discovery::ServiceResolver;
use menagerie_recipes::testing::{FaultProxy, Result, TestService, eventually, soon};
use menagerie_recipes::{Client, SharedValue};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdout, Command};
use tokio::sync::watch;
use tonic::Status;
use tower::discover::Change;

const CALLERS: usize = 4;
const REPLACEMENTS: usize = 10;

/// The progress of the balancer and its callers.
#[derive(Default)]
struct LoadBalancerTestProgress {
    /// The number of instances that the balancer has removed.
    removals: usize,
    /// For each caller, the value of `removals` at the start of its last completed call.
    removals_before_call: [usize; CALLERS],
    /// The instances that have answered a call.
    answered: BTreeSet<String>,
}

/// The callers do not retry, so a single failed call fails the test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tonic_calls_succeed_while_instances_join_and_shut_down() -> Result {
    let service = TestService::server().await?;
    let (servers, caller) = (service.client().await?, service.client().await?);
    let progress = watch::Sender::new(LoadBalancerTestProgress::default());
    let observer = progress.clone();
    let resolver = ServiceResolver::<()>::at("/services", "health").on(&caller).await?;
    let balancer = balance(resolver.into_discover(connect).inspect(move |change| {
        if matches!(change, Ok(Change::Remove(_))) {
            observer.send_modify(|progress| progress.removals += 1);
        }
    }));
    let callers = select_all((0..CALLERS).map(|index| Box::pin(call_until_failure(&balancer, index, &progress))));
    tokio::select! {
        (status, ..) = callers => Err(status.into()),
        replaced = soon("all instances are replaced", Box::pin(replace_instances(&servers, &progress))) => replaced?,
    }
}

async fn call_until_failure(
    balancer: &BalancedGrpcChannel,
    index: usize,
    progress: &watch::Sender<LoadBalancerTestProgress>,
) -> Status {
    loop {
        let removals = progress.borrow().removals;
        match call(balancer).await {
            Ok(id) => progress.send_modify(|progress| {
                progress.removals_before_call[index] = removals;
                progress.answered.insert(id);
            }),
            Err(status) => return status,
        }
    }
}

/// Starts instances one by one, and shuts down the oldest whenever two are running.
async fn replace_instances(client: &Client, progress: &watch::Sender<LoadBalancerTestProgress>) -> Result {
    let (mut progress, mut instances) = (progress.subscribe(), VecDeque::<RegisteredGrpcServer>::new());
    for number in 0..REPLACEMENTS + 2 {
        if number >= 2 {
            // The grace period ends when every caller has completed a call that started after the removal. From then
            // on, a call could reach the instance only if the balancer still used it.
            let grace_period = async {
                let has_drained = |progress: &LoadBalancerTestProgress| {
                    progress.removals_before_call.iter().all(|seen| *seen >= number - 1)
                };
                assert!(progress.wait_for(has_drained).await.is_ok());
            };
            instances.pop_front().ok_or("no instance")?.shut_down(grace_period).await?;
        }
        let id = number.to_string();
        instances.push_back(RegisteredGrpcServer::start(client, &id).await?);
        progress.wait_for(|progress| progress.answered.contains(&id)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tonic_retries_cover_a_shutdown_that_the_caller_cannot_see() -> Result {
    let service = TestService::server().await?;
    let (servers, (caller, proxy)) = (service.client().await?, service.client_with_proxy().await?);
    let leaving = RegisteredGrpcServer::start(&servers, "leaving").await?;
    let _staying = RegisteredGrpcServer::start(&servers, "staying").await?;
    let resolver = ServiceResolver::<()>::at("/services", "health").on(&caller).await?;
    let balancer = balance(resolver.into_discover(connect));
    proxy.partition().await;
    leaving.shut_down(async {}).await?;
    for _ in 0..20 {
        soon("a call succeeds", call_with_retries(&balancer)).await??;
    }
    Ok(())
}

/// Regression test: the balancer preferred the instance with fewer calls in progress. Calls to a stopped instance fail
/// at once, so it received every call and every retry while the other instance was busy.
#[tokio::test]
async fn tonic_retries_reach_a_busy_instance() -> Result {
    let service = TestService::server().await?;
    let (servers, (caller, proxy)) = (service.client().await?, service.client_with_proxy().await?);
    let _staying = RegisteredGrpcServer::start(&servers, "staying").await?;
    let resolver = ServiceResolver::<()>::at("/services", "health").on(&caller).await?;
    let balancer = balance(resolver.into_discover(connect));
    // This call stays in progress, because it is not polled again. The balancer dispatches it before the next one.
    let mut long_call = Box::pin(call(&balancer));
    assert!(futures_util::poll!(&mut long_call).is_pending());
    assert_eq!(call(&balancer).await?, "staying");
    let leaving = RegisteredGrpcServer::start(&servers, "leaving").await?;
    eventually("the new instance answers", async || Ok(call(&balancer).await?), |id| id == "leaving").await?;
    proxy.partition().await;
    leaving.shut_down(async {}).await?;
    assert_eq!(soon("a call succeeds", call_with_retries(&balancer)).await??, "staying");
    Ok(())
}

#[tokio::test]
async fn tonic_example_runs() -> Result {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tonic_client"));
    let output = command.env_remove("MENAGERIE_CONNECT").output().await?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(String::from_utf8(output.stdout)?.ends_with("every call succeeded\n"));
    Ok(())
}

/// A process of the axum example, which is killed on drop.
struct AxumExampleProcess {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    address: String,
}

impl AxumExampleProcess {
    /// Starts a process whose grace period is so long that only a second signal ends it.
    async fn start(hosts: &str) -> Result<Self> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_axum_service"));
        command.args(["127.0.0.1:0", "3600"]).env("MENAGERIE_CONNECT", hosts);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
        let mut process = AxumExampleProcess { child, lines, address: String::new() };
        process.address = process.next_line("listening on ").await?;
        Ok(process)
    }

    /// Reads a line that must start with `prefix`, and returns the rest of it.
    async fn next_line(&mut self, prefix: &str) -> Result<String> {
        let line = soon(prefix, self.lines.next_line()).await??.ok_or("the process has exited")?;
        Ok(line.strip_prefix(prefix).ok_or_else(|| format!("unexpected line: {line}"))?.to_owned())
    }

    /// Requests `path` until the response contains `text`.
    async fn wait_for_response(&self, path: &str, text: &str) -> Result {
        eventually(text, || self.get(path), |response| response.contains(text)).await?;
        Ok(())
    }

    async fn get(&self, path: &str) -> Result<String> {
        let mut connection = TcpStream::connect(&self.address).await?;
        connection.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
        let mut response = String::new();
        soon("the response arrives", connection.read_to_string(&mut response)).await??;
        Ok(response)
    }

    async fn terminate(&self) -> Result {
        let script = format!("kill -TERM {}", self.child.id().ok_or("the process has exited")?);
        assert!(Command::new("sh").args(["-c", &script]).status().await?.success());
        Ok(())
    }
}

#[tokio::test]
async fn axum_example_follows_its_session_and_its_configuration() -> Result {
    let service = TestService::server().await?;
    let (client, proxy) = (service.client().await?, FaultProxy::start(service.hosts()).await?);
    let web = AxumExampleProcess::start(&proxy.hosts()).await?;
    web.wait_for_response("/ready", "200 OK").await?;
    web.wait_for_response("/", "hello").await?;
    let resolver = ServiceResolver::<()>::at("/services", "web").on(&client).await?;
    let instance = resolver.pick().ok_or("not registered")?;
    assert_eq!(format!("127.0.0.1:{}", instance.port.ok_or("no port")?), web.address);

    let greeting = SharedValue::open("/web/greeting", String::new()).on(&client).await?;
    greeting.set(&"welcome".to_owned()).await?;
    web.wait_for_response("/", "welcome").await?;

    proxy.partition().await;
    web.wait_for_response("/ready", "503 Service Unavailable").await?;
    web.wait_for_response("/", "welcome").await?;
    proxy.heal();
    web.wait_for_response("/ready", "200 OK").await
}

#[tokio::test]
async fn axum_example_hands_over_its_job_and_drains_before_it_exits() -> Result {
    const JOB: &str = "running the leader's job in epoch ";
    let service = TestService::server().await?;
    let mut first = AxumExampleProcess::start(service.hosts()).await?;
    let first_epoch = first.next_line(JOB).await?;
    let mut second = AxumExampleProcess::start(service.hosts()).await?;
    eventually("both are candidates", || service.children("/web/leader"), |names| names.len() == 2).await?;

    first.terminate().await?;
    assert_ne!(second.next_line(JOB).await?, first_epoch);
    first.wait_for_response("/ready", "503 Service Unavailable").await?;
    // The instance reports that it is not ready before it deletes its znode.
    eventually("one instance is left", || service.children("/services/web"), |names| names.len() == 1).await?;
    first.wait_for_response("/", "hello").await?;

    first.terminate().await?;
    assert!(soon("the process exits", first.child.wait()).await??.success());
    second.wait_for_response("/ready", "200 OK").await
}

#[tokio::test]
async fn axum_example_logs_an_invalid_configuration_value() -> Result {
    let service = TestService::server().await?;
    let mut web = AxumExampleProcess::start(service.hosts()).await?;
    let mut log = BufReader::new(web.child.stderr.take().ok_or("no log")?).lines();
    service.client().await?.set_data("/web/greeting", "not JSON", Version::Any).await?;
    while !soon("a warning", log.next_line()).await??.ok_or("no warning")?.contains("cannot decode shared value") {}
    web.wait_for_response("/", "hello").await
}

#[tokio::test]
async fn axum_example_explains_an_unreachable_server() -> Result {
    let mut command = Command::new(env!("CARGO_BIN_EXE_axum_service"));
    let output = command.env("MENAGERIE_CONNECT", "127.0.0.1:1").output().await?;
    let printed = String::from_utf8_lossy(&output.stderr);
    // The session's thread may still log after the error.
    let is_explained = printed.lines().any(|line| line.contains("error: cannot connect to 127.0.0.1:1"));
    assert!(!output.status.success() && is_explained, "{printed}");
    Ok(())
}

#[test]
fn axum_example_has_fewer_than_100_lines() {
    assert!(include_str!("../axum_service.rs").lines().count() < 100);
}
