//! The `restore` command: replaces the server's state with the snapshot in the request body.
//!
//! State is never swapped under a running replica. The upload is validated and written to disk, the event loop
//! halts, the client gets its response, and the server restarts. Recovery then follows the same path as after a crash
//! at that point.
//!
//! An ensemble must switch as a whole, so `menagerie restore --server` uses the `step` parameter. It stages the backup
//! on every member, which is slow but changes nothing, and then commits it on every member, which is one rename.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};

use hyper::StatusCode;
use hyper::header::{CONNECTION, HeaderValue};
use serde_json::json;

use super::access;
use super::output::{AdminError, block_on, blocking, success};
use super::transfers::{
    BackupRestoreTempDir, BackupTransferLock, RestoreStepLockGuard, failed_at, parameter, require_space,
};
use crate::server::admin::request::{HttpConnectionInfo, HttpRequest};
use crate::server::admin::response::HttpResponse;
use crate::server::config::directories::disk;
use crate::server::config::keytab;
use crate::server::disk::snapshotter::uncompressed_bytes;
use crate::server::mailbox::EventLoopInput;
use crate::server::{EventLoopPauseGuard, ServerContext, ServerError, ZabRole};
use crate::storage::{self, BackupContents, BackupError, BackupRestoreOptions, EpochFile};
use crate::wire::{ErrorCode, Zxid};

type RestoreHttpHandlerFn = fn(&ServerContext, &mut HttpRequest) -> Result<HttpResponse, AdminError>;

pub(super) async fn handle(
    context: &Arc<ServerContext>,
    transfers: &BackupTransferLock,
    mut request: HttpRequest,
) -> Result<HttpResponse, AdminError> {
    let caller = access::require_super_user(context, &request, "restore")?;
    let admitted = admit(context, transfers, &request)
        .inspect_err(|error| caller.audit_refusal(context, request.query("step").as_deref(), error))?;
    let Some((step, guard)) = admitted else {
        let is_busy = transfers.is_restore_locked();
        return blocking(context, move |context| status(context, is_busy)).await;
    };
    blocking(context, move |context| {
        let restored = step(context, &mut request).inspect_err(|error| {
            context.metrics.backups.restores_failed.add(1);
            tracing::warn!(error = %error.error, "restore from backup failed");
        });
        caller.audit(context, request.query("step").as_deref(), restored.is_err().then_some(ErrorCode::SystemError));
        drop(guard);
        restored
    })
    .await
}

/// Checks that the requested step may run now, and returns it with its locks. Returns `None` for `status`,
/// which changes nothing and needs no lock.
fn admit(
    context: &ServerContext,
    transfers: &BackupTransferLock,
    request: &HttpRequest,
) -> Result<Option<(RestoreHttpHandlerFn, RestoreStepLockGuard)>, AdminError> {
    if !context.config.admin.restore_enabled {
        return Err(AdminError::new(StatusCode::SERVICE_UNAVAILABLE, "disabled by admin.restore.enabled=false"));
    }
    let (step, has_upload): (RestoreHttpHandlerFn, _) = match request.query("step").as_deref() {
        Some("status") => return Ok(None),
        Some("stage") => (stage, true),
        Some("commit") => (commit, false),
        Some("abort") => (abort, false),
        Some(_) => return Err(AdminError::bad_request("step: use status, stage, commit or abort")),
        // A member without a leader is refused too, because the rest of its ensemble may still be running.
        None if context.config.is_distributed() => {
            let message = "this server is an ensemble member, and all members must be restored together: run \
                    `menagerie restore FILE --server URL,URL,...`";
            return Err(AdminError::new(StatusCode::CONFLICT, message));
        }
        None => (restore, true),
    };
    // ZooKeeper's `restore` has no parameters. Ignoring a misspelled `step` would replace the data at once.
    let parameters = ["step", "zxid", "without_ephemerals", "epochs_ahead", "allow_fuzzy"];
    request.check_query(&parameters).map_err(AdminError::bad_request)?;
    let guard = transfers
        .try_lock_restore(context, has_upload)
        .inspect_err(|_| context.metrics.backups.restores_limited.add(1))?;
    Ok(Some((step, guard)))
}

/// Restores a standalone server in one request.
fn restore(context: &ServerContext, request: &mut HttpRequest) -> Result<HttpResponse, AdminError> {
    let (backup, mut response) = prepare(context, request)?;
    storage::commit_restore(disk().as_ref(), &context.snapshot_dir, &backup).map_err(AdminError::failed)?;
    halt(context, &request.peer, backup.tree.last_zxid());
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    Ok(response)
}

/// Reports the membership, leader, epoch, last zxid and serving state. `menagerie restore` uses them to plan a restore
/// and to wait until it has finished.
///
/// Also reports the staged backup, unless another step is running (`is_busy`), which would refuse a commit.
fn status(context: &ServerContext, is_busy: bool) -> Result<HttpResponse, AdminError> {
    let is_member = context.config.is_distributed();
    let role = *context.roles.borrow();
    let is_serving = !is_member || role != ZabRole::Looking;
    let (leader_id, leader_epoch) = context.leader_in(role);
    let members = is_member.then(|| context.members().to_string());
    let zxid = context.shared.tree().last_zxid();
    let staged = storage::staged_restore(disk().as_ref(), &context.snapshot_dir).map_err(AdminError::failed)?;
    let fields = json!({
        "server_id": context.config.server_id,
        "members": members,
        "epoch": highest_epoch(context)?,
        "zxid": zxid.0,
        "serving": is_serving && !context.is_restored(),
        "leader_id": leader_id,
        "leader_epoch": leader_epoch,
        "staged_zxid": staged.filter(|_| !is_busy).map(|zxid| zxid.0),
    });
    Ok(success("restore", &fields))
}

fn stage(context: &ServerContext, request: &mut HttpRequest) -> Result<HttpResponse, AdminError> {
    let (backup, response) = prepare(context, request)?;
    storage::stage_restore(disk().as_ref(), &context.snapshot_dir, &backup).map_err(AdminError::failed)?;
    Ok(response)
}

/// Commits the staged backup. The connection stays open, so that the client can keep every member halted until all of
/// them have committed.
fn commit(context: &ServerContext, request: &mut HttpRequest) -> Result<HttpResponse, AdminError> {
    let (zxid, epoch) = (Zxid(parameter(request, "zxid", 0)?), highest_epoch(context)?);
    if zxid.epoch() <= epoch {
        let message = format!("this server is already in epoch {epoch}, so it cannot start a history at {zxid}");
        return Err(AdminError::new(StatusCode::CONFLICT, message));
    }
    storage::commit_staged_restore(disk().as_ref(), &context.snapshot_dir, zxid).map_err(AdminError::failed)?;
    halt(context, &request.peer, zxid);
    Ok(success("restore", &json!({})))
}

fn abort(context: &ServerContext, _: &mut HttpRequest) -> Result<HttpResponse, AdminError> {
    storage::discard_staged_restore(disk().as_ref(), &context.snapshot_dir).map_err(AdminError::failed)?;
    Ok(success("restore", &json!({})))
}

/// Receives the uploaded backup and gives it a last zxid in a new epoch. Returns the backup and the success response.
/// The server's state does not change yet.
fn prepare(context: &ServerContext, request: &mut HttpRequest) -> Result<(BackupContents, HttpResponse), AdminError> {
    let without_ephemerals = parameter(request, "without_ephemerals", false)?;
    let epochs_ahead = parameter(request, "epochs_ahead", BackupRestoreOptions::default().epochs_ahead)?;
    let mut backup = receive_backup(context, request)?;
    require_space(context, uncompressed_bytes(&backup.tree))?;
    check_key_files(context).map_err(|error| {
        AdminError::new(StatusCode::CONFLICT, format!("this server would fail to restart after the restore: {error}"))
    })?;
    let backup_zxid = backup.tree.last_zxid();
    // The restored state needs an epoch above this server's. If members choose different epochs, `menagerie restore`
    // detects that from the zxids in their responses.
    let epochs_ahead = epochs_ahead.max(highest_epoch(context)?.saturating_add(1).saturating_sub(backup_zxid.epoch()));
    backup
        .start_new_history(BackupRestoreOptions { without_ephemerals, epochs_ahead })
        .map_err(|error| backup_error(&error))?;
    if context.config.is_distributed() && context.config.reconfig_enabled {
        backup.keep_members(&context.members());
    }
    let fields =
        json!({ "last_zxid": backup_zxid.0, "new_zxid": backup.tree.last_zxid().0, "digest": backup.tree.digest() });
    Ok((backup, success("restore", &fields)))
}

/// Loads the TLS stores and the keytab as the restart will. A running server survives unusable files, but cannot start
/// with them. Blocks on file I/O.
fn check_key_files(context: &ServerContext) -> Result<(), ServerError> {
    #[cfg(feature = "tls")]
    context.config.check_tls_stores()?;
    block_on(keytab::check(&context.config)).map_err(ServerError::Kerberos)
}

fn receive_backup(context: &ServerContext, request: &mut HttpRequest) -> Result<BackupContents, AdminError> {
    let allow_fuzzy = parameter(request, "allow_fuzzy", false)?;
    let scratch = BackupRestoreTempDir::new(context)?;
    let path = scratch.0.join("upload");
    save_upload(context, request, &path)?;
    let read =
        BackupContents::read(disk().as_ref(), &path, context.config.max_entry_bytes(), fastrand::u64(..), allow_fuzzy);
    read.map_err(|error| backup_error(&error))
}

fn save_upload(context: &ServerContext, request: &mut HttpRequest, path: &Path) -> Result<(), AdminError> {
    let mut file = disk().create(path).map_err(failed_at(path))?;
    let interrupted = |error| AdminError::bad_request(format!("the upload was interrupted: {error}"));
    while let Some(chunk) = block_on(request.chunk()).map_err(interrupted)? {
        require_space(context, chunk.len() as u64)?;
        file.write_all(&chunk).map_err(failed_at(path))?;
    }
    Ok(())
}

fn backup_error(error: &BackupError) -> AdminError {
    match error {
        BackupError::Storage(error) if !error.is_corruption() => AdminError::failed(error),
        BackupError::Fuzzy | BackupError::MissingAcls(_) => {
            AdminError::bad_request(format!("{error}. Use ?allow_fuzzy=true to restore it anyway"))
        }
        _ => AdminError::bad_request(error.to_string()),
    }
}

/// Returns the highest epoch that this server has accepted or used. Blocks on file I/O.
fn highest_epoch(context: &ServerContext) -> Result<u32, AdminError> {
    let accepted = EpochFile::accepted(&context.snapshot_dir).read_or_zero(disk().as_ref());
    Ok(accepted.map_err(AdminError::failed)?.max(context.shared.tree().last_zxid().epoch()))
}

/// Stops the event loop from acknowledging writes. The loop exits only after this HTTP connection closes, so the
/// response is sent before the server stops.
fn halt(context: &ServerContext, peer: &HttpConnectionInfo, zxid: Zxid) {
    tracing::warn!(%zxid, remote = %peer.address, "replacing this server's data with a backup; restarting");
    context.restored.store(true, Ordering::Release);
    let (release_tx, release_rx) = mpsc::channel();
    // Sending fails only if the event loop has already exited.
    let _ = context.events.send(EventLoopInput::Pause(release_rx));
    let _ = context.events.send(EventLoopInput::Stop);
    peer.pause_guard.get_or_init(|| EventLoopPauseGuard { release_tx });
}
