//! The `menagerie` executable.

fn main() -> std::process::ExitCode {
    menagerie::run()
}
