//! The server's image, as `testcontainers` knows images.

use std::borrow::Cow;

use testcontainers::Image;
use testcontainers::core::{CmdWaitFor, ContainerState, ExecCommand, WaitFor, error};

use crate::testing::PATIENCE;

/// The environment variable that names the image to use, as `name:tag`.
pub const IMAGE_VARIABLE: &str = "MENAGERIE_TEST_IMAGE";

/// A standalone server. `start` returns when it serves clients; `with_env_var` sets its `ZOO_*` variables.
///
/// ```no_run
/// # async fn test() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::Client;
/// use menagerie_recipes::testing::container::{Menagerie, testcontainers::runners::AsyncRunner};
/// let server = Menagerie::default().start().await?;
/// let port = server.get_host_port_ipv4(Menagerie::CLIENT_PORT).await?;
/// let client = Client::connect(format!("127.0.0.1:{port}")).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Menagerie {
    name: String,
    tag: String,
}

impl Menagerie {
    /// Where clients connect, inside the container.
    pub const CLIENT_PORT: u16 = 2181;
    /// Where `/metrics` and `/readyz` are, inside the container.
    pub const HTTP_PORT: u16 = 8080;

    /// The image `name` or `name:tag`.
    pub fn new(image: &str) -> Self {
        // A registry's port has a colon too.
        let (name, tag) = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((image, "latest"));
        Menagerie { name: name.to_owned(), tag: tag.to_owned() }
    }
}

/// The image that [`IMAGE_VARIABLE`] names, or `menagerie:latest`.
impl Default for Menagerie {
    fn default() -> Self {
        Menagerie::new(std::env::var(IMAGE_VARIABLE).as_deref().unwrap_or("menagerie"))
    }
}

impl Image for Menagerie {
    fn name(&self) -> &str {
        &self.name
    }

    fn tag(&self) -> &str {
        &self.tag
    }

    fn ready_conditions(&self) -> Vec<WaitFor> {
        Vec::new()
    }

    fn env_vars(&self) -> impl IntoIterator<Item = (impl Into<Cow<'_, str>>, impl Into<Cow<'_, str>>)> {
        ENVIRONMENT
    }

    /// Sooner than Docker's first health check.
    fn exec_after_start(&self, _: ContainerState) -> error::Result<Vec<ExecCommand>> {
        let health = ExecCommand::new(["menagerie", "health", "--wait", &PATIENCE.as_secs().to_string()]);
        Ok(vec![health.with_cmd_ready_condition(CmdWaitFor::exit_code(0))])
    }
}

/// What [`Service`](crate::testing::Service) needs of a server. All clients come from one address.
pub(super) const ENVIRONMENT: [(&str, &str); 4] = [
    ("ZOO_4LW_COMMANDS_WHITELIST", "*"),
    ("ZOO_MAX_CLIENT_CNXNS", "0"),
    ("ZOO_MAX_SESSION_TIMEOUT", "600000"),
    ("ZOO_CFG_extendedTypesEnabled", "true"),
];
