//! A short run of `harness chaos` that injects each kind of fault once. The test is skipped without permission to
//! create network namespaces, unless `MENAGERIE_REQUIRE` includes `netns`.

use std::process::{Command, Stdio};

use menagerie_integration::TestResult;
use menagerie_integration::harness::process;

#[test]
fn guarantees_hold_while_members_are_killed_paused_and_partitioned() -> TestResult {
    check_harness_run("chaos --steps 6 --clients 12", "no violation found")
}

/// Runs `harness` with `arguments`. It must succeed, and either print `verdict` or be skipped.
pub(super) fn check_harness_run(arguments: &str, verdict: &str) -> TestResult {
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    command.env("CARGO_BIN_EXE_menagerie-run-under-test", env!("CARGO_BIN_EXE_menagerie-run-under-test"));
    let output = command.args(arguments.split(' ')).stdin(Stdio::null()).output()?;
    let printed = process::output_text(&output);
    assert!(output.status.success(), "{printed}");
    assert!(printed.contains(verdict) || printed.contains("skipped: "), "{printed}");
    println!("{printed}");
    Ok(())
}
