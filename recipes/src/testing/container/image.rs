//! The Menagerie server as a `testcontainers` image.

use std::borrow::Cow;

use testcontainers::Image;
use testcontainers::core::{CmdWaitFor, ContainerState, ExecCommand, ImageSelection, WaitFor, error};

use crate::testing::WAIT_TIMEOUT;

/// The environment variable that selects the image, in the form `name:tag`.
pub const IMAGE_VARIABLE: &str = "MENAGERIE_TEST_IMAGE";

/// The Docker image of a standalone Menagerie server.
///
/// `start` returns once the server serves clients. Use `with_env_var` to set `ZOO_*` variables.
///
/// ```no_run
/// # async fn test() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::Client;
/// use menagerie_recipes::testing::container::{MenagerieDockerImage, testcontainers::runners::AsyncRunner};
/// let server = MenagerieDockerImage::default().start().await?;
/// let port = server.get_host_port_ipv4(MenagerieDockerImage::CLIENT_PORT).await?;
/// let client = Client::connect(format!("127.0.0.1:{port}")).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct MenagerieDockerImage {
    name: String,
    pub(super) tag: String,
}

impl MenagerieDockerImage {
    /// The client port inside the container.
    pub const CLIENT_PORT: u16 = 2181;
    /// The port of `/metrics` and `/readyz` inside the container.
    pub const HTTP_PORT: u16 = 8080;

    /// Selects the image `name` or `name:tag`. The default tag is `latest`.
    pub fn new(image: &str) -> Self {
        // A colon followed by a slash belongs to a registry's port, not to a tag.
        let (name, tag) = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((image, "latest"));
        MenagerieDockerImage { name: name.to_owned(), tag: tag.to_owned() }
    }
}

/// Selects the image named by [`IMAGE_VARIABLE`], or `menagerie:latest` if the variable is not set.
impl Default for MenagerieDockerImage {
    fn default() -> Self {
        MenagerieDockerImage::new(std::env::var(IMAGE_VARIABLE).as_deref().unwrap_or("menagerie"))
    }
}

impl Image for MenagerieDockerImage {
    fn name(&self) -> &str {
        &self.name
    }

    fn image_selection(&self) -> ImageSelection {
        ImageSelection::Tag(self.tag.clone())
    }

    fn ready_conditions(&self) -> Vec<WaitFor> {
        Vec::new()
    }

    fn env_vars(&self) -> impl IntoIterator<Item = (impl Into<Cow<'_, str>>, impl Into<Cow<'_, str>>)> {
        ENVIRONMENT
    }

    /// Waits with `menagerie health`, which is faster than waiting for Docker's first health check.
    fn exec_after_start(&self, _: ContainerState) -> error::Result<Vec<ExecCommand>> {
        let health = ExecCommand::new(["menagerie", "health", "--wait", &WAIT_TIMEOUT.as_secs().to_string()]);
        Ok(vec![health.with_cmd_ready_condition(CmdWaitFor::exit_code(0))])
    }
}

/// The server settings that [`TestService`](crate::testing::TestService) requires. The per-address connection limit is
/// off because all test clients share one address.
pub(super) const ENVIRONMENT: [(&str, &str); 4] = [
    ("ZOO_4LW_COMMANDS_WHITELIST", "*"),
    ("ZOO_MAX_CLIENT_CNXNS", "0"),
    ("ZOO_MAX_SESSION_TIMEOUT", "600000"),
    ("ZOO_CFG_extendedTypesEnabled", "true"),
];
