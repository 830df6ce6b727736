//! Docker operations that `testcontainers` does not provide: connecting and disconnecting networks, and volumes that
//! outlive a container.

use std::collections::HashMap;

use testcontainers::bollard::Docker;
use testcontainers::bollard::models::{
    EndpointSettings, NetworkConnectRequest, NetworkCreateRequest, NetworkDisconnectRequest, VolumeCreateRequest,
};
use testcontainers::bollard::query_parameters::RemoveVolumeOptions;
use testcontainers::core::client::docker_client_instance;
use uuid::Uuid;

use crate::testing::Result;

/// The Docker label on every resource of an ensemble, for finding the leftovers of a killed test. Its value is the
/// image name.
const LABEL: &str = "menagerie.test";

/// A connection to the Docker engine. Dropping it removes the networks and volumes that it created.
#[derive(Debug)]
pub(super) struct DockerEngine {
    pub(super) docker: Docker,
    pub(super) labels: HashMap<String, String>,
    networks: Vec<String>,
    volumes: Vec<String>,
}

impl DockerEngine {
    pub(super) async fn connect(image: String) -> Result<Self> {
        let unreachable = |error: &dyn std::error::Error| format!("cannot reach the Docker engine: {error}");
        let docker = docker_client_instance().await.map_err(|error| unreachable(&error))?;
        docker.ping().await.map_err(|error| unreachable(&error))?;
        let labels = [(LABEL.to_owned(), image)].into();
        Ok(DockerEngine { docker, labels, networks: Vec::new(), volumes: Vec::new() })
    }

    /// Creates a network and returns its name. An `internal` network has no external connectivity.
    pub(super) async fn create_network(&mut self, internal: bool) -> Result<String> {
        let name = unique_name();
        self.networks.push(name.clone());
        let (internal, labels) = (Some(internal), Some(self.labels.clone()));
        let request = NetworkCreateRequest { name: name.clone(), internal, labels, ..Default::default() };
        self.docker.create_network(request).await?;
        Ok(name)
    }

    /// Creates a volume and returns its name. With a `size` in bytes, the volume is a tmpfs.
    pub(super) async fn create_volume(&mut self, size: Option<usize>) -> Result<String> {
        let name = unique_name();
        self.volumes.push(name.clone());
        let driver_opts = size.map(|size| {
            let options = [("type", "tmpfs"), ("device", "tmpfs"), ("o", &format!("size={size}"))];
            options.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
        });
        let labels = Some(self.labels.clone());
        let request = VolumeCreateRequest { name: Some(name.clone()), driver_opts, labels, ..Default::default() };
        self.docker.create_volume(request).await?;
        Ok(name)
    }

    /// Connects `container` to the `wanted` networks, each with an optional alias, and disconnects it from this
    /// engine's other networks.
    pub(super) async fn attach(&self, container: &str, wanted: &[(&str, Option<String>)]) -> Result {
        let settings = self.docker.inspect_container(container, None).await?.network_settings;
        let joined = settings.and_then(|settings| settings.networks).unwrap_or_default();
        for network in &self.networks {
            let container = container.to_owned();
            match (joined.contains_key(network), wanted.iter().find(|(name, _)| name == network)) {
                (true, None) => {
                    let request = NetworkDisconnectRequest { container, force: Some(true) };
                    self.docker.disconnect_network(network, request).await?;
                }
                (false, Some((_, alias))) => {
                    let aliases = alias.clone().map(|alias| vec![alias]);
                    let endpoint_config = Some(EndpointSettings { aliases, ..Default::default() });
                    self.docker.connect_network(network, NetworkConnectRequest { container, endpoint_config }).await?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn remove_all(&self) {
        for network in &self.networks {
            if let Err(error) = self.docker.remove_network(network).await {
                tracing::warn!(%error, network, "cannot remove the test's Docker network");
            }
        }
        for volume in &self.volumes {
            if let Err(error) = self.docker.remove_volume(volume, None::<RemoveVolumeOptions>).await {
                tracing::warn!(%error, volume, "cannot remove the test's Docker volume");
            }
        }
    }
}

impl Drop for DockerEngine {
    fn drop(&mut self) {
        // Use a new thread and runtime: the test's runtime cannot be blocked from inside and may be shutting down.
        std::thread::scope(|threads| {
            threads.spawn(|| match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(self.remove_all()),
                Err(error) => tracing::warn!(%error, "cannot remove the test's Docker networks and volumes"),
            });
        });
    }
}

fn unique_name() -> String {
    format!("menagerie-test-{}", Uuid::new_v4().simple())
}
