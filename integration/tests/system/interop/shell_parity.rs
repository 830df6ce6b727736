//! Runs the same commands in ZooKeeper's Java shell and in `menagerie cli`, each against a fresh server of the same
//! software. The output must match, except for the differences that `SCRIPT` lists with their reasons.
//!
//! Each shell's stderr is merged into its stdout, so errors appear in order. The comparison ignores zxids, session ids,
//! timestamps, Menagerie's hints and `error:` prefix, and the timing of watch events.

use std::fmt::Write as _;
use std::process::Command;

use menagerie_integration::TestResult;
use menagerie_integration::harness::binary;
use menagerie_integration::harness::interactive::InteractiveProcess;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::zookeeper::ZooKeeperInstall;

/// Output of the `printwatches` command that is sent after every step to mark the end of that step's output.
const END_MARKER: &str = "printwatches is on\n";

/// A shell command, and the expected difference between the two shells, if any.
struct ShellParityTestStep {
    line: &'static str,
    /// ZooKeeper's output, Menagerie's output, and the reason for the difference.
    differs: Option<(&'static str, &'static str, &'static str)>,
}

const fn same(line: &'static str) -> ShellParityTestStep {
    ShellParityTestStep { line, differs: None }
}

const fn differs(
    line: &'static str,
    zookeeper: &'static str,
    menagerie: &'static str,
    reason: &'static str,
) -> ShellParityTestStep {
    ShellParityTestStep { line, differs: Some((zookeeper, menagerie, reason)) }
}

const SCRIPT: &[ShellParityTestStep] = &[
    same("create /a hello"),
    same("create /a/b x"),
    same("create -s /a/s- y"),
    same("create -e /e mine"),
    same("create -e -s /a/es- 'two words'"),
    same("create -c /box"),
    same("create -t 500000 /ttl x"),
    same("create -s -t 500000 /ttl- x"),
    same("create /a again"),
    same("create /none/child x"),
    same("create /e/child x"),
    same("ls /a"),
    same("ls -s /a"),
    same("ls -R /a"),
    same("ls -R -s /a"),
    same("ls /"),
    same("ls -R /zookeeper"),
    same("ls /none"),
    same("get /a"),
    same("get -s /a"),
    same("get /a/es-0000000002"),
    same("get /none"),
    same("set /a second"),
    same("set -s /a third"),
    same("set -v 2 /a fourth"),
    same("set -v 9 /a fifth"),
    same("set /none x"),
    same("stat /a"),
    same("stat /e"),
    same("stat /box"),
    same("stat /ttl"),
    same("stat /none"),
    same("create /empty"),
    differs("get /empty", "null", "", "null data is printed as empty; the text `null` could be mistaken for data"),
    // Commands in the syntax of ZooKeeper 3.4.
    same("ls /a watch"),
    same("get /a watch"),
    same("stat /a watch"),
    same("set /a changed"),
    // ACL and authentication commands.
    same("getAcl /a"),
    same("getAcl -s /a"),
    same("getAcl /none"),
    same("setAcl /a world:anyone:cdrwa,ip:127.0.0.1:r"),
    same("getAcl /a"),
    same("setAcl -s /a world:anyone:cdrwa"),
    same("setAcl -v 44 /a world:anyone:cdrwa"),
    same("setAcl -R /a world:anyone:cdrwa"),
    same("setAcl /none world:anyone:cdrwa"),
    same("setAcl /a digest:nocolon:r"),
    same("addauth digest bob:secret"),
    same("whoami"),
    same("create /bob x auth::cdrwa"),
    same("getAcl /bob"),
    same("create /readonly x world:anyone:r"),
    same("set /readonly y"),
    // Commands for ephemeral znodes and child counts, and `sync`.
    same("getEphemerals"),
    same("getEphemerals /a"),
    same("getAllChildrenNumber /a"),
    same("getAllChildrenNumber /"),
    same("getAllChildrenNumber /none"),
    same("sync /a"),
    // Quota commands.
    same("listquota /a"),
    same("setquota -n 5 /a"),
    same("listquota /a"),
    same("setquota -b 100 /a"),
    same("setquota -N 8 /a"),
    same("setquota -B 200 /a"),
    same("listquota /a"),
    same("get /zookeeper/quota/a/zookeeper_limits"),
    same("get /zookeeper/quota/a/zookeeper_stats"),
    same("setquota -n 1 /a"),
    same("setquota -b 1 /a"),
    differs(
        "setquota -n 0 /a",
        "the num quota must be greater than zero",
        "setquota: -n 0: the num quota must be greater than zero",
        "Menagerie names the flag",
    ),
    same("setquota -n 3 /a/b"),
    same("setquota -n 3 /none"),
    same("setquota -n 3 /zookeeper/quota"),
    same("delquota -b /a"),
    same("listquota /a"),
    same("delquota -n /a"),
    same("delquota -N /a"),
    same("delquota -B /a"),
    same("listquota /a"),
    same("delquota /a"),
    same("delquota /a"),
    same("delquota -n /a"),
    same("ls -R /zookeeper"),
    same("setquota -n 3 /a/b"),
    same("setquota -n 3 /a"),
    same("delquota /a/b"),
    // Commands for the ensemble configuration.
    same("config"),
    same("config -c"),
    same("config -s"),
    same("reconfig -add server.2=127.0.0.1:2001:3001;2181"),
    // Commands that add and remove watches.
    same("removewatches /a/b"),
    same("create /w x"),
    same("addWatch -m PERSISTENT /w"),
    same("set /w y"),
    same("removewatches /w"),
    same("removewatches /w -a"),
    same("stat -w /w"),
    same("delete /w"),
    // Delete commands, followed by the history commands and malformed input.
    same("delete /a"),
    same("delete -v 7 /a/b"),
    same("delete /none"),
    same("deleteall /none"),
    same("deleteall /a -b 10"),
    same("ls /"),
    same("history"),
    same("redo 1"),
    same("get /a"),
    differs(
        "rmr /a",
        "Command not found: Command not found rmr",
        "unknown command `rmr`: did you mean `deleteall`?",
        "Menagerie suggests the replacement; ZooKeeper first lists every command",
    ),
    differs("ls /box/", "Path must not end with / character", "[]", "tab completion leaves a trailing slash"),
    differs("ls a", "Path must start with / character", "Node does not exist: /a", "Menagerie accepts relative paths"),
    same("close"),
    // After `close`, ZooKeeper's shell prints `Not connected` twice: once for the step and once for the `printwatches`
    // marker command.
    differs(
        "ls /",
        "Not connected\nNot connected",
        "the session is closed",
        "Menagerie reports it once, with a hint on how to reconnect",
    ),
];

#[test]
fn shells_print_the_same_against_zookeeper() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    compare(&zookeeper, &ServerSoftware::ZooKeeper(zookeeper.clone()))
}

#[test]
fn shells_print_the_same_against_menagerie() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    compare(&zookeeper, &ServerSoftware::menagerie()?)
}

/// With a single command as arguments, both shells must agree on success or failure in their exit status.
#[test]
fn shells_agree_on_the_exit_status_of_a_single_command() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    let server = ServerProcess::menagerie(&[])?;
    for args in [&["ls", "/"][..], &["get", "/none"], &["frobnicate"], &["set", "/none"]] {
        let java = zookeeper.java_shell_command(&server.connect_string()).args(args).output()?;
        let mut menagerie = binary::command()?;
        let menagerie = menagerie.args(["cli", "-server", &server.connect_string()]).args(args).output()?;
        assert_eq!(java.status.success(), menagerie.status.success(), "{args:?}: {java:?} {menagerie:?}");
    }
    Ok(())
}

fn compare(zookeeper: &ZooKeeperInstall, software: &ServerSoftware) -> TestResult {
    let java = run_script(software, |hosts| {
        let mut command = zookeeper.java_shell_command(hosts);
        // Otherwise another thread could print the connection event in the middle of the first listing.
        command.arg("-waitforconnection");
        Ok(command)
    })?;
    let menagerie = run_script(software, |hosts| {
        let mut command = binary::command()?;
        command.args(["cli", "-server", hosts]);
        Ok(command)
    })?;
    let mut failures = String::new();
    for (step, (java, menagerie)) in SCRIPT.iter().zip(java.outputs.iter().zip(&menagerie.outputs)) {
        let (expected, is_right) = match step.differs {
            None => (String::from("the same"), java == menagerie),
            Some((zookeeper, other, reason)) => {
                (format!("{zookeeper:?} and {other:?}, because {reason}"), java == zookeeper && menagerie == other)
            }
        };
        if !is_right {
            writeln!(failures, "{}: expected {expected}; ZooKeeper:\n{java}\nMenagerie:\n{menagerie}\n", step.line)?;
        }
    }
    assert!(failures.is_empty(), "{failures}");
    assert_eq!(java.events, menagerie.events);
    Ok(())
}

/// The output of one shell for the whole script.
struct ShellScriptTranscript {
    /// The normalised output of each step.
    outputs: Vec<String>,
    /// Watch events, sorted and deduplicated.
    events: Vec<String>,
}

fn run_script(
    software: &ServerSoftware,
    shell: impl FnOnce(&str) -> std::io::Result<Command>,
) -> TestResult<ShellScriptTranscript> {
    let server = ServerProcess::start_with(software.clone(), &[("extendedTypesEnabled", "true")])?;
    let mut process = InteractiveProcess::start(merge_stderr(&shell(&server.connect_string())?))?;
    let mut outputs = Vec::new();
    let mut events = Vec::new();
    process.send_and_expect("printwatches", END_MARKER)?;
    // The script repeats this command with `redo 1`.
    process.send_and_expect("ls /", "[zookeeper]\n")?;
    for step in SCRIPT {
        process.send_line(step.line)?;
        let printed = process.send_and_expect("printwatches", END_MARKER)?;
        let printed = printed.strip_suffix(END_MARKER).unwrap_or_default();
        outputs.push(normalize(printed, &mut events));
    }
    process.send_line("quit")?;
    let (_, transcript) = process.finish()?;
    // Events that arrived after the last reply are at the end of the transcript.
    let rest = transcript.rsplit(END_MARKER).next().unwrap_or_default();
    normalize(rest, &mut events);
    events.sort();
    // ZooKeeper's shell prints one event per change. Menagerie's prints one for each command that set a watch.
    events.dedup();
    Ok(ShellScriptTranscript { outputs, events })
}

/// Wraps `command` so that its stderr is redirected to its stdout.
fn merge_stderr(command: &Command) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", "exec \"$@\" 2>&1", "sh"]).arg(command.get_program()).args(command.get_args());
    shell
}

/// Removes the parts of a shell's output that may differ between the shells, and moves watch events into `events`.
fn normalize(printed: &str, events: &mut Vec<String>) -> String {
    let mut lines = Vec::new();
    for line in printed.lines().map(|line| line.trim_prefix("error: ")) {
        if line.starts_with("WatchedEvent ") {
            // ZooKeeper's shell also prints session events. `menagerie cli` omits them when it is not interactive.
            if !line.contains("type:None") {
                events.push(line.to_owned());
            }
            continue;
        }
        let is_log = line.contains(" WARN org.apache.zookeeper.") || line.starts_with("EndOfStreamException: ");
        let is_ignored = is_log
            || line.is_empty()
            || line == "WATCHER::"
            || ["  hint: ", "  usage: ", "\t", "ZooKeeper -server ", "absolute path is "]
                .iter()
                .any(|begin| line.starts_with(begin));
        if !is_ignored {
            lines.push(mask_numbers(line));
        }
    }
    lines.join("\n")
}

/// Masks the zxids, session ids and timestamps in a line of a `Stat`. If the line is a list of paths, sorts it.
fn mask_numbers(line: &str) -> String {
    let Some((name, value)) = line.split_once(" = ") else { return sort_paths(line) };
    let blanked = match name {
        "ctime" | "mtime" => value.chars().map(mask_char).collect(),
        "cZxid" | "mZxid" | "pZxid" | "ephemeralOwner" if value != "0x0" => "0x…".to_owned(),
        _ => return line.to_owned(),
    };
    format!("{name} = {blanked}")
}

/// Sorts a printed list of paths. ZooKeeper lists ephemeral znodes in no particular order, and Menagerie sorts them.
fn sort_paths(line: &str) -> String {
    let Some(paths) = line.strip_prefix("[/").and_then(|rest| rest.strip_suffix(']')) else { return line.to_owned() };
    let mut paths: Vec<_> = paths.split(", /").collect();
    paths.sort_unstable();
    format!("[/{}]", paths.join(", /"))
}

fn mask_char(c: char) -> char {
    match c {
        '0'..='9' => '0',
        'a'..='z' => 'a',
        'A'..='Z' => 'A',
        other => other,
    }
}
