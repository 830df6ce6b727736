//! The `restore` command: replaces the server's state with the snapshot in the request body.
//!
//! State is never swapped under a running replica. The upload is validated and written to disk, the replica thread
//! halts, the client gets its response, and the server restarts. Recovery then follows the same path as after a crash
//! at that point.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};

use hyper::StatusCode;
use hyper::header::{CONNECTION, HeaderValue};
use serde_json::json;

use super::access;
use super::output::{AdminError, block_on, blocking, success};
use super::transfers::{BackupTransferLock, ScratchDir, failed_at, parameter};
use crate::server::admin::request::{HttpPeer, HttpRequest};
use crate::server::admin::response::HttpResponse;
use crate::server::config::directories::disk;
use crate::server::mailbox::LoopEvent;
use crate::server::{PauseGuard, ServerContext};
use crate::storage::{self, Backup, BackupError, EpochFile, RestoreOptions};
use crate::wire::ErrorCode;

pub(super) async fn handle(
    context: &Arc<ServerContext>,
    transfers: &BackupTransferLock,
    mut request: HttpRequest,
) -> Result<HttpResponse, AdminError> {
    let caller = access::require_super_user(context, &request, "restore")?;
    if !context.config.admin.restore_enabled {
        return Err(AdminError::new(StatusCode::SERVICE_UNAVAILABLE, "disabled by admin.restore.enabled=false"));
    }
    // An ensemble member needs `force` even if it has no leader: it may only be partitioned, and would win the next
    // election with the restored data.
    if context.config.is_distributed() && !parameter(&request, "force", false)? {
        let message = "this server is an ensemble member, so the file would replace the data of the whole \
            ensemble: to do that, send it to a majority of the members with ?force=true";
        return Err(AdminError::new(StatusCode::CONFLICT, message));
    }
    let guard = transfers.try_lock(context).inspect_err(|_| context.metrics.backups.restores_limited.add(1))?;
    blocking(context, move |context| {
        let restored = restore(context, &mut request).inspect_err(|error| {
            context.metrics.backups.restores_failed.add(1);
            tracing::warn!(error = %error.error, "restore from backup failed");
        });
        caller.audit(context, restored.is_err().then_some(ErrorCode::SystemError));
        drop(guard);
        restored
    })
    .await
}

fn restore(context: &ServerContext, request: &mut HttpRequest) -> Result<HttpResponse, AdminError> {
    let without_ephemerals = parameter(request, "without_ephemerals", false)?;
    let epochs_ahead = parameter(request, "epochs_ahead", RestoreOptions::default().epochs_ahead)?;
    let mut backup = receive_backup(context, request)?;
    let backup_zxid = backup.tree.last_zxid();
    let epochs_ahead = required_epochs_ahead(context, backup_zxid.epoch(), epochs_ahead)?;
    backup
        .start_new_history(RestoreOptions { without_ephemerals, epochs_ahead })
        .map_err(|error| backup_error(&error))?;
    storage::commit_restore(disk().as_ref(), &context.snapshot_dir, &backup).map_err(AdminError::failed)?;
    tracing::warn!(
        zxid = %backup_zxid,
        remote = %request.peer.address,
        "replacing this server's data with a backup; restarting"
    );
    halt(context, &request.peer);
    let fields =
        json!({ "last_zxid": backup_zxid.0, "new_zxid": backup.tree.last_zxid().0, "digest": backup.tree.digest() });
    let mut response = success("restore", &fields);
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    Ok(response)
}

fn receive_backup(context: &ServerContext, request: &mut HttpRequest) -> Result<Backup, AdminError> {
    let allow_fuzzy = parameter(request, "allow_fuzzy", false)?;
    let scratch = ScratchDir::new(context)?;
    let path = scratch.0.join("upload");
    save_upload(request, &path)?;
    let read = Backup::read(disk().as_ref(), &path, context.config.max_entry_bytes(), fastrand::u64(..), allow_fuzzy);
    read.map_err(|error| backup_error(&error))
}

fn save_upload(request: &mut HttpRequest, path: &Path) -> Result<(), AdminError> {
    let mut file = File::create(path).map_err(failed_at(path))?;
    let interrupted = |error| AdminError::new(StatusCode::BAD_REQUEST, format!("the upload was interrupted: {error}"));
    while let Some(chunk) = block_on(request.chunk()).map_err(interrupted)? {
        file.write_all(&chunk).map_err(failed_at(path))?;
    }
    Ok(())
}

fn backup_error(error: &BackupError) -> AdminError {
    match error {
        BackupError::Storage(error) if !error.is_corruption() => AdminError::failed(error),
        BackupError::Fuzzy => {
            AdminError::new(StatusCode::BAD_REQUEST, format!("{error}. Use ?allow_fuzzy=true to restore it anyway"))
        }
        _ => AdminError::new(StatusCode::BAD_REQUEST, error.to_string()),
    }
}

/// Returns how many epochs past the backup's epoch the restored history starts. It must exceed this server's epoch.
///
/// A standalone server raises `ahead` as needed. All members must use the same value, so on a member a value that is
/// too small is an error for the operator to correct.
fn required_epochs_ahead(context: &ServerContext, backup_epoch: u32, ahead: u32) -> Result<u32, AdminError> {
    let accepted_epoch =
        EpochFile::accepted(&context.snapshot_dir).read(disk().as_ref()).map_err(AdminError::failed)?;
    let own = accepted_epoch.unwrap_or(0).max(context.shared.tree().last_zxid().epoch());
    let needed = own.saturating_add(1).saturating_sub(backup_epoch);
    if needed > ahead && context.config.is_distributed() {
        let message = format!(
            "this member is already in epoch {own}. If a majority has just been restored, it will sync from them \
             and no action is needed; otherwise send the file to each member with ?epochs_ahead={}",
            needed.saturating_add(ahead)
        );
        return Err(AdminError::new(StatusCode::CONFLICT, message));
    }
    Ok(needed.max(ahead))
}

/// Stops the replica thread from acknowledging writes. The thread exits only after this HTTP connection closes, so the
/// response is sent before the server stops.
fn halt(context: &ServerContext, peer: &HttpPeer) {
    context.restored.store(true, Ordering::Release);
    let (release_tx, release_rx) = mpsc::channel();
    // Sending fails only if the replica thread has already exited.
    let _ = context.events.send(LoopEvent::Pause(release_rx));
    let _ = context.events.send(LoopEvent::Stop);
    peer.pause_guard.get_or_init(|| PauseGuard { _release_tx: release_tx });
}
