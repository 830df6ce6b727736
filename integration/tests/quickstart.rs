//! Types the commands of the book's quickstart into a shell, and compares the output with the page.
//!
//! Three things differ from a reader's run: the programs are built already, the ports are free ones, and sessions last long enough for a
//! slow machine.

use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use menagerie_integration::dialogue::Dialogue;
use menagerie_integration::ensemble::PATIENCE;
use menagerie_integration::{LONG_SESSION, TestResult, port, workspace};

const PROGRAMS: [(&str, &str); 2] = [
    ("menagerie", env!("CARGO_BIN_EXE_menagerie-under-test")),
    ("distributed_lock", env!("CARGO_BIN_EXE_distributed-lock-under-test")),
];
const PORTS: [&str; 9] = ["2181", "2182", "2183", "2881", "2882", "2883", "3881", "3882", "3883"];

#[test]
fn the_lock_of_the_quickstart_outlives_the_leader_and_passes_on_when_its_holder_dies() -> TestResult {
    let [build, start, hold, wait, look, kill_leader, look_again, restart, kill_holder, stop] = &steps()?[..] else {
        return Err("the page has other steps than this test".into());
    };
    assert!(PROGRAMS.iter().all(|(name, _)| build.commands.contains(&format!("--bin {name}"))));
    let clone = tempfile::tempdir()?;
    let mut terminal = Terminal::open(clone.path())?;
    for step in [build, start, hold, wait] {
        terminal.run(step)?;
    }
    let before = terminal.repeat(look)?;

    terminal.run(kill_leader)?;
    terminal.repeat(&Step { commands: "menagerie health $leader/zoo.cfg".into(), output: "no answer".into() })?;
    let after = terminal.repeat(look_again)?;
    assert_eq!(contenders(&before), contenders(&after));
    terminal.run(restart)?;
    assert_eq!(terminal.tokens().len(), 1, "{}", terminal.0.transcript());

    terminal.run(kill_holder)?;
    let transcript = terminal.0.transcript();
    assert!(matches!(terminal.tokens()[..], [first, second] if first < second), "{transcript}");
    assert!(!transcript.contains("stopped in the middle"), "{transcript}");
    terminal.run(stop)
}

/// An `sh` block, and the `text` block after it if there is one.
struct Step {
    commands: String,
    output: String,
}

impl Step {
    /// Whether `printed` contains the expected output, in which `…` stands for any text.
    fn matches(&self, printed: &str) -> bool {
        self.output.split('…').try_fold(printed, |rest, piece| Some(rest.split_once(piece)?.1)).is_some()
    }
}

/// The steps of the numbered sections.
fn steps() -> TestResult<Vec<Step>> {
    let page = workspace::read("book/src/quickstart.md")?;
    let mut tour: String = page.split("\n## ").filter(|section| section.starts_with(char::is_numeric)).collect();
    // In two passes, because a free port may contain the digits of a fixed one.
    for fixed in PORTS {
        tour = tour.replace(fixed, &format!("<{fixed}>"));
    }
    for fixed in PORTS {
        tour = tour.replace(&format!("<{fixed}>"), &port::free()?.to_string());
    }
    tour = tour.replace("tickTime=", &format!("minSessionTimeout={}\ntickTime=", LONG_SESSION.as_millis()));
    let mut steps: Vec<Step> = Vec::new();
    for block in tour.split("```").skip(1).step_by(2) {
        match (block.split_once('\n'), steps.last_mut()) {
            (Some(("sh", commands)), _) => steps.push(Step { commands: commands.into(), output: String::new() }),
            (Some(("text", output)), Some(step)) => step.output = output.into(),
            _ => return Err(format!("neither commands nor their output: {block}").into()),
        }
    }
    Ok(steps)
}

/// The role, znode and session of each contender that `menagerie cli recipes` lists.
fn contenders(printed: &str) -> Vec<Vec<&str>> {
    let lines = printed.lines().filter(|line| line.contains("-lock-"));
    lines.map(|line| line.split_whitespace().take(4).collect()).collect()
}

/// A shell in a process group of its own. Dropping it kills the group.
struct Terminal(Dialogue);

impl Terminal {
    fn open(clone: &Path) -> TestResult<Self> {
        let built = clone.join("target/debug");
        std::fs::create_dir_all(&built)?;
        for (name, path) in PROGRAMS {
            symlink(path, built.join(name))?;
        }
        let mut shell = Command::new("sh");
        shell.current_dir(clone).env("TMPDIR", clone).process_group(0);
        let mut terminal = Terminal(Dialogue::start(shell)?);
        terminal.0.say("exec 2>&1; cargo() { :; }")?;
        Ok(terminal)
    }

    /// Types the commands, which must succeed, and waits for their output.
    fn run(&mut self, step: &Step) -> TestResult {
        let from = self.0.transcript().len();
        let printed = self.enter(step)?;
        assert!(printed.ends_with("[exit 0, done]"), "{}{}", step.commands, self.0.transcript());
        self.until(step, |terminal| Ok(terminal.0.transcript().split_off(from))).map(drop)
    }

    /// Types a command that only reads until it prints what the page shows: a test types faster than a reader.
    fn repeat(&mut self, step: &Step) -> TestResult<String> {
        self.until(step, |terminal| terminal.enter(step))
    }

    fn enter(&mut self, step: &Step) -> TestResult<String> {
        Ok(self.0.ask(&format!("{}\necho \"[exit $?, done]\"", step.commands), ", done]")?)
    }

    fn until(&mut self, step: &Step, read: impl Fn(&mut Self) -> TestResult<String>) -> TestResult<String> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let printed = read(self)?;
            if step.matches(&printed) {
                return Ok(printed);
            }
            assert!(Instant::now() < deadline, "expected\n{}\nin\n{}", step.output, self.0.transcript());
            thread::sleep(Duration::from_millis(200));
        }
    }

    /// The fencing tokens that holders have printed.
    fn tokens(&self) -> Vec<i64> {
        self.0.transcript().lines().filter_map(|line| line.split_once("fencing token ")?.1.parse().ok()).collect()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // The group may be gone already.
        let _ = Command::new("sh").args(["-c", &format!("kill -9 -{}", self.0.pid())]).status();
    }
}
