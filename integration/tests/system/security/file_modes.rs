//! Tests the permissions of the files that a server writes.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use menagerie_core::client::ReconfigBuilder;
use menagerie_core::wire::HostPort;
use menagerie_core::wire::ensemble::ConfiguredMember;
use menagerie_integration::harness::ensemble::ProcessEnsembleBuilder;
use menagerie_integration::harness::raw::RawConnection;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::{TestResult, port};

fn mode(path: &Path) -> TestResult<u32> {
    Ok(fs::metadata(path)?.permissions().mode() & 0o777)
}

fn files_in(directory: &Path) -> TestResult<Vec<PathBuf>> {
    Ok(fs::read_dir(directory)?.flatten().map(|entry| entry.path()).collect())
}

/// Regression test: transaction logs, snapshots and audit files were world-readable.
#[test]
fn data_and_audit_files_are_closed_to_other_users_but_not_to_the_group() -> TestResult {
    let (audit, probe) = (tempfile::tempdir()?, tempfile::tempdir()?);
    // The servers inherit the umask of this process, which limits the permissions of the group.
    fs::write(probe.path().join("file"), "")?;
    let expected = mode(&probe.path().join("file"))? & 0o660;
    let file = audit.path().join("audit.log").display().to_string();
    for settings in [vec![], vec![("audit.enable", "true"), ("audit.file", file.as_str())]] {
        let mut server = ServerProcess::menagerie(&settings)?;
        RawConnection::with_session(server.port(), 10_000)?;
        server.stop()?;
        let files = [files_in(&server.data_dir().join("version-2"))?, files_in(audit.path())?].concat();
        assert!(files.len() >= 2, "{files:?}");
        for file in files.iter().filter(|file| file.is_file()) {
            assert_eq!(mode(file)?, expected, "{}", file.display());
        }
    }
    assert!(Path::new(&file).is_file(), "no audit file was written");
    Ok(())
}

/// Regression test: `reconfig` turned a `zoo.cfg` with mode 600 into one with mode 644.
#[tokio::test(flavor = "multi_thread")]
async fn reconfig_keeps_the_mode_of_the_configuration() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.dynamic().start()?;
    let (leader, moving) = (ensemble.wait_for_leader()?, ensemble.follower()?);
    let client = ensemble.connect_to(&[leader]).await?;
    let config = ensemble.member(leader).config_path();
    fs::set_permissions(&config, Permissions::from_mode(0o600))?;
    let before = fs::read(&config)?;
    let mut member: ConfiguredMember = ensemble.member(moving).spec().dynamic_value().parse()?;
    member.client = Some(HostPort { host: "127.0.0.1".to_owned(), port: port::free()? });
    client.reconfigure(&ReconfigBuilder::incremental().join(moving, member)).await?;
    ensemble.wait("zoo.cfg was not rewritten", |_| fs::read(&config).ok().filter(|after| *after != before))?;
    assert_eq!(mode(&config)?, 0o600);
    Ok(())
}
