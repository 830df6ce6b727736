//! Tests how `menagerie cli` handles invalid or unreadable input, and commands that need no server.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use crate::cli_fixture::CliFixture;
use crate::program::{CLOSED_ADDRESS, cli, menagerie, run_ok, run_with_input, stderr, stdout, write_config};
use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use menagerie_core::embedded::Server;

/// Regression test: `menagerie cli version` waited 10 s for a server that it does not need, and failed without one.
#[test]
fn local_commands_work_without_a_server() {
    let output = run_ok(cli(CLOSED_ADDRESS).arg("version"));
    assert_eq!(output.stdout, format!("Menagerie CLI version: {}\n", env!("CARGO_PKG_VERSION")).as_bytes());
    for command in [&["help", "ls"][..], &["history"], &["printwatches", "off"], &["close"], &["quit"]] {
        run_ok(cli(CLOSED_ADDRESS).args(command));
    }
}

/// Regression test: a non-UTF-8 line ended the shell with a misleading output error. Later commands did not run, and
/// the session stayed open.
#[tokio::test(flavor = "multi_thread")]
async fn non_utf8_line_is_rejected_and_later_lines_run() {
    let shell = CliFixture::start().await;
    let output = shell.run_script(b"create -e /a\ncreate /b \xff\r\ncreate /c x\r\nget /c");
    assert_eq!(output.stdout, b"Created /a\nCreated /c\nx\n", "{output:?}");
    assert!(stderr(&output).starts_with("error: line 2 is not UTF-8"), "{output:?}");
    assert_eq!(output.status.code(), Some(2));
    let client = shell.client().await;
    let mut names = client.get_children("/").await.unwrap();
    names.sort();
    assert_eq!(names, ["c", "zookeeper"], "closing the session must delete the ephemeral /a");
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_stdin_is_reported() {
    let server = Server::start().await.unwrap();
    let output = cli(&server.connect_string()).stdin(File::open(env!("CARGO_MANIFEST_DIR")).unwrap()).output().unwrap();
    assert!(stderr(&output).starts_with("error: cannot read the commands: "), "{output:?}");
    assert_eq!(output.status.code(), Some(2));
}

/// Regression test: a non-UTF-8 argument caused a panic.
#[test]
fn non_utf8_argument_is_rejected() {
    for words in [&["get", "/\u{e9}"][..], &["get"]] {
        let output = cli(CLOSED_ADDRESS).args(words).arg(OsStr::from_bytes(b"/\xff")).output().unwrap();
        assert!(stderr(&output).starts_with("error: invalid UTF-8"), "{output:?}");
        assert_eq!(output.status.code(), Some(2));
    }
}

/// Regression test: `import` reads its file several times. With a pipe, the later passes read nothing, and it still
/// reported success.
#[tokio::test(flavor = "multi_thread")]
async fn an_import_from_a_pipe_is_refused() {
    let server = Server::start().await.unwrap();
    let export = b"{\"export\":1,\"root\":\"/a\"}\n{\"path\":\"/a\"}\n{\"end\":true,\"znodes\":1}\n";
    let output = run_with_input(cli(&server.connect_string()).args(["import", "/dev/stdin"]), export);
    assert!(stderr(&output).starts_with("error: cannot read /dev/stdin: not a regular file"), "{output:?}");
    assert_eq!(output.status.code(), Some(2));
}

/// Regression test: `history` printed the password of an `addauth` command.
#[tokio::test(flavor = "multi_thread")]
async fn history_hides_credentials() {
    let input = b"addauth digest bob:secret\n'AddAuth' digest ann:secret\nredo 0\nhistory\nhistory --json\n";
    let output = CliFixture::start().await.run_script(input);
    assert!(output.status.success(), "{output:?}");
    let text = stdout(&output);
    assert!(text.contains("0 - addauth ***\n1 - addauth ***\n2 - redo 0\n") && !text.contains("secret"), "{text}");
}

/// Regression test: the history kept every command, so the memory of a long-running script grew without limit.
#[tokio::test(flavor = "multi_thread")]
async fn history_keeps_only_the_latest_commands() {
    let input = format!("cd /zookeeper\n{}redo 1\nredo 0\nls .\nhistory\n", "pwd\n".repeat(999));
    let output = CliFixture::start().await.run_script(input);
    let (message, text) = (stderr(&output), stdout(&output));
    assert!(message.contains("there is no command 0"), "{message}");
    assert_eq!(text.matches("/zookeeper\n").count(), 1000, "`redo 1` must still work");
    assert!(!text.contains("quota"), "relative paths must fail, because the dropped command may be a `cd`");
    assert!(text.ends_with("1001 - redo 0\n1002 - ls .\n1003 - history\n"), "{text}");
}

/// `setAcl -R` must list a znode's children before it replaces the ACL, which may deny reads.
#[tokio::test(flavor = "multi_thread")]
async fn recursive_set_acl_can_remove_read_permission() {
    let input = b"create /a\ncreate /a/b\ncreate /a/b/c\nsetAcl -R /a world:anyone:a\ngetAcl /a/b/c\n";
    let output = CliFixture::start().await.run_script(input);
    assert!(output.status.success() && output.stdout.ends_with(b": a\n"), "{output:?}");
}

/// Regression test: a failed `cd` kept the current znode if it was in upper case, had an unclosed quote, was not UTF-8
/// or was run by `redo`. A following `deleteall .` deleted that znode.
#[tokio::test(flavor = "multi_thread")]
async fn every_form_of_failed_cd_disables_relative_paths() {
    let shell = CliFixture::start().await;
    let client = shell.client().await;
    for cd in [&b"CD /missing"[..], b"cd '/missing", b"cd /\xff", b"redo 0"] {
        let input = [&b"cd /missing\ncreate /keep\ncd /keep\n"[..], cd, &b"\ndeleteall .\n"[..]].concat();
        let output = shell.run_script(input);
        assert!(client.exists("/keep").await.unwrap().is_some(), "{}: {output:?}", cd.escape_ascii());
    }
}

/// Regression test: after a byte order mark, `cd` was an unknown command, and the rest of the script ran in the root.
#[tokio::test(flavor = "multi_thread")]
async fn byte_order_marks_of_concatenated_scripts_are_skipped() {
    let output = CliFixture::start().await.run_script("\u{feff}create /app\r\n\u{feff}cd /app\r\npwd\r\n");
    assert_eq!(output.stdout, b"Created /app\n/app\n", "{output:?}");
    assert!(output.status.success(), "{output:?}");
}

/// Regression test: after a failed `cd` in a script, `pwd` printed an empty path.
#[tokio::test(flavor = "multi_thread")]
async fn pwd_fails_after_a_failed_cd() {
    let output = CliFixture::start().await.run_script(b"cd /missing\npwd\npwd --json\ncd /\npwd\n");
    assert_eq!(output.stdout, b"/\n", "{output:?}");
    assert!(stderr(&output).contains("pwd: the last `cd` failed"), "{output:?}");
}

/// Regression test: in a script, `cd /jobs/$ID` with an unset variable changed to `/jobs`, which a following
/// `deleteall .` deleted.
#[tokio::test(flavor = "multi_thread")]
async fn scripts_cannot_cd_to_a_path_with_a_trailing_slash() {
    let output = CliFixture::start().await.run_script(b"create /jobs\ncd /jobs/\ndeleteall .\ncd /\nls\n");
    assert_eq!(output.stdout, b"Created /jobs\n[jobs, zookeeper]\n", "{output:?}");
    assert_eq!(output.status.code(), Some(2));
}

/// Regression test: in a script, `cd $DIR` with an unset variable changed to the root, so a following `deleteall tmp`
/// deleted `/tmp`.
#[tokio::test(flavor = "multi_thread")]
async fn scripts_cannot_cd_without_a_path() {
    let shell = CliFixture::start().await;
    for cd in ["cd ", "cd ''", "cd --", "cd\nredo 1"] {
        let script = format!("create /tmp\n{cd}\ndeleteall tmp\nls /\ndelete /tmp\n");
        let output = shell.run_script(script);
        assert_eq!(output.stdout, b"Created /tmp\n[tmp, zookeeper]\n", "{cd}: {output:?}");
    }
}

/// Regression test: after a failed `connect`, the rest of a script wrote to the previous ensemble.
#[tokio::test(flavor = "multi_thread")]
async fn failed_connect_closes_the_session_of_a_script() {
    let shell = CliFixture::start().await;
    let client = shell.client().await;
    for connect in [&b"connect host:x"[..], b"CONNECT host:x", b"connect 'host", b"connect \xff", b"redo 0"] {
        let input = [&b"connect host:x\nconnect\nsync /\n"[..], connect, &b"\ncreate /wrong\n"[..]].concat();
        let output = shell.run_script(input);
        assert!(client.exists("/wrong").await.unwrap().is_none(), "{}: {output:?}", connect.escape_ascii());
        assert_eq!(output.stdout, b"Sync is OK\n", "a later `connect` must open a session: {output:?}");
    }
}

/// Regression test: `ls -R -w` watched only the children of the top znode. `zkCli.sh` watches the children of every
/// znode, and the data of the top znode (`ZKUtil.visitSubTreeDFS`).
#[tokio::test(flavor = "multi_thread")]
async fn recursive_ls_watches_the_whole_subtree() {
    let input = b"create /a\ncreate /a/b\ncreate /a/b/c\nls -R -w /a\nremovewatches /a/b/c -c\nremovewatches /a -d\n";
    let output = CliFixture::start().await.run_script(input);
    let printed = stdout(&output);
    assert!(printed.contains("type:ChildWatchRemoved path:/a/b/c\n"), "{output:?}");
    assert!(printed.contains("type:DataWatchRemoved path:/a\n"), "{output:?}");
}

/// Regression test: `connect` undid `printwatches off`, so watch events appeared in the output of a script.
#[tokio::test(flavor = "multi_thread")]
async fn connect_keeps_the_printwatches_setting() {
    let output = CliFixture::start().await.run_script(b"printwatches off\nconnect\nprintwatches\n");
    assert_eq!(output.stdout, b"printwatches is off\n", "{output:?}");
}

/// Regression test: a line that was not UTF-8 ended the shell and its session. The first `quit` below is ignored,
/// because the shell treats it as the rest of that line.
#[test]
fn interactive_shell_starts_on_a_dumb_terminal() {
    if !Command::new("script").args(["-qec", "true", "/dev/null"]).output().is_ok_and(|it| it.status.success()) {
        eprintln!("skipped: needs `script` from util-linux");
        return;
    }
    let mut command = Command::new("script");
    command.args(["-qec", &format!("\"$PROGRAM\" cli --server {CLOSED_ADDRESS}"), "/dev/null"]);
    command.envs([("PROGRAM", env!("CARGO_BIN_EXE_menagerie")), ("TERM", "dumb"), ("MENAGERIE_HISTORY", "")]);
    let output = run_with_input(&mut command, b"get /caf\xe9\nquit\nversion\nquit\n");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains("not UTF-8") && printed.contains("CLI version"), "{printed}");
}

/// Regression test: `bench` reads `--client-configuration` once per connection. A pipe can be read only once, so all
/// connections but the first found no TLS settings.
#[test]
fn bench_refuses_a_client_configuration_from_a_pipe() {
    let args = ["bench", "--znodes", "1", "--connect", CLOSED_ADDRESS, "--client-configuration", "/dev/stdin"];
    let output = run_with_input(menagerie().args(args), b"jute.maxbuffer=4096\n");
    assert!(stderr(&output).contains("needs a regular file"), "{output:?}");
}

/// Regression test: each attempt read the files again. A pipe was then empty, so `health` continued without TLS.
#[test]
fn wait_does_not_read_a_pipe_twice() {
    let jaas = r#"Client { x.DigestLoginModule required username="a" password="b"; };"#;
    for (name, option, input, expected) in
        [("health", "--client-configuration", "", "needs a regular file"), ("status", "--jaas", jaas, "is it running?")]
    {
        let args = [name, "--wait", "1", "--server", CLOSED_ADDRESS, option, "/dev/stdin"];
        let output = run_with_input(menagerie().args(args), input.as_bytes());
        assert!(stderr(&output).contains(expected), "{output:?}");
    }
}

/// Regression test: for a piped backup, snapshot or log, the only explanation was "Illegal seek".
#[test]
fn piped_data_file_is_refused_with_advice() {
    let home = tempfile::tempdir().unwrap();
    let config = write_config(home.path(), "clientPort=1\n");
    let restore = ["restore", "/dev/stdin", config.to_str().unwrap()];
    for args in [restore, ["snapshot", "dump", "/dev/stdin"], ["log", "dump", "/dev/stdin"]] {
        let output = run_with_input(menagerie().args(args), b"");
        assert!(!output.status.success() && stderr(&output).contains("to a regular file"), "{args:?}: {output:?}");
    }
}
