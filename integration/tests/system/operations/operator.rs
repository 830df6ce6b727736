//! Tests startup and shutdown as an operator sees them: a clean stop on SIGTERM, and errors that locate a bad setting
//! or a corrupt log.

use std::fs;
use std::process::Stdio;

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::{binary, offline, process};

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_stops_the_server_cleanly_with_clients_connected() -> TestResult {
    let mut server = ServerProcess::menagerie(&[])?;
    let client = Client::connect(server.connect_string()).await?;
    client.create("/kept", "x", CreateMode::Persistent).await?;
    let status = server.stop()?;
    assert_eq!(status.and_then(|status| status.code()), Some(0), "{}", server.log_tail());
    server.start_again()?;
    let again = Client::connect(server.connect_string()).await?;
    assert!(again.exists("/kept").await?.is_some());
    Ok(())
}

#[test]
fn bad_configuration_error_names_key_and_line() -> TestResult {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("zoo.cfg");
    fs::write(&file, format!("dataDir={}\n# a comment\ntickTime=soon\nclientPort=1\n", folder.path().display()))?;
    let output = binary::binary(binary::CargoProfile::Dev)?.server(&file).stdout(Stdio::piped()).output()?;
    let printed = process::output_text(&output);
    assert!(!output.status.success(), "{printed}");
    for part in ["tickTime", "soon", "zoo.cfg:3"] {
        assert!(printed.contains(part), "no `{part}` in: {printed}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_log_error_names_file_and_offset() -> TestResult {
    let mut server = ServerProcess::menagerie(&[])?;
    let client = Client::connect(server.connect_string()).await?;
    for number in 0..50 {
        client.create(&format!("/n{number}"), "some data", CreateMode::Persistent).await?;
    }
    client.set_data("/n0", "MARK", Version::Any).await?;
    client.delete("/n1", Version::Any).await?;
    server.kill()?;

    let log = offline::files(&server.data_dir(), "log.")?.pop().ok_or("no transaction log")?;
    let mut bytes = fs::read(&log)?;
    let at = bytes.windows(4).position(|window| window == b"MARK").ok_or("the log does not contain the write")?;
    bytes[at] ^= 1;
    fs::write(&log, bytes)?;
    let damaged = log.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let refused = server.start_again();
    let message = refused.err().ok_or("the server started on a corrupt log")?.to_string();
    assert!(message.contains(&damaged) && message.contains("damaged at byte "), "{message}");
    Ok(())
}
