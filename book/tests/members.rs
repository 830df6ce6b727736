//! Runs the chapter "Adding and removing a member" against a live ensemble, using the chapter's configuration files and
//! shell commands.
#![cfg(target_os = "linux")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use menagerie::shell::{Shell, ShellOutputDestination};
use menagerie_book::Result;
use menagerie_core::server::{Server, ServerConfig, ZabRole};

use crate::blocks::{blocks, page};
use crate::shell_snippets::shell_options;

/// How long a member may take to join a quorum. Generous enough for a slow machine.
const JOIN_TIMEOUT: Duration = Duration::from_mins(1);

/// Simulated hosts that use the ports from the page. Each host is a loopback address that no other test uses.
struct LoopbackHosts {
    home: tempfile::TempDir,
    net: String,
}

impl LoopbackHosts {
    fn new() -> Result<Self> {
        let process = std::process::id();
        let net = format!("127.{}.{}", 64 + (process >> 8) % 64, process % 256);
        Ok(LoopbackHosts { home: tempfile::tempdir()?, net })
    }

    /// Replaces the page's host names with loopback addresses, and the wildcard client address with a specific one.
    fn localize(&self, text: &str) -> String {
        let client = format!(";{}.4:2181", self.net);
        text.replace(";0.0.0.0:2181", &client).replace(";2181", &client).replace("=zk", &format!("={}.", self.net))
    }

    /// Writes `zoo.cfg` and `myid` for member `id` and returns the path of `zoo.cfg`. If given, `servers` replaces the
    /// initial three `server.N` lines.
    fn install(&self, id: i64, extra_settings: &str, servers: Option<&str>) -> Result<PathBuf> {
        let directory = self.home.path().join(id.to_string());
        fs::create_dir(&directory)?;
        let deployed = blocks(&page("deploying.md")?, "ini").into_iter().find(|block| block.contains("server.1="));
        let deployed =
            deployed.ok_or("no configuration")?.replace("/var/lib/menagerie", &directory.display().to_string());
        let (settings, first) = deployed.split_at(deployed.find("server.1=").ok_or("no servers")?);
        let text =
            format!("{settings}clientPortAddress={}.{id}\n{extra_settings}{}", self.net, servers.unwrap_or(first));
        fs::write(directory.join("zoo.cfg"), self.localize(&text))?;
        fs::write(directory.join("myid"), id.to_string())?;
        Ok(directory.join("zoo.cfg"))
    }

    async fn shell(&self) -> Result<Shell> {
        let options = shell_options(&format!("{}.1:2181", self.net));
        let shell = Shell::open(options, Arc::new(|_| ()), ShellOutputDestination::Raw)?;
        let mut states = shell.client().states();
        states.wait_for(menagerie_core::client::SessionState::is_connected).await;
        Ok(shell)
    }

    /// Runs the command after each prompt in `block` and checks its output.
    async fn run_session(&self, shell: &mut Shell, block: &str) -> Result {
        for step in self.localize(block).split("admin> ").skip(1) {
            let (command, expected) = step.split_once('\n').ok_or("a command has no trailing newline")?;
            let mut out = Vec::new();
            // A member reconnects to the leader when its role changes. Until it has synced again, a `reconfig` that
            // needs it for the new quorum is refused, so retry.
            let mut retries = 0..JOIN_TIMEOUT.as_secs() * 10;
            while let Err(failure) = shell.run_line(command, &mut out).await {
                if !failure.to_string().contains("No quorum of new config") || retries.next().is_none() {
                    return Err(format!("{command}: {failure}").into());
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            let printed = String::from_utf8(out)?;
            let expected_prefix = expected.trim_end().trim_end_matches("[..]");
            assert!(printed.starts_with(expected_prefix), "{command}: expected\n{expected}\nbut got\n{printed}");
        }
        Ok(())
    }
}

async fn start(file: &Path) -> Result<Server> {
    let server = Server::start(ServerConfig::from_args(&[file.display().to_string()])?).await?;
    Ok(server)
}

async fn wait_for_quorum(server: &Server) -> Result {
    let mut roles = server.roles();
    tokio::time::timeout(JOIN_TIMEOUT, roles.wait_for(|role| *role != ZabRole::Looking)).await??;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_reconfig_steps_work() -> Result {
    let (hosts, text) = (LoopbackHosts::new()?, page("members.md")?);
    let (ini, sessions) = (blocks(&text, "ini"), blocks(&text, "text"));
    let [reconfig_settings, joining_servers, rejoin_line] = ini.as_slice() else {
        return Err("expected three ini blocks".into());
    };
    let [add, remove, replace] = sessions.as_slice() else { return Err("expected three shell sessions".into()) };
    let mut servers = Vec::new();
    for id in 1..=3 {
        servers.push(start(&hosts.install(id, reconfig_settings, None)?).await?);
    }
    let new = start(&hosts.install(4, reconfig_settings, Some(joining_servers))?).await?;
    for server in servers.iter().chain([&new]) {
        wait_for_quorum(server).await?;
    }
    let mut shell = hosts.shell().await?;
    hosts.run_session(&mut shell, add).await?;
    hosts.run_session(&mut shell, remove).await?;
    hosts.run_session(&mut shell, replace).await?;

    // Member 3 has been removed, so its dynamic configuration file no longer lists it.
    let removed = hosts.home.path().join("3");
    let arguments = [removed.join("zoo.cfg").display().to_string()];
    // The reconfig can commit without member 3, which then rewrites its files after the shell has got the reply.
    let is_removed =
        || ServerConfig::from_args(&arguments).is_err_and(|error| error.to_string().contains("no server.3"));
    let rewritten = async {
        while !is_removed() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(JOIN_TIMEOUT, rewritten).await.map_err(|_| "server.3 still lists itself")?;
    servers.remove(2).stop().await;
    let refused = ServerConfig::from_args(&arguments).err().ok_or("server.3 still loads")?.to_string();
    let (_, list) = refused.split_once("there is no server.3 in ").ok_or_else(|| refused.clone())?;
    let (list, _) = list.split_once(": ").ok_or("no advice")?;
    assert!(list.contains("zoo.cfg.dynamic."), "{refused}");
    let line = hosts.localize(&rejoin_line.replace("server.4=zk4", "server.3=zk3"));
    fs::write(list, fs::read_to_string(list)? + &line)?;
    let back = start(&removed.join("zoo.cfg")).await?;
    wait_for_quorum(&back).await?;
    shell.close().await;
    for server in servers.into_iter().chain([new, back]) {
        server.stop().await;
    }
    Ok(())
}
