//! `restore`: the body of the request becomes the server's state.
//!
//! Nothing is swapped under a member that runs. The file is checked and put on disk, the member halts, the client is answered, and the server
//! starts again, in the same way as it would after a crash at that point.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};

use hyper::StatusCode;
use hyper::header::{CONNECTION, HeaderValue};
use serde_json::json;

use super::access;
use super::answer::{Refusal, blocking, success, wait};
use super::transfers::{Scratch, Transfers, failed_at, parameter};
use crate::server::admin::request::{Peer, Request};
use crate::server::admin::response::Response;
use crate::server::directories::disk;
use crate::server::event::Event;
use crate::server::{Context, Hold};
use crate::storage::{self, Backup, BackupError, EpochFile, RestoreOptions};
use crate::wire::ErrorCode;

pub(super) async fn answer(
    context: &Arc<Context>,
    transfers: &Transfers,
    mut request: Request,
) -> Result<Response, Refusal> {
    let caller = access::super_user(context, &request, "restore")?;
    if !context.config.admin.restore_enabled {
        return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "switched off by admin.restore.enabled=false"));
    }
    // One without a leader may only be cut off from the others, and would win their next election.
    if context.config.is_distributed() && !parameter(&request, "force", false)? {
        let why = "this server is a member, and the file would replace the data of the whole ensemble: to do that, send it \
                   to a majority of the members with ?force=true";
        return Err(Refusal::new(StatusCode::CONFLICT, why));
    }
    let turn = transfers.turn(context).inspect_err(|_| context.metrics.backups.restores_limited.add(1))?;
    blocking(context, move |context| {
        let restored = restore(context, &mut request).inspect_err(|refusal| {
            context.metrics.backups.restores_failed.add(1);
            tracing::warn!("a restore has failed: {}", refusal.error);
        });
        caller.audit(context, restored.is_err().then_some(ErrorCode::SystemError));
        drop(turn);
        restored
    })
    .await
}

fn restore(context: &Context, request: &mut Request) -> Result<Response, Refusal> {
    let without_ephemerals = parameter(request, "without_ephemerals", false)?;
    let epochs_ahead = parameter(request, "epochs_ahead", RestoreOptions::default().epochs_ahead)?;
    let mut backup = receive(context, request)?;
    let moment = backup.tree.last_zxid();
    let epochs_ahead = beyond_own_history(context, moment.epoch(), epochs_ahead)?;
    backup.begin_history(RestoreOptions { without_ephemerals, epochs_ahead }).map_err(|error| unfit(&error))?;
    storage::decide_restore(disk().as_ref(), &context.snapshot_dir, &backup).map_err(Refusal::failed)?;
    tracing::warn!(zxid = %moment, remote = %request.peer.address, "a backup replaces this server's data; it starts again");
    halt(context, &request.peer);
    let fields =
        json!({ "last_zxid": moment.0, "new_zxid": backup.tree.last_zxid().0, "digest": backup.tree.digest() });
    let mut answer = success("restore", &fields);
    answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    Ok(answer)
}

fn receive(context: &Context, request: &mut Request) -> Result<Backup, Refusal> {
    let allow_fuzzy = parameter(request, "allow_fuzzy", false)?;
    let scratch = Scratch::new(context)?;
    let path = scratch.0.join("upload");
    save(request, &path)?;
    let read = Backup::read(disk().as_ref(), &path, context.config.max_entry_bytes(), fastrand::u64(..), allow_fuzzy);
    read.map_err(|error| unfit(&error))
}

fn save(request: &mut Request, path: &Path) -> Result<(), Refusal> {
    let mut file = File::create(path).map_err(failed_at(path))?;
    let cut = |error| Refusal::new(StatusCode::BAD_REQUEST, format!("the upload broke off: {error}"));
    while let Some(piece) = wait(request.chunk()).map_err(cut)? {
        file.write_all(&piece).map_err(failed_at(path))?;
    }
    Ok(())
}

fn unfit(error: &BackupError) -> Refusal {
    match error {
        BackupError::Storage(error) if !error.is_corruption() => Refusal::failed(error),
        BackupError::Fuzzy => {
            Refusal::new(StatusCode::BAD_REQUEST, format!("{error}. ?allow_fuzzy=true takes it as it is"))
        }
        _ => Refusal::new(StatusCode::BAD_REQUEST, error.to_string()),
    }
}

/// A standalone server goes as far ahead as it takes. Members must all go equally far, so there it is the operator's choice.
fn beyond_own_history(context: &Context, backup_epoch: u32, ahead: u32) -> Result<u32, Refusal> {
    let promised = EpochFile::accepted(&context.snapshot_dir).read(disk().as_ref()).map_err(Refusal::failed)?;
    let own = promised.unwrap_or(0).max(context.shared.tree().last_zxid().epoch());
    let needed = own.saturating_add(1).saturating_sub(backup_epoch);
    if needed > ahead && context.config.is_distributed() {
        let why = format!(
            "this member is in epoch {own} already. If a majority has just been restored, it gets their data and nothing is left to do; \
             otherwise send the file to each with ?epochs_ahead={}",
            needed.saturating_add(ahead)
        );
        return Err(Refusal::new(StatusCode::CONFLICT, why));
    }
    Ok(needed.max(ahead))
}

/// The member acknowledges nothing more, and ends when the connection has: so the answer gets out before the server stops.
fn halt(context: &Context, peer: &Peer) {
    context.restored.store(true, Ordering::Release);
    let (hold, held) = mpsc::channel();
    // A member that has ended is halted already.
    let _ = context.events.send(Event::Hold(held));
    let _ = context.events.send(Event::Stop);
    peer.hold.get_or_init(|| Hold { _hold: hold });
}
