//! Tests `menagerie log truncate` on the data directories of real servers. It must refuse while the server runs.
//! Afterwards, either server must serve the tree as of the target zxid.

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::offline::run;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_directory_is_truncated_only_when_stopped() -> TestResult {
    check_truncate(ServerSoftware::menagerie()?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_directory_is_truncated_only_when_stopped() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    check_truncate(zookeeper).await
}

async fn check_truncate(software: ServerSoftware) -> TestResult {
    let mut server = ServerProcess::start(software)?;
    let client = Client::connect(server.connect_string()).await?;
    client.create("/kept", "right", CreateMode::Persistent).await?;
    let good = client.exists("/kept").await?.ok_or("no /kept")?.mzxid;
    client.set_data("/kept", "wrong", Version::Any).await?;
    client.create("/mistake", "", CreateMode::Persistent).await?;

    let (to, dir) = (good.to_string(), server.data_dir());
    let args = ["log", "truncate", "--to", &to];
    let refused = run(&args, &[&dir])?;
    refused.assert_exit(3, &format!("process {} ", server.running_pid()?));
    assert!(refused.stderr.contains("stop the server"), "{refused:?}");
    assert_eq!(client.get_data("/kept").await?.0, "wrong");
    drop(client);
    server.stop()?;

    let done = run(&args, &[&dir])?;
    assert_eq!(done.code, 0, "{done:?}");
    assert!(done.stdout.contains(&format!("the last transaction is now {to}")), "{done:?}");
    server.start_again()?;
    let client = Client::connect(server.connect_string()).await?;
    let (data, stat) = client.get_data("/kept").await?;
    assert_eq!((data.as_ref(), stat.mzxid, stat.version), (&b"right"[..], good, 0));
    assert_eq!(client.exists("/mistake").await?, None);
    // The server accepts new writes after the truncation.
    client.create("/after", "", CreateMode::Persistent).await?;
    Ok(())
}
