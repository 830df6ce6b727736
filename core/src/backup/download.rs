//! `menagerie backup`: the file gets its name when it is whole, checked and on disk.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::HeaderValue;
use hyper::{Response, Uri};
use tempfile::NamedTempFile;
use tokio::time::timeout;

use super::failure::Failure;
use super::{describe, http};
use crate::storage::{Backup, RealDisk};

/// More than any `jute.maxbuffer` in use: the server's own is not known here.
const MAX_ENTRY_BYTES: usize = 1 << 30;

/// The arguments of `menagerie backup`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Only the super user may take a backup: by user:password in --auth-file or MENAGERIE_AUTH, or by a certificate.\n\n\
                        Exit codes: 0 the file is checked and on disk, 1 there is no new file, 2 bad arguments."
)]
pub struct BackupOptions {
    /// The file to write; one that is there is replaced when the new one is whole
    file: PathBuf,
    /// The HTTP port of any member
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8080")]
    server: Uri,
    /// A file with the super user's user:password
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
    /// For https: the properties of a Java client, with zookeeper.ssl.*
    #[arg(long, value_name = "FILE")]
    client_configuration: Option<PathBuf>,
    /// Give up when the server sends nothing for so long
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    timeout: u64,
    /// Keep a file that shows no single moment, as Apache ZooKeeper sends during writes
    #[arg(long)]
    allow_fuzzy: bool,
}

pub(super) async fn run(options: &BackupOptions) -> Result<String, Failure> {
    let (path, patience) = (&options.file, Duration::from_secs(options.timeout));
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Readable by its owner alone.
    let mut file = NamedTempFile::new_in(dir).map_err(Failure::file(dir))?;
    let silent = |_| Failure::Unreachable { url: options.server.to_string(), source: io::ErrorKind::TimedOut.into() };
    let mut body = timeout(patience, ask(options)).await.map_err(silent)??;
    while let Some(frame) = timeout(patience, body.frame()).await.map_err(|late| Failure::Cut(late.into()))? {
        if let Some(data) = frame.map_err(|error| Failure::Cut(io::Error::other(error)))?.data_ref() {
            file.write_all(data).map_err(Failure::file(path))?;
        }
    }
    file.as_file().sync_all().map_err(Failure::file(path))?;
    let backup = Backup::read(&RealDisk, file.path(), MAX_ENTRY_BYTES, fastrand::u64(..), options.allow_fuzzy)?;
    file.persist(path).map_err(|failed| Failure::file(path)(failed.error))?;
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(Failure::file(dir))?;
    Ok(format!("{}: {}", path.display(), describe(&backup)))
}

async fn ask(options: &BackupOptions) -> Result<Incoming, Failure> {
    let tls = options.client_configuration.as_deref();
    let response = http::get(&options.server, "snapshot", authorization(options)?, tls).await?;
    // The reference answers 200 also when it refuses.
    if response.status().is_success() && response.headers().contains_key("last_zxid") {
        return Ok(response.into_body());
    }
    let status = response.status();
    Err(Failure::Refused { status, why: error_of(response).await.unwrap_or_else(|| "it sends no snapshot".to_owned()) })
}

async fn error_of(response: Response<Incoming>) -> Option<String> {
    let body = Limited::new(response.into_body(), 64 << 10).collect().await.ok()?.to_bytes();
    Some(serde_json::from_slice::<serde_json::Value>(&body).ok()?.get("error")?.as_str()?.to_owned())
}

fn authorization(options: &BackupOptions) -> Result<Option<HeaderValue>, Failure> {
    let credentials = match &options.auth_file {
        Some(file) => Some(fs::read_to_string(file).map_err(Failure::file(file))?),
        None => std::env::var("MENAGERIE_AUTH").ok(),
    };
    let Some(credentials) = credentials else {
        return Ok(options.client_configuration.as_ref().map(|_| HeaderValue::from_static("x509")));
    };
    let value = HeaderValue::try_from(format!("digest {}", credentials.trim_end_matches(['\r', '\n']))).ok();
    value
        .filter(|_| credentials.contains(':'))
        .map(Some)
        .ok_or(Failure::Usage("the credentials must be one line, user:password"))
}
