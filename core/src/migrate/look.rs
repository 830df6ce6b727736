//! Makes a [`Survey`]: reads the configuration files of this host and asks all members. Changes nothing.
#![expect(clippy::disallowed_methods, reason = "an operator's tool looks at files; it is no server")]

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::survey::{DiskUse, Local, Member, Survey};
use super::words::{State, ask_all};
use crate::properties;
use crate::server::config::DEFAULT_CLIENT_PORT;
use crate::server::{Asker, ServerConfig};
use crate::wire::HostPort;
use crate::wire::ensemble::{self, Ensemble};

/// What the operator named.
#[derive(Clone, Debug)]
pub(super) struct Places {
    pub(super) asker: Asker,
    /// Configuration files of this host.
    pub(super) files: Vec<PathBuf>,
    /// Client addresses; none: those that the files lead to.
    pub(super) addresses: Vec<HostPort>,
}

/// Looks at everything once.
pub(super) async fn look(places: &Places) -> Survey {
    let (local, refused) = read_files(&places.files);
    let tls = places.asker.speaks_tls();
    let mut asked = Vec::new();
    for address in &places.addresses {
        asked.push((address.clone(), ask_all(&places.asker, address).await));
    }
    let listed = local.values().find_map(|local| local.config.ensemble.clone()).unwrap_or_default();
    let mut known = addresses(&listed, &local, tls);
    if asked.is_empty() {
        for address in known.values().chain(&alone(&local, tls)) {
            asked.push((address.clone(), ask_all(&places.asker, address).await));
        }
    }
    let ensemble = running_ensemble(&asked).unwrap_or(listed);
    known.extend(addresses(&ensemble, &local, tls).into_iter().filter(|(id, _)| ensemble.members.contains_key(id)));
    let mut members = BTreeMap::new();
    for (id, member) in &ensemble.members {
        let position = asked.iter().position(|(address, state)| is_of(*id, known.get(id), address, state));
        let (address, state) = match (position, known.get(id)) {
            (Some(at), _) => {
                let (address, state) = asked.swap_remove(at);
                (Some(address), state)
            }
            // It became known only by what others said.
            (None, Some(address)) if places.addresses.is_empty() => {
                (Some(address.clone()), ask_all(&places.asker, address).await)
            }
            (None, _) => (None, State::Silent("its client port is not known".to_owned())),
        };
        members.insert(*id, Member { role: member.role, address, state });
    }
    Survey { ensemble, members, strangers: asked, local, refused }
}

/// A server says who it is in `conf`; one that does not is known by where it is.
fn is_of(id: i64, known: Option<&HostPort>, address: &HostPort, state: &State) -> bool {
    match state {
        State::Serving(answer) if answer.conf.is_some() => answer.conf.as_ref().is_some_and(|conf| conf.id == id),
        _ => known == Some(address),
    }
}

/// The list of the highest version that anybody has.
fn running_ensemble(asked: &[(HostPort, State)]) -> Option<Ensemble> {
    let lists = asked.iter().filter_map(|(_, state)| match state {
        State::Serving(answer) => answer.conf.as_ref()?.ensemble.clone(),
        State::NotServing(_) | State::Silent(_) => None,
    });
    lists.max_by_key(|ensemble| ensemble.version)
}

/// Where the servers of this host serve that are in no ensemble.
fn alone(local: &BTreeMap<i64, Local>, tls: bool) -> Vec<HostPort> {
    let alone = local.values().filter(|local| local.config.ensemble.is_none());
    alone.filter_map(|local| serves_at(local, tls).map(from_here)).collect()
}

/// The port that fits how it is asked, or else the one that it has.
fn serves_at(local: &Local, tls: bool) -> Option<SocketAddr> {
    let (plain, secure) = (local.config.client_address, local.config.tls.client_address);
    if tls { secure.or(plain) } else { plain.or(secure) }
}

fn from_here(address: SocketAddr) -> HostPort {
    let host = if address.ip().is_unspecified() { "127.0.0.1".to_owned() } else { address.ip().to_string() };
    HostPort { host, port: address.port() }
}

/// Where the clients of each member connect, as far as the list or the files say: a member without a client address in the
/// list is taken to have the port that the members of this host have, if no other one is on its host.
fn addresses(ensemble: &Ensemble, local: &BTreeMap<i64, Local>, tls: bool) -> BTreeMap<i64, HostPort> {
    let own = local.values().find_map(|local| serves_at(local, tls));
    // The list has no ports for TLS.
    let is_listed = local.values().all(|local| serves_at(local, tls) == local.config.client_address);
    let port = own.map_or(DEFAULT_CLIENT_PORT, |address| address.port());
    let of_member = |(id, member): (&i64, &ensemble::Member)| {
        let peer = member.addresses.first()?;
        if let Some(address) = local.get(id).and_then(|local| serves_at(local, tls)) {
            // A certificate is for the name in the list, and seldom for the loopback address.
            let named = HostPort { host: peer.host.clone(), port: address.port() };
            return Some((*id, if tls && address.ip().is_unspecified() { named } else { from_here(address) }));
        }
        let is_there = |other: &&ensemble::Member| other.addresses.iter().any(|address| address.host == peer.host);
        let neighbours = ensemble.members.values().filter(is_there).count();
        let guess = || (neighbours == 1).then(|| HostPort { host: peer.host.clone(), port });
        let client = member.client.clone().filter(|_| is_listed).or_else(guess)?;
        let everywhere = ["0.0.0.0", "::", ""].contains(&client.host.as_str());
        let host = if everywhere { peer.host.clone() } else { client.host };
        Some((*id, HostPort { host, port: client.port }))
    };
    ensemble.members.iter().filter_map(of_member).collect()
}

fn read_files(files: &[PathBuf]) -> (BTreeMap<i64, Local>, Vec<(PathBuf, String)>) {
    let (mut local, mut refused) = (BTreeMap::new(), Vec::new());
    for file in files {
        match read_file(file) {
            Ok((id, found)) => {
                local.insert(id, found);
            }
            Err(why) => refused.push((file.clone(), why)),
        }
    }
    (local, refused)
}

fn read_file(file: &Path) -> Result<(i64, Local), String> {
    // The file is named to commands that run elsewhere.
    let file = fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
    let config = ServerConfig::from_args(&[file.display().to_string()]).map_err(|error| error.to_string())?;
    let text = fs::read(&file).map_err(|error| error.to_string())?;
    let keys = properties::parse(&text).map_err(|error| error.to_string())?;
    let keys = keys.into_iter().map(|property| (property.key, property.value)).collect();
    let id = config.server_id.unwrap_or(0);
    let disk = disk_use(&config);
    Ok((id, Local { file, config, keys, disk }))
}

fn disk_use(config: &ServerConfig) -> DiskUse {
    let mut found = DiskUse::default();
    let (data, logs) = (config.data_dir.join("version-2"), config.data_log_dir.join("version-2"));
    for directory in if data == logs { vec![&data] } else { vec![&data, &logs] } {
        if let Err(error) = look_into(directory, &mut found) {
            found.unreadable.push((directory.clone(), error.to_string()));
        }
        let free = free_bytes(directory);
        found.free_bytes = found.free_bytes.into_iter().chain(free).min();
    }
    found
}

fn look_into(directory: &Path, found: &mut DiskUse) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        match fs::File::open(&path).and_then(|file| file.metadata()) {
            Ok(metadata) if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("snapshot.")) => {
                found.snapshot_bytes = found.snapshot_bytes.max(metadata.len());
            }
            Ok(_) => {}
            // A running server removes files: gone is not unreadable.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => found.unreadable.push((path, error.to_string())),
        }
    }
    Ok(())
}

/// What `df` says. The standard library does not ask the system for it.
fn free_bytes(directory: &Path) -> Option<u64> {
    let output = Command::new("df").arg("-Pk").arg(directory).stdin(Stdio::null()).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let kib: u64 = text.lines().nth(1)?.split_whitespace().nth(3)?.parse().ok()?;
    Some(kib << 10)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    fn local(id: i64, port: u16, list: Option<&Ensemble>) -> BTreeMap<i64, Local> {
        let client_address = Some(SocketAddr::from(([0, 0, 0, 0], port)));
        let config = ServerConfig { client_address, ensemble: list.cloned(), ..ServerConfig::default() };
        let file = PathBuf::from("zoo.cfg");
        BTreeMap::from([(id, Local { file, config, keys: Vec::new(), disk: DiskUse::default() })])
    }

    /// All three members of one machine were said to be at the port of the one whose file was given.
    #[test]
    fn no_two_members_of_a_host_are_taken_to_have_the_same_port() {
        let known = |list: &str| {
            let list: Ensemble = list.parse().unwrap();
            let known = addresses(&list, &local(1, 2191, Some(&list)), false);
            known.into_iter().map(|(id, address)| format!("{id} {address}")).collect::<Vec<_>>()
        };
        let one_host = "server.1=localhost:1:2\nserver.2=localhost:3:4\nserver.3=localhost:5:6\nversion=0";
        assert_eq!(known(one_host), ["1 127.0.0.1:2191"]);
        let three_hosts = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2;7\nversion=0";
        assert_eq!(known(three_hosts), ["1 127.0.0.1:2191", "2 b:2191", "3 c:7"]);
    }

    #[test]
    fn with_tls_members_are_asked_by_their_names_at_the_secure_port() {
        let list: Ensemble = "server.1=a:1:2;2181\nserver.2=b:1:2;2181\nversion=0".parse().unwrap();
        let mut local = local(1, 2181, Some(&list));
        local.get_mut(&1).unwrap().config.tls.client_address = Some(([0, 0, 0, 0], 2281).into());
        assert!(addresses(&list, &local, true).values().map(ToString::to_string).eq(["a:2281", "b:2281"]));
    }

    #[test]
    fn a_server_that_is_in_no_ensemble_is_asked_where_it_serves() {
        assert_eq!(alone(&local(0, 2181, None), false), [HostPort { host: "127.0.0.1".to_owned(), port: 2181 }]);
        assert_eq!(alone(&local(1, 2181, Some(&Ensemble::default())), false), []);
    }
}
