//! Runs the recipe crate's tests against two other services: a ZooKeeper server, and embedded ensembles in which each
//! client may connect to a different member.

use std::process::{Command, Stdio};

use menagerie_core::nonpoison::Mutex;
use menagerie_integration::harness::cargo::{self, BuiltExecutable};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::{TestResult, workspace};

/// Server settings for the recipe tests. They use TTL znodes, and a one-minute session timeout that exceeds the default
/// maximum of twenty ticks.
const SETTINGS: [(&str, &str); 2] = [("extendedTypesEnabled", "true"), ("maxSessionTimeout", "60000")];

/// Name prefix of the tests for failure scenarios known from other recipe libraries.
const SCENARIO_PREFIX: &str = "scenario_";

/// Other tests that the regular runs include. Each has found a bug that appears only on ZooKeeper.
const ZOOKEEPER_REGRESSION_TESTS: [&str; 2] =
    ["promise_04_exiting_with_an_error_releases_everything", "unreadable_vote_aborts_the_transaction_at_the_timeout"];

/// A test's name and the reason for skipping it.
type SkippedTest = (&'static str, &'static str);

/// Recipe tests that are not rerun here. They start their own service or need none, so they ignore the selected
/// service.
const SKIPPED_TESTS: [SkippedTest; 9] = [
    (
        "handover::lock_handover_wakes_one_waiter_and_costs_two_requests",
        "counts all of its server's requests and events",
    ),
    ("handover::exclusive_lock_handover_wakes_all_waiters", "counts all of its server's requests and events"),
    ("testing::lagging_member_serves_stale_reads_until_it_catches_up", "delays a member of an embedded ensemble"),
    ("queue::remove_sees_items_put_through_another_member", "delays a member of an embedded ensemble"),
    (
        "lock_faults::scenario_03_failover_to_a_lagging_follower_creates_no_duplicate_znode",
        "delays a member of an embedded ensemble",
    ),
    ("election_jitter::candidates_win_in_proportion_to_their_weights", "runs 200 elections on a server of its own"),
    ("election_jitter::random_delays_split_elections_evenly", "runs 200 elections on a server of its own"),
    ("directories::recipe_directories_are_reaped_when_empty", "needs a server with a short container check interval"),
    ("testing::clock_cannot_be_stopped_on_a_multi_thread_runtime", "needs no service"),
];

/// Serialises the runs of the recipe test binary, because each one uses all cores.
static RUN_LOCK: Mutex<()> = Mutex::new(());

#[test]
fn recipe_scenarios_pass_on_zookeeper() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let server = ServerProcess::start_with(zookeeper, &SETTINGS)?;
    run_scenarios(("MENAGERIE_TEST_CONNECT", &server.connect_string()))
}

#[test]
fn recipe_scenarios_pass_on_embedded_ensembles() -> TestResult {
    run_scenarios(("MENAGERIE_TEST_SERVICE", "ensemble"))
}

#[test]
#[ignore = "takes minutes and needs an idle machine, as some tests count requests; run it with `just recipe-suite`"]
fn all_recipe_tests_pass_on_zookeeper() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let server = ServerProcess::start_with(zookeeper, &SETTINGS)?;
    run_all(("MENAGERIE_TEST_CONNECT", &server.connect_string()))
}

#[test]
#[ignore = "takes minutes and needs an idle machine, as some tests count requests; run it with `just recipe-suite`"]
fn all_recipe_tests_pass_on_embedded_ensembles() -> TestResult {
    run_all(("MENAGERIE_TEST_SERVICE", "ensemble"))
}

/// Runs the scenario tests (lost replies, session expiries and partitions) and `ZOOKEEPER_REGRESSION_TESTS` with the
/// given environment variable.
fn run_scenarios(environment: (&str, &str)) -> TestResult {
    let filters: Vec<_> =
        std::iter::once(SCENARIO_PREFIX).chain(ZOOKEEPER_REGRESSION_TESTS).chain(skip_args()).collect();
    let passed = run(environment, &filters)?;
    let skipped = SKIPPED_TESTS.iter().filter(|(test, _)| test.contains(SCENARIO_PREFIX)).count();
    let is_scenario = |line: &&str| line.split_once("fn ").is_some_and(|(_, name)| name.contains(SCENARIO_PREFIX));
    let scenarios = test_sources()?.lines().filter(is_scenario).count() - skipped;
    assert_eq!(passed, scenarios + ZOOKEEPER_REGRESSION_TESTS.len(), "not all selected tests ran");
    Ok(())
}

/// Runs all recipe tests except `SKIPPED_TESTS` with the given environment variable.
fn run_all(environment: (&str, &str)) -> TestResult {
    let filters: Vec<_> = std::iter::once("--exact").chain(skip_args()).collect();
    let passed = run(environment, &filters)?;
    let is_test = |line: &&str| line.starts_with("#[test]") || line.starts_with("#[tokio::test");
    let test_count = test_sources()?.lines().filter(is_test).count();
    assert_eq!(passed, test_count - SKIPPED_TESTS.len(), "not all tests ran");
    Ok(())
}

fn skip_args() -> impl Iterator<Item = &'static str> {
    SKIPPED_TESTS.iter().flat_map(|(test, _)| ["--skip", *test])
}

/// Runs the recipe tests selected by `filters` with the given environment variable, and returns the number that passed.
/// Panics if one fails.
fn run(environment: (&str, &str), filters: &[&str]) -> TestResult<usize> {
    let program = program()?;
    let _guard = RUN_LOCK.lock();
    let mut command = Command::new(program.path);
    command.env(environment.0, environment.1).current_dir(workspace::root().join("recipes")).stdin(Stdio::null());
    let output = command.args(filters).output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "with {environment:?}:\n{printed}{errors}");
    Ok(printed.lines().filter(|line| line.starts_with("test ") && line.ends_with(" ... ok")).count())
}

/// Returns the concatenated sources of the recipe tests. Panics if a test in `SKIPPED_TESTS` no longer exists.
fn test_sources() -> TestResult<String> {
    let mut text = String::new();
    for file in workspace::files("recipes/tests", "rs")? {
        // The container tests are a separate binary.
        if !file.starts_with("recipes/tests/containers") {
            text += &workspace::read(file)?;
        }
    }
    for (test, reason) in SKIPPED_TESTS {
        let name = test.rsplit(':').next().unwrap_or(test);
        assert!(text.contains(&format!("fn {name}()")), "there is no test {test}, which {reason}");
    }
    Ok(text)
}

/// Builds the recipe test binary. `--workspace` resolves features as `cargo test --workspace` does, so existing build
/// artifacts are reused.
fn program() -> TestResult<BuiltExecutable> {
    let built = cargo::executables(&["test", "--no-run", "--workspace", "--test", "it"])?;
    let found = built.into_iter().find(|program| program.source.ends_with("recipes/tests/it.rs"));
    Ok(found.ok_or("cargo did not build the recipe test binary")?)
}
