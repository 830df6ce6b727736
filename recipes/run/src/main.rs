//! The `menagerie-run` executable.

fn main() -> std::process::ExitCode {
    menagerie_run::run()
}
