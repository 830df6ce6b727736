//! The `menagerie` program as tests start it: it hears nothing of the environment of whoever runs them.
#![cfg(all(feature = "server", feature = "cli"))]

use std::process::Command;

/// What the program reads, and what changes how it prints.
const VARIABLES: [&str; 7] = [
    "COLUMNS",
    "MENAGERIE_CONNECT",
    "MENAGERIE_HISTORY",
    "MENAGERIE_LOG",
    "NO_COLOR",
    "XDG_STATE_HOME",
    "ZOO_CONF_DIR",
];

/// The program; the caller adds the arguments.
pub(crate) fn menagerie() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_menagerie"));
    for variable in VARIABLES {
        command.env_remove(variable);
    }
    command.env("TZ", "UTC");
    command
}
