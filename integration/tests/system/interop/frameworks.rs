//! Runs the recipes of Curator and Kazoo against Menagerie and checks that the results match ZooKeeper's.

use std::fs;

use menagerie_integration::TestResult;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::interop::frameworks::{CuratorInstall, KazooInstall};

use crate::faults::locks::{ROUNDS, run_counting_workers};

#[test]
fn curator_behaves_the_same_on_both_servers() -> TestResult {
    let Some(curator) = CuratorInstall::find()? else { return Ok(()) };
    same_on_both("# members", |hosts| curator.run_recipes(hosts))
}

#[test]
fn kazoo_behaves_the_same_on_both_servers() -> TestResult {
    let Some(kazoo) = KazooInstall::find()? else { return Ok(()) };
    same_on_both("# watches", |hosts| kazoo.run_recipes(hosts))
}

/// Two processes that use Curator's mutex and two that use Menagerie's `Lock` increment a number in a file under the
/// same lock. No increment may be lost.
#[test]
fn curator_mutex_and_menagerie_lock_exclude_each_other() -> TestResult {
    let Some(curator) = CuratorInstall::find()? else { return Ok(()) };
    let server = ServerProcess::menagerie(&[])?;
    let hosts = server.connect_string();
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("number");
    fs::write(&file, "0")?;
    let curator_threads = [(); 2].map(|()| {
        let (curator, hosts, file) = (curator.clone(), hosts.clone(), file.clone());
        std::thread::spawn(move || curator.count(&hosts, "/lock", &file, ROUNDS))
    });
    run_counting_workers(2, &hosts, &file)?;
    for thread in curator_threads {
        thread.join().map_err(|_| "the thread of a Java process panicked")??;
    }
    assert_eq!(fs::read_to_string(&file)?, (4 * ROUNDS).to_string());
    Ok(())
}

/// Runs `session` against both servers. It must run to its end, including the section titled `last`, and print the same
/// output on both.
fn same_on_both(last: &str, session: impl Fn(&str) -> std::io::Result<Vec<String>>) -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let expected = session(&ServerProcess::start(zookeeper)?.connect_string())?;
    assert!(expected.iter().any(|line| line == last), "{expected:#?}");
    assert_eq!(expected.last().map(String::as_str), Some("closed"), "{expected:#?}");
    let actual = session(&ServerProcess::menagerie(&[])?.connect_string())?;
    assert_eq!(actual, expected);
    Ok(())
}
