//! Handles missing prerequisites of tests. By default, such a test prints `skipped: …` and passes. It fails instead if
//! the prerequisite is listed in the environment variable `MENAGERIE_REQUIRE` (comma-separated, for example
//! `apache,docker`).

use std::io;

/// The environment variable that lists the mandatory prerequisites.
pub const REQUIRE_ENV_VAR: &str = "MENAGERIE_REQUIRE";

/// Reports that the prerequisite `name` is missing. Prints a skip notice with `reason`, or fails if the prerequisite is
/// mandatory.
pub fn skip_or_fail(name: &str, reason: &str) -> io::Result<()> {
    skip_or_fail_with(&std::env::var(REQUIRE_ENV_VAR).unwrap_or_default(), name, reason)
}

fn skip_or_fail_with(required: &str, name: &str, reason: &str) -> io::Result<()> {
    if required.split(',').any(|word| word.trim() == name) {
        let message = format!("{REQUIRE_ENV_VAR} requires {name}, but {reason}");
        return Err(io::Error::new(io::ErrorKind::NotFound, message));
    }
    println!("skipped: {reason}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::skip_or_fail_with;

    #[test]
    fn missing_prerequisite_is_skipped_unless_it_is_required() {
        assert!(skip_or_fail_with("", "apache", "no jars").is_ok());
        assert!(skip_or_fail_with("docker", "apache", "no jars").is_ok());
        assert!(skip_or_fail_with("docker, apache", "apache", "no jars").is_err());
    }
}
