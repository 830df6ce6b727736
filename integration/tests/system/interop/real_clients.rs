//! Runs sessions with ZooKeeper's own clients: the shells `zkCli.sh` and `cli_mt`, and multis of the Java client.
//! Each session runs against Menagerie and against ZooKeeper, which confirms that the expected output is ZooKeeper's.

use menagerie_integration::TestResult;
use menagerie_integration::harness::interactive::InteractiveProcess;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::zookeeper::ZooKeeperInstall;

#[test]
fn java_shell_with_menagerie() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    java_shell_session(&zookeeper, &ServerProcess::menagerie(&[])?)
}

#[test]
fn java_shell_with_zookeeper() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    java_shell_session(&zookeeper, &ServerProcess::start(ServerSoftware::ZooKeeper(zookeeper.clone()))?)
}

#[test]
fn c_shell_with_menagerie() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    c_shell_session(&zookeeper, &ServerProcess::menagerie(&[])?)
}

#[test]
fn c_shell_with_zookeeper() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    c_shell_session(&zookeeper, &ServerProcess::start(ServerSoftware::ZooKeeper(zookeeper.clone()))?)
}

#[test]
fn transactions_with_menagerie() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    check_multi_session(&zookeeper, &ServerProcess::menagerie(&[])?)
}

#[test]
fn transactions_with_zookeeper() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    check_multi_session(&zookeeper, &ServerProcess::start(ServerSoftware::ZooKeeper(zookeeper.clone()))?)
}

fn java_shell_session(zookeeper: &ZooKeeperInstall, server: &ServerProcess) -> TestResult {
    let mut shell = zookeeper.java_shell(&server.connect_string())?;
    shell.send_and_expect("create /p hello", "Created /p\n")?;
    shell.send_and_expect("create -e /e mine", "Created /e\n")?;
    shell.send_and_expect("create -s /p/s- x", "Created /p/s-0000000000\n")?;
    shell.send_and_expect("create -e -s /p/es- x", "Created /p/es-0000000001\n")?;
    shell.send_and_expect("create /p again", "Node already exists: /p\n")?;
    shell.send_and_expect("create /absent/child x", "Node does not exist: /absent/child\n")?;
    shell.send_and_expect("create /e/child x", "Ephemerals cannot have children: /e/child\n")?;
    shell.send_and_expect("ls /", "[e, p, zookeeper]\n")?;

    let answer = shell.send_and_expect("get -s /p", "numChildren = 2\n")?;
    assert!(answer.contains("hello\n"), "{answer}");
    for field in ["cversion = 2", "dataVersion = 0", "aclVersion = 0", "ephemeralOwner = 0x0\n", "dataLength = 5"] {
        assert!(answer.contains(field), "no `{field}` in {answer}");
    }
    let answer = shell.send_and_expect("stat /e", "numChildren = 0\n")?;
    assert!(!answer.contains("ephemeralOwner = 0x0\n"), "/e must have an owner: {answer}");

    // A successful `set` prints nothing.
    shell.send_line("set -v 0 /p second")?;
    shell.send_and_expect("set -v 0 /p third", "version No is not valid : /p\n")?;
    shell.send_and_expect("get /p", "second\n")?;
    shell.send_and_expect("get -w /p", "second\n")?;
    shell.send_and_expect("set /p fourth", "WatchedEvent state:SyncConnected type:NodeDataChanged path:/p\n")?;
    shell.send_and_expect("ls -w /p", "[es-0000000001, s-0000000000]\n")?;
    shell.send_line("create /p/late x")?;
    shell.expect_all(&["Created /p/late\n", "type:NodeChildrenChanged path:/p\n"])?;

    shell.send_and_expect("delete /p", "Node not empty: /p\n")?;
    shell.send_and_expect("delete -v 7 /p/late", "version No is not valid : /p/late\n")?;
    shell.send_and_expect("stat -w /p/late", "numChildren = 0\n")?;
    shell.send_and_expect("delete /p/late", "type:NodeDeleted path:/p/late\n")?;
    shell.send_line("deleteall /p")?;
    shell.send_and_expect("get /p", "Node does not exist: /p\n")?;
    shell.send_and_expect("sync /", "Sync is OK\n")?;
    shell.send_line("quit")?;
    quit_and_check_ephemeral(zookeeper, server, shell, "[zookeeper]")
}

/// Waits for the shell to exit, and checks that its ephemeral znodes were deleted with its session.
fn quit_and_check_ephemeral(
    zookeeper: &ZooKeeperInstall,
    server: &ServerProcess,
    shell: InteractiveProcess,
    expected_children: &str,
) -> TestResult {
    let (status, transcript) = shell.finish()?;
    assert!(status.success(), "{status}\n{transcript}");
    let listing = zookeeper.java_command(&server.connect_string(), &["ls", "/"])?;
    assert!(listing.contains(expected_children), "{listing}");
    Ok(())
}

fn c_shell_session(zookeeper: &ZooKeeperInstall, server: &ServerProcess) -> TestResult {
    let mut shell = zookeeper.c_shell(&server.connect_string())?;
    shell.send_and_expect("create /p", "[/p]: rc = 0\n\tname = /p\n")?;
    shell.send_and_expect("create2 +e /e", "ephemeralOwner = ")?;
    shell.send_and_expect("create +s /s-", "name = /s-0000000002\n")?;
    shell.send_and_expect("create +es /es-", "name = /es-0000000003\n")?;
    shell.send_and_expect("create /p", "[/p]: rc = -110\n")?;
    shell.send_and_expect("create /absent/child", "[/absent/child]: rc = -101\n")?;
    shell.send_line("ls /")?;
    shell.expect_all(&["/: rc = 0\n", "\tp\n", "\te\n", "\ts-0000000002\n", "\tes-0000000003\n", "\tzookeeper\n"])?;

    shell.send_line("get /p")?;
    shell.expect_all(&["/p: rc = 0\n", "ephemeralOwner = 0\n"])?;
    shell.send_line("set /p changed")?;
    shell.expect_all(&["CHANGED_EVENT state = CONNECTED_STATE for path /p\n", "version=1\taversion=0\n"])?;
    let answer = shell.send_and_expect("get /p", "version=1\taversion=0\n")?;
    assert!(answer.contains("value_len = 7\nchanged\n"), "{answer}");
    shell.send_and_expect("get /absent", "/absent: rc = -101\n")?;
    shell.send_and_expect("wexists /w", "for /w\n")?;
    shell.send_line("create /w")?;
    shell.expect_all(&["CREATED_EVENT state = CONNECTED_STATE for path /w\n", "name = /w\n"])?;
    shell.send_and_expect("create /p/child", "name = /p/child\n")?;
    shell.send_and_expect("delete /p", "/p: rc = -111\n")?;
    shell.send_and_expect("delete /p/child", "/p/child: rc = 0\n")?;
    shell.send_line("delete /p")?;
    shell.expect_all(&["DELETED_EVENT state = CONNECTED_STATE for path /p\n", "/p: rc = 0\n"])?;
    shell.send_and_expect("sync /", "[/]: rc = 0\n")?;
    shell.send_and_expect("quit", "Quitting...")?;
    quit_and_check_ephemeral(zookeeper, server, shell, "[s-0000000002, w, zookeeper]")
}

/// Expected output of `MultiSession.java`. In a failed multi, operations before the failing one report error 0, and
/// operations after it report -2 (not executed).
const EXPECTED_MULTI_OUTPUT: &str = "
# four kinds
created /multi
created /multi/e
created /multi/s-0000000001
created /multi/es-0000000002
# check, set, delete
CheckResult
set, version 1
set, version 2
DeleteResult
# node of the same transaction
created /multi/parent
created /multi/parent/child
DeleteResult
# bad version in the middle
failed BADVERSION
error 0
error -103
error -2
# no node first
failed NONODE
error -101
error -2
# node exists last
failed NODEEXISTS
error 0
error -110
# not empty
failed NOTEMPTY
error -111
# children of an ephemeral
failed NOCHILDRENFOREPHEMERALS
error 0
error -108
# nothing
data two
children [es-0000000002, parent, s-0000000001]
# reads
data two, version 2
children []
error -101
closed
";

fn check_multi_session(zookeeper: &ZooKeeperInstall, server: &ServerProcess) -> TestResult {
    let lines = zookeeper.multi_session(&server.connect_string())?.join("\n");
    assert_eq!(lines, EXPECTED_MULTI_OUTPUT.trim());
    Ok(())
}
