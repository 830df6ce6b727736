//! Outside software that a test needs.
#![cfg(feature = "server")]

/// Says why the test is skipped; fails if `MENAGERIE_REQUIRE` names the need.
pub(crate) fn absent(need: &str, why: &str) {
    let required = std::env::var("MENAGERIE_REQUIRE").unwrap_or_default();
    assert!(!required.split(',').any(|word| word.trim() == need), "MENAGERIE_REQUIRE names {need}, but {why}");
    println!("skipped: {why}");
}
