//! The settings of an ensemble in containers.

use std::collections::BTreeMap;

use super::image::{ENVIRONMENT, Menagerie};

/// One volume has all of a member's files. A member that falls silent is given up after 4 s.
const MEMBER_ENVIRONMENT: [(&str, &str); 5] = [
    ("ZOO_DATA_LOG_DIR", "/data"),
    ("ZOO_TICK_TIME", "500"),
    ("ZOO_SYNC_LIMIT", "8"),
    ("ZOO_INIT_LIMIT", "20"),
    ("ZOO_LISTEN_ALLIPS_ENABLED", "true"),
];

/// The settings of an [`Ensemble`](super::Ensemble).
///
/// ```no_run
/// # async fn test() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::testing::container::Ensemble;
/// let ensemble = Ensemble::builder(5).env("ZOO_SNAPCOUNT", "100").start().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct EnsembleBuilder {
    pub(super) members: usize,
    pub(super) image: Menagerie,
    pub(super) environment: BTreeMap<String, String>,
    pub(super) disk_size: Option<usize>,
}

impl EnsembleBuilder {
    pub(super) fn new(members: usize) -> Self {
        let servers: Vec<_> = (1..=members).map(|id| format!("server.{id}=zk{id}:2888:3888;2181")).collect();
        let builder = Self { members, image: Menagerie::default(), environment: BTreeMap::new(), disk_size: None };
        let builder = builder.env("ZOO_SERVERS", servers.join(" ")).env("ZOO_STANDALONE_ENABLED", "false");
        ENVIRONMENT
            .into_iter()
            .chain(MEMBER_ENVIRONMENT)
            .fold(builder, |builder, (name, value)| builder.env(name, value))
    }

    /// The image that the members start with.
    pub fn image(mut self, image: Menagerie) -> Self {
        self.image = image;
        self
    }

    /// Sets a variable, such as `ZOO_SYNC_LIMIT`, for all members. By default a tick is 500 ms, and a silent member is given up after 8.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.environment.insert(name.into(), value.into());
        self
    }

    /// Gives each member a disk of so many bytes. It is in memory: a member that stops loses its data.
    pub fn disk_size(mut self, bytes: usize) -> Self {
        self.disk_size = Some(bytes);
        self
    }
}
