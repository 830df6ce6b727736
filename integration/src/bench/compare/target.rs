//! Parses `--a`, `--b` and `--c`: the address of a running server, or a command that starts one.

use std::path::Path;

use menagerie::bench::BenchError;

/// A server to compare.
#[derive(Debug)]
pub(super) enum BenchComparisonServer {
    /// The connect string of a server or ensemble that is already running.
    Running(String),
    Command(ServerCommandTemplate),
}

/// A start command with the placeholders `{port}` and `{data}`, or `{config}`.
#[derive(Debug)]
pub(super) struct ServerCommandTemplate(String);

impl BenchComparisonServer {
    /// Parses `text` as a command if it contains placeholders, and otherwise as an address, which must not contain
    /// spaces. An ensemble needs `{config}`, because only a configuration file can list the members.
    pub(super) fn parse(text: &str, option: &str, members: u16) -> Result<Self, BenchError> {
        let [config, port, data] = ["{config}", "{port}", "{data}"].map(|placeholder| text.contains(placeholder));
        match (config, port, data) {
            (true, false, false) => Ok(Self::Command(ServerCommandTemplate(text.to_owned()))),
            (false, true, true) if members == 1 => Ok(Self::Command(ServerCommandTemplate(text.to_owned()))),
            (false, true, true) => Err(BenchError::Usage(format!(
                "{option}: a command for {members} members must contain {{config}} in place of the member's zoo.cfg"
            ))),
            (false, false, false) if !text.contains(char::is_whitespace) => Ok(Self::Running(text.to_owned())),
            _ => Err(BenchError::Usage(format!(
                "{option}: a command must contain {{port}} and {{data}} in place of the port and data directory, \
                 or {{config}} in place of a zoo.cfg, such as 'menagerie server {{port}} {{data}}'; \
                 the address of a running server must not contain spaces"
            ))),
        }
    }
}

impl ServerCommandTemplate {
    /// Returns the command for one member, with the placeholders replaced.
    pub(super) fn fill(&self, port: u16, data: &Path, config: &Path) -> String {
        let [data, config] = [data, config].map(|path| path.to_string_lossy().into_owned());
        self.0.replace("{port}", &port.to_string()).replace("{data}", &data).replace("{config}", &config)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    #[test]
    fn distinguishes_commands_from_addresses() {
        for (command, members) in [("server {port} {data}", 1), ("server {config}", 1), ("server {config}", 3)] {
            assert!(
                matches!(BenchComparisonServer::parse(command, "--a", members), Ok(BenchComparisonServer::Command(_))),
                "{command}"
            );
        }
        assert!(matches!(
            BenchComparisonServer::parse("h:2181,h:2182/app", "--a", 3),
            Ok(BenchComparisonServer::Running(_))
        ));
        for neither in ["menagerie server", "server {port}", "server {data}", "server {config} {data}"] {
            let error = BenchComparisonServer::parse(neither, "--b", 1).unwrap_err().to_string();
            assert!(error.starts_with("--b: a command must contain {port} and {data}"), "{error}");
        }
        let error = BenchComparisonServer::parse("server {port} {data}", "--b", 3).unwrap_err().to_string();
        assert!(error.contains("for 3 members must contain {config}"), "{error}");
    }
}
