//! The `conf`, `envi` and `dirs` commands, which report the configuration, the environment and the disk usage.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use crate::server::telemetry::user::OsUser;
use crate::server::{ServerContext, VERSION};
use crate::wire::ensemble::MemberVotingRole;

pub(super) async fn conf(context: &ServerContext) -> Option<String> {
    let [data_bytes, log_bytes] = data_directory_sizes(context).await?;
    let config = &context.config;
    let mut text = format!(
        "clientPort={}\nsecureClientPort={}\ndataDir={}\ndataDirSize={}\ndataLogDir={}\ndataLogSize={}\ntickTime={}\n\
         maxClientCnxns={}\nminSessionTimeout={}\nmaxSessionTimeout={}\nclientPortListenBacklog={}\nserverId={}\n",
        port(context.address.as_ref().map(|address| *address.borrow())),
        port(context.secure_address),
        context.snapshot_dir.display(),
        data_bytes,
        context.log_dir.display(),
        log_bytes,
        config.tick_time_ms,
        config.max_client_cnxns,
        config.min_session_timeout_ms,
        config.max_session_timeout_ms,
        config.client_port_listen_backlog.map_or(-1, i64::from),
        config.server_id.unwrap_or(0),
    );
    if config.is_distributed() {
        text += &membership(context);
    }
    Some(text)
}

/// Returns the port number, or -1 if there is no address.
fn port(address: Option<SocketAddr>) -> i32 {
    address.map_or(-1, |address| address.port().into())
}

/// Returns the `conf` lines that only ensemble members print.
fn membership(context: &ServerContext) -> String {
    let config = &context.config;
    let members = context.members();
    let own = config.server_id.and_then(|id| members.members.get(&id));
    let ports = own.and_then(|own| own.addresses.first());
    format!(
        "initLimit={}\nsyncLimit={}\nelectionAlg=3\nelectionPort={}\nquorumPort={}\npeerType={}\nmembership: \n\
         {members}",
        config.init_limit_ticks.unwrap_or(0),
        config.sync_limit_ticks.unwrap_or(0),
        ports.map_or(0, |ports| ports.election_port),
        ports.map_or(0, |ports| ports.quorum_port),
        u8::from(own.is_some_and(|own| own.role == MemberVotingRole::Observer)),
    )
}

/// Returns the `dirs` output, or `None` if the server is stopping.
pub(super) async fn dirs(context: &ServerContext) -> Option<String> {
    let [data, log] = data_directory_sizes(context).await?;
    Some(format!("datadir_size: {data}\nlogdir_size: {log}\n"))
}

/// Returns the sizes of the snapshot and log directories in bytes. Reads them on a blocking thread, so that a slow disk
/// does not delay the server's other tasks.
async fn data_directory_sizes(context: &ServerContext) -> Option<[u64; 2]> {
    let directories = [context.snapshot_dir.clone(), context.log_dir.clone()];
    tokio::task::spawn_blocking(move || directories.map(|directory| directory_size(&directory))).await.ok()
}

pub(super) fn envi() -> String {
    properties().fold(String::from("Environment:\n"), |text, (key, value)| text + key + "=" + &value + "\n")
}

/// Returns ZooKeeper's `envi` properties, except the JVM-specific ones. Unavailable values are omitted.
pub(crate) fn properties() -> impl Iterator<Item = (&'static str, String)> {
    let kernel = |name: &str| {
        fs::read_to_string(Path::new("/proc/sys/kernel").join(name)).ok().map(|value| value.trim().to_owned())
    };
    let user = OsUser::current();
    let lines = [
        ("zookeeper.version", Some(VERSION.to_owned())),
        ("host.name", kernel("hostname")),
        ("os.name", kernel("ostype")),
        ("os.arch", Some(architecture().to_owned())),
        ("os.version", kernel("osrelease")),
        ("user.name", user.as_ref().map(|user| user.name.clone())),
        ("user.home", user.map(|user| user.home)),
        ("user.dir", std::env::current_dir().ok().map(|folder| folder.display().to_string())),
    ];
    lines.into_iter().filter_map(|(key, value)| Some((key, value?)))
}

/// Returns the CPU architecture under its Java `os.arch` name.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        other => other,
    }
}

/// Returns the total size in bytes of the files in `directory` and its subdirectories. Does not follow links in it.
pub(crate) fn directory_size(directory: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(directory) else { return 0 };
    let size = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() { directory_size(&entry.path()) } else { metadata.len() })
    };
    entries.flatten().filter_map(size).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: `dirs` and `conf` left out the files in subdirectories, such as the data from before a restore.
    #[test]
    fn directory_size_includes_subdirectories() {
        let directory = tempfile::tempdir().unwrap();
        let inner = directory.path().join("before-restore.1");
        fs::create_dir(&inner).unwrap();
        fs::write(inner.join("snapshot.1"), [0; 3]).unwrap();
        fs::write(directory.path().join("snapshot.2"), [0; 4]).unwrap();
        assert_eq!(directory_size(directory.path()), 7);
    }
}
