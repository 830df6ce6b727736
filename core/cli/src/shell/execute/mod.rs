//! Runs the commands that need a server, and prints their results.

mod delete_all;
mod diff;
mod ensemble;
mod export;
mod find;
mod import;
mod quota;
mod recipes;
mod tree;
mod znode;

use std::io;

use menagerie_core::client::{Client, CreateOptions, Error};

use super::command::Command;
use super::contents::is_denied;
use super::failure::ShellError;
use super::options::ShellOptions;
use super::output::{Output, OutputFormat};
use super::watches::ShellWatches;

/// The client, watches and output settings that a command runs with.
pub(super) struct CommandRunner<'a> {
    pub(super) client: &'a Client,
    pub(super) watches: &'a mut ShellWatches,
    pub(super) options: &'a ShellOptions,
    pub(super) format: OutputFormat,
}

/// An error inside a command, before it is converted to a user-facing `ShellError`.
enum CommandError {
    Client(Error),
    /// The command's znode does not exist, although no request failed (`exists` returned `None`).
    Missing,
    Output(io::Error),
    /// The command is valid, but was rejected or only partly succeeded.
    Refused(String),
    Other(ShellError),
}

impl From<Error> for CommandError {
    fn from(error: Error) -> Self {
        Self::Client(error)
    }
}

impl From<io::Error> for CommandError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

impl From<ShellError> for CommandError {
    fn from(failure: ShellError) -> Self {
        Self::Other(failure)
    }
}

impl CommandRunner<'_> {
    /// Runs a command. Commands that need no server are ignored here; `Shell` handles them.
    pub(super) async fn run(&mut self, command: &Command, out: Output<'_>) -> Result<(), ShellError> {
        let done = match command {
            Command::Ls { .. } | Command::Get { .. } | Command::Stat { .. } | Command::GetAcl { .. } => {
                self.read(command, out).await
            }
            Command::Set { .. } | Command::SetAcl { .. } | Command::Create { .. } => self.write(command, out).await,
            Command::Delete { path, version } => self.client.delete(path, *version).await.map_err(CommandError::from),
            Command::DeleteAll { path, batch } => self.delete_all(command, path, *batch).await,
            Command::Tree { path, depth, stat } => self.tree(path, *depth, *stat, out).await,
            Command::Find { path, filter, stat } => self.find(path, filter, *stat, out).await,
            Command::Diff(diff) => self.diff(diff, out).await,
            Command::Recipes { path } => self.recipes(path, out).await,
            Command::Export(export) => self.export(export, out).await,
            Command::Import(import) => self.import(import, out).await,
            Command::ListQuota { path } => self.list_quota(path, out).await,
            Command::SetQuota { path, limits } => self.set_quota(path, limits).await,
            Command::DelQuota { path, only } => self.delete_quota(path, only).await,
            Command::Config { client, watch, stat } => self.config(*client, *watch, *stat, out).await,
            Command::Reconfig(reconfig) => self.reconfig(reconfig, out).await,
            _ => self.run_other(command, out).await,
        };
        done.map_err(|error| match error {
            CommandError::Client(error) => ShellError::from_call(command, error),
            CommandError::Missing => ShellError::missing(command, self.client.unavailable_reason().as_ref()),
            CommandError::Output(error) => error.into(),
            CommandError::Refused(reason) => ShellError::refused(reason),
            CommandError::Other(failure) => failure,
        })
    }

    async fn run_other(&mut self, command: &Command, out: Output<'_>) -> Result<(), CommandError> {
        match command {
            Command::Sync { path } => {
                self.client.sync(path).await?;
                writeln!(out, "Sync is OK")?;
            }
            Command::AddAuth { scheme, auth } => self.client.add_auth(scheme, auth.clone()).await?,
            Command::AddWatch { path, mode } => {
                let watch = self.client.watch(path, *mode).await?;
                self.watches.add_persistent(path, watch);
            }
            _ => self.query(command, out).await?,
        }
        Ok(())
    }
}

/// Creates an empty persistent znode unless it exists.
///
/// The server checks the parent's ACL before existence, so `NOAUTH` is ignored if the znode turns out to exist.
async fn create_if_missing(client: &Client, path: &str) -> Result<(), Error> {
    match client.create(path, "", CreateOptions::default()).await {
        Ok(_) => Ok(()),
        Err(error) if error.is_node_exists() => Ok(()),
        Err(error) if is_denied(&error) => client.exists(path).await?.map(|_| ()).ok_or(error),
        Err(error) => Err(error),
    }
}
