//! The command lines of `menagerie log` and `menagerie snapshot`.

use std::path::PathBuf;

use menagerie_core::storage::DEFAULT_MAX_ENTRY_BYTES;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::path::{self, PathError};

use crate::text::positive;

/// The subcommands of `menagerie log`.
#[derive(Debug, Clone, clap::Subcommand)]
pub enum TxnLogSubcommand {
    /// Print the transactions in log files
    #[command(after_long_help = DUMP_HELP)]
    Dump(LogDumpOptions),
    /// Verify every record in log files
    #[command(after_long_help = VERIFY_HELP)]
    Verify(LogVerifyOptions),
    /// Roll a data directory back to a transaction by removing all later ones
    #[command(after_long_help = TRUNCATE_HELP)]
    Truncate(LogTruncateOptions),
    /// Write a copy of a log with recomputed checksums
    #[command(after_long_help = FIX_HELP)]
    FixChecksums(FixChecksumsOptions),
}

/// The subcommands of `menagerie snapshot`.
#[derive(Debug, Clone, clap::Subcommand)]
pub enum SnapshotSubcommand {
    /// Print a snapshot's znodes and sessions in the same format as ZooKeeper's tool
    #[command(after_long_help = SNAPSHOT_DUMP_HELP)]
    Dump(SnapshotDumpOptions),
    /// Verify that snapshots can be loaded and that their digests match
    #[command(after_long_help = SNAPSHOT_VERIFY_HELP)]
    Verify(SnapshotVerifyOptions),
    /// Print the differences between two snapshots
    #[command(after_long_help = COMPARE_HELP)]
    Compare(SnapshotCompareOptions),
    /// Print a snapshot as JSON, one line per znode
    #[command(after_long_help = JSON_HELP)]
    ToJson(SnapshotToJsonOptions),
    /// Print the number of znodes and bytes in each subtree
    Summary(SnapshotSummaryOptions),
}

/// The arguments of `menagerie log dump`.
#[derive(Debug, Clone, clap::Args)]
pub struct LogDumpOptions {
    /// Log files or directories of logs; the files of one directory are treated as one sequence
    #[arg(required = true, value_name = "FILE | DIR")]
    pub files: Vec<PathBuf>,
    /// Start at this transaction, such as 0x100000002
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    pub from: Option<Zxid>,
    /// Stop after this transaction
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    pub to: Option<Zxid>,
    /// Print only transactions that affect this znode or its descendants
    #[arg(long, value_name = "PATH", value_parser = znode_path)]
    pub path: Option<String>,
    /// Print only the transactions of this session, such as 0x10000a1d1470000
    #[arg(long, value_name = "ID", value_parser = session)]
    pub session: Option<i64>,
    /// Print data in full instead of the first 64 bytes
    #[arg(long)]
    pub full: bool,
    /// Print one JSON object per transaction
    #[arg(long)]
    pub json: bool,
    /// Report damage and continue at the next valid record
    #[arg(long)]
    pub skip_damage: bool,
    /// Size limits shared by all offline tools
    #[command(flatten)]
    pub limits: RecordSizeLimitOptions,
}

/// The arguments of `menagerie log verify`.
#[derive(Debug, Clone, clap::Args)]
pub struct LogVerifyOptions {
    /// Log files or directories of logs; the files of one directory are treated as one sequence
    #[arg(required = true, value_name = "FILE | DIR")]
    pub files: Vec<PathBuf>,
    /// Snapshot directory, if dataDir differs from dataLogDir
    #[arg(long, value_name = "DIR")]
    pub snapshots: Option<PathBuf>,
    /// Print one JSON object per file
    #[arg(long)]
    pub json: bool,
    /// Size limits shared by all offline tools
    #[command(flatten)]
    pub limits: RecordSizeLimitOptions,
}

/// The arguments of `menagerie log truncate`.
#[derive(Debug, Clone, clap::Args)]
pub struct LogTruncateOptions {
    /// Data directory, or its version-2 subdirectory
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Last transaction to keep, such as 0x100000002
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    pub to: Zxid,
    /// Snapshot directory, if dataDir differs from dataLogDir
    #[arg(long, value_name = "DIR")]
    pub snapshots: Option<PathBuf>,
    /// New directory for the removed files [default: next to version-2]
    #[arg(long, value_name = "DIR", conflicts_with = "no_backup")]
    pub backup: Option<PathBuf>,
    /// Discard the removed transactions instead of keeping a backup
    #[arg(long)]
    pub no_backup: bool,
    /// Print the plan without changing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Size limits shared by all offline tools
    #[command(flatten)]
    pub limits: RecordSizeLimitOptions,
}

/// The arguments of `menagerie log fix-checksums`.
#[derive(Debug, Clone, clap::Args)]
pub struct FixChecksumsOptions {
    /// Log file to repair
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Directory for the copy; it must not contain logs
    #[arg(long, value_name = "DIR")]
    pub output: PathBuf,
    /// Size limits shared by all offline tools
    #[command(flatten)]
    pub limits: RecordSizeLimitOptions,
}

/// The arguments of `menagerie snapshot dump`.
#[derive(Debug, Clone, clap::Args)]
pub struct SnapshotDumpOptions {
    /// Snapshot file, or a directory to use its newest snapshot
    #[arg(value_name = "FILE | DIR")]
    pub file: PathBuf,
    /// Also print the data, as base64
    #[arg(short, long)]
    pub data: bool,
    /// Also print the ACLs
    #[arg(long)]
    pub acl: bool,
    /// Print a damaged snapshot up to the damage
    #[arg(long)]
    pub partial: bool,
    /// Size limits shared by all offline tools
    #[command(flatten)]
    pub limits: RecordSizeLimitOptions,
}

/// The arguments of `menagerie snapshot verify`.
#[derive(Debug, Clone, clap::Args)]
pub struct SnapshotVerifyOptions {
    /// Snapshot files or directories of snapshots
    #[arg(required = true, value_name = "FILE | DIR")]
    pub files: Vec<PathBuf>,
    /// Replay the logs after each snapshot as a server would, and check every digest
    #[arg(long)]
    pub replay: bool,
    /// Log directory, if it differs from the snapshot's directory
    #[arg(long, value_name = "DIR", requires = "replay")]
    pub logs: Option<PathBuf>,
    /// Print one JSON object per snapshot
    #[arg(long)]
    pub json: bool,
    /// Size limits shared by all offline tools
    #[command(flatten)]
    pub limits: RecordSizeLimitOptions,
}

/// The arguments of `menagerie snapshot compare`.
#[derive(Debug, Clone, clap::Args)]
pub struct SnapshotCompareOptions {
    /// First snapshot file, or a directory to use its newest snapshot
    #[arg(value_name = "LEFT")]
    pub left: PathBuf,
    /// Second snapshot file or directory
    #[arg(value_name = "RIGHT")]
    pub right: PathBuf,
    /// Compare subtree totals, and print subtrees whose data size differs by more than BYTES
    #[arg(short, long, value_name = "BYTES")]
    pub bytes: Option<u64>,
    /// Compare subtree totals, and print subtrees whose znode count differs by more than N
    #[arg(short, long, value_name = "N")]
    pub nodes: Option<u64>,
    /// Print one JSON object per difference
    #[arg(long, conflicts_with_all = ["bytes", "nodes"])]
    pub json: bool,
    /// Size limits shared by all offline tools
    #[command(flatten)]
    pub limits: RecordSizeLimitOptions,
}

/// The arguments of `menagerie snapshot to-json`.
#[derive(Debug, Clone, clap::Args)]
pub struct SnapshotToJsonOptions {
    /// Snapshot file, or a directory to use its newest snapshot
    #[arg(value_name = "FILE | DIR")]
    pub file: PathBuf,
    /// Size limits shared by all offline tools
    #[command(flatten)]
    pub limits: RecordSizeLimitOptions,
}

/// The arguments of `menagerie snapshot summary`.
#[derive(Debug, Clone, clap::Args)]
pub struct SnapshotSummaryOptions {
    /// Snapshot file, or a directory to use its newest snapshot
    #[arg(value_name = "FILE | DIR")]
    pub file: PathBuf,
    /// Root of the subtree to summarize
    #[arg(value_name = "PATH", default_value = "/", value_parser = znode_path)]
    pub path: String,
    /// Number of levels to print below PATH
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub depth: usize,
    /// Print one JSON object per znode
    #[arg(long)]
    pub json: bool,
    /// Size limits shared by all offline tools
    #[command(flatten)]
    pub limits: RecordSizeLimitOptions,
}

/// Size limits for reading logs and snapshots.
#[derive(Debug, Clone, clap::Args)]
pub struct RecordSizeLimitOptions {
    /// Maximum size of a record or value; use at least twice the servers' jute.maxbuffer
    #[arg(long, value_name = "BYTES", default_value_t = DEFAULT_MAX_ENTRY_BYTES, value_parser = positive::<usize>)]
    pub max_buffer: usize,
}

fn znode_path(text: &str) -> Result<String, PathError> {
    path::validate(text).map(|()| text.to_owned())
}

fn zxid(text: &str) -> Result<Zxid, String> {
    hexadecimal(text).map(Zxid).ok_or_else(|| "expected a zxid in hexadecimal, such as 0x100000002".to_owned())
}

fn session(text: &str) -> Result<i64, String> {
    hexadecimal(text).ok_or_else(|| "expected a session id in hexadecimal, such as 0x10000a1d1470000".to_owned())
}

/// Parses a hexadecimal number. The `0x` prefix is required, because a bare `10` looks decimal but is hexadecimal in
/// file names.
fn hexadecimal(text: &str) -> Option<i64> {
    let digits = text.strip_prefix("0x").filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    u64::from_str_radix(digits, 16).ok().map(|number| number as i64)
}

const DUMP_HELP: &str = "\
Reads Menagerie and ZooKeeper logs, one record at a time. Safe to use while the server is running.

  menagerie log dump /var/lib/zookeeper                  all logs, in order
  menagerie log dump --path /app/config version-2        which sessions changed this znode, and when
  menagerie log dump --from 0x5 --to 0x9 --json log.1    as JSON, data in base64

Exit codes: 0 done, 1 damaged, 2 bad arguments, 3 a file cannot be read.";

const VERIFY_HELP: &str = "\
Checks the header, length, checksum and content of every record, and looks for gaps between them.
A gap before the newest snapshot is only a note; it is normal after the leader sent a snapshot.
A torn write at the end of a file is not damage, because it was never acknowledged.

Exit codes: 0 ok, 1 something is damaged or missing, 2 bad arguments, 3 a file cannot be read.";

const TRUNCATE_HELP: &str = "\
Stop the server first. Moves later transactions and later snapshots into a backup directory. The
zxid must belong to a logged transaction or to a snapshot. All checks run before anything is
changed.

Do not truncate just one member of an ensemble: the other members still have the transactions. Give
that member an empty directory and db.autocreate=false instead, and it will sync from the leader.

A running Menagerie server is detected by its directory lock, and any other server by its open log
file. A ZooKeeper server that has written nothing since it started cannot be detected.

  menagerie log truncate --to 0x2a --dry-run /var/lib/zookeeper

Exit codes: 0 done, 1 the log is damaged before that transaction, 2 bad arguments, 3 refused or
disk error (the plan is printed first, and may have been partly applied).";

const FIX_HELP: &str = "\
Repairs a log that was corrupted on disk but whose records can still be decoded. The copy has new
checksums, and the original is not changed. Each transaction with a changed checksum is printed,
because its content may be corrupt. To check, put the copy next to the snapshots and verify the
digests with `menagerie snapshot verify --replay`.
It is safer to run `menagerie log truncate` to the last transaction before the damage.

Exit codes: 0 done, 1 other damage, 2 bad arguments, 3 a file cannot be read or written.";

const SNAPSHOT_DUMP_HELP: &str = "\
The snapshot is read twice, first to verify it and then to print it. It is never held in memory.

Exit codes: 0 done, 1 damaged, 2 bad arguments, 3 the file cannot be read.";

const SNAPSHOT_VERIFY_HELP: &str = "\
Snapshots are fuzzy, so the recorded digest usually belongs to a later transaction. --replay applies
the logs and checks that digest too.

  menagerie snapshot verify --replay /var/lib/zookeeper    can a server start from each snapshot?

Exit codes: 0 ok, 1 something is damaged, missing or different, 2 bad arguments, 3 a file cannot be
read.";

const COMPARE_HELP: &str = "\
Prints one line per difference: `-` only in LEFT, `+` only in RIGHT, `~` changed. With --bytes or
--nodes, prints subtree totals instead, level by level, like ZooKeeper's SnapshotComparer. Both
snapshots are held in memory.

Exit codes: 0 equal, 1 different or damaged, 2 bad arguments, 3 a file cannot be read.";

const JSON_HELP: &str = "\
Each line is an object with path, data (base64, or null), acl, kind and stat. The root comes first,
and parents come before their children. The file is verified while it is printed: if the exit code
reports damage, do not rely on the output.

Exit codes: 0 done, 1 damaged, 2 bad arguments, 3 the file cannot be read.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_require_a_hex_prefix() {
        assert_eq!(zxid("0x100000002"), Ok(Zxid::new(1, 2)));
        assert_eq!(session("0xff00008000000000"), Ok(0xff00_0080_0000_0000_u64 as i64));
        for bad in ["", "0x", "12", "0x+1", "0xg", "-0x1", "0x10000000000000000"] {
            assert!(zxid(bad).is_err(), "{bad}");
        }
    }
}
