//! A load-balanced gRPC client, and server instances for it to call. `tonic_client.rs` runs them together.
//!
//! The service is gRPC's standard health check, which needs no code generation. Any generated tonic client accepts a
//! [`BalancedGrpcChannel`] in the same way.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistrationGuard, ServiceRegistry};
use menagerie_recipes::{Client, Error};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tower::BoxError;
use tower::balance::p2c::Balance;
use tower::buffer::Buffer;
use tower::discover::Discover;
use tower::load::Constant;
use tower::util::{BoxCloneSyncService, MapErr, MapResponse};

/// The response header that names the instance that answered.
const INSTANCE_HEADER: &str = "instance";
/// The time limit for connecting to an instance, and for its response.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of calls that can wait for the balancer before backpressure starts.
const MAX_QUEUED_CALLS: usize = 1024;
const MAX_ATTEMPTS: u32 = 40;
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// A transport for tonic clients that spreads calls over all instances. Clones share the connections.
pub type BalancedGrpcChannel = BoxCloneSyncService<Request<Body>, Response<Body>, Status>;

/// Creates the channel to one instance. The channel connects on first use, and reconnects after a failure.
pub fn connect(instance: &ServiceInstance<()>) -> Result<Channel, BoxError> {
    let (host, port) = instance.address.as_deref().zip(instance.port).ok_or("the instance has no address or port")?;
    let uri = if host.contains(':') { format!("http://[{host}]:{port}") } else { format!("http://{host}:{port}") };
    Ok(Endpoint::from_shared(uri)?.connect_timeout(CALL_TIMEOUT).timeout(CALL_TIMEOUT).connect_lazy())
}

/// Creates a balancer that calls a random instance.
///
/// It does not prefer instances with few calls in progress. Calls to a crashed instance fail at once, so that instance
/// would receive most calls and retries.
pub fn balance<D>(discover: D) -> BalancedGrpcChannel
where
    D: Discover<Key = Arc<str>, Service = Channel, Error = Error> + Send + Unpin + 'static,
{
    let balancer: Balance<_, Request<Body>> = Balance::new(Constant::new(discover, 0));
    // The buffer moves the balancer into a task, so that callers can share it.
    let shared: Buffer<Request<Body>, _> = Buffer::new(balancer, MAX_QUEUED_CALLS);
    BoxCloneSyncService::new(MapErr::new(shared, Status::from_error))
}

/// Makes one call, and returns the ID of the instance that answered.
pub async fn call(balancer: &BalancedGrpcChannel) -> Result<String, Status> {
    let response = HealthClient::new(balancer.clone()).check(HealthCheckRequest::default()).await?;
    let id = response.metadata().get(INSTANCE_HEADER).and_then(|id| id.to_str().ok());
    Ok(id.unwrap_or_default().to_owned())
}

/// Repeats [`call`] until it succeeds, up to `MAX_ATTEMPTS` times. Retries are needed because a crashed instance stays
/// registered until its session expires.
///
/// A failed call may have been executed, so retry only idempotent calls like this.
pub async fn call_with_retries(balancer: &BalancedGrpcChannel) -> Result<String, Status> {
    for _ in 1..MAX_ATTEMPTS {
        if let Ok(id) = call(balancer).await {
            return Ok(id);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    call(balancer).await
}

/// A gRPC server that is registered under `/services/health`.
#[derive(Debug)]
pub struct RegisteredGrpcServer {
    registration: ServiceRegistrationGuard<()>,
    /// Dropping the sender starts the server's graceful shutdown.
    stop: oneshot::Sender<()>,
    server: JoinHandle<Result<(), tonic::transport::Error>>,
}

impl RegisteredGrpcServer {
    /// Listens on a free port, and then registers. In the opposite order, the first calls could be refused.
    pub async fn start(client: &Client, id: &str) -> Result<Self, BoxError> {
        let incoming = TcpIncoming::bind((Ipv4Addr::LOCALHOST, 0).into())?.with_nodelay(Some(true));
        let address = incoming.local_addr()?;
        let (stop, server) = spawn_server(incoming, HeaderValue::from_str(id)?);
        let instance = ServiceInstance::new("health").id(id).address(address.ip().to_string()).port(address.port());
        let registration = ServiceRegistry::<()>::at("/services").on(client).register(instance).await?;
        Ok(RegisteredGrpcServer { registration, stop, server })
    }

    /// Unregisters, keeps serving until `grace_period` resolves, and then finishes the calls in progress.
    ///
    /// The grace period gives the callers time to see that the instance has unregistered.
    pub async fn shut_down(self, grace_period: impl Future<Output = ()>) -> Result<(), BoxError> {
        self.registration.unregister().await?;
        grace_period.await;
        drop(self.stop);
        Ok(self.server.await??)
    }
}

fn spawn_server(
    incoming: TcpIncoming,
    id: HeaderValue,
) -> (oneshot::Sender<()>, JoinHandle<Result<(), tonic::transport::Error>>) {
    let (_, health) = tonic_health::server::health_reporter();
    let service = MapResponse::new(health, move |mut response: Response<Body>| {
        response.headers_mut().insert(INSTANCE_HEADER, id);
        response
    });
    let (stop, stopped) = oneshot::channel::<()>();
    let stopped = async move { stopped.await.unwrap_or(()) };
    (stop, tokio::spawn(Server::builder().serve_with_incoming_shutdown(service, incoming, stopped)))
}
