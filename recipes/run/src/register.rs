//! The subcommand `register`, which lists a command in service discovery while it runs.

use std::future::{pending, ready};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use futures_util::stream::{FuturesUnordered, StreamExt};
use menagerie_core::wire::path;
use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistrationGuard, ServiceRegistry};
use menagerie_recipes::{Error, NodeConflictPolicy, PersistentNodeStatus};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, sleep, timeout};

use crate::error::{SubcommandResult, exit_code};
use crate::job::{ChildCommandLine, RunningChildCommand, STOP_TIMEOUT};
use crate::session::SyncHeartbeatSession;
use crate::signals::{ForwardedSignals, is_shutdown};
use crate::values;

const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a probe waits for an address that neither accepts nor refuses the connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the port may stay closed before a message says that the service is not registered.
const PROBE_NOTICE_DELAY: Duration = Duration::from_secs(10);
/// How long an unreachable server may delay the shutdown of the command.
const UNREGISTER_TIMEOUT: Duration = Duration::from_secs(5);

/// The options of `register`.
#[derive(Debug, clap::Args)]
pub(crate) struct RegisterServiceCliOptions {
    /// The name of the service
    #[arg(value_parser = values::znode_name)]
    service: String,

    /// The port on which the command listens
    #[arg(long, value_name = "N", value_parser = values::port)]
    port: u16,

    /// The address that clients connect to; the default is the host name
    #[arg(long, value_name = "HOST", value_parser = NonEmptyStringValueParser::new())]
    address: Option<String>,

    /// The instance id; the default is random. If it is in use, the registration waits until it is free
    #[arg(long, value_parser = values::znode_name)]
    id: Option<String>,

    /// The znode of the registry
    #[arg(long, value_name = "PATH", default_value = "/services", value_parser = values::znode_path)]
    base: String,

    /// Register at once, instead of when the port accepts a TCP connection
    #[arg(long)]
    no_probe: bool,

    /// The time between unregistering and forwarding a shutdown signal, in which clients move away
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration)]
    drain: Duration,

    #[command(flatten)]
    command: ChildCommandLine,
}

impl RegisterServiceCliOptions {
    async fn register(&self, session: &SyncHeartbeatSession) -> Result<ServiceRegistrationGuard<()>, Error> {
        let address = self.address.clone().unwrap_or_else(values::host_name);
        if !self.no_probe && timeout(PROBE_NOTICE_DELAY, wait_for_port(&address, self.port)).await.is_err() {
            note!("not registered yet: {address}:{} accepts no connection; check --address and --port", self.port);
            wait_for_port(&address, self.port).await;
        }
        let mut instance = ServiceInstance::new(&self.service).address(address).port(self.port);
        if let Some(id) = &self.id {
            instance = instance.id(id);
            let znode = path::join(&path::join(&self.base, &self.service), id);
            if matches!(session.client.exists(&znode).await, Ok(Some(_))) {
                note!("not registered yet: another instance has {znode}; waiting until it is gone; check --id");
            }
        }
        ServiceRegistry::<()>::at(&self.base)
            .on(&session.client)
            .on_conflict(NodeConflictPolicy::Wait)
            .register(instance)
            .await
    }
}

async fn wait_for_port(address: &str, port: u16) {
    while !is_port_open(address, port).await {
        sleep(PROBE_INTERVAL).await;
    }
}

/// Probes all addresses of `host` in parallel, because some may drop packets.
async fn is_port_open(host: &str, port: u16) -> bool {
    let Ok(addresses) = lookup_host((host, port)).await else { return false };
    let probes: FuturesUnordered<_> = addresses.map(TcpStream::connect).collect();
    timeout(PROBE_TIMEOUT, probes.any(|probe| ready(probe.is_ok()))).await.unwrap_or(false)
}

pub(crate) async fn register(
    options: &RegisterServiceCliOptions,
    session: &SyncHeartbeatSession,
    signals: &mut ForwardedSignals,
) -> SubcommandResult {
    let mut job = RunningChildCommand::start(options.command.build(), signals).await?;
    let mut registering = Box::pin(options.register(session));
    let mut registration: Option<ServiceRegistrationGuard<()>> = None;
    let shutdown = loop {
        tokio::select! {
            status = job.wait() => return status.map(exit_code),
            registered = &mut registering, if registration.is_none() => {
                if registered.is_err() {
                    job.stop(Instant::now() + STOP_TIMEOUT).await;
                }
                registration = Some(registered?);
            }
            error = wait_for_failure(registration.as_ref()) => {
                job.stop(Instant::now() + STOP_TIMEOUT).await;
                return Err(error.into());
            }
            signal = signals.recv() => {
                if is_shutdown(signal) {
                    break signal;
                }
                job.signal(signal);
            }
        }
    };
    drop(registering);
    if let Some(registration) = registration {
        let drained = async {
            if !matches!(timeout(UNREGISTER_TIMEOUT, registration.unregister()).await, Ok(Ok(()))) {
                note!("cannot unregister {}; it stays listed until the session expires", options.service);
            }
            sleep(options.drain).await;
        };
        // A second shutdown signal, or SIGHUP, skips the rest of the wait.
        let _ = signals.unless_interrupted(drained).await;
    }
    job.signal(shutdown);
    job.forward_signals(signals).await.map(exit_code)
}

/// Waits until `registration` has failed permanently, and returns the error. Never resolves for `None`.
async fn wait_for_failure(registration: Option<&ServiceRegistrationGuard<()>>) -> Error {
    if let Some(mut status) = registration.map(ServiceRegistrationGuard::status) {
        let ended = status.wait_for(|status| matches!(status, PersistentNodeStatus::Ended(_))).await;
        if let Ok(PersistentNodeStatus::Ended(error)) = ended.as_deref() {
            return error.clone();
        }
    }
    pending().await
}

#[cfg(test)]
mod tests {
    use clap::Args;

    use super::RegisterServiceCliOptions;

    /// Regression test: with `--no-probe`, an empty `--address`, as from an unset variable, was published to clients.
    #[test]
    fn empty_address_is_rejected() {
        for (address, is_valid) in [("web1", true), ("", false)] {
            let command = RegisterServiceCliOptions::augment_args(clap::Command::new("register"));
            let args = ["register", "web", "--port", "80", "--no-probe", "--address", address, "--", "true"];
            assert_eq!(command.try_get_matches_from(args).is_ok(), is_valid, "{address:?}");
        }
    }
}
