//! Audit log settings. The server only emits audit records through `tracing`; the hosting program applies the file and
//! format settings.

use std::path::PathBuf;

/// Settings for the audit log (`audit.*`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    /// `audit.enable`: whether the server emits audit records.
    pub enabled: bool,
    /// `audit.file`: the file that `menagerie server` writes audit records to, rotated daily. If `None`, they go to
    /// standard error with the rest of the log.
    pub file: Option<PathBuf>,
    /// `audit.format`: the output format of audit records.
    pub format: AuditFormat,
    /// `audit.maxFiles`: the number of daily files to keep. One more may remain.
    pub max_files: usize,
}

/// The output format of the audit log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuditFormat {
    /// Tab-separated fields, as in ZooKeeper.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl AuditConfig {
    /// The `tracing` target of audit records.
    pub const TARGET: &'static str = "menagerie::audit";
}

impl Default for AuditConfig {
    /// Returns a disabled audit log with 30 days of retention.
    fn default() -> Self {
        AuditConfig { enabled: false, file: None, format: AuditFormat::default(), max_files: 30 }
    }
}
