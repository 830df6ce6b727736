//! Sets up the `tracing` subscriber: the regular log on standard error, and the audit log.

mod audit_text;
mod escape;
mod partial_line;
mod rate_limit;
mod retention;
mod stderr;
mod write_errors;

use std::io::{self, IsTerminal};
use std::path::Path;

use menagerie_core::server::config::{AuditConfig, AuditFormat};
use rustix::fs::Mode;
use rustix::process::umask;
use tracing_appender::rolling::{InitError, RollingFileAppender, Rotation};
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets, filter_fn};
use tracing_subscriber::fmt::{self, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry};

use audit_text::AuditTextFormatter;
use escape::EscapingFieldFormatter;
use rate_limit::RateLimitedFormatter;
use retention::{PruningDailyFileAppender, is_daily_file};
use stderr::StderrWriter;
pub(crate) use stderr::{flush, start_queue};
use write_errors::ErrorReportingAuditFile;

/// The format of the log on standard error: human-readable text, or one JSON object per line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[allow(missing_docs, reason = "variant docs would add noise to the --help of every subcommand")]
pub enum LogFormat {
    Text,
    Json,
}

/// The error of [`set_up`] if it cannot open the audit log file that `audit.file` names.
///
/// The log is written to one file per day, and the configured path is a symbolic link to the current one.
#[derive(Debug, thiserror::Error)]
pub enum AuditFileOpenError {
    /// The daily file or the link to it could not be created.
    #[error("audit.file={file}: {source}: choose a file in a directory that this user can write to")]
    Create {
        /// The value of `audit.file`.
        file: String,
        /// The error of the file appender.
        source: InitError,
    },
    /// The configured path exists, and is not a link to a daily file.
    #[error("audit.file={0} exists, and a link to the daily file would replace it: move it, or choose another name")]
    Occupied(String),
}

type BoxedTracingLayer = Box<dyn Layer<Registry> + Send + Sync>;

/// Installs the global subscriber.
///
/// `default_filter` is the log filter to use unless the environment variable `MENAGERIE_LOG` sets one. The audit log is
/// not subject to that filter. It goes to its configured file, or to standard error if there is none.
///
/// # Errors
/// Returns [`AuditFileOpenError`] if the audit log file cannot be opened. The regular log is still set up.
///
/// # Panics
/// Panics if a global subscriber is already installed.
pub fn set_up(format: LogFormat, default_filter: &str, audit: Option<&AuditConfig>) -> Result<(), AuditFileOpenError> {
    let (audit, failed) = match audit.map(|audit| open_audit_layer(audit, format)).transpose() {
        Ok(audit) => (audit, Ok(())),
        Err(error) => (None, Err(error)),
    };
    let configured = std::env::var("MENAGERIE_LOG").ok().filter(|text| !text.trim().is_empty());
    let parsed = configured.as_deref().and_then(parse_filter);
    let invalid = configured.filter(|_| parsed.is_none());
    let filter = parsed.or_else(|| parse_filter(default_filter)).unwrap_or_default();
    let layers: Vec<BoxedTracingLayer> = [Some(stderr_layer(format, filter)), audit].into_iter().flatten().collect();
    tracing_subscriber::registry().with(layers).init();
    if let Some(value) = invalid {
        // The default filter of most subcommands hides warnings.
        tracing::error!(value, "ignoring the invalid MENAGERIE_LOG; use a list such as info,menagerie_core::zab=debug");
    }
    failed
}

/// Parses a comma-separated list of levels and `target=level` pairs. Returns `None` if it is invalid.
///
/// Filters on spans and fields are not supported, because `EnvFilter` would add a regex engine to the program.
fn parse_filter(text: &str) -> Option<Targets> {
    // `Targets` reads an empty item as the level `error`, and a span filter or a misspelled level as a target's name.
    let items: Vec<_> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    let is_valid = |item: &&str| !item.contains('[') && (item.contains('=') || item.parse::<LevelFilter>().is_ok());
    items.join(",").parse().ok().filter(|_| items.iter().all(is_valid))
}

fn stderr_layer(format: LogFormat, filter: Targets) -> BoxedTracingLayer {
    let filter = filter.and(filter_fn(|metadata| metadata.target() != AuditConfig::TARGET));
    let layer = fmt::layer().with_writer(|| StderrWriter);
    match format {
        LogFormat::Text => {
            let layer = layer.with_ansi(io::stderr().is_terminal()).fmt_fields(EscapingFieldFormatter);
            layer.map_event_format(|inner| RateLimitedFormatter::new(inner, false)).with_filter(filter).boxed()
        }
        LogFormat::Json => {
            layer.json().map_event_format(|inner| RateLimitedFormatter::new(inner, true)).with_filter(filter).boxed()
        }
    }
}

fn open_audit_layer(audit: &AuditConfig, log: LogFormat) -> Result<BoxedTracingLayer, AuditFileOpenError> {
    let Some(file) = &audit.file else {
        // The audit log shares standard error with the regular log, so it must be JSON if the regular log is.
        let format = if log == LogFormat::Json { AuditFormat::Json } else { audit.format };
        return Ok(audit_layer(format, || StderrWriter));
    };
    // The appender creates a file every day and has no option for its mode, so the umask must exclude other users.
    let inherited = umask(Mode::RWXO);
    umask(inherited | Mode::RWXO);
    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    if is_occupied(file, &name) {
        return Err(AuditFileOpenError::Occupied(file.display().to_string()));
    }
    let builder = RollingFileAppender::builder().rotation(Rotation::DAILY);
    let builder = builder.filename_prefix(&*name).latest_symlink(&*name);
    // Make the path absolute. The appender puts the directory into the target of the symbolic link, so a relative one
    // would leave the link dangling. A bare file name would also give no directory to search for old files.
    let absolute = std::path::absolute(file).unwrap_or_else(|_| file.clone());
    let directory = absolute.parent().unwrap_or(&absolute);
    let opened = builder.build(directory);
    let opened = opened.map_err(|source| AuditFileOpenError::Create { file: file.display().to_string(), source })?;
    let appender = PruningDailyFileAppender::new(opened, directory.to_owned(), name, audit.max_files);
    Ok(audit_layer(audit.format, ErrorReportingAuditFile::new(appender, log)))
}

/// Returns whether `file`, whose file name is `name`, exists and is not a link to one of its daily files. The appender
/// would delete it to create that link.
fn is_occupied(file: &Path, name: &str) -> bool {
    match file.read_link() {
        Ok(target) => !is_daily_file(&target.file_name().unwrap_or_default().to_string_lossy(), name),
        Err(_) => file.exists(),
    }
}

fn audit_layer<W: for<'a> MakeWriter<'a> + Send + Sync + 'static>(format: AuditFormat, writer: W) -> BoxedTracingLayer {
    let only = Targets::new().with_target(AuditConfig::TARGET, LevelFilter::INFO);
    let layer = fmt::layer().with_writer(writer).with_ansi(false);
    match format {
        AuditFormat::Text => layer.event_format(AuditTextFormatter::new()).with_filter(only).boxed(),
        AuditFormat::Json => layer.json().flatten_event(true).with_filter(only).boxed(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests with real files")]
    use std::fs;

    use super::*;

    #[test]
    fn filter_is_a_list_of_levels_and_targets() {
        let filter = parse_filter("WARN, menagerie_core::zab=debug,").unwrap();
        assert!(filter.would_enable("menagerie_core::zab::peer", &tracing::Level::DEBUG));
        assert_eq!(filter.default_level(), Some(LevelFilter::WARN));
        assert!(parse_filter("menagerie=loud").is_none() && parse_filter("[request]=debug").is_none());
    }

    /// Regression test: a misspelled level was taken for the name of a target, which turned the whole log off.
    #[test]
    fn misspelled_level_is_invalid() {
        assert!(parse_filter("warning").is_none() && parse_filter("verbose,menagerie=debug").is_none());
    }

    fn can_open(file: &Path, max_files: usize) -> bool {
        let audit = AuditConfig { enabled: true, file: Some(file.to_owned()), max_files, ..AuditConfig::default() };
        open_audit_layer(&audit, LogFormat::Text).is_ok()
    }

    /// Regression test: an existing file at `audit.file`, such as ZooKeeper's audit log, was deleted at startup.
    #[test]
    fn existing_audit_file_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let [file, link, own] = ["old.log", "link.log", "audit.log"].map(|name| directory.path().join(name));
        fs::write(&file, "records").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        for path in [&file, &link] {
            assert!(!can_open(path, 30));
            assert_eq!(fs::read_to_string(path).unwrap(), "records");
        }
        assert!(can_open(&own, 30));
        assert!(can_open(&own, 30), "a restart replaces the server's own link");
    }

    /// Regression test: a relative `audit.file` became a dangling link. Without a directory in it, old files were never
    /// deleted.
    #[test]
    fn relative_audit_file_links_to_the_daily_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("audit.log");
        // Starting at `src` makes the path valid only from the working directory.
        let to_root = "../".repeat(std::env::current_dir().unwrap().components().count());
        assert!(can_open(&Path::new("src").join(to_root).join(file.strip_prefix("/").unwrap()), 30));
        assert!(file.is_file());
    }

    /// Regression test: a restart left one file fewer than `audit.maxFiles`. With 1, it erased the current day's log.
    #[test]
    fn restart_keeps_max_files_audit_files() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("audit.log");
        assert!(can_open(&file, 1));
        let daily = file.canonicalize().unwrap();
        fs::write(&daily, "records").unwrap();
        assert!(can_open(&file, 1));
        assert_eq!(fs::read_to_string(&daily).unwrap(), "records");
    }

    /// Regression test: every file whose name started with that of `audit.file` counted as a daily file, and could be
    /// deleted.
    #[test]
    fn only_own_daily_files_are_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let kept = ["audit.log.1", "audit.log.2.2020-01-01", "audit.log.2020-01-01.gz", "audit.log.2020-01-03"];
        let deleted = ["audit.log.2020-01-01", "audit.log.2020-01-02"];
        for name in kept.into_iter().chain(deleted) {
            fs::write(directory.path().join(name), "records").unwrap();
        }
        assert!(can_open(&directory.path().join("audit.log"), 1));
        assert_eq!(kept.map(|name| directory.path().join(name).exists()), [true; 4]);
        assert_eq!(deleted.map(|name| directory.path().join(name).exists()), [false; 2]);
    }
}
