//! A short run of `harness run-chaos` that injects each kind of fault once. The test is skipped without permission to
//! create network namespaces, unless `MENAGERIE_REQUIRE` includes `netns`.

use menagerie_integration::TestResult;

use super::chaos::check_harness_run;

#[test]
fn commands_under_a_lock_do_not_overlap_while_servers_and_runners_fail() -> TestResult {
    check_harness_run("run-chaos --seconds 0 --runners 6", "no other overlap found")
}
