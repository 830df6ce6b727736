//! `menagerie backup`: downloads a snapshot to a temporary file, fsyncs and verifies it, and only then renames it to
//! the target.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::Uri;
use hyper::body::Incoming;
use tempfile::NamedTempFile;
use tokio::time::timeout;

use super::error::BackupCommandError;
use super::http::{self, AdminHttpClientOptions};
use super::{describe, read_backup};
use crate::text::positive;

/// The arguments of `menagerie backup`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Requires the super user: pass user:password in --auth-file or MENAGERIE_AUTH, or use a client \
                  certificate.\n\nExit codes: 0 backup verified and saved, 1 no backup was saved durably, \
                  2 bad arguments."
)]
pub struct BackupCliOptions {
    /// Regular file to write, not a link or a pipe; an existing file is replaced only once the new backup is complete
    file: PathBuf,
    /// URL of any member's HTTP port
    #[arg(long, alias = "connect", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    #[arg(value_parser = single_url)]
    server: Uri,
    #[command(flatten)]
    http: AdminHttpClientOptions,
    /// Give up if the server sends nothing for this long
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = positive::<u64>)]
    timeout: u64,
    /// Accept a fuzzy snapshot, which Apache ZooKeeper sends if clients write during the backup
    #[arg(long)]
    allow_fuzzy: bool,
}

/// Parses a URL. Rejects the comma-separated list that `restore` takes, which can also parse as one URL.
fn single_url(text: &str) -> Result<Uri, String> {
    if text.contains(',') {
        return Err("give only one URL; every member has all the data".to_owned());
    }
    text.parse::<Uri>().map_err(|error| error.to_string())
}

pub(super) async fn run(options: &BackupCliOptions) -> Result<String, BackupCommandError> {
    let (path, idle_timeout) = (&options.file, Duration::from_secs(options.timeout));
    // The rename would replace a link or a device, such as `/dev/stdout`, instead of writing to it.
    if path.symlink_metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(BackupCommandError::Usage(
            "the backup must be a regular file, not a symbolic link, device, pipe or directory; give another path",
        ));
    }
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Open the directory for the final fsync now, so that a missing permission is reported before anything is replaced.
    let directory = File::open(dir).map_err(BackupCommandError::file(dir))?;
    // `NamedTempFile` creates the file readable by its owner only.
    let mut file = NamedTempFile::new_in(dir).map_err(BackupCommandError::file(dir))?;
    let timed_out = |_| BackupCommandError::TimedOut { url: options.server.to_string(), limit: idle_timeout };
    let mut body = timeout(idle_timeout, request_snapshot(options)).await.map_err(timed_out)??;
    while let Some(frame) = timeout(idle_timeout, body.frame())
        .await
        .map_err(|elapsed| BackupCommandError::DownloadInterrupted(elapsed.into()))?
    {
        if let Some(data) =
            frame.map_err(|error| BackupCommandError::DownloadInterrupted(io::Error::other(error)))?.data_ref()
        {
            file.write_all(data).map_err(BackupCommandError::file(path))?;
        }
    }
    file.as_file().sync_all().map_err(BackupCommandError::file(path))?;
    let backup = read_backup(file.path(), options.allow_fuzzy).await?;
    file.persist(path).map_err(|failed| BackupCommandError::file(path)(failed.error))?;
    directory.sync_all().map_err(|source| BackupCommandError::NotDurable { path: path.clone(), source })?;
    Ok(format!("{}: {}", path.display(), describe(&backup)))
}

async fn request_snapshot(options: &BackupCliOptions) -> Result<Incoming, BackupCommandError> {
    let (response, _) = options.http.request(&options.server, "snapshot", None).await?;
    // ZooKeeper also returns 200 when it refuses the request, so check for the `last_zxid` header as well.
    if response.status().is_success() && response.headers().contains_key("last_zxid") {
        return Ok(response.into_body());
    }
    let status = response.status();
    let reason = http::json(response).await["error"].as_str().unwrap_or("no snapshot in the response").to_owned();
    Err(BackupCommandError::Refused { url: options.server.to_string(), status, reason })
}
