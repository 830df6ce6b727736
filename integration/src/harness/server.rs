//! A standalone server process on a free port of 127.0.0.1, with a temporary data directory. It can be killed and
//! restarted on the same data, as either Menagerie or ZooKeeper.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;
use std::{fs, io};

use menagerie_core::client::{Client, Error};
use tempfile::TempDir;

use super::software::ServerSoftware;
use super::{client, four_letter, process, wait};
use crate::port;

/// Time allowed for a server to start serving or to exit. It is generous because a JVM on a loaded machine needs
/// several seconds.
const START_STOP_TIMEOUT: Duration = Duration::from_secs(90);
/// Timeout of each `srvr` probe during startup. It is short because a ZooKeeper server that is still starting may leave
/// the connection open without answering.
const STARTUP_PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// A standalone server under test. Dropping it kills the process and deletes its directory.
#[derive(Debug)]
pub struct ServerProcess {
    software: ServerSoftware,
    /// Declared before `home`, so that the process is killed before its directory is removed.
    process: process::RestartableProcess,
    home: TempDir,
    port: u16,
}

impl ServerProcess {
    /// Starts Menagerie with the extra `zoo.cfg` `settings`, and waits until it serves.
    pub fn menagerie(settings: &[(&str, &str)]) -> io::Result<Self> {
        Self::start_with(ServerSoftware::menagerie()?, settings)
    }

    /// Starts `software` on an empty directory with `tickTime=500`, and waits until it serves.
    pub fn start(software: ServerSoftware) -> io::Result<Self> {
        Self::start_with(software, &[])
    }

    /// Like `start`, with extra `zoo.cfg` keys and values. They override the harness's defaults.
    pub fn start_with(software: ServerSoftware, settings: &[(&str, &str)]) -> io::Result<Self> {
        Self::start_from(software, settings, &[])
    }

    /// Like `start_with`, but first copies the given transaction logs and snapshots into the data directory.
    pub fn start_from(software: ServerSoftware, settings: &[(&str, &str)], files: &[PathBuf]) -> io::Result<Self> {
        let home = tempfile::Builder::new().prefix("menagerie-test-").tempdir()?;
        let port = port::free()?;
        let version_dir = home.path().join("data/version-2");
        fs::create_dir_all(&version_dir)?;
        for file in files {
            fs::copy(file, version_dir.join(file.file_name().unwrap_or_default()))?;
        }
        let mut server =
            Self { software, process: process::RestartableProcess::new(home.path().to_owned()), home, port };
        fs::write(server.config_path(), zoo_cfg(&server.data_dir(), port, settings))?;
        server.start_again()?;
        Ok(server)
    }

    /// Returns `127.0.0.1:port`.
    pub fn connect_string(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Connects a client whose session timeout is long enough to survive a restart.
    pub async fn connect(&self) -> Result<Client, Error> {
        client::connect(self.connect_string()).await
    }

    /// Returns the client port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the process id, or `None` if the server is not running.
    pub fn pid(&self) -> Option<u32> {
        self.process.pid()
    }

    /// Returns the process id, or an error if the server is not running.
    pub fn running_pid(&self) -> io::Result<u32> {
        self.pid().ok_or_else(|| io::Error::other("the server is not running"))
    }

    /// Sends a four-letter word and returns the response.
    pub fn four_letter_word(&self, word: &str) -> io::Result<String> {
        four_letter::send(self.port, word)
    }

    /// Returns the integer `zk_NAME` in `mntr`, which must be present.
    pub fn counter(&self, name: &str) -> io::Result<u64> {
        four_letter::counter(&self.four_letter_word("mntr")?, name)
    }

    /// Returns the software that the server runs.
    pub fn software(&self) -> &ServerSoftware {
        &self.software
    }

    /// Returns the server's `dataDir`.
    pub fn data_dir(&self) -> PathBuf {
        self.home.path().join("data")
    }

    /// Returns the path of the server's `zoo.cfg`.
    pub fn config_path(&self) -> PathBuf {
        self.home.path().join("zoo.cfg")
    }

    /// Returns the server's standard output and error since its first start.
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Returns the last lines of [`ServerProcess::log`], for a failure message. The whole log may be tens of kilobytes.
    pub fn log_tail(&self) -> String {
        self.process.log_tail(30)
    }

    /// Waits up to a minute for the log to contain `text`. Menagerie writes its log on a separate thread, so a line can
    /// appear after the client has seen the event that it describes.
    pub fn wait_for_log(&self, text: &str) -> io::Result<()> {
        if wait::until(Duration::from_mins(1), || self.log().contains(text)) {
            return Ok(());
        }
        Err(io::Error::other(format!("the server did not log `{text}`; end of its log:\n{}", self.log_tail())))
    }

    /// Kills the process with `SIGKILL`.
    pub fn kill(&mut self) -> io::Result<()> {
        self.process.kill()?;
        self.software.clean_up_after_stop(&self.data_dir())
    }

    /// Sends `SIGTERM` and returns the exit status, or `None` if the server was not running.
    pub fn stop(&mut self) -> io::Result<Option<ExitStatus>> {
        let status = self.process.terminate(START_STOP_TIMEOUT)?;
        self.software.clean_up_after_stop(&self.data_dir())?;
        Ok(status)
    }

    /// Starts the stopped server on the same directory and port, and waits until it serves.
    pub fn start_again(&mut self) -> io::Result<()> {
        self.process.start(self.software.server_command(&self.config_path())?)?;
        // `srvr` reports a mode only once requests are served; `ruok` succeeds earlier.
        let serving = wait::for_value(START_STOP_TIMEOUT, || {
            let answer = four_letter::send_to((Ipv4Addr::LOCALHOST, self.port).into(), "srvr", STARTUP_PROBE_TIMEOUT);
            if answer.is_ok_and(|answer| answer.contains("Mode: ")) {
                return Ok(Some(Ok(())));
            }
            self.process.try_wait().map(|exited| exited.map(Err))
        })?;
        let cause = match serving {
            Some(Ok(())) => return Ok(()),
            Some(Err(status)) => status.to_string(),
            None => "timed out".to_owned(),
        };
        Err(io::Error::other(format!(
            "{} failed to start serving ({cause}); end of its log:\n{}",
            self.software.name(),
            self.log_tail()
        )))
    }

    /// Kills the process with `SIGKILL`, starts it again, and waits until it serves.
    pub fn kill_and_restart(&mut self) -> io::Result<()> {
        self.kill()?;
        self.start_again()
    }

    /// Starts `software` on the same directory and port. Stop the server first.
    pub fn start_again_as(&mut self, software: ServerSoftware) -> io::Result<()> {
        self.software = software;
        self.start_again()
    }
}

fn zoo_cfg(data_dir: &Path, port: u16, settings: &[(&str, &str)]) -> String {
    let data_dir = data_dir.display().to_string();
    let port = port.to_string();
    let defaults = [
        ("tickTime", "500"),
        ("dataDir", data_dir.as_str()),
        ("clientPortAddress", "127.0.0.1"),
        ("clientPort", port.as_str()),
        ("4lw.commands.whitelist", "*"),
        ("admin.enableServer", "false"),
        ("maxClientCnxns", "0"),
    ];
    let kept = defaults.iter().filter(|(key, _)| settings.iter().all(|(set, _)| set != key));
    let lines: Vec<String> = kept.chain(settings).map(|(key, value)| format!("{key}={value}")).collect();
    lines.join("\n") + "\n"
}
