//! Gives each member its own network namespace. A hub namespace routes between them and hosts the clients. Blackhole
//! rules in the hub partition the members; each rule takes effect immediately and blocks one direction.
//!
//! ```text
//!   member 1 ── 10.77.1.0/24 ──┐
//!   member 2 ── 10.77.2.0/24 ──┼── hub: clients, routing and blackhole rules
//!   member 3 ── 10.77.3.0/24 ──┘
//! ```
//!
//! The host's network is not modified. The namespaces are deleted on drop.

use std::io;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use crate::harness::requirement;

/// The name of this requirement in `MENAGERIE_REQUIRE`.
pub const REQUIREMENT: &str = "netns";

/// Returns true if this machine supports all the network namespace operations that the tests use. Otherwise prints a
/// skip notice and returns false, or fails if `MENAGERIE_REQUIRE` lists `netns`.
pub fn permitted() -> io::Result<bool> {
    let output = Command::new("sh").args(["-c", include_str!("network_probe.sh")]).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(true);
    }
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    requirement::skip_or_fail(REQUIREMENT, &format!("cannot create network namespaces: {stderr}")).map(|()| false)
}

/// The network namespaces of one test run.
#[derive(Debug)]
pub struct TestNetworkNamespaces {
    prefix: String,
    members: u8,
}

impl TestNetworkNamespaces {
    /// Creates the hub and the namespaces of members 1 to `members`. If that is not permitted, prints a skip notice and
    /// returns `None`, or fails if `MENAGERIE_REQUIRE` lists `netns`.
    pub fn create(members: u8) -> io::Result<Option<Self>> {
        if !permitted()? {
            return Ok(None);
        }
        let network = TestNetworkNamespaces { prefix: format!("menagerie-{}", std::process::id()), members };
        let hub = network.hub();
        ip(&["netns", "add", &hub])?;
        ip(&["-n", &hub, "link", "set", "lo", "up"])?;
        ip(&["netns", "exec", &hub, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"])?;
        for member in 1..=members {
            network.add_member(member)?;
        }
        Ok(Some(network))
    }

    fn add_member(&self, member: u8) -> io::Result<()> {
        let (hub, member_namespace) = (self.hub(), namespace(&self.prefix, member));
        let (veth, gateway) = (format!("m{member}"), Ipv4Addr::new(10, 77, member, 1));
        let (at_hub, at_member) = (format!("{gateway}/24"), format!("{}/24", address(member)));
        ip(&["netns", "add", &member_namespace])?;
        ip(&["link", "add", &veth, "netns", &hub, "type", "veth", "peer", "name", "eth0", "netns", &member_namespace])?;
        ip(&["-n", &hub, "addr", "add", &at_hub, "dev", &veth])?;
        ip(&["-n", &hub, "link", "set", &veth, "up"])?;
        ip(&["-n", &member_namespace, "link", "set", "lo", "up"])?;
        ip(&["-n", &member_namespace, "addr", "add", &at_member, "dev", "eth0"])?;
        ip(&["-n", &member_namespace, "link", "set", "eth0", "up"])?;
        ip(&["-n", &member_namespace, "route", "add", "default", "via", &gateway.to_string()])
    }

    /// Runs this program again in the hub's namespace, with `--inside PREFIX` appended to its arguments, and waits for
    /// it.
    pub fn rerun_inside(&self) -> io::Result<()> {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.hub()]).arg(std::env::current_exe()?).args(std::env::args_os().skip(1));
        let status = command.args(["--inside", &self.prefix]).status()?;
        if status.success() { Ok(()) } else { Err(io::Error::other(format!("the run failed with {status}"))) }
    }

    /// Returns the name of the hub namespace, in which the clients run.
    pub fn hub(&self) -> String {
        format!("{}-hub", self.prefix)
    }
}

impl Drop for TestNetworkNamespaces {
    fn drop(&mut self) {
        for member in 1..=self.members {
            // This fails if setup stopped before creating the namespace.
            let _ = ip(&["netns", "del", &namespace(&self.prefix, member)]);
        }
        let _ = ip(&["netns", "del", &self.hub()]);
    }
}

/// Returns the name of a member's namespace.
pub fn namespace(prefix: &str, member: u8) -> String {
    format!("{prefix}-{member}")
}

/// Returns the IP address of a member.
pub fn address(member: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, member, 2)
}

/// Drops all packets from member `from` to member `to` until [`heal`] is called. Must run in the hub namespace.
pub fn cut(from: u8, to: u8) -> io::Result<()> {
    let (from, to) = (address(from).to_string(), address(to).to_string());
    ip(&["rule", "add", "pref", "77", "from", &from, "to", &to, "blackhole"])
}

/// Partitions `member` from the rest of members 1 to `members`, in both directions. Must run in the hub namespace.
pub fn isolate(member: u8, members: u8) -> io::Result<()> {
    (1..=members)
        .filter(|other| *other != member)
        .try_for_each(|other| cut(member, other).and_then(|()| cut(other, member)))
}

/// Removes all partitions. Must run in the hub namespace.
pub fn heal() -> io::Result<()> {
    // Each call deletes one rule, and fails when none is left.
    while ip(&["rule", "del", "pref", "77"]).is_ok() {}
    Ok(())
}

/// Runs `ip` with `arguments`. On failure, the error contains its standard error.
pub fn ip(arguments: &[&str]) -> io::Result<()> {
    let output = Command::new("ip").args(arguments).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(io::Error::other(format!("ip {}: {stderr}", arguments.join(" "))))
}
