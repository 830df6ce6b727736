//! Tests `menagerie-run` through shell scripts, including the `bash` blocks of the book.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use menagerie_integration::harness::jaas::{JAAS_CONFIG_KEY, JaasFile, SASL_PROVIDER};
use menagerie_integration::harness::process::KillOnDrop;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::tls_server::TlsServer;
use menagerie_integration::harness::wait;
use menagerie_integration::{TestResult, workspace};
use rustix::process::{Pid, Signal, kill_process_group};

const MENAGERIE_RUN: &str = env!("CARGO_BIN_EXE_menagerie-run-under-test");
const SCRIPT_TIMEOUT: Duration = Duration::from_mins(3);
/// Defines `await FILE`, which waits until the file exists, and `gone PID`, which waits until the process is dead.
const HELPERS: &str = r#"
await() { until [ -e "$1" ]; do sleep 0.05; done; }
gone() { while grep -qs '^State:.[^Z]' "/proc/$1/status"; do sleep 0.05; done; }
"#;

/// Runs `script` with bash in an empty directory, with both programs on its path, and checks its standard output.
fn check_script(hosts: &str, script: &str, expected: &str) -> TestResult {
    let directory = tempfile::tempdir()?;
    let (bin, work) = (directory.path().join("bin"), directory.path().join("work"));
    fs::create_dir(&bin)?;
    fs::create_dir(&work)?;
    symlink(MENAGERIE_RUN, bin.join("menagerie-run"))?;
    symlink(env!("CARGO_BIN_EXE_menagerie-under-test"), bin.join("menagerie"))?;
    let (stdout, stderr) = (directory.path().join("stdout"), directory.path().join("stderr"));
    let mut command = Command::new("bash");
    command.args(["-c", script]).current_dir(work).process_group(0).env_remove("MENAGERIE_LOG");
    command.env("MENAGERIE_CONNECT", hosts).env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH")?));
    command.stdin(Stdio::null()).stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
    let mut shell = KillOnDrop(command.spawn()?);
    let status = wait::for_value(SCRIPT_TIMEOUT, || shell.try_wait())?;
    // Kill the background processes that a failed script has left.
    let _ = kill_process_group(Pid::from_child(&shell), Signal::KILL);
    let (printed, errors) = (fs::read_to_string(stdout)?, fs::read_to_string(stderr)?);
    assert!(status.is_some(), "timed out:\n{script}\n{printed}\n{errors}");
    assert_eq!(printed, expected, "\n{script}\n{errors}");
    Ok(())
}

/// Runs `script` against a new server, whose process id is in `$SERVER`.
fn check(script: &str, expected: &str) -> TestResult {
    let server = ServerProcess::start(ServerSoftware::menagerie()?)?;
    let pid = server.pid().ok_or("the server is not running")?;
    check_script(&server.connect_string(), &format!("SERVER={pid}{HELPERS}{script}"), expected)
}

/// Runs each `bash` block of the tutorial, and compares its output with the `text` block that follows it.
fn check_transcripts(software: ServerSoftware) -> TestResult {
    let server = ServerProcess::start(software)?;
    let mut count = 0;
    for page in workspace::files("book/src/recipes", "md")? {
        for rest in workspace::read(&page)?.split("```bash\n").skip(1) {
            let (script, rest) = rest.split_once("```\n\n```text\n").ok_or("a bash block has no output")?;
            check_script(&server.connect_string(), script, rest.split("```").next().unwrap_or_default())?;
            count += 1;
        }
    }
    assert!(count >= 8, "only {count} transcripts: are the blocks still marked `bash`?");
    Ok(())
}

#[test]
fn book_transcripts_print_the_documented_output() -> TestResult {
    check_transcripts(ServerSoftware::menagerie()?)
}

#[test]
fn book_transcripts_print_the_same_on_zookeeper() -> TestResult {
    ServerSoftware::zookeeper()?.map_or(Ok(()), check_transcripts)
}

#[test]
fn each_failure_gives_one_line_and_its_exit_code() -> TestResult {
    let server = ServerProcess::start(ServerSoftware::menagerie()?)?;
    let table: [(&[&str], i32, &str); 13] = [
        (&[], 125, "requires a subcommand"),
        (&["lcok"], 125, "unrecognized subcommand 'lcok'"),
        (&["lock", "/x"], 125, "<COMMAND>"),
        (&["lock", "x", "--", "true"], 125, "a path must start with /"),
        (&["lock", "/x", "--timeout", "soon", "--", "true"], 125, "expected a number of seconds"),
        (&["lock", "/x", "--shared", "--limit", "2", "--", "true"], 125, "cannot be used with"),
        (&["cron", "/x", "often", "--", "true"], 125, "invalid value 'often'"),
        (&["--jaas", "/no/such/file", "tasks"], 125, "/no/such/file: "),
        (&["--server", "127.0.0.1:1", "lock", "/x", "--", "true"], 122, "cannot connect to 127.0.0.1:1"),
        (&["tasks", "--server", "127.0.0.1:1", "--connect-timeout", "0.2"], 122, "cannot connect to 127.0.0.1:1"),
        (&["lock", "/x", "--", "/"], 126, "cannot run /"),
        (&["lock", "/x", "--", "/no/such/program"], 127, "cannot run /no/such/program"),
        (&["requeue", "task-0000000007"], 1, "has no dead letter"),
    ];
    for (args, code, message) in table {
        let mut command = Command::new(MENAGERIE_RUN);
        command.env("MENAGERIE_CONNECT", server.connect_string()).env_remove("MENAGERIE_LOG");
        let output = command.args(args).stdin(Stdio::null()).output()?;
        let printed = String::from_utf8(output.stderr)?;
        assert_eq!((output.status.code(), printed.lines().count()), (Some(code), 1), "{args:?}: {printed}");
        assert!(printed.starts_with("menagerie-run: ") && printed.contains(message), "{args:?}: {printed}");
    }
    Ok(())
}

#[test]
fn lock_modes_exclude_the_right_contenders() -> TestResult {
    let script = r"
        menagerie-run lock /a -- menagerie-run lock /a --timeout 0.2 -- true; echo $?
        menagerie-run lock /a -- menagerie-run lock /a -n -E 9 --shared -- true; echo $?
        menagerie-run lock /b --mutex -- menagerie-run lock /b --mutex -n -- true; echo $?
        two='menagerie-run lock /c --limit 2 -n --'
        $two $two true; echo $?
        $two $two $two true; echo $?";
    check(script, "124\n9\n124\n0\n124\n")
}

#[test]
fn signals_are_forwarded_and_a_waiter_exits_on_them() -> TestResult {
    let script = r#"
        menagerie-run lock /x -- sh -c 'trap "touch usr1" USR1; touch started; while :; do sleep 0.05; done' &
        holder=$!
        await started; kill -USR1 $holder; await usr1
        menagerie-run lock /x -- echo ran &
        until menagerie cli ls /x | grep -q ,; do sleep 0.05; done
        kill $!; wait $!; echo $?
        kill $holder; wait $holder; echo $?
        menagerie-run lock /x --no-wait -- echo free"#;
    check(script, "143\n143\nfree\n")
}

#[test]
fn process_group_dies_with_the_runner_and_with_the_command() -> TestResult {
    let script = r#"
        child='sleep 600 & echo $! >new; mv new pid'
        for wrapper in env 'timeout 600'; do
            menagerie-run lock /x --shared -- $wrapper sh -c "$child; wait" &
            await pid; kill -KILL $!; gone $(cat pid); rm pid; echo dead
        done
        menagerie-run lock /y -- sh -c "$child"; gone $(cat pid); echo dead"#;
    check(script, "dead\ndead\ndead\n")
}

#[test]
fn unresponsive_server_causes_sigterm_then_sigkill() -> TestResult {
    let script = r#"
        menagerie-run lock /x -- sh -c 'trap "echo term" TERM; touch started; while :; do sleep 0.05; done' &
        await started; kill -STOP $SERVER; wait $!; echo $?"#;
    check(script, "term\n123\n")
}

#[test]
fn leader_campaigns_again_after_a_loss() -> TestResult {
    let script = r"
        menagerie-run leader /x -- sh -c '[ -e started ] && exit 7; touch started; sleep 600' &
        await started; menagerie cli delete /x/$(menagerie cli ls /x | tr -d '[]') >/dev/null
        wait $!; echo $?";
    check(script, "7\n")
}

#[test]
fn cancelling_a_task_kills_its_command() -> TestResult {
    let script = r"
        menagerie-run master &
        menagerie-run worker slow -- sh -c 'echo $$ >new; mv new pid; sleep 600' &
        task=$(menagerie-run submit slow)
        await pid; menagerie-run cancel $task; gone $(cat pid)
        menagerie-run tasks | cut -f2
        menagerie-run result $task; echo $?
        kill $(jobs -p); wait";
    check(script, "cancelled\n1\n")
}

#[test]
fn tls_and_sasl_work_as_in_the_shell() -> TestResult {
    let secured = TlsServer::start(ServerSoftware::menagerie()?, &[])?;
    let properties = secured.authority.java_properties(Some("alice"))?;
    let script = format!("menagerie-run --client-configuration '{}' lock /x -- echo tls", properties.display());
    check_script(&secured.hosts(), &script, "tls\n")?;

    let (right, wrong) = (JaasFile::new("bob", "bob-secret")?, JaasFile::new("bob", "wrong")?);
    let settings = [(JAAS_CONFIG_KEY, right.path()), SASL_PROVIDER];
    let server = ServerProcess::start_with(ServerSoftware::menagerie()?, &settings)?;
    let script =
        [&right, &wrong].map(|file| format!("menagerie-run --jaas '{}' lock /x -- true; echo $?\n", file.path()));
    check_script(&server.connect_string(), &script.concat(), "0\n125\n")
}
