//! Writes the dynamic configuration files next to `zoo.cfg` on reconfiguration. After a restart, either Menagerie or
//! ZooKeeper can read the current membership from them.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use super::directories::disk;
use super::zoo_cfg::dynamic_file_version;
use crate::wire::ensemble::{ConfiguredMember, EnsembleConfig, MemberVotingRole};
use crate::wire::properties;

/// `zoo.cfg` keys that are removed when the dynamic configuration is written.
const SUPERSEDED_KEYS: [&str; 2] = ["dynamicConfigFile", "peerType"];
/// `zoo.cfg` keys that are removed only if the dynamic configuration includes this server's client address.
const CLIENT_ADDRESS_KEYS: [&str; 2] = ["clientPort", "clientPortAddress"];
/// `zoo.cfg` keys that are removed only if the dynamic configuration includes this server's secure client address.
const SECURE_ADDRESS_KEYS: [&str; 2] = ["secureClientPort", "secureClientPortAddress"];

/// Persists membership changes for one member: writes the `<zoo.cfg>.dynamic.*` files, and rewrites `zoo.cfg` to refer
/// to the active one.
#[derive(Debug)]
pub(crate) struct DynamicConfigFiles {
    config_file: PathBuf,
    server_id: i64,
}

impl DynamicConfigFiles {
    pub(crate) fn new(config_file: PathBuf, server_id: i64) -> Self {
        DynamicConfigFiles { config_file, server_id }
    }

    /// Returns the directory that holds `zoo.cfg` and the dynamic files.
    pub(crate) fn directory(&self) -> &Path {
        self.config_file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
    }

    /// Writes a proposed membership, including its version, to `<zoo.cfg>.dynamic.next`.
    pub(crate) fn propose(&self, members: &EnsembleConfig) -> io::Result<()> {
        self.write(&self.path_with_suffix(".dynamic.next"), to_properties(members).as_bytes())
    }

    /// Writes the active membership to `<zoo.cfg>.dynamic.<version>` and points `zoo.cfg` at it. As in ZooKeeper,
    /// earlier dynamic files are kept, and a `zoo.cfg` that lists the members itself is saved as `<zoo.cfg>.bak`.
    ///
    /// Unlike ZooKeeper, this writes nothing if the server is joining as an observer and `members` does not include it
    /// yet, because a server cannot restart with a list that omits it. If a joining server lists itself as a voter, its
    /// list is replaced. Otherwise several joining servers could restart and form a separate quorum.
    pub(crate) fn activate(&self, members: &EnsembleConfig) -> io::Result<()> {
        let dynamic = self.path_with_suffix(&format!(".dynamic.{:x}", members.version));
        let old = read(&self.config_file)?;
        let own = members.members.get(&self.server_id);
        let dynamic = std::path::absolute(&dynamic)?;
        let (mut new, previous_file) = rewrite(&old, &dynamic, own)?;
        if let Some(previous) = self.previous_member(&old, previous_file.as_deref()) {
            let is_initial_list = previous_file.as_deref().map_or(0, dynamic_file_version) == 0;
            if own.is_none() && is_initial_list && previous.role == MemberVotingRole::Observer {
                return Ok(());
            }
            keep_client_addresses(&mut new, previous, own)?;
        }
        let text = to_properties(members);
        let lines = text.lines().filter(|line| !line.starts_with("version="));
        self.write(&dynamic, (lines.collect::<Vec<_>>().join("\n") + "\n").as_bytes())?;
        if previous_file.is_none() {
            self.write(&self.path_with_suffix(".bak"), &old)?;
        }
        self.write(&self.config_file, &new)?;
        // Ignore errors: the file may not exist, and a leftover file is harmless.
        let _ = disk().remove(&self.path_with_suffix(".dynamic.next"));
        Ok(())
    }

    /// Returns this server's entry in the previous server list, read from the old dynamic file or from `zoo.cfg`.
    fn previous_member(&self, zoo_cfg: &[u8], previous_file: Option<&Path>) -> Option<ConfiguredMember> {
        let list = previous_file.map_or_else(|| Ok(zoo_cfg.to_vec()), read).unwrap_or_default();
        let lines = properties::parse(&list).unwrap_or_default();
        let own = lines.iter().rfind(|line| line.key == format!("server.{}", self.server_id));
        own?.value.parse().ok()
    }

    /// Replaces a file atomically and durably.
    ///
    /// Every file gets the permissions of `zoo.cfg`, which may contain passwords.
    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut temporary = OsString::from(path);
        temporary.push(".tmp");
        let (temporary, disk) = (PathBuf::from(temporary), disk());
        let mut file = disk.create_like(&temporary, &self.config_file)?;
        file.write_all(bytes)?;
        file.sync_data()?;
        drop(file);
        disk.rename(&temporary, path)?;
        disk.sync_dir(self.directory())
    }

    fn path_with_suffix(&self, suffix: &str) -> PathBuf {
        let mut name = OsString::from(&self.config_file);
        name.push(suffix);
        PathBuf::from(name)
    }
}

/// Returns the rewritten `zoo.cfg` and the dynamic file it referred to before. Preserves comments and key order.
/// `own` is this server's entry in the new server list.
fn rewrite(old: &[u8], dynamic: &Path, own: Option<&ConfiguredMember>) -> io::Result<(Vec<u8>, Option<PathBuf>)> {
    let properties = properties::parse(old).map_err(io::Error::other)?;
    let is_removed = |key: &str| {
        ["server.", "group", "weight"].iter().any(|prefix| key.starts_with(prefix))
            || SUPERSEDED_KEYS.contains(&key)
            || (own.is_some_and(|own| own.client.is_some()) && CLIENT_ADDRESS_KEYS.contains(&key))
            || (own.is_some_and(|own| own.secure_client.is_some()) && SECURE_ADDRESS_KEYS.contains(&key))
    };
    let removed_lines: BTreeSet<usize> = properties.iter().filter(|p| is_removed(&p.key)).map(|p| p.line).collect();
    let previous_file = properties.iter().rfind(|p| p.key == "dynamicConfigFile").map(|p| PathBuf::from(&p.value));
    let (mut new, mut is_continuation) = (Vec::with_capacity(old.len()), false);
    // Number the lines in the same way as `properties::parse`, which ends a line at `\n`, `\r` or `\r\n`.
    let lines = old.chunk_by(|&byte, &next| !matches!(byte, b'\n' | b'\r') || (byte, next) == (b'\r', b'\n'));
    for (index, line) in lines.enumerate() {
        if is_continuation || removed_lines.contains(&(index + 1)) {
            is_continuation = ends_in_continuation(line);
        } else {
            new.extend_from_slice(line);
        }
    }
    if new.last().is_some_and(|byte| *byte != b'\n') {
        new.push(b'\n');
    }
    if ends_in_continuation(&new) {
        // Without an empty line, the appended key would become part of the last value.
        new.push(b'\n');
    }
    let not_utf8 = || io::Error::new(io::ErrorKind::InvalidInput, "the path of zoo.cfg is not UTF-8");
    let name = properties::escape_value(dynamic.to_str().ok_or_else(not_utf8)?);
    new.extend_from_slice(format!("dynamicConfigFile={name}\n").as_bytes());
    Ok((new, previous_file))
}

/// Appends to `zoo_cfg` the client addresses that only this server's `previous` entry had. Otherwise the server
/// would not listen on them after a restart.
fn keep_client_addresses(
    zoo_cfg: &mut Vec<u8>,
    previous: ConfiguredMember,
    next: Option<&ConfiguredMember>,
) -> io::Result<()> {
    let properties = properties::parse(zoo_cfg).map_err(io::Error::other)?;
    let value = |key: &str| properties.iter().rfind(|property| property.key == key).map(|property| &property.value);
    let listed_secure_port = previous.secure_client.as_ref().map(|at| at.port);
    let secure_port = listed_secure_port.or_else(|| value("secureClientPort")?.parse().ok());
    // As at startup, 0 and the secure port do not name a plaintext port.
    let plain = previous.client.filter(|at| at.port != 0 && Some(at.port) != secure_port);
    // An explicit `clientPort=0` keeps the plaintext port closed, unless the server would have no client port left.
    let has_secure_port =
        secure_port.is_some_and(|port| port != 0) || next.is_some_and(|next| next.secure_client.is_some());
    let plain = plain.filter(|_| !has_secure_port || value("clientPort").is_none());
    for (key, address, is_listed) in [
        ("clientPort", plain, next.is_some_and(|next| next.client.is_some())),
        ("secureClientPort", previous.secure_client, next.is_some_and(|next| next.secure_client.is_some())),
    ] {
        if let Some(at) = address.filter(|_| !is_listed && value(key).is_none_or(|port| port == "0")) {
            zoo_cfg.extend_from_slice(
                format!("{key}={}\n{key}Address={}\n", at.port, properties::escape_value(&at.host)).as_bytes(),
            );
        }
    }
    Ok(())
}

/// Returns whether the last line of `text` ends with an odd number of backslashes, which continues it on the next line.
/// As in `properties::parse`, only the line terminator may follow the backslashes.
fn ends_in_continuation(text: &[u8]) -> bool {
    let text = text.trim_suffix(b"\n");
    let text = text.trim_suffix(b"\r");
    text.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    io::Read::read_to_end(&mut disk().read_from(path, 0)?, &mut bytes)?;
    Ok(bytes)
}

/// Formats `members` for a properties file, which is read as ISO-8859-1.
fn to_properties(members: &EnsembleConfig) -> String {
    members.to_string().split('\n').map(properties::escape_value).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::config::{ConfigError, ServerConfig, zoo_cfg};

    const CFG: &str = "# ours\ntickTime=2000\ninitLimit=10\nsyncLimit=5\nreconfigEnabled=true\nclientPort=2181\n\
                       server.1=a:1:2\nserver.2=b:1:2\\\n  :participant\nserver.3=c:1:2\n";

    /// A member's data directory, which also holds its `zoo.cfg`.
    struct MemberConfigFixture {
        files: DynamicConfigFiles,
        directory: tempfile::TempDir,
    }

    impl MemberConfigFixture {
        /// Writes `myid`, and a `zoo.cfg` that starts with `settings`.
        fn new(id: i64, settings: &str) -> Self {
            let directory = tempfile::tempdir().unwrap();
            let config = directory.path().join("zoo.cfg");
            std::fs::write(directory.path().join("myid"), id.to_string()).unwrap();
            std::fs::write(&config, format!("{settings}dataDir={}\n", directory.path().display())).unwrap();
            MemberConfigFixture { files: DynamicConfigFiles::new(config, id), directory }
        }

        fn load(&self) -> Result<ServerConfig, ConfigError> {
            zoo_cfg::load(&self.files.config_file, "")
        }

        /// Activates the member list `list`, and loads the configuration as a restart would.
        fn restart_after(&self, version: i64, list: &str) -> Result<ServerConfig, ConfigError> {
            self.files.activate(&members(version, list)).unwrap();
            self.load()
        }
    }

    fn members(version: i64, list: &str) -> EnsembleConfig {
        EnsembleConfig { version, ..list.parse().unwrap() }
    }

    #[test]
    fn written_configuration_is_loaded_on_restart() {
        let member = MemberConfigFixture::new(1, CFG);
        let (directory, config) = (&member.directory, &member.files.config_file);
        for (version, text) in [
            (0x1_0000_0000, "server.1=a:1:2;127.0.0.1:2185"),
            (0x1_0000_0005, "server.1=a:1:2"),
            (0x1_0000_0007, "server.1=a:1:9;2186"),
        ] {
            let list = format!("{text}\nserver.4=d:1:2\nserver.5=e:1:2");
            member.files.propose(&members(version, &list)).unwrap();
            let read = member.restart_after(version, &list).unwrap();
            assert_eq!(read.ensemble, Some(members(version, &list)));
            // The second configuration has no client address, so the previous one is kept.
            assert_eq!(read.client_address.unwrap().port(), if version == 0x1_0000_0007 { 2186 } else { 2185 });
            assert!(std::fs::read_to_string(config).unwrap().starts_with("# ours\n"), "comments stay");
        }
        let mut names: Vec<_> =
            std::fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        let [first, second, third] =
            ["zoo.cfg.dynamic.100000000", "zoo.cfg.dynamic.100000005", "zoo.cfg.dynamic.100000007"];
        assert_eq!(names, ["myid", "zoo.cfg", "zoo.cfg.bak", first, second, third]);
        assert!(std::fs::read_to_string(directory.path().join("zoo.cfg.bak")).unwrap().starts_with(CFG));
    }

    /// Regression test: a ZooKeeper leader committed a list with the weight of a removed server, and the member could
    /// not restart.
    #[test]
    fn committed_weight_of_an_unknown_server_is_only_a_warning() {
        let hierarchy = "group.1=1:2:3\nweight.4=1";
        let member = MemberConfigFixture::new(1, &format!("{CFG}{hierarchy}\n"));
        assert!(member.load().is_err(), "a list written by hand must still be rejected");
        let list = format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n{hierarchy}");
        let read = member.restart_after(0x1_0000_0005, &list).unwrap();
        assert!(read.warnings.iter().any(|warning| warning.message.contains("not a member")), "{:?}", read.warnings);
        let restarted = member.restart_after(0x1_0000_0006, &list.replace("1:2:3", "1:2:3:4"));
        restarted.expect("a member must restart with every list that it has run with");
    }

    /// Regression test: the client port was lost on restart if it appeared only in the `server.N` line and the new
    /// configuration omitted it.
    #[test]
    fn client_address_survives_a_configuration_that_omits_it() {
        let own = CFG.replace("clientPort=2181\n", "").replace("server.1=a:1:2", "server.1=a:1:2;127.0.0.1:2187");
        let list = CFG[CFG.find("server.1").unwrap()..].replace("\\\n  ", "");
        let read = MemberConfigFixture::new(1, &own).restart_after(1, &list).unwrap();
        assert_eq!(read.client_address, Some("127.0.0.1:2187".parse().unwrap()));
    }

    /// Regression test: a joining server replaced its member list with the leader's, which omits it. It could then not
    /// restart before `reconfig` had added it.
    #[test]
    fn joining_observer_can_restart_before_it_is_added() {
        let restart_after = |member: &MemberConfigFixture, version: i64, own: &str| {
            let list = format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n{own}");
            member.restart_after(version, &list).ok().map(|read| read.ensemble.unwrap().version)
        };
        let observer = MemberConfigFixture::new(4, &format!("{CFG}server.4=d:1:2:observer\n"));
        assert_eq!(restart_after(&observer, 1, ""), Some(0));
        assert_eq!(restart_after(&observer, 2, "server.4=d:1:2:observer"), Some(2));
        assert_eq!(restart_after(&observer, 3, ""), None, "a removed member must not start");
        let voter = MemberConfigFixture::new(4, &format!("{CFG}server.4=d:1:2:participant\n"));
        assert_eq!(restart_after(&voter, 1, ""), None, "a server must not keep a list that wrongly gives it a vote");
    }

    /// Reconfigures member 1, whose `zoo.cfg` starts as `own`, once for each client part of its `server.1` line. After
    /// each change, the files must give it the address `secure` and no plaintext port.
    fn assert_stays_tls_only(own: &str, client_parts: &[&str], secure: &str) {
        let member = MemberConfigFixture::new(1, own);
        for (version, client) in (1..).zip(client_parts) {
            let list = format!("server.1=a:1:2{client}\nserver.2=b:1:2\nserver.3=c:1:2");
            let read = member.restart_after(version, &list).unwrap();
            assert_eq!((read.client_address, read.tls.client_address), (None, secure.parse().ok()), "{list}");
        }
    }

    /// Regression test: after a reconfig, a TLS-only member opened a plaintext port or failed to restart.
    #[test]
    fn tls_only_member_gets_no_plaintext_port() {
        let own = CFG.replace("clientPort=2181\n", "").replace("server.1=a:1:2", "server.1=a:1:2;;2281");
        assert_stays_tls_only(&own, &["", ";127.0.0.1:0", "", ";127.0.0.1:2281", "", ";2281"], "0.0.0.0:2281");
    }

    /// Regression test: `secureClientPort` stayed in `zoo.cfg` when a reconfig changed the secure port in the
    /// `server.N` line, so the two conflicted at the next start.
    #[test]
    fn member_restarts_after_its_secure_port_changes() {
        let own = CFG
            .replace("clientPort=2181\n", "secureClientPort=2281\nsecureClientPortAddress=127.0.0.1\n")
            .replace("server.1=a:1:2", "server.1=a:1:2;;127.0.0.1:2281");
        assert_stays_tls_only(&own, &[";;127.0.0.1:2282", ";127.0.0.1:2282;127.0.0.1:2282", ""], "127.0.0.1:2282");
    }

    /// Regression test: the line after a removed line that ended in a backslash and a space was removed too.
    #[test]
    fn rewrite_keeps_the_line_after_an_escaped_space() {
        let keys = keys_after_rewrite("server.1=a:1:2\\ \ntickTime=2000\n");
        assert_eq!(keys, ["tickTime", "dynamicConfigFile"]);
    }

    /// Regression test: a lone carriage return ended a line only for the parser, so the wrong lines were removed.
    #[test]
    fn rewrite_accepts_every_line_terminator() {
        for end in ["\n", "\r\n", "\r"] {
            let old = format!("tickTime=2000{end}server.1=a:1:2\\{end}  :participant{end}initLimit=10\nsyncLimit=5\n");
            let keys = keys_after_rewrite(&old);
            assert_eq!(keys, ["tickTime", "initLimit", "syncLimit", "dynamicConfigFile"], "{end:?}");
        }
    }

    /// Regression test: if the last line ended in a backslash, `dynamicConfigFile` became part of its value.
    #[test]
    fn rewrite_does_not_continue_the_last_line() {
        for end in ["", "\n", "\r\n", "\r"] {
            let old = format!("server.1=a:1:2\ntickTime=2000\\{end}");
            assert_eq!(keys_after_rewrite(&old), ["tickTime", "dynamicConfigFile"], "{end:?}");
        }
    }

    /// Regression test: `dynamicConfigFile` was written as UTF-8 but is read as ISO-8859-1, so a member whose `zoo.cfg`
    /// had a non-ASCII path could not restart.
    #[test]
    fn rewrite_escapes_the_path_of_the_dynamic_file() {
        for path in ["/srv/données/zoo.cfg.dynamic.1", "/srv/配置/zoo.cfg.dynamic.1", "/srv/zk #1/zoo.cfg.dynamic.1"]
        {
            let (new, _) = rewrite(b"tickTime=2000\n", Path::new(path), None).unwrap();
            let read = properties::parse(&new).unwrap().pop().unwrap();
            assert_eq!((read.value.as_str(), read.before_hash), (path, None));
        }
    }

    fn keys_after_rewrite(old: &str) -> Vec<String> {
        let (new, _) = rewrite(old.as_bytes(), Path::new("/zoo.cfg.dynamic.1"), None).unwrap();
        properties::parse(&new).unwrap().into_iter().map(|property| property.key).collect()
    }

    #[test]
    fn listed_port_replaces_a_port_of_zero() {
        let own =
            CFG.replace("clientPort=2181", "secureClientPort=0").replace("server.1=a:1:2", "server.1=a:1:2;;2281");
        assert_stays_tls_only(&own, &[""], "0.0.0.0:2281");
    }

    #[test]
    fn client_port_of_zero_stays_closed_if_a_secure_port_remains() {
        for (ports, next) in [("clientPort=0", ";;2281"), ("clientPort=0\nsecureClientPort=2281", "")] {
            let own = CFG.replace("clientPort=2181", ports).replace("server.1=a:1:2", "server.1=a:1:2;2181");
            assert_stays_tls_only(&own, &[next], "0.0.0.0:2281");
        }
    }

    /// Regression test: hosts were written as UTF-8 and read as ISO-8859-1, so no member could restart.
    #[test]
    fn host_that_is_not_ascii_is_loaded_on_restart() {
        let (version, list) = (0x1_0000_0000, "server.1=a:1:2;127.0.0.1:2185\nserver.4=voilà:1:2");
        let read = MemberConfigFixture::new(1, CFG).restart_after(version, list).unwrap();
        assert_eq!(read.ensemble, Some(members(version, list)));
    }
}
