//! Members in containers, and what a test does to them.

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

use super::builder::EnsembleBuilder;
use super::engine::Engine;
use super::image::Menagerie;
use crate::testing::traces::four_letter_word;
use crate::testing::{PATIENCE, Result, Service, eventually};

/// A paused member accepts a connection and never answers.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Members `1..=n` in containers. They find each other as `zk1`, `zk2`… on a network of their own. Clients reach each at a port of 127.0.0.1 that
/// stays the same whatever happens, so the Docker engine must be on this machine.
///
/// Dropping it, inside a tokio runtime, removes its containers, networks and volumes. A method fails when Docker does, when there is no such
/// member, or when what it waits for takes longer than [`PATIENCE`]; one that is cancelled may have done a part of its work.
///
/// ```no_run
/// # async fn test() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::testing::container::Ensemble;
/// let ensemble = Ensemble::start(3).await?;
/// ensemble.partition(&[ensemble.leader().await?]).await?;
/// // The other two elect a new leader.
/// ensemble.heal().await?;
/// ensemble.ready().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Ensemble {
    members: BTreeMap<ServerId, Member>,
    settings: EnsembleBuilder,
    /// Carries the published ports. Members have no names here.
    client_network: String,
    member_network: String,
    /// For the other side of a partition.
    spare_network: String,
    /// Dropped last: networks and volumes can go only after their containers.
    engine: Engine,
}

#[derive(Debug)]
struct Member {
    container: ContainerAsync<GenericImage>,
    port: u16,
    volume: String,
}

impl EnsembleBuilder {
    /// Starts the members, and waits until all serve.
    ///
    /// # Errors
    /// No Docker engine, no such image, or members that do not come up.
    pub async fn start(self) -> Result<Ensemble> {
        let mut engine = Engine::connect(format!("{}:{}", self.image.name(), self.image.tag())).await?;
        let mut ensemble = Ensemble {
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

impl Ensemble {
    /// Starts so many members, and waits until all serve.
    pub async fn start(members: usize) -> Result<Self> {
        Self::builder(members).start().await
    }

    /// For other settings than the defaults.
    pub fn builder(members: usize) -> EnsembleBuilder {
        EnsembleBuilder::new(members)
    }

    /// The members' numbers.
    pub fn ids(&self) -> Vec<ServerId> {
        self.members.keys().copied().collect()
    }

    /// All members, as clients take them.
    pub fn connect_string(&self) -> String {
        self.members.values().map(Member::address).collect::<Vec<_>>().join(",")
    }

    /// One member, as clients take it.
    pub fn address(&self, id: ServerId) -> Result<String> {
        Ok(self.member(id)?.address())
    }

    /// For sessions, proxies and the checks that nothing is left.
    pub fn service(&self) -> Service {
        Service::external(self.connect_string())
    }

    /// A member's container, for its log and to run commands in.
    pub fn container(&self, id: ServerId) -> Result<&ContainerAsync<GenericImage>> {
        Ok(&self.member(id)?.container)
    }

    /// What the members that serve say that they are: `leader` or `follower`.
    pub async fn modes(&self) -> BTreeMap<ServerId, String> {
        let asked = self.members.iter().map(|(id, member)| async move { Some((*id, member.mode().await?)) });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Waits until exactly one member says that it leads. One that was cut off goes on saying so for `syncLimit` ticks.
    pub async fn leader(&self) -> Result<ServerId> {
        let leaders = || async {
            let modes = self.modes().await.into_iter();
            Ok(modes.filter_map(|(id, mode)| (mode == "leader").then_some(id)).collect::<Vec<_>>())
        };
        Ok(eventually("one member leads", leaders, |leaders| leaders.len() == 1).await?[0])
    }

    /// Waits until all members serve.
    pub async fn ready(&self) -> Result {
        let modes = || async { Ok(self.modes().await) };
        eventually("all members serve", modes, |modes| modes.len() == self.members.len()).await.map(drop)
    }

    /// Ends a member by SIGKILL.
    pub async fn kill(&self, id: ServerId) -> Result {
        Ok(self.engine.docker.kill_container(self.container(id)?.id(), None).await?)
    }

    /// Ends a member by SIGTERM: a leader hands over first.
    pub async fn stop_member(&self, id: ServerId) -> Result {
        Ok(self.container(id)?.stop_with_timeout(Some(PATIENCE.as_secs() as i32)).await?)
    }

    /// Starts a member again on its data, after stopping it if it runs. Does not wait until it serves.
    pub async fn restart(&self, id: ServerId) -> Result {
        self.stop_member(id).await?;
        Ok(self.container(id)?.start().await?)
    }

    /// Stops a member, and starts a new container of `image` on its data: one step of an upgrade. Does not wait until it serves.
    pub async fn replace(&mut self, id: ServerId, image: &Menagerie) -> Result {
        self.stop_member(id).await?;
        let Member { port, volume, .. } = self.member(id)?;
        self.run(id, image, *port, volume.clone()).await
    }

    /// Freezes a member until [`Ensemble::resume`]. Its connections stay open.
    pub async fn pause(&self, id: ServerId) -> Result {
        Ok(self.container(id)?.pause().await?)
    }

    /// Lets a paused member go on.
    pub async fn resume(&self, id: ServerId) -> Result {
        Ok(self.container(id)?.unpause().await?)
    }

    /// Cuts a member off from the others and from clients, until [`Ensemble::heal`].
    pub async fn disconnect(&self, id: ServerId) -> Result {
        self.engine.attach(self.container(id)?.id(), &[]).await
    }

    /// Cuts the network in two: the members of `side` reach only each other, and so do the rest. Clients reach all. `side` gets new addresses,
    /// so its members have to connect to each other again.
    pub async fn partition(&self, side: &[ServerId]) -> Result {
        for id in side {
            self.attach(*id, &self.spare_network).await?;
        }
        for id in self.members.keys().filter(|id| !side.contains(id)) {
            self.attach(*id, &self.member_network).await?;
        }
        Ok(())
    }

    /// Undoes [`Ensemble::partition`] and [`Ensemble::disconnect`].
    pub async fn heal(&self) -> Result {
        self.partition(&[]).await
    }

    /// Moves the running members to another subnet: the names stay, and lead to new addresses.
    pub async fn change_addresses(&mut self) -> Result {
        std::mem::swap(&mut self.member_network, &mut self.spare_network);
        self.heal().await
    }

    /// Puts a file of so many bytes on a member's [disk](EnsembleBuilder::disk_size), in place of the last such file. 0 gives the room back.
    pub async fn occupy_disk(&self, id: ServerId, bytes: usize) -> Result {
        let helper = self.request(&self.settings.image, &self.member(id)?.volume);
        let helper = helper.with_copy_to("/data/ballast", vec![1_u8; bytes]).with_cmd(["--version"]);
        let helper = helper.with_ready_conditions(vec![WaitFor::exit(ExitWaitStrategy::new())]);
        Ok(helper.with_host_config_modifier(|host| host.publish_all_ports = None).start().await?.rm().await?)
    }

    async fn run(&mut self, id: ServerId, image: &Menagerie, port: u16, volume: String) -> Result {
        let mut request = self.request(image, &volume).with_env_var("ZOO_MY_ID", id.to_string());
        for (name, value) in &self.settings.environment {
            request = request.with_env_var(name, value);
        }
        let request = request.with_host_config_modifier(move |host| {
            let binding = PortBinding { host_ip: Some("127.0.0.1".to_owned()), host_port: Some(port.to_string()) };
            host.port_bindings = Some([(format!("{}/tcp", Menagerie::CLIENT_PORT), Some(vec![binding]))].into());
            host.publish_all_ports = None;
            // The name of a member that is away must not be looked up outside, where a real `zk1` may be.
            host.dns = Some(vec!["127.0.0.1".to_owned()]);
        });
        let container = request.start().await.map_err(|error| {
            format!("member {id} does not start: {error}; was the image built (`core/packaging/build image`)?")
        })?;
        self.members.insert(id, Member { container, port, volume });
        self.attach(id, &self.member_network).await
    }

    /// Not [`Menagerie`] itself, which waits until it serves: no member does alone.
    fn request(&self, image: &Menagerie, volume: &str) -> ContainerRequest<GenericImage> {
        let request = GenericImage::new(image.name(), image.tag()).with_labels(self.engine.labels.clone());
        request.with_network(&self.client_network).with_mount(Mount::volume_mount(volume, "/data"))
    }

    async fn attach(&self, id: ServerId, network: &str) -> Result {
        let networks = [(self.client_network.as_str(), None), (network, Some(format!("zk{id}")))];
        self.engine.attach(self.container(id)?.id(), &networks).await
    }

    fn member(&self, id: ServerId) -> Result<&Member> {
        self.members.get(&id).ok_or_else(|| format!("there is no member {id}, only {:?}", self.ids()).into())
    }
}

impl Member {
    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    async fn mode(&self) -> Option<String> {
        let answer =
            tokio::time::timeout(ANSWER_TIMEOUT, four_letter_word(&self.address(), "srvr")).await.ok()?.ok()?;
        answer.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
    }
}
