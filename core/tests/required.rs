//! Handles tests that depend on external software.
#![cfg(feature = "server")]

/// Prints why the test is skipped. Panics instead if `MENAGERIE_REQUIRE` lists `dependency`.
pub(crate) fn skip_or_fail(dependency: &str, reason: &str) {
    let required = std::env::var("MENAGERIE_REQUIRE").unwrap_or_default();
    assert!(
        !required.split(',').any(|word| word.trim() == dependency),
        "MENAGERIE_REQUIRE names {dependency}, but {reason}"
    );
    println!("skipped: {reason}");
}
