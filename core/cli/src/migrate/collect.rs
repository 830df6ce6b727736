//! Builds an [`EnsembleSurvey`] by reading this host's configuration files and querying the members. Modifies nothing.
#![expect(clippy::disallowed_methods, reason = "this operator tool reads the real file system")]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use menagerie_core::four_letter::FourLetterClient;
use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::DEFAULT_CLIENT_PORT;
use menagerie_core::storage::{Disk, RealDisk};
use menagerie_core::wire::ensemble::{self, EnsembleConfig};
use menagerie_core::wire::properties::{self, PropertyEntry};
use menagerie_core::wire::{HostPort, is_wildcard_host};
use rustix::fs::Access;

use super::server_info::{SurveyedServerState, query_server};
use super::survey::{
    DataDirAccessAndSpace, EnsembleSurvey, MigrationLocalConfigAndDisk, MigrationMemberStatus, is_wildcard_for,
};
use crate::owner::DirectoryUserAndGroup;

/// The configuration files and addresses to survey, from the command line.
#[derive(Clone, Debug)]
pub(super) struct MigrationSurveyTargets {
    pub(super) client: FourLetterClient,
    /// Configuration files of the members on this host.
    pub(super) files: Vec<PathBuf>,
    /// Client addresses to query. If empty, the addresses are derived from the files.
    pub(super) addresses: Vec<HostPort>,
    pub(super) query_timeout: Duration,
}

/// Reads the configuration files and queries each member once.
pub(super) async fn collect_survey(targets: &MigrationSurveyTargets) -> EnsembleSurvey {
    let (local, invalid_files) = read_files(&targets.files);
    let tls = targets.client.uses_tls();
    let mut responses = Vec::new();
    for (index, address) in targets.addresses.iter().enumerate() {
        if !targets.addresses[..index].contains(address) {
            responses.push((address.clone(), query_server(&targets.client, address, targets.query_timeout).await));
        }
    }
    let listed = local.values().find_map(|local| local.config.ensemble.clone()).unwrap_or_default();
    let mut known = addresses(&listed, &local, tls);
    if responses.is_empty() {
        for address in known.values().chain(&standalone_addresses(&local, tls)) {
            responses.push((address.clone(), query_server(&targets.client, address, targets.query_timeout).await));
        }
    }
    let ensemble = running_ensemble(&responses, &local).unwrap_or_default();
    for (id, address) in addresses(&ensemble, &local, tls) {
        if ensemble.members.contains_key(&id)
            && let Some(old) = known.insert(id, address.clone())
            && old != address
            && targets.addresses.is_empty()
        {
            // The running ensemble has another address for this member, so a failure at the old one is irrelevant.
            responses.retain(|(at, state)| *at != old || !matches!(state, SurveyedServerState::Unreachable(_)));
        }
    }
    let mut members = BTreeMap::new();
    for (id, member) in &ensemble.members {
        let position = responses.iter().position(|(address, state)| is_member(*id, known.get(id), address, state));
        let (address, state) = match (position, known.get(id)) {
            (Some(at), _) => {
                let (address, state) = responses.swap_remove(at);
                (Some(address), state)
            }
            // This member's address was learned only from another member's `conf`, so it has not been queried yet.
            (None, Some(address)) if targets.addresses.is_empty() => {
                (Some(address.clone()), query_server(&targets.client, address, targets.query_timeout).await)
            }
            (None, _) => (None, SurveyedServerState::Unreachable("its client port is unknown".to_owned())),
        };
        members.insert(*id, MigrationMemberStatus { role: member.role, address, state });
    }
    let elsewhere = members.iter().filter(|(id, it)| it.address.as_ref().is_some_and(|at| known.get(id) != Some(at)));
    let identified_by_conf = elsewhere.map(|(id, _)| *id).collect();
    EnsembleSurvey { ensemble, members, unidentified: responses, identified_by_conf, local, invalid_files }
}

/// Returns whether the server at `address` is member `id`. Uses the id from `conf` if available, and otherwise the
/// address.
fn is_member(id: i64, known: Option<&HostPort>, address: &HostPort, state: &SurveyedServerState) -> bool {
    state.info().and_then(|info| info.conf.as_ref()).map_or(known == Some(address), |conf| conf.id == id)
}

/// Returns the membership with the highest version among the servers that answered `conf`, or else the one in the
/// first local file. A member may list its own host as a wildcard address, so such hosts are taken from another list.
fn running_ensemble(
    responses: &[(HostPort, SurveyedServerState)],
    local: &BTreeMap<i64, MigrationLocalConfigAndDisk>,
) -> Option<EnsembleConfig> {
    let serving = responses.iter().filter_map(|(_, state)| state.info());
    let lists = serving.filter_map(|info| Some((info.conf.as_ref()?.ensemble.as_ref()?, &info.mode)));
    // Among equal versions, prefer a voter's list, because an observer's may lack the groups and weights.
    let newest = lists.clone().max_by_key(|(list, mode)| (list.version, mode.as_str() != "observer"));
    let running: Vec<&EnsembleConfig> = lists.map(|(list, _)| list).collect();
    let files: Vec<&EnsembleConfig> = local.values().filter_map(|local| local.config.ensemble.as_ref()).collect();
    let mut newest = newest.map(|(list, _)| list).or(files.first().copied())?.clone();
    for (id, member) in &mut newest.members {
        let mut entries = running.iter().chain(&files).filter_map(|list| list.members.get(id));
        if let Some(named) = entries.find(|named| is_wildcard_for(member, named)) {
            member.addresses.clone_from(&named.addresses);
        }
    }
    Some(newest)
}

/// Returns the client addresses of the standalone servers on this host.
fn standalone_addresses(local: &BTreeMap<i64, MigrationLocalConfigAndDisk>, tls: bool) -> Vec<HostPort> {
    let standalone = local.values().filter(|local| local.config.ensemble.is_none());
    standalone.filter_map(|local| local_client_address(local, tls).map(connectable_address)).collect()
}

/// Returns a local server's client address. Prefers the secure port if `tls` is set and the plaintext port otherwise.
/// Returns `None` if the server has neither.
fn local_client_address(local: &MigrationLocalConfigAndDisk, tls: bool) -> Option<SocketAddr> {
    let (plain, secure) = (local.config.client_address, local.config.tls.client_address);
    if tls { secure.or(plain) } else { plain.or(secure) }
}

fn connectable_address(address: SocketAddr) -> HostPort {
    let host = if address.ip().is_unspecified() { "127.0.0.1".to_owned() } else { address.ip().to_string() };
    HostPort { host, port: address.port() }
}

/// Returns each member's client address, as far as the member list and the local files determine it.
///
/// A member with no client address in the list is assumed to use the same port as the local members, unless it shares
/// its host with another member.
fn addresses(
    ensemble: &EnsembleConfig,
    local: &BTreeMap<i64, MigrationLocalConfigAndDisk>,
    tls: bool,
) -> BTreeMap<i64, HostPort> {
    let own = local.values().find_map(|local| local_client_address(local, tls));
    // Only the plaintext ports in the member list are read, so the list is of no use when querying a secure port.
    let is_listed = local.values().all(|local| local_client_address(local, tls) == local.config.client_address);
    let port = own.map_or(DEFAULT_CLIENT_PORT, |address| address.port());
    let of_member = |(id, member): (&i64, &ensemble::ConfiguredMember)| {
        let peer = member.addresses.first()?;
        if let Some(address) = local.get(id).and_then(|local| local_client_address(local, tls)) {
            // With TLS, use the host name from the member list: certificates rarely cover the loopback address.
            let named = HostPort { host: peer.host.clone(), port: address.port() };
            let address = if tls && address.ip().is_unspecified() { named } else { connectable_address(address) };
            return Some((*id, address));
        }
        let is_same_host =
            |other: &&ensemble::ConfiguredMember| other.addresses.iter().any(|address| address.host == peer.host);
        let neighbours = ensemble.members.values().filter(is_same_host).count();
        let guess = || (neighbours == 1).then(|| HostPort { host: peer.host.clone(), port });
        let client = member.client.clone().filter(|_| is_listed).or_else(guess)?;
        let host = if is_wildcard_host(&client.host) { peer.host.clone() } else { client.host };
        Some((*id, HostPort { host, port: client.port }))
    };
    ensemble.members.iter().filter_map(of_member).collect()
}

/// Returns the members that `files` describe, by id, and the problem with each file that cannot be used.
fn read_files(files: &[PathBuf]) -> (BTreeMap<i64, MigrationLocalConfigAndDisk>, Vec<String>) {
    let (mut local, mut invalid_files) = (BTreeMap::new(), Vec::new());
    for file in files {
        match read_file(file) {
            Ok((id, found)) => {
                let path = found.file.clone();
                let first = &local.entry(id).or_insert(found).file;
                if *first != path {
                    let (first, second) = (first.display(), path.display());
                    invalid_files.push(format!("{first} and {second} have the same server id, {id}"));
                }
            }
            Err(reason) => {
                invalid_files.push(format!("`menagerie server {}` would not start: {reason}", file.display()));
            }
        }
    }
    (local, invalid_files)
}

fn read_file(file: &Path) -> Result<(i64, MigrationLocalConfigAndDisk), String> {
    // Make the path absolute, because it is passed to commands that may run in another directory. Do not resolve a
    // symbolic link: the server writes the member list next to the link, not next to its target.
    let file = std::path::absolute(file).ok().filter(|file| file.exists()).unwrap_or_else(|| file.to_owned());
    let found = inspect_member(&file)?;
    let id = found.config.server_id.unwrap_or(0);
    // Root repeats the checks as the owner of the data, which is the user of the new server.
    let Some(owner) = DirectoryUserAndGroup::of(&found.config.data_dir.join("version-2")) else {
        return Ok((id, found));
    };
    let Some(checked) = owner.run_check(|| inspect_member(&file)) else { return Ok((id, found)) };
    let name_user = |error: &str| format!("{error}, as user {}, the owner of the data directory", owner.uid);
    let mut found = checked.map_err(|error| name_user(&error))?;
    let disk = &mut found.disk;
    let inaccessible = disk.unreadable.iter_mut().chain(&mut disk.unwritable).chain(&mut disk.unwritable_config_dir);
    for error in inaccessible.map(|(_, error)| error).chain(&mut found.tls_error) {
        *error = name_user(error);
    }
    Ok((id, found))
}

/// Loads a member's configuration and opens its data files and TLS stores, with the calling thread's permissions.
fn inspect_member(file: &Path) -> Result<MigrationLocalConfigAndDisk, String> {
    let config = ServerConfig::from_args(&[file.display().to_string()]).map_err(|error| error.to_string())?;
    let text = fs::read(file).map_err(|error| error.to_string())?;
    let keys = properties::parse(&text).map_err(|error| error.to_string())?;
    let bom_files = files_with_byte_order_mark(file, &config, &keys);
    let keys = keys.into_iter().map(|property| (property.key, property.value)).collect();
    let disk = disk_usage(&config);
    let tls_error = config.check_tls_stores().err().map(|error| error.to_string());
    Ok(MigrationLocalConfigAndDisk { file: file.to_owned(), config, keys, disk, tls_error, bom_files })
}

/// Returns the member's files that ZooKeeper would misread because they start with a UTF-8 byte order mark.
fn files_with_byte_order_mark(file: &Path, config: &ServerConfig, keys: &[PropertyEntry]) -> Vec<PathBuf> {
    // Before a comment or an empty line in `zoo.cfg`, the mark only adds a key that ZooKeeper does not use.
    let main = keys.first().filter(|first| first.line == 1).map(|_| file.to_owned());
    let path_of =
        |key: &str| keys.iter().rfind(|entry| entry.key == key).map(|entry| PathBuf::from(entry.value.trim()));
    let my_id = Some(config.data_dir.join("myid"));
    let files = [main, my_id, path_of("dynamicConfigFile"), path_of("java.security.auth.login.config")];
    let has_mark = |file: &PathBuf| fs::read(file).is_ok_and(|bytes| bytes.starts_with("\u{feff}".as_bytes()));
    files.into_iter().flatten().filter(has_mark).collect()
}

fn disk_usage(config: &ServerConfig) -> DataDirAccessAndSpace {
    let mut found = DataDirAccessAndSpace::default();
    let (data, logs) = (config.data_dir.join("version-2"), config.data_log_dir.join("version-2"));
    // Check write access only if this thread runs as the owner of the data, which is the user that the server runs as.
    let is_owner = fs::metadata(&data).is_ok_and(|metadata| metadata.uid() == rustix::process::geteuid().as_raw());
    if is_owner {
        found.unwritable_config_dir = config.config_file.as_deref().and_then(Path::parent).and_then(write_error);
    }
    for directory in if RealDisk.is_same_dir(&data, &logs) { vec![&data] } else { vec![&data, &logs] } {
        if let Err(error) = scan_directory(directory, &mut found) {
            found.unreadable.push((directory.clone(), error.to_string()));
        } else if is_owner {
            found.unwritable.extend(write_error(directory));
        }
        let free = free_bytes(directory);
        found.free_bytes = found.free_bytes.into_iter().chain(free).min();
    }
    found
}

/// Returns `directory` and the error, if the calling thread may not create files in it.
fn write_error(directory: &Path) -> Option<(PathBuf, String)> {
    let error = rustix::fs::access(directory, Access::WRITE_OK | Access::EXEC_OK).err()?;
    Some((directory.to_owned(), error.to_string()))
}

fn scan_directory(directory: &Path, found: &mut DataDirAccessAndSpace) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        match fs::File::open(&path).and_then(|file| file.metadata()) {
            Ok(metadata) if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("snapshot.")) => {
                found.snapshot_bytes = found.snapshot_bytes.max(metadata.len());
            }
            Ok(_) => {}
            // A running server may have purged the file since the directory was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => found.unreadable.push((path, error.to_string())),
        }
    }
    Ok(())
}

/// Returns the free space in `directory`, or `None` if its file system reports no size.
fn free_bytes(directory: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(directory).ok().filter(|stat| stat.f_blocks > 0)?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use crate::migrate::server_info::{ConfResponse, ParsedFourLetterResponses};

    fn local(id: i64, port: u16, list: Option<&EnsembleConfig>) -> BTreeMap<i64, MigrationLocalConfigAndDisk> {
        let client_address = Some(SocketAddr::from(([0, 0, 0, 0], port)));
        let config = ServerConfig { client_address, ensemble: list.cloned(), ..ServerConfig::default() };
        BTreeMap::from([(id, MigrationLocalConfigAndDisk { file: "zoo.cfg".into(), config, ..Default::default() })])
    }

    /// Regression test: three members on one machine were all assigned the client port of the one whose file was given.
    #[test]
    fn client_port_is_not_guessed_for_members_sharing_a_host() {
        let known = |list: &str| {
            let list: EnsembleConfig = list.parse().unwrap();
            let known = addresses(&list, &local(1, 2191, Some(&list)), false);
            known.into_iter().map(|(id, address)| format!("{id} {address}")).collect::<Vec<_>>()
        };
        let one_host = "server.1=localhost:1:2\nserver.2=localhost:3:4\nserver.3=localhost:5:6\nversion=0";
        assert_eq!(known(one_host), ["1 127.0.0.1:2191"]);
        let three_hosts = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2;7\nversion=0";
        assert_eq!(known(three_hosts), ["1 127.0.0.1:2191", "2 b:2191", "3 c:7"]);
    }

    /// Regression test: ZooKeeper writes the wildcard `::` in full. That form was taken for a member's address, so the
    /// local server was queried in place of every other member.
    #[test]
    fn expanded_ipv6_wildcard_stands_for_the_host_of_the_member() {
        let list: EnsembleConfig = "server.1=a:1:2\nserver.2=b:1:2;[0:0:0:0:0:0:0:0]:7".parse().unwrap();
        assert_eq!(addresses(&list, &local(1, 2181, Some(&list)), false)[&2].to_string(), "b:7");
    }

    /// Regression test: if `dataLogDir` was another path to `dataDir`, each unreadable file was reported twice.
    #[test]
    fn directory_with_two_paths_is_scanned_once() {
        let home = tempfile::tempdir().unwrap();
        let (data_dir, data_log_dir) = (home.path().join("data"), home.path().join("link"));
        fs::create_dir_all(data_dir.join("version-2")).unwrap();
        std::os::unix::fs::symlink(&data_dir, &data_log_dir).unwrap();
        // Not even root can open a link to itself.
        let file = data_dir.join("version-2/log.1");
        std::os::unix::fs::symlink(&file, &file).unwrap();
        let found = disk_usage(&ServerConfig { data_dir, data_log_dir, ..ServerConfig::default() });
        assert_eq!(found.unreadable.into_iter().map(|(path, _)| path).collect::<Vec<_>>(), [file]);
    }

    /// Regression test: if an observer without `group.N` lines was queried last, its list was used as the running
    /// ensemble's, and every voter got a blocker.
    #[test]
    fn running_groups_are_taken_from_a_voter() {
        let response = |id: i64, mode: &str, groups: &str| {
            let srvr = format!("Zookeeper version: 3.8.0\nZxid: 0x1\nMode: {mode}\n");
            let members = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2:observer\nversion=0";
            let mut info = ParsedFourLetterResponses::parse_srvr(&srvr).unwrap();
            info.conf = ConfResponse::parse_conf(&format!("serverId={id}\nmembership: \n{groups}{members}"));
            (HostPort { host: format!("zk{id}"), port: 2181 }, SurveyedServerState::Serving(Box::new(info)))
        };
        let responses = [response(1, "follower", "group.1=1:2\n"), response(3, "observer", "")];
        assert!(running_ensemble(&responses, &BTreeMap::new()).unwrap().hierarchy.is_some());
    }

    #[test]
    fn tls_queries_use_host_names_and_the_secure_port() {
        let list: EnsembleConfig = "server.1=a:1:2;2181\nserver.2=b:1:2;2181\nversion=0".parse().unwrap();
        let mut local = local(1, 2181, Some(&list));
        local.get_mut(&1).unwrap().config.tls.client_address = Some(([0, 0, 0, 0], 2281).into());
        assert!(addresses(&list, &local, true).values().map(ToString::to_string).eq(["a:2281", "b:2281"]));
    }

    #[test]
    fn standalone_server_is_queried_at_its_client_address() {
        assert_eq!(
            standalone_addresses(&local(0, 2181, None), false),
            [HostPort { host: "127.0.0.1".to_owned(), port: 2181 }]
        );
        assert_eq!(standalone_addresses(&local(1, 2181, Some(&EnsembleConfig::default())), false), []);
    }
}
