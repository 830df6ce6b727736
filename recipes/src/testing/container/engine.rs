//! What `testcontainers` leaves to Docker's own interface: networks that containers join and leave, and volumes that outlive a container.

use std::collections::HashMap;

use testcontainers::bollard::Docker;
use testcontainers::bollard::models::{
    EndpointSettings, NetworkConnectRequest, NetworkCreateRequest, NetworkDisconnectRequest, VolumeCreateRequest,
};
use testcontainers::bollard::query_parameters::RemoveVolumeOptions;
use testcontainers::core::client::docker_client_instance;
use uuid::Uuid;

use crate::testing::Result;

/// On everything that an ensemble makes, so that what a killed test leaves can be found. Its value is the image.
const LABEL: &str = "menagerie.test";

/// The Docker engine. Dropping it removes the networks and volumes that it made.
#[derive(Debug)]
pub(super) struct Engine {
    pub(super) docker: Docker,
    pub(super) labels: HashMap<String, String>,
    networks: Vec<String>,
    volumes: Vec<String>,
}

impl Engine {
    pub(super) async fn connect(image: String) -> Result<Self> {
        let docker = docker_client_instance().await?;
        docker.ping().await.map_err(|error| format!("no Docker engine answers: {error}"))?;
        let labels = [(LABEL.to_owned(), image)].into();
        Ok(Engine { docker, labels, networks: Vec::new(), volumes: Vec::new() })
    }

    /// Returns its name. Nothing leads into an `internal` one or out of it.
    pub(super) async fn create_network(&mut self, internal: bool) -> Result<String> {
        let name = unique_name();
        self.networks.push(name.clone());
        let (internal, labels) = (Some(internal), Some(self.labels.clone()));
        let request = NetworkCreateRequest { name: name.clone(), internal, labels, ..Default::default() };
        self.docker.create_network(request).await?;
        Ok(name)
    }

    /// Returns its name. One with a size, in bytes, is in memory.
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

    /// Puts a container on these networks, each with the name that it has there, and takes it off all others.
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
                tracing::warn!(%error, network, "cannot remove a test's network");
            }
        }
        for volume in &self.volumes {
            if let Err(error) = self.docker.remove_volume(volume, None::<RemoveVolumeOptions>).await {
                tracing::warn!(%error, volume, "cannot remove a test's volume");
            }
        }
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // The test's runtime cannot be blocked on from inside, and may be about to end.
        std::thread::scope(|threads| {
            threads.spawn(|| match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(self.remove_all()),
                Err(error) => tracing::warn!(%error, "cannot remove a test's networks and volumes"),
            });
        });
    }
}

fn unique_name() -> String {
    format!("menagerie-test-{}", Uuid::new_v4().simple())
}
