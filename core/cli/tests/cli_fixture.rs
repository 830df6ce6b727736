//! An embedded server and a working directory, for tests that run `menagerie cli`.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::process::{Command, Output};

use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::wire::OpCode;
use tempfile::TempDir;
use tokio::net::TcpListener;

use crate::program::{cli, run_with_code, run_with_input};
use crate::proxy;

/// A server, and the directory in which the shell runs. Arguments are separated by spaces.
pub(crate) struct CliFixture {
    pub(crate) home: TempDir,
    pub(crate) server: Server,
}

impl CliFixture {
    pub(crate) async fn start() -> Self {
        Self { home: tempfile::tempdir().unwrap(), server: Server::start().await.unwrap() }
    }

    /// Opens a session of the test's own.
    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.server.connect_string()).await.unwrap()
    }

    /// Writes a file in the working directory.
    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.home.path().join(name), text).unwrap();
    }

    /// Reads a file in the working directory.
    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.home.path().join(name)).unwrap()
    }

    /// Runs the shell, and asserts that it exits with `code`.
    #[track_caller]
    pub(crate) fn run(&self, args: &str, code: i32) -> Output {
        run_with_code(&mut self.command(&self.server.connect_string(), args), code)
    }

    /// Runs the shell once for each of `commands`, and asserts that all succeed.
    #[track_caller]
    pub(crate) fn run_all(&self, commands: &[&str]) {
        for args in commands {
            self.run(args, 0);
        }
    }

    /// Runs the shell with `script` as its standard input.
    pub(crate) fn run_script(&self, script: impl AsRef<[u8]>) -> Output {
        run_with_input(&mut cli(&self.server.connect_string()), script.as_ref())
    }

    /// Runs the shell, and drops its connection at `op` request number `nth`.
    pub(crate) async fn run_interrupted(&self, args: &str, op: OpCode, nth: usize) -> Output {
        self.run_proxied(args, |listener, server| proxy::interrupt(listener, server, op, nth, None)).await
    }

    /// Runs the shell, and runs `change` just before its first request with this opcode and path.
    pub(crate) async fn run_raced<F>(&self, args: &str, request: (OpCode, &'static str), change: F) -> Output
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.run_proxied(args, |listener, server| proxy::run_before(listener, server, request, change)).await
    }

    /// Runs the shell through `proxy`, which gets the port that the shell connects to, and the server's address.
    pub(crate) async fn run_proxied<F>(&self, args: &str, proxy: impl FnOnce(TcpListener, String) -> F) -> Output
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (listener, address) = proxy::listen().await;
        tokio::spawn(proxy(listener, self.server.connect_string()));
        let mut command = self.command(&address, args);
        tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap()
    }

    fn command(&self, address: &str, args: &str) -> Command {
        let mut command = cli(address);
        command.current_dir(self.home.path()).args(args.split(' '));
        command
    }
}
