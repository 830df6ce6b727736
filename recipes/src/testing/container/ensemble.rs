//! An ensemble in Docker containers, its builder, and the faults that a test can inject.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use menagerie_core::embedded::port;
use menagerie_core::server::ServerId;
use testcontainers::bollard::models::PortBinding;
use testcontainers::core::wait::ExitWaitStrategy;
use testcontainers::core::{Mount, WaitFor};
use testcontainers::runners::AsyncRunner;
use testcontainers::{ContainerAsync, ContainerRequest, GenericImage, Image, ImageExt};

use super::engine::DockerEngine;
use super::image::{ENVIRONMENT, MenagerieDockerImage};
use crate::testing::leaks::four_letter_word;
use crate::testing::{Result, TestService, WAIT_TIMEOUT, eventually};

/// The timeout for a `srvr` query. A paused member accepts connections but never replies.
const SRVR_TIMEOUT: Duration = Duration::from_secs(2);

/// An ensemble whose members, with IDs `1..=n`, run in Docker containers.
///
/// The members reach each other as `zk1`, `zk2` and so on, on a private network. Each member has a fixed client port on
/// 127.0.0.1, so the Docker engine must run on the local machine.
///
/// Dropping the ensemble inside a Tokio runtime removes its containers, networks and volumes.
///
/// # Errors
///
/// A method fails if a Docker request fails, if the member does not exist, or if a wait exceeds [`WAIT_TIMEOUT`].
///
/// # Cancel safety
///
/// A cancelled method may have done part of its work.
///
/// # Examples
///
/// ```no_run
/// # async fn test() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::testing::container::DockerEnsemble;
/// let ensemble = DockerEnsemble::start(3).await?;
/// ensemble.partition(&[ensemble.leader().await?]).await?;
/// // The other two members elect a new leader.
/// ensemble.heal().await?;
/// ensemble.ready().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct DockerEnsemble {
    members: BTreeMap<ServerId, DockerEnsembleMember>,
    settings: DockerEnsembleBuilder,
    /// The network for the published client ports. Members have no aliases on it.
    client_network: String,
    member_network: String,
    /// The network for the other side of a partition.
    spare_network: String,
    /// The Docker connection, which removes the networks and volumes on drop. It must be the last field, so that the
    /// containers are removed first.
    engine: DockerEngine,
}

#[derive(Debug)]
struct DockerEnsembleMember {
    container: ContainerAsync<GenericImage>,
    port: u16,
    volume: String,
}

impl DockerEnsembleBuilder {
    /// Starts the members and waits until all of them serve clients.
    ///
    /// # Errors
    /// Fails if the Docker engine is unreachable, the image does not exist or a member does not start.
    pub async fn start(self) -> Result<DockerEnsemble> {
        let mut engine = DockerEngine::connect(format!("{}:{}", self.image.name(), self.image.tag)).await?;
        let mut ensemble = DockerEnsemble {
            members: BTreeMap::new(),
            settings: self.clone(),
            client_network: engine.create_network(false).await?,
            member_network: engine.create_network(true).await?,
            spare_network: engine.create_network(true).await?,
            engine,
        };
        for id in (1..).take(self.members) {
            let volume = ensemble.engine.create_volume(self.disk_size).await?;
            ensemble.run(id, &self.image, port::free()?, volume).await?;
        }
        ensemble.ready().await?;
        Ok(ensemble)
    }
}

impl DockerEnsemble {
    /// Starts `members` members with default settings and waits until all of them serve clients.
    pub async fn start(members: usize) -> Result<Self> {
        Self::builder(members).start().await
    }

    /// Creates a builder for an ensemble of `members` members.
    pub fn builder(members: usize) -> DockerEnsembleBuilder {
        DockerEnsembleBuilder::new(members)
    }

    /// Returns the members' server IDs.
    pub fn ids(&self) -> Vec<ServerId> {
        self.members.keys().copied().collect()
    }

    /// Returns a connect string that lists all members.
    pub fn connect_string(&self) -> String {
        self.members.values().map(DockerEnsembleMember::address).collect::<Vec<_>>().join(",")
    }

    /// Returns the client address of one member as `host:port`.
    pub fn address(&self, id: ServerId) -> Result<String> {
        Ok(self.member(id)?.address())
    }

    /// Returns a `TestService` for this ensemble, which provides clients, proxies and leak checks. Its test
    /// directory is always `/test`, and its leak checks count all watches on the ensemble.
    pub fn service(&self) -> TestService {
        TestService::in_containers(self.connect_string())
    }

    /// Returns a member's container, for reading its log or running commands in it.
    pub fn container(&self, id: ServerId) -> Result<&ContainerAsync<GenericImage>> {
        Ok(&self.member(id)?.container)
    }

    /// Returns the mode, `leader` or `follower`, that each serving member reports.
    pub async fn modes(&self) -> BTreeMap<ServerId, String> {
        let queries = self.members.iter().map(|(id, member)| async move { Some((*id, member.mode().await?)) });
        join_all(queries).await.into_iter().flatten().collect()
    }

    /// Waits until exactly one member reports that it is the leader, and returns its ID.
    ///
    /// An isolated leader keeps reporting this for `syncLimit` ticks.
    pub async fn leader(&self) -> Result<ServerId> {
        let leaders = || async {
            let modes = self.modes().await.into_iter();
            Ok(modes.filter_map(|(id, mode)| (mode == "leader").then_some(id)).collect::<Vec<_>>())
        };
        Ok(eventually("exactly one leader", leaders, |leaders| leaders.len() == 1).await?[0])
    }

    /// Waits until all members serve clients.
    pub async fn ready(&self) -> Result {
        let modes = || async { Ok(self.modes().await) };
        eventually("all members serving", modes, |modes| modes.len() == self.members.len()).await.map(drop)
    }

    /// Kills a member with `SIGKILL`.
    pub async fn kill(&self, id: ServerId) -> Result {
        Ok(self.engine.docker.kill_container(self.container(id)?.id(), None).await?)
    }

    /// Stops a member with `SIGTERM`. A leader first hands over its leadership.
    pub async fn stop_member(&self, id: ServerId) -> Result {
        Ok(self.container(id)?.stop_with_timeout(Some(WAIT_TIMEOUT.as_secs() as i32)).await?)
    }

    /// Restarts a member with its existing data, stopping it first if it is running. With a `disk_size`, the data is
    /// lost, because the volume is a tmpfs.
    ///
    /// Does not wait until the member serves clients.
    pub async fn restart(&self, id: ServerId) -> Result {
        self.stop_member(id).await?;
        Ok(self.container(id)?.start().await?)
    }

    /// Replaces a member with a new container of `image` on the same data, as one step of a rolling upgrade.
    ///
    /// The new container is neither disconnected nor in the `side` of a partition, even if the old one was. With a
    /// `disk_size`, the data is lost. Does not wait until the member serves clients.
    pub async fn replace(&mut self, id: ServerId, image: &MenagerieDockerImage) -> Result {
        self.stop_member(id).await?;
        let DockerEnsembleMember { port, volume, .. } = self.member(id)?;
        self.run(id, image, *port, volume.clone()).await
    }

    /// Freezes a member until [`DockerEnsemble::resume`] is called. Its connections stay open.
    pub async fn pause(&self, id: ServerId) -> Result {
        Ok(self.container(id)?.pause().await?)
    }

    /// Resumes a paused member.
    pub async fn resume(&self, id: ServerId) -> Result {
        Ok(self.container(id)?.unpause().await?)
    }

    /// Disconnects a member from its peers and from clients until [`DockerEnsemble::heal`] is called.
    ///
    /// [`DockerEnsemble::partition`] and [`DockerEnsemble::change_addresses`] also reconnect it, so call them first.
    pub async fn disconnect(&self, id: ServerId) -> Result {
        self.engine.attach(self.container(id)?.id(), &[]).await
    }

    /// Partitions the network between the members in `side` and the remaining members.
    ///
    /// Clients can still reach all members. The members in `side` get new IP addresses, so they have to reconnect to
    /// each other.
    pub async fn partition(&self, side: &[ServerId]) -> Result {
        for id in side {
            self.attach(*id, &self.spare_network).await?;
        }
        for id in self.members.keys().filter(|id| !side.contains(id)) {
            self.attach(*id, &self.member_network).await?;
        }
        Ok(())
    }

    /// Reverts [`DockerEnsemble::partition`] and [`DockerEnsemble::disconnect`].
    pub async fn heal(&self) -> Result {
        self.partition(&[]).await
    }

    /// Moves the running members to another subnet, so that their host names resolve to new IP addresses.
    ///
    /// This also ends a [partition](DockerEnsemble::partition). The members in its `side` keep their addresses, because
    /// they are already in that subnet.
    pub async fn change_addresses(&mut self) -> Result {
        std::mem::swap(&mut self.member_network, &mut self.spare_network);
        self.heal().await
    }

    /// Fills `bytes` of a member's [disk](DockerEnsembleBuilder::disk_size) with a ballast file.
    ///
    /// Each call replaces the previous file, so passing 0 frees the space.
    pub async fn occupy_disk(&self, id: ServerId, bytes: usize) -> Result {
        let helper = self.request(&self.settings.image, &self.member(id)?.volume);
        let helper = helper.with_copy_to("/data/ballast", vec![1_u8; bytes]).with_cmd(["--version"]);
        let helper = helper.with_ready_conditions(vec![WaitFor::exit(ExitWaitStrategy::new())]);
        Ok(helper.with_host_config_modifier(|host| host.publish_all_ports = None).start().await?.rm().await?)
    }

    async fn run(&mut self, id: ServerId, image: &MenagerieDockerImage, port: u16, volume: String) -> Result {
        let mut request = self.request(image, &volume).with_env_var("ZOO_MY_ID", id.to_string());
        for (name, value) in &self.settings.environment {
            request = request.with_env_var(name, value);
        }
        let request = request.with_host_config_modifier(move |host| {
            let binding = PortBinding { host_ip: Some("127.0.0.1".to_owned()), host_port: Some(port.to_string()) };
            host.port_bindings =
                Some([(format!("{}/tcp", MenagerieDockerImage::CLIENT_PORT), Some(vec![binding]))].into());
            host.publish_all_ports = None;
            // Disable external DNS, so that the name of an absent member cannot resolve to a real host named `zk1`.
            host.dns = Some(vec!["127.0.0.1".to_owned()]);
        });
        let container = request.start().await.map_err(|error| {
            format!("cannot start member {id}: {error}; was the image built (`core/packaging/build image`)?")
        })?;
        self.members.insert(id, DockerEnsembleMember { container, port, volume });
        self.attach(id, &self.member_network).await
    }

    /// Builds a container request from a `GenericImage`. Starting [`MenagerieDockerImage`] itself would wait for the
    /// server to serve clients, which a single member cannot do without a quorum.
    fn request(&self, image: &MenagerieDockerImage, volume: &str) -> ContainerRequest<GenericImage> {
        let request = GenericImage::new(image.name(), &image.tag).with_labels(self.engine.labels.clone());
        request.with_network(&self.client_network).with_mount(Mount::volume_mount(volume, "/data"))
    }

    async fn attach(&self, id: ServerId, network: &str) -> Result {
        let networks = [(self.client_network.as_str(), None), (network, Some(format!("zk{id}")))];
        self.engine.attach(self.container(id)?.id(), &networks).await
    }

    fn member(&self, id: ServerId) -> Result<&DockerEnsembleMember> {
        self.members.get(&id).ok_or_else(|| format!("no member {id}; the members are {:?}", self.ids()).into())
    }
}

impl DockerEnsembleMember {
    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    async fn mode(&self) -> Option<String> {
        let response =
            tokio::time::timeout(SRVR_TIMEOUT, four_letter_word(&self.address(), "srvr")).await.ok()?.ok()?;
        menagerie_core::four_letter::srvr_field(&response, "Mode").map(str::to_owned)
    }
}

/// The default environment of a member. All its files are on one volume, and an unresponsive peer times out after 4
/// seconds.
const MEMBER_ENVIRONMENT: [(&str, &str); 5] = [
    ("ZOO_DATA_LOG_DIR", "/data"),
    ("ZOO_TICK_TIME", "500"),
    ("ZOO_SYNC_LIMIT", "8"),
    ("ZOO_INIT_LIMIT", "20"),
    ("ZOO_LISTEN_ALLIPS_ENABLED", "true"),
];

/// A builder for a [`DockerEnsemble`].
///
/// ```no_run
/// # async fn test() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::testing::container::DockerEnsemble;
/// let ensemble = DockerEnsemble::builder(5).env("ZOO_SNAPCOUNT", "100").start().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct DockerEnsembleBuilder {
    pub(super) members: usize,
    pub(super) image: MenagerieDockerImage,
    pub(super) environment: BTreeMap<String, String>,
    pub(super) disk_size: Option<usize>,
}

impl DockerEnsembleBuilder {
    pub(super) fn new(members: usize) -> Self {
        let servers: Vec<_> = (1..=members).map(|id| format!("server.{id}=zk{id}:2888:3888;2181")).collect();
        let builder =
            Self { members, image: MenagerieDockerImage::default(), environment: BTreeMap::new(), disk_size: None };
        let builder = builder.env("ZOO_SERVERS", servers.join(" ")).env("ZOO_STANDALONE_ENABLED", "false");
        ENVIRONMENT
            .into_iter()
            .chain(MEMBER_ENVIRONMENT)
            .fold(builder, |builder, (name, value)| builder.env(name, value))
    }

    /// Sets the image that the members start with.
    pub fn image(mut self, image: MenagerieDockerImage) -> Self {
        self.image = image;
        self
    }

    /// Sets an environment variable, such as `ZOO_SYNC_LIMIT`, on all members.
    ///
    /// By default a tick is 500 ms, and an unresponsive member times out after 8 ticks.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.environment.insert(name.into(), value.into());
        self
    }

    /// Limits each member's data volume to `bytes`.
    ///
    /// The volume is then a tmpfs, so a member loses its data when it stops.
    pub fn disk_size(mut self, bytes: usize) -> Self {
        self.disk_size = Some(bytes);
        self
    }
}
