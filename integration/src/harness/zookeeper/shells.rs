//! Runs ZooKeeper's two interactive shells: `zkCli` (Java client) and `cli_mt` (C client).

use std::io;
use std::process::Command;

use super::{C_SHELL, ZooKeeperInstall};
use crate::harness::interactive::InteractiveProcess;
use crate::harness::process;

impl ZooKeeperInstall {
    /// Starts the Java shell and waits until it has connected to `hosts`.
    pub fn java_shell(&self, hosts: &str) -> io::Result<InteractiveProcess> {
        let mut shell = InteractiveProcess::start(self.java_shell_command(hosts))?;
        shell.expect("state:SyncConnected type:None")?;
        Ok(shell)
    }

    /// Runs one Java shell command given as command-line arguments, and returns all its output.
    pub fn java_command(&self, hosts: &str, args: &[&str]) -> io::Result<String> {
        // Otherwise another thread could print the connection event in the middle of the command's output.
        process::combined_output(self.java_shell_command(hosts).arg("-waitforconnection").args(args))
    }

    /// Returns the command that starts the Java shell, for callers that set up its streams themselves. A shell command
    /// may be appended as arguments.
    pub fn java_shell_command(&self, hosts: &str) -> Command {
        let mut command = self.java();
        command.args(["org.apache.zookeeper.ZooKeeperMain", "-server", hosts]);
        command
    }

    /// Starts `cli_mt`, ZooKeeper's C command-line client, and waits until it has connected to `hosts`.
    pub fn c_shell(&self, hosts: &str) -> io::Result<InteractiveProcess> {
        let mut command = Command::new(C_SHELL);
        command.arg(hosts);
        let mut shell = InteractiveProcess::start(command)?;
        shell.expect("SESSION_EVENT state = CONNECTED_STATE")?;
        Ok(shell)
    }
}
