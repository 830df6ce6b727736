//! The parsed form of a shell command, [`ShellCommand`].

use std::time::Duration;

use menagerie_core::client::{AddWatchMode, Version};
use menagerie_core::wire::proto::OperatorAction;
use menagerie_core::wire::{Acl, CreateMode, Secret};

use super::find::FindFilter;
use super::quota::{QuotaLimitField, QuotaLimitUpdates};

/// A parsed shell command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ShellCommand {
    Ls { path: String, stat: bool, watch: bool, recursive: bool },
    Get { path: String, stat: bool, watch: bool, data_format: ZnodeDataFormat },
    Set { path: String, data: Vec<u8>, stat: bool, version: Version },
    Create { path: String, data: Option<Vec<u8>>, mode: CreateMode, ttl: Option<Duration>, acl: Option<Vec<Acl>> },
    Delete { path: String, version: Version },
    DeleteAll { path: String, batch: usize },
    Copy { from: String, to: String },
    Move { from: String, to: String },
    Stat { path: String, watch: bool },
    Sync { path: String },
    GetAcl { path: String, stat: bool },
    SetAcl { path: String, acl: Vec<Acl>, stat: bool, version: Version, recursive: bool },
    AddAuth { scheme: String, auth: Secret },
    GetEphemerals { prefix: String },
    GetAllChildrenNumber { path: String },
    Tree { path: String, depth: Option<usize>, stat: bool },
    Find { path: String, filter: FindFilter, stat: bool },
    Diff(ShellDiffArgs),
    Recipes { path: String },
    Export(ShellExportArgs),
    Import(ShellImportArgs),
    ListQuota { path: String },
    SetQuota { path: String, limits: QuotaLimitUpdates },
    DelQuota { path: String, only: Vec<QuotaLimitField> },
    Config { client: bool, watch: bool, stat: bool },
    Reconfig(ReconfigArgs),
    Action(OperatorAction),
    AddWatch { path: String, mode: AddWatchMode },
    RemoveWatches { path: String, kinds: RemoveWatchesFilter },
    PrintWatches { on: Option<bool> },
    Connect { hosts: Option<String> },
    Close,
    Cd { path: Option<String> },
    Pwd,
    WhoAmI,
    Version,
    History,
    Redo { number: usize },
    Help { topic: Option<String> },
    Quit,
}

/// Arguments of `diff`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ShellDiffArgs {
    pub(super) left: String,
    pub(super) right: String,
    /// Connect string of the ensemble that holds `right`, if it is not the shell's own.
    pub(super) to: Option<String>,
}

/// Arguments of `export`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ShellExportArgs {
    pub(super) path: String,
    pub(super) file: Option<String>,
    pub(super) replace: bool,
}

/// Arguments of `import`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag of the command")]
pub(super) struct ShellImportArgs {
    pub(super) file: String,
    /// Destination path for the root of the export. `None` keeps the original path.
    pub(super) to: Option<String>,
    pub(super) dry_run: bool,
    pub(super) overwrite: bool,
    pub(super) parents: bool,
    pub(super) ephemerals: bool,
    pub(super) counters: bool,
}

/// Arguments of `reconfig`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReconfigArgs {
    /// File that lists the complete new membership.
    pub(super) file: Option<String>,
    /// The complete new membership.
    pub(super) members: Option<String>,
    pub(super) joining: Option<String>,
    pub(super) leaving: Option<String>,
    /// Expected version of the current configuration, or -1 for any version.
    pub(super) version: i64,
    pub(super) stat: bool,
}

/// Output format of `get`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ZnodeDataFormat {
    Text,
    Base64,
    HexDump,
}

/// The kinds of watches that `removewatches` removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RemoveWatchesFilter {
    All,
    Children,
    Data,
}

impl ShellCommand {
    /// Returns whether the command may modify server state, so that cancelling it leaves the outcome unknown.
    pub(super) fn may_write(&self) -> bool {
        matches!(
            self,
            Self::Set { .. }
                | Self::Create { .. }
                | Self::Delete { .. }
                | Self::DeleteAll { .. }
                | Self::SetAcl { .. }
                | Self::Import(_)
                | Self::SetQuota { .. }
                | Self::DelQuota { .. }
                | Self::Reconfig(_)
                | Self::Copy { .. }
                | Self::Move { .. }
                | Self::Action(_)
                // The command that `redo` repeats is not known here, so assume a write.
                | Self::Redo { .. }
        )
    }

    /// Returns the command's path argument, for error messages. Returns `None` if the command has no path or two, and
    /// for `import` and `getEphemerals`.
    pub(super) fn path(&self) -> Option<&str> {
        match self {
            Self::Ls { path, .. }
            | Self::Get { path, .. }
            | Self::Set { path, .. }
            | Self::Create { path, .. }
            | Self::Delete { path, .. }
            | Self::DeleteAll { path, .. }
            | Self::Stat { path, .. }
            | Self::Sync { path }
            | Self::Cd { path: Some(path) }
            | Self::GetAcl { path, .. }
            | Self::SetAcl { path, .. }
            | Self::GetAllChildrenNumber { path }
            | Self::Tree { path, .. }
            | Self::Find { path, .. }
            | Self::Recipes { path }
            | Self::Export(ShellExportArgs { path, .. })
            | Self::ListQuota { path }
            | Self::SetQuota { path, .. }
            | Self::DelQuota { path, .. }
            | Self::AddWatch { path, .. }
            | Self::RemoveWatches { path, .. } => Some(path),
            _ => None,
        }
    }
}
