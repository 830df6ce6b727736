//! An axum service with registration, a readiness route, a leader-only job, live configuration and graceful shutdown.
//!
//! Start `menagerie server`, and run `cargo run -p menagerie-ecosystem --bin axum_service` in several terminals. The
//! optional arguments are the address to listen on and register, and the grace period of a shutdown in seconds.

use std::{ops::ControlFlow, process::ExitCode, sync::Arc, time::Duration};

use axum::{BoxError, Router, extract::State, http::StatusCode, routing::get};
use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry};
use menagerie_recipes::{
    Client, Election, PersistentNodeStatus, SharedValue, election::LeadershipContext, shared::VersionedValue,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};

#[derive(Clone)]
struct AxumAppState {
    client: Client,
    greeting: watch::Receiver<Arc<VersionedValue<String>>>,
    registration: watch::Receiver<PersistentNodeStatus>,
}

#[tokio::main]
async fn main() -> ExitCode {
    // The recipes report problems, such as an invalid configuration value, through `tracing`.
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let Err(error) = Box::pin(serve()).await else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

async fn serve() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1);
    let listener = tokio::net::TcpListener::bind(arguments.next().as_deref().unwrap_or("127.0.0.1:0")).await?;
    let grace_period = Duration::from_secs(arguments.next().as_deref().unwrap_or("5").parse()?);
    let address = listener.local_addr()?;

    let client = menagerie_recipes::ambient::client().await?;
    let greeting = SharedValue::open("/web/greeting", "hello".to_owned()).await?.watch().await?;
    let instance = ServiceInstance::new("web").address(address.ip().to_string()).port(address.port());
    let registration = ServiceRegistry::<()>::at("/services").register(instance).await?;
    let app = AxumAppState { client: client.clone(), greeting, registration: registration.status() };
    let router = Router::new().route("/", get(greet)).route("/ready", get(ready)).with_state(app);

    let (stop_job, job_stopped) = oneshot::channel();
    let (stop_server, server_stopped) = oneshot::channel();
    let job = Election::run("/web/leader", address.to_string(), leader_job).until(dropped(job_stopped));
    let server = axum::serve(listener, router).with_graceful_shutdown(dropped(server_stopped)).into_future();
    let server = tokio::spawn(server);
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let shutdown = async move {
        tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        drop(stop_job);
        registration.unregister().await?;
        // Keep serving while callers learn that this instance is unregistered. A second signal ends the wait.
        tokio::select! {
            () = tokio::time::sleep(grace_period) => {}
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        drop(stop_server);
        let _timed_out = tokio::time::timeout(Duration::from_secs(10), server).await; // axum has no limit of its own.
        Ok::<(), BoxError>(())
    };
    println!("listening on {address}");
    tokio::try_join!(async { job.await.map_err(BoxError::from) }, shutdown)?;
    Ok(client.close().await?)
}

/// Returns the current greeting from memory.
async fn greet(State(app): State<AxumAppState>) -> String {
    app.greeting.borrow().value.clone()
}

/// Reports whether the client is connected and the instance is registered in the current session.
async fn ready(State(app): State<AxumAppState>) -> StatusCode {
    // `has_changed` fails once the instance has unregistered, because that closes the channel.
    let is_ready = app.client.state().is_connected()
        && app.registration.has_changed().is_ok()
        && matches!(*app.registration.borrow(), PersistentNodeStatus::Present { session }
            if session == app.client.session_id());
    if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// Runs on the leader only, and is cancelled if the leadership is lost.
async fn leader_job(leader: LeadershipContext) -> ControlFlow<()> {
    let mut interval = tokio::time::interval(Duration::from_secs(5));
    loop {
        tokio::select! {
            () = leader.shutdown_requested() => return ControlFlow::Continue(()),
            _ = interval.tick() => println!("running the leader's job in epoch {}", leader.epoch()),
        }
    }
}

/// Resolves when the sender is dropped.
async fn dropped(receiver: oneshot::Receiver<()>) {
    receiver.await.ok();
}
