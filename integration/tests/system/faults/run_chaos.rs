//! A short run of `harness run-chaos` that injects each kind of fault once. The test is skipped without permission to
//! create network namespaces, unless `MENAGERIE_REQUIRE` includes `netns`.

use std::process::{Command, Stdio};

use menagerie_integration::TestResult;

#[test]
fn commands_under_a_lock_do_not_overlap_while_servers_and_runners_fail() -> TestResult {
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    command.env("CARGO_BIN_EXE_menagerie-run-under-test", env!("CARGO_BIN_EXE_menagerie-run-under-test"));
    let output = command.args(["run-chaos", "--seconds", "0", "--runners", "6"]).stdin(Stdio::null()).output()?;
    let printed = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    assert!(output.status.success(), "{printed}");
    assert!(printed.contains("no other overlap found") || printed.contains("skipped: "), "{printed}");
    println!("{printed}");
    Ok(())
}
