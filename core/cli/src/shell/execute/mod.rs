//! Runs the commands that need a server, and prints their results.

mod actions;
mod copy;
mod counter;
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
use menagerie_core::wire::Acl;

use super::command::ShellCommand;
use super::contents::{is_denied, is_rate_limit};
use super::error::ShellError;
use super::options::ShellOptions;
use super::output::{ShellOutputSettings, ShellOutputWriter};
use super::watches::ShellWatches;
use crate::pipe::IgnoreBrokenPipe;

/// The client, watches and output settings that a command runs with.
pub(super) struct ShellCommandRunner<'a> {
    pub(super) client: &'a Client,
    pub(super) watches: &'a ShellWatches,
    pub(super) options: &'a ShellOptions,
    pub(super) format: ShellOutputSettings,
    /// Whether the shell is interactive, so that Ctrl-C can cancel a command that waits for a server.
    pub(super) is_interactive: bool,
}

/// An error inside a command, before it is converted to a user-facing `ShellError`.
#[derive(Debug, thiserror::Error)]
enum ShellExecutionError {
    #[error(transparent)]
    Client(#[from] Error),
    /// The command's znode does not exist, although no request failed (`exists` returned `None`).
    #[error("the znode does not exist")]
    Missing,
    #[error(transparent)]
    Output(#[from] io::Error),
    /// The command is valid, but was rejected or only partly succeeded.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Other(#[from] ShellError),
}

/// The result of a command, or of one of its steps.
type ShellExecutionResult<T = ()> = Result<T, ShellExecutionError>;

impl ShellCommandRunner<'_> {
    /// Runs a command. Commands that need no server are ignored here; `Shell` handles them.
    pub(super) async fn run(&self, command: &ShellCommand, out: ShellOutputWriter<'_>) -> Result<(), ShellError> {
        self.dispatch(command, out).await.map_err(|error| match error {
            ShellExecutionError::Client(error) => ShellError::from_call(command, error),
            ShellExecutionError::Missing => ShellError::missing(command, self.client.unavailable_reason().as_ref()),
            ShellExecutionError::Output(error) => error.into(),
            ShellExecutionError::Refused(reason) => ShellError::refused(reason),
            ShellExecutionError::Other(failure) => failure,
        })
    }

    async fn dispatch(&self, command: &ShellCommand, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        match command {
            ShellCommand::Ls { path, recursive: true, watch, .. } => self.list_all(path, *watch, out).await,
            ShellCommand::Ls { path, stat, watch, .. } => self.list(path, *stat, *watch, out).await,
            ShellCommand::Get { path, stat, watch, data_format } => {
                self.get(path, *stat, *watch, *data_format, out).await
            }
            ShellCommand::Stat { path, watch } => self.stat(path, *watch, out).await,
            ShellCommand::GetAcl { path, stat } => self.get_acl(path, *stat, out).await,
            ShellCommand::SetAcl { path, recursive: true, acl, version, .. } => {
                self.set_acls(path, acl, *version).await
            }
            ShellCommand::GetEphemerals { prefix } => self.get_ephemerals(prefix, out).await,
            ShellCommand::GetAllChildrenNumber { path } => self.count_descendants(path, out).await,
            ShellCommand::WhoAmI => self.who_am_i(out).await,
            ShellCommand::Set { path, data, stat, version } => {
                let node = self.client.set_data(path, data.clone(), *version).await?;
                self.print_stat_or_json(path, *stat, &node, out)
            }
            ShellCommand::SetAcl { path, acl, stat, version, .. } => {
                let node = self.client.set_acl(path, acl.clone(), *version).await?;
                self.print_stat_or_json(path, *stat, &node, out)
            }
            ShellCommand::Create { path, data, mode, ttl, acl } => {
                let mut options = CreateOptions::new(*mode);
                if let Some(ttl) = ttl {
                    options = options.ttl(*ttl);
                }
                if let Some(acl) = acl {
                    options = options.acl(acl.clone());
                }
                self.create(path, data.as_deref(), options, out).await
            }
            ShellCommand::Delete { path, version } => Ok(self.client.delete(path, *version).await?),
            ShellCommand::DeleteAll { path, batch } => self.delete_all(command, path, *batch).await,
            ShellCommand::Copy { from, to } => copy::run(self.client, from, to, false).await,
            ShellCommand::Move { from, to } => copy::run(self.client, from, to, true).await,
            ShellCommand::Action(action) => self.action(action, out).await,
            ShellCommand::Tree { path, depth, stat } => self.tree(path, *depth, *stat, out).await,
            ShellCommand::Find { path, filter, stat } => self.find(path, filter, *stat, out).await,
            ShellCommand::Diff(diff) => self.diff(diff, &mut IgnoreBrokenPipe(out)).await,
            ShellCommand::Recipes { path } => self.recipes(path, out).await,
            ShellCommand::Export(export) => self.export(export, out).await,
            ShellCommand::Import(import) => self.import(import, &mut IgnoreBrokenPipe(out)).await,
            ShellCommand::ListQuota { path } => self.list_quota(path, out).await,
            ShellCommand::SetQuota { path, limits } => self.set_quota(path, limits).await,
            ShellCommand::DelQuota { path, only } => self.delete_quota(path, only).await,
            ShellCommand::Config { client, watch, stat } => self.config(*client, *watch, *stat, out).await,
            ShellCommand::Reconfig(reconfig) => self.reconfig(reconfig, out).await,
            ShellCommand::Sync { path } => {
                self.client.sync(path).await?;
                Ok(writeln!(out, "Sync is OK")?)
            }
            ShellCommand::AddAuth { scheme, auth } => Ok(self.client.add_auth(scheme, auth.clone()).await?),
            ShellCommand::AddWatch { path, mode } => {
                self.watches.add_persistent(path, self.client.watch(path, *mode).await?);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Waits until the server has applied all earlier writes. Does nothing on a read-only server, which refuses a sync but
/// can still be read.
async fn sync_unless_read_only(client: &Client, path: &str) -> Result<(), Error> {
    loop {
        match client.sync(path).await {
            // The retry waits for the next connection.
            Err(error) if error.is_connection_loss() => {}
            Err(error) if !error.is_read_only() => return Err(error),
            _ => return Ok(()),
        }
    }
}

/// Creates an empty persistent znode unless it exists.
///
/// The server checks the parent's ACL before existence, so `NOAUTH` is ignored if the znode turns out to exist.
async fn create_if_missing(client: &Client, path: &str) -> Result<(), Error> {
    let mut options = CreateOptions::default();
    if is_rate_limit(client, path) {
        // Servers enforce the limits only if their directory was created with this ACL.
        options = options.acl(Acl::read_only());
    }
    match client.create(path, "", options).await {
        Ok(_) => Ok(()),
        Err(error) if error.is_node_exists() => Ok(()),
        Err(error) if is_denied(&error) => client.exists(path).await?.map(|_| ()).ok_or(error),
        Err(error) => Err(error),
    }
}
