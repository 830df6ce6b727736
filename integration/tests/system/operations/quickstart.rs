//! Runs the commands of the book's quickstart in a shell, and compares the output with the page.
//!
//! The test differs from a reader's run in three ways: the programs are already built, the ports are replaced with free
//! ones, and the session timeout is long enough for a slow machine.

use std::assert_matches;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use menagerie_integration::harness::ensemble::WAIT_TIMEOUT;
use menagerie_integration::harness::interactive::InteractiveProcess;
use menagerie_integration::harness::wait;
use menagerie_integration::{LONG_SESSION, TestResult, port, workspace};

const PROGRAMS: [(&str, &str); 2] = [
    ("menagerie", env!("CARGO_BIN_EXE_menagerie-under-test")),
    ("distributed_lock", env!("CARGO_BIN_EXE_distributed-lock-under-test")),
];
const PORTS: [&str; 9] = ["2181", "2182", "2183", "2881", "2882", "2883", "3881", "3882", "3883"];

#[test]
fn quickstart_lock_survives_leader_loss_and_passes_on_when_its_holder_dies() -> TestResult {
    let [build, start, hold, wait, inspect, kill_leader, inspect_again, restart, kill_holder, stop] = &steps()?[..]
    else {
        return Err("the quickstart's number of steps does not match this test".into());
    };
    assert!(PROGRAMS.iter().all(|(name, _)| build.commands.contains(&format!("--bin {name}"))));
    let clone = tempfile::tempdir()?;
    let mut terminal = QuickstartShell::open(clone.path())?;
    for step in [build, start, hold, wait] {
        terminal.run(step)?;
    }
    let before = terminal.repeat(inspect)?;

    terminal.run(kill_leader)?;
    terminal
        .repeat(&QuickstartStep { commands: "menagerie health $leader/zoo.cfg".into(), output: "no answer".into() })?;
    let after = terminal.repeat(inspect_again)?;
    assert_eq!(contenders(&before), contenders(&after));
    terminal.run(restart)?;
    assert_eq!(terminal.tokens().len(), 1, "{}", terminal.0.transcript());

    terminal.run(kill_holder)?;
    let transcript = terminal.0.transcript();
    assert_matches!(terminal.tokens()[..], [first, second] if first < second, "{transcript}");
    assert!(!transcript.contains("lost the lock"), "{transcript}");
    terminal.run(stop)
}

/// An `sh` block of the quickstart, and the following `text` block with its expected output, if any.
struct QuickstartStep {
    commands: String,
    output: String,
}

impl QuickstartStep {
    /// Returns whether `printed` contains the expected output, in which `…` matches any text.
    fn matches(&self, printed: &str) -> bool {
        self.output.split('…').try_fold(printed, |rest, piece| Some(rest.split_once(piece)?.1)).is_some()
    }
}

/// Parses the steps from the page's numbered sections.
fn steps() -> TestResult<Vec<QuickstartStep>> {
    let page = workspace::read("book/src/quickstart.md")?;
    let mut sections: String = page.split("\n## ").filter(|section| section.starts_with(char::is_numeric)).collect();
    // Replace the ports in two passes, because a free port may contain the digits of a fixed one.
    for fixed in PORTS {
        sections = sections.replace(fixed, &format!("<{fixed}>"));
    }
    for fixed in PORTS {
        sections = sections.replace(&format!("<{fixed}>"), &port::free()?.to_string());
    }
    sections = sections.replace("tickTime=", &format!("minSessionTimeout={}\ntickTime=", LONG_SESSION.as_millis()));
    let mut steps: Vec<QuickstartStep> = Vec::new();
    for block in sections.split("```").skip(1).step_by(2) {
        match (block.split_once('\n'), steps.last_mut()) {
            (Some(("sh", commands)), _) => {
                steps.push(QuickstartStep { commands: commands.into(), output: String::new() });
            }
            (Some(("text", output)), Some(step)) => step.output = output.into(),
            _ => return Err(format!("the block contains neither commands nor their output: {block}").into()),
        }
    }
    Ok(steps)
}

/// Returns the role, znode and session of each contender that `menagerie cli recipes` lists.
fn contenders(printed: &str) -> Vec<Vec<&str>> {
    let lines = printed.lines().filter(|line| line.contains("-lock-"));
    lines.map(|line| line.split_whitespace().take(4).collect()).collect()
}

/// An `sh` process that runs the quickstart's commands, in a process group of its own. Dropping this value kills the
/// group.
struct QuickstartShell(InteractiveProcess);

impl QuickstartShell {
    fn open(clone: &Path) -> TestResult<Self> {
        let built = clone.join("target/debug");
        std::fs::create_dir_all(&built)?;
        for (name, path) in PROGRAMS {
            symlink(path, built.join(name))?;
        }
        let mut shell = Command::new("sh");
        shell.current_dir(clone).env("TMPDIR", clone).process_group(0);
        let mut terminal = QuickstartShell(InteractiveProcess::start(shell)?);
        terminal.0.send_line("exec 2>&1; cargo() { :; }")?;
        Ok(terminal)
    }

    /// Runs the step's commands, which must succeed, and waits for their expected output.
    fn run(&mut self, step: &QuickstartStep) -> TestResult {
        let from = self.0.transcript().len();
        let printed = self.enter(step)?;
        assert!(printed.ends_with("[exit 0, done]"), "{}{}", step.commands, self.0.transcript());
        self.until(step, |terminal| Ok(terminal.0.transcript().split_off(from))).map(drop)
    }

    /// Repeats a read-only command until it prints the expected output. The test runs faster than a reader types, so
    /// the first attempt may be too early.
    fn repeat(&mut self, step: &QuickstartStep) -> TestResult<String> {
        self.until(step, |terminal| terminal.enter(step))
    }

    fn enter(&mut self, step: &QuickstartStep) -> TestResult<String> {
        Ok(self.0.send_and_expect(&format!("{}\necho \"[exit $?, done]\"", step.commands), ", done]")?)
    }

    fn until(&mut self, step: &QuickstartStep, read: impl Fn(&mut Self) -> TestResult<String>) -> TestResult<String> {
        let printed = wait::for_match(WAIT_TIMEOUT, || read(self), |printed| step.matches(printed));
        Ok(printed.map_err(|error| format!("{error}\nexpected\n{}\nin\n{}", step.output, self.0.transcript()))?)
    }

    /// Returns the fencing tokens that lock holders have printed.
    fn tokens(&self) -> Vec<i64> {
        self.0.transcript().lines().filter_map(|line| line.split_once("fencing token ")?.1.parse().ok()).collect()
    }
}

impl Drop for QuickstartShell {
    fn drop(&mut self) {
        // Ignore errors, because the process group may have exited already.
        let _ = Command::new("sh").args(["-c", &format!("kill -9 -{}", self.0.pid())]).status();
    }
}
