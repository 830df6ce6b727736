//! The recipe scenarios in the simulation: fixed seeds pass, planted bugs are found, and runs are deterministic.

use clap::ValueEnum;
use menagerie_integration::TestResult;
use menagerie_integration::scenarios::recipes;
use menagerie_integration::sim::command::reproduce_hint;
use menagerie_integration::sim::recipes::{RecipeSimBug, RecipeSimOptions, run};

/// The number of seeds per recipe. For a longer search, use `simulate --recipes`.
const SEEDS: u64 = 2 * crate::SEED_FACTOR;
/// The number of seeds within which a planted bug must be found.
const SEEDS_PER_BUG: u64 = 40;

fn names() -> impl Iterator<Item = &'static str> {
    recipes::all(None).into_iter().map(|scenario| scenario.name())
}

#[test]
fn every_recipe_keeps_its_invariants() -> TestResult {
    // This is the longest test of its binary, and would otherwise finish on one core.
    std::thread::scope(|threads| {
        let odd = threads.spawn(|| check_invariants(names().skip(1).step_by(2)));
        check_invariants(names().step_by(2))?;
        odd.join().map_err(|_| "a simulation panicked")?
    })
}

fn check_invariants(names: impl Iterator<Item = &'static str>) -> TestResult {
    for name in names {
        let (mut done, mut cuts) = (0, 0);
        for seed in 1..=SEEDS {
            let report = run(name, &RecipeSimOptions::for_seed(seed)).map_err(|violation| {
                format!("{violation}; {}", reproduce_hint(&format!(" --recipes {name} --seed {seed}")))
            })?;
            done += report.done;
            cuts += report.lost_messages;
        }
        // A run without operations or faults would pass trivially.
        assert!(done > SEEDS as usize && cuts > 0, "{name}: {done} operations, {cuts} lost messages");
    }
    Ok(())
}

/// Regression test: a `Sequence::next` call whose session expires may take a second number in the next session. The
/// checker allowed only one number per call, and reported the skipped number as a violation.
#[test]
fn sequence_may_skip_a_number_when_a_session_expires() -> TestResult {
    run("sequence", &RecipeSimOptions::for_seed(3297))?;
    Ok(())
}

#[test]
#[ignore = "a slow test of the simulator itself; `just verify` runs it"]
fn planted_bugs_are_found() {
    for &bug in RecipeSimBug::value_variants() {
        let fails = |seed: &u64| {
            run("lock", &RecipeSimOptions { planted: Some(bug), ..RecipeSimOptions::for_seed(*seed) }).is_err()
        };
        let found = (1..=SEEDS_PER_BUG).find(fails);
        assert_eq!(found.is_some(), bug != RecipeSimBug::NoBug, "{bug:?}, with {SEEDS_PER_BUG} seeds: {found:?}");
    }
}

#[test]
#[ignore = "a slow test of the simulator itself; `just verify` runs it"]
fn same_seed_gives_the_same_run() -> TestResult {
    // Skip the `Partitioner` recipe, whose runs are not deterministic: a member holds many items in one session, and
    // tokio wakes their tasks in a random order.
    for name in names().filter(|name| *name != "partition") {
        let options = RecipeSimOptions::for_seed(7);
        assert_eq!(run(name, &options)?, run(name, &options)?, "{name}");
    }
    Ok(())
}
