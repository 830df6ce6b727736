//! A short run of `harness chaos` that injects each kind of fault once. The test is skipped without permission to
//! create network namespaces, unless `MENAGERIE_REQUIRE` includes `netns`.

use std::process::{Command, Stdio};

use menagerie_integration::TestResult;

#[test]
fn guarantees_hold_while_members_are_killed_paused_and_partitioned() -> TestResult {
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    let output = command.args(["chaos", "--steps", "6", "--clients", "12"]).stdin(Stdio::null()).output()?;
    let printed = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    assert!(output.status.success(), "{printed}");
    assert!(printed.contains("no violation found") || printed.contains("skipped: "), "{printed}");
    println!("{printed}");
    Ok(())
}
