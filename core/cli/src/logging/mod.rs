//! Sets up the `tracing` subscriber: the regular log on standard error, and the audit log.

mod audit_text;
mod escape;
mod rate_limit;
mod stderr;

use std::io::{self, IsTerminal};

use menagerie_core::server::config::{AuditConfig, AuditFormat};
use rustix::fs::Mode;
use rustix::process::umask;
use tracing_appender::rolling::{InitError, RollingFileAppender, Rotation};
use tracing_subscriber::filter::{EnvFilter, FilterExt, LevelFilter, Targets, filter_fn};
use tracing_subscriber::fmt::{self, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry};

use audit_text::AuditTextFormatter;
use escape::EscapingFieldFormatter;
use rate_limit::RateLimitedFormatter;
use stderr::StderrWriter;
pub(crate) use stderr::{flush, start_queue};

/// The format of the log on standard error: human-readable text, or one JSON object per line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[allow(missing_docs, reason = "variant docs would add noise to the --help of every subcommand")]
pub enum LogFormat {
    Text,
    Json,
}

/// The audit log file could not be opened for writing.
#[derive(Debug, thiserror::Error)]
#[error("audit.file={file}: {source}: choose a file in a directory that this user can write to")]
pub struct AuditFileError {
    file: String,
    source: InitError,
}

type BoxedLayer = Box<dyn Layer<Registry> + Send + Sync>;

/// Installs the global subscriber.
///
/// `default_filter` is the log filter to use unless the environment variable `MENAGERIE_LOG` sets one. The audit log is
/// not subject to that filter. It goes to its configured file, or to standard error if there is none.
///
/// # Errors
/// Returns [`AuditFileError`] if the audit log file cannot be opened. The regular log is still set up.
///
/// # Panics
/// Panics if a global subscriber is already installed.
pub fn set_up(format: LogFormat, default_filter: &str, audit: Option<&AuditConfig>) -> Result<(), AuditFileError> {
    let (audit, failed) = match audit.map(|audit| open_audit_layer(audit, format)).transpose() {
        Ok(audit) => (audit, Ok(())),
        Err(error) => (None, Err(error)),
    };
    let layers: Vec<BoxedLayer> = [Some(stderr_layer(format, default_filter)), audit].into_iter().flatten().collect();
    tracing_subscriber::registry().with(layers).init();
    failed
}

fn stderr_layer(format: LogFormat, default_filter: &str) -> BoxedLayer {
    let filter = EnvFilter::try_from_env("MENAGERIE_LOG").unwrap_or_else(|_| EnvFilter::new(default_filter));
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

fn open_audit_layer(audit: &AuditConfig, log: LogFormat) -> Result<BoxedLayer, AuditFileError> {
    let Some(file) = &audit.file else {
        // The audit log shares standard error with the regular log, so it must be JSON if the regular log is.
        let format = if log == LogFormat::Json { AuditFormat::Json } else { audit.format };
        return Ok(audit_layer(format, || StderrWriter));
    };
    // The appender creates a file every day and has no option for its mode, so the umask must exclude other users.
    let inherited = umask(Mode::RWXO);
    umask(inherited | Mode::RWXO);
    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let builder = RollingFileAppender::builder().rotation(Rotation::DAILY).max_log_files(audit.max_files);
    let builder = builder.filename_prefix(&*name).latest_symlink(&*name);
    let opened = builder.build(file.parent().unwrap_or(file));
    let opened = opened.map_err(|source| AuditFileError { file: file.display().to_string(), source })?;
    Ok(audit_layer(audit.format, opened))
}

fn audit_layer<W: for<'a> MakeWriter<'a> + Send + Sync + 'static>(format: AuditFormat, writer: W) -> BoxedLayer {
    let only = Targets::new().with_target(AuditConfig::TARGET, LevelFilter::INFO);
    let layer = fmt::layer().with_writer(writer).with_ansi(false);
    match format {
        AuditFormat::Text => layer.event_format(AuditTextFormatter::new()).with_filter(only).boxed(),
        AuditFormat::Json => layer.json().flatten_event(true).with_filter(only).boxed(),
    }
}
