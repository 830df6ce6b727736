//! Tests that files written to a data directory belong to the directory's owner, even if root runs the command.
#![cfg(target_os = "linux")]

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use menagerie_core::client::Client;
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::offline;
use menagerie_integration::harness::server::ServerProcess;

/// The user id and group id of the service in these tests.
const SERVICE_ID: u32 = 65_534;

/// Regression test: offline commands such as `menagerie restore` created files that belonged to root, so the service
/// could not start.
#[tokio::test(flavor = "multi_thread")]
async fn files_written_by_root_belong_to_the_owner_of_the_data_directory() -> TestResult {
    if !rustix::process::geteuid().is_root() {
        println!("skipped: not running as root");
        return Ok(());
    }
    let mut server = ServerProcess::menagerie(&[])?;
    let client = Client::connect(server.connect_string()).await?;
    let kept = client.create("/kept", "", CreateMode::Persistent).await?.stat.czxid.to_string();
    client.create("/mistake", "", CreateMode::Persistent).await?;
    client.close().await?;
    server.stop()?;

    let home = tempfile::tempdir()?;
    let (data, config) = (home.path().join("data"), home.path().join("zoo.cfg"));
    let (version_dir, log) = (data.join("version-2"), data.join("version-2/log.1"));
    // `restore` refuses to run if a server listens on the client port, as an installed ZooKeeper may on 2181.
    fs::write(&config, format!("dataDir={}\nclientPort=1\n", data.display()))?;
    fs::create_dir(&data)?;
    let backup = offline::files(&server.data_dir(), "snapshot.")?.into_iter().next().ok_or("no snapshot")?;
    check_owners(home.path(), &["restore", "--allow-fuzzy"], &[&backup, &config])?;

    fs::remove_dir_all(&version_dir)?;
    fs::create_dir(&version_dir)?;
    for file in [backup, server.data_dir().join("version-2/log.1")] {
        fs::copy(&file, version_dir.join(file.file_name().ok_or("no file name")?))?;
    }
    check_owners(home.path(), &["log", "fix-checksums", "--output"], &[&data.join("fixed"), &log])?;
    check_owners(home.path(), &["log", "truncate", "--to", &kept], &[&data])?;

    fs::write(version_dir.join("damaged"), "1\na log is missing")?;
    check_owners(home.path(), &["accept-loss"], &[&config])
}

/// Gives everything in `home` to the service, runs a command, and checks that the service still owns everything.
fn check_owners(home: &Path, args: &[&str], files: &[&Path]) -> TestResult {
    for path in walk(home)? {
        chown(path, Some(SERVICE_ID), Some(SERVICE_ID))?;
    }
    let output = offline::run(args, files)?;
    assert_eq!(output.code, 0, "{args:?}: {output:?}");
    for path in walk(home)? {
        let metadata = path.metadata()?;
        assert_eq!((metadata.uid(), metadata.gid()), (SERVICE_ID, SERVICE_ID), "{args:?}: {}", path.display());
    }
    Ok(())
}

/// Returns `path` and all files and directories below it.
fn walk(path: &Path) -> TestResult<Vec<PathBuf>> {
    let mut found = vec![path.to_owned()];
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            found.extend(walk(&entry?.path())?);
        }
    }
    Ok(found)
}
