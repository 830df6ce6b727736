//! The `config` and `reconfig` commands, which read and change the ensemble's membership.

use std::net::SocketAddr;

use menagerie_core::inspect::activity::MemberClientAddresses;
use menagerie_core::wire::ensemble::{ConfiguredMember, EnsembleConfig};
use menagerie_core::wire::{Stat, properties};
use serde_json::json;

use super::super::command::ReconfigArgs;
use super::super::json::StatJson;
use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult};
use crate::shell::error::ShellError;
use crate::shell::output::{ShellOutputWriter, write_json};

/// Path of the configuration znode. It is read without the session's chroot.
const CONFIG_PATH: &str = "/zookeeper/config";
/// Maximum size of the file given to `reconfig -file`, in bytes.
const MAX_FILE_BYTES: u64 = 1024 * 1024;

impl ShellCommandRunner<'_> {
    pub(super) async fn config(
        &self,
        client: bool,
        watch: bool,
        stat: bool,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult {
        let (data, node) = self.data(&self.client.whole_tree(), CONFIG_PATH, watch).await?;
        let text = String::from_utf8_lossy(&data);
        if self.format.json {
            return config_json(&text, self.client.status().server, stat, &node, out);
        }
        if client {
            writeln!(out, "{}", client_config_line(&text)?)?;
        } else {
            writeln!(out, "{text}")?;
        }
        self.print_stat(stat, &node, out)
    }

    pub(super) async fn reconfig(&self, args: &ReconfigArgs, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let members = match &args.file {
            Some(file) => Some(read_members_file(file)?),
            None => args.members.clone(),
        };
        let (joining, leaving) = (args.joining.as_deref(), args.leaving.as_deref());
        let (data, node) = self.client.reconfig(joining, leaving, members.as_deref(), args.version).await?;
        let text = String::from_utf8_lossy(&data);
        if self.format.json {
            return config_json(&text, self.client.status().server, args.stat, &node, out);
        }
        writeln!(out, "Committed new configuration:\n{text}")?;
        self.print_stat(args.stat, &node, out)
    }
}

/// Prints the configuration as JSON. `server` is the address of the member that sent it, if still connected.
fn config_json(
    text: &str,
    server: Option<SocketAddr>,
    stat: bool,
    node: &Stat,
    out: ShellOutputWriter<'_>,
) -> ShellExecutionResult {
    let ensemble = parse(text)?;
    let members = ensemble.members.iter().map(|(id, member)| (id.to_string(), member.to_string().into()));
    let members: serde_json::Map<_, _> = members.collect();
    let version = format!("{:x}", ensemble.version);
    let addresses = MemberClientAddresses::list(&ensemble, None, None, None);
    let hosts: Vec<_> =
        addresses.into_iter().filter_map(|member| replace_wildcard_host(member.client?, server)).collect();
    let mut config = json!({ "version": version, "servers": members, "clientHosts": hosts });
    if stat {
        config["stat"] = json!(StatJson::from(node));
    }
    Ok(write_json(out, &config)?)
}

/// Replaces a wildcard host in `listed` with the IP address of `server`, because a member can list only its own host
/// that way. Returns `None` for a wildcard host if `server` is unknown.
fn replace_wildcard_host(listed: String, server: Option<SocketAddr>) -> Option<String> {
    match listed.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_unspecified() => Some(SocketAddr::new(server?.ip(), address.port()).to_string()),
        _ => Some(listed),
    }
}

fn parse(text: &str) -> ShellExecutionResult<EnsembleConfig> {
    text.parse().map_err(|error| {
        ShellExecutionError::Refused(format!("cannot parse the ensemble's configuration: expected {error}"))
    })
}

/// Formats the configuration version and the client connect string as `config -c` does in `zkCli.sh`. Both are empty
/// for a standalone server.
fn client_config_line(text: &str) -> ShellExecutionResult<String> {
    let ensemble = parse(text)?;
    let version = if text.is_empty() { String::new() } else { format!("{:x}", ensemble.version) };
    let clients = ensemble.members.values().filter_map(|member| member.client.as_ref());
    Ok(format!("{version} {}", clients.map(ToString::to_string).collect::<Vec<_>>().join(",")))
}

/// Reads the membership lines of a configuration file, joined as a `reconfig` request expects them.
///
/// Other settings are skipped. A line that looks like a misspelled member is an error, because skipping it would remove
/// that member from the ensemble.
#[expect(clippy::disallowed_methods, reason = "reads a user's file, not server storage")]
fn read_members_file(file: &str) -> Result<String, ShellError> {
    use std::io::Read;
    let failed = |reason: &dyn std::fmt::Display| ShellError::usage(format_args!("Error processing {file}: {reason}"));
    let mut bytes = Vec::new();
    let opened = std::fs::File::open(file).map_err(|error| failed(&error))?;
    let length = opened.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(|error| failed(&error))?;
    if length as u64 > MAX_FILE_BYTES {
        return Err(failed(&"it is larger than 1 MiB"));
    }
    let mut lines = Vec::new();
    for entry in properties::parse(&bytes).map_err(|error| failed(&error))? {
        let resembles_member =
            entry.key.ends_with(|last: char| last.is_ascii_digit()) && entry.value.parse::<ConfiguredMember>().is_ok();
        if is_membership(&entry.key) {
            lines.push(format!("{}={}", entry.key, entry.value));
        } else if is_membership(&entry.key.to_ascii_lowercase()) || resembles_member {
            return Err(failed(&format_args!(
                "line {} has the unknown key {:?}; write server.N, group.N or weight.N, or remove the line",
                entry.line, entry.key
            )));
        }
    }
    if !lines.iter().any(|line| line.starts_with("server.")) {
        return Err(failed(&"it has no server.N line"));
    }
    Ok(lines.join("\n"))
}

fn is_membership(key: &str) -> bool {
    ["server.", "group.", "weight."].iter().any(|prefix| key.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]
    use super::*;

    const TEXT: &str = "server.1=127.0.0.1:2001:3001:participant;127.0.0.1:2181\n\
        server.2=h2:2001:3001:observer;2182\nserver.3=h3:1:2\nversion=100000000";

    #[test]
    fn client_config_line_has_version_and_client_addresses() {
        let hosts = |text: &str| client_config_line(text).unwrap_or_else(|_| "unreadable".to_owned());
        assert_eq!(hosts(TEXT), "100000000 127.0.0.1:2181,0.0.0.0:2182");
        assert_eq!(hosts(""), " ");
        assert_eq!(hosts("server.x=1"), "unreadable");
    }

    /// Regression test: `clientHosts` listed `0.0.0.0` for a member whose line had only a client port.
    #[test]
    fn json_client_hosts_name_the_members() {
        let mut out = Vec::new();
        assert!(config_json(TEXT, None, false, &Stat::default(), &mut out).is_ok());
        let text = String::from_utf8_lossy(&out);
        assert!(text.contains(r#""clientHosts":["127.0.0.1:2181","h2:2182"]"#), "{text}");
    }

    /// Regression test: `clientHosts` listed `0.0.0.0` for a member that lists its own host as a wildcard address.
    #[test]
    fn json_client_hosts_have_no_wildcard_address() {
        let list = "server.1=0.0.0.0:1:2;2181\nserver.2=h2:1:2;2182\nversion=0";
        for (server, expected) in [
            (Some("10.0.0.1:2181"), r#""clientHosts":["10.0.0.1:2181","h2:2182"]"#),
            (Some("[::1]:2281"), r#""clientHosts":["[::1]:2181","h2:2182"]"#),
            (None, r#""clientHosts":["h2:2182"]"#),
        ] {
            let (server, mut out) = (server.and_then(|address| address.parse().ok()), Vec::new());
            assert!(config_json(list, server, false, &Stat::default(), &mut out).is_ok());
            let text = String::from_utf8_lossy(&out);
            assert!(text.contains(expected) && text.contains(r#""1":"0.0.0.0:1:2"#), "{text}");
        }
    }

    /// Calls `read_members_file` on a file that contains `text`.
    fn read_members(text: &str) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        read_members_file(file.path().to_str().unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn members_are_taken_from_a_file() {
        let members = read_members("tickTime=2000\n server.1=a:1:2;3\ngroup.1=1:2\n");
        assert_eq!(members.unwrap(), "server.1=a:1:2;3\ngroup.1=1:2");
        assert!(read_members("tickTime=2000\n").unwrap_err().contains("no server.N line"));
        assert!(read_members_file("/nowhere/x").unwrap_err().to_string().contains("Error processing /nowhere/x"));
    }

    /// Regression test: these lines were skipped, so their members were removed from the ensemble.
    #[test]
    fn no_member_of_a_file_is_skipped() {
        for text in ["\u{feff}server.1=a:1:2\nserver.2=b:1:2", "server.1=a:1:2\rserver.2 = b\\:1\\:2\r"] {
            assert_eq!(read_members(text).unwrap(), "server.1=a:1:2\nserver.2=b:1:2", "{text:?}");
        }
        for line in ["Server.2=b:1:2", "server2=b:1:2;3", "sever.2=b:1:2", "\u{feff}server.2=b:1:2", "Weight.1=0"] {
            let error = read_members(&format!("server.1=a:1:2\n{line}\n")).unwrap_err();
            assert!(error.contains("line 2 "), "{line}: {error}");
        }
    }

    /// Regression test: the file was cut off at the limit, so members listed after it were removed from the ensemble.
    #[test]
    fn oversized_members_file_is_rejected() {
        let text = format!("server.1=a:1:2\n{}\nserver.2=b:1:2\n", "#".repeat(MAX_FILE_BYTES as usize));
        assert!(read_members(&text).unwrap_err().contains("larger than 1 MiB"));
    }
}
