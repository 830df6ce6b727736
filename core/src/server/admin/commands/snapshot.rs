//! `snapshot`: the state after exactly one transaction, while writes go on.
//!
//! The tree that serves clients changes under a walk. So a second one is built from the files, as a start would build it, up to a transaction
//! whose digest was noted from the first.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{CONTENT_LENGTH, HeaderValue};
use serde_json::json;
use tokio::sync::mpsc;

use super::access;
use super::answer::{Refusal, blocking, success};
use super::transfers::{Scratch, Transfers, Turn, failed_at, parameter};
use crate::server::admin::request::Request;
use crate::server::admin::response::{Body, Response, response};
use crate::server::directories::disk;
use crate::server::recover::recover_options;
use crate::server::{Context, Role};
use crate::storage::{self, Backup};
use crate::wire::ErrorCode;

const PIECE_BYTES: u64 = 256 << 10;
/// How long this member's log may lack what a quorum has committed.
const LOG_PATIENCE: Duration = Duration::from_mins(1);

pub(super) async fn answer(
    context: &Arc<Context>,
    transfers: &Transfers,
    request: &Request,
) -> Result<Response, Refusal> {
    let caller = access::super_user(context, request, "snapshot")?;
    if !context.config.admin.snapshot_enabled {
        return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "switched off by admin.snapshot.enabled=false"));
    }
    let is_streamed = parameter(request, "streaming", true)?;
    require_leader(context)?;
    let turn = take_turn(context, transfers).inspect_err(|_| context.metrics.backups.snapshots_limited.add(1))?;
    blocking(context, move |context| {
        let made = make(context, turn, is_streamed).inspect_err(|refusal| {
            context.metrics.backups.snapshots_failed.add(1);
            tracing::warn!("a backup has failed: {}", refusal.error);
        });
        caller.audit(context, made.is_err().then_some(ErrorCode::SystemError));
        made
    })
    .await
}

/// Without one, the tree may have transactions that were never committed.
fn require_leader(context: &Context) -> Result<(), Refusal> {
    match *context.roles.borrow() {
        Role::Looking => Err(Refusal::not_serving(StatusCode::SERVICE_UNAVAILABLE)),
        _ => Ok(()),
    }
}

fn take_turn(context: &Context, transfers: &Transfers) -> Result<Turn, Refusal> {
    let turn = transfers.turn(context)?;
    let due_ms =
        turn.snapshot_ms.map_or(0, |last_ms| last_ms + u64::from(context.config.admin.snapshot_interval_s) * 1000);
    match due_ms.saturating_sub(context.clock.monotonic_ms()).div_ceil(1000) {
        0 => Ok(turn),
        wait_s => {
            let why = format!("the next snapshot may be taken in {wait_s} s (admin.snapshot.minIntervalSeconds)");
            Err(Refusal::new(StatusCode::TOO_MANY_REQUESTS, why))
        }
    }
}

fn make(context: &Context, mut turn: Turn, is_streamed: bool) -> Result<Response, Refusal> {
    let scratch = Scratch::new(context)?;
    let written = exact_state(context)?.write(disk().as_ref(), &scratch.0, true).map_err(Refusal::failed)?;
    turn.snapshot_ms = Some(context.clock.monotonic_ms());
    tracing::info!(zxid = %written.zxid, bytes = written.bytes, "a backup was taken");
    let mut answer = if is_streamed {
        let file = File::open(&written.path).map_err(failed_at(&written.path))?;
        drop(scratch);
        let (pieces, body) = Body::stream();
        context.tasks.spawn_blocking(move || send(&file, written.bytes, &pieces, turn));
        let mut answer = response(StatusCode::OK, "application/octet-stream", body);
        answer.headers_mut().insert(CONTENT_LENGTH, written.bytes.into());
        answer
    } else {
        let kept = context.snapshot_dir.join("backup");
        scratch.keep_as(&kept)?;
        disk().sync_dir(&context.snapshot_dir).map_err(failed_at(&kept))?;
        success(
            "snapshot",
            &json!({ "file": kept.join(written.path.file_name().unwrap_or_default()).to_string_lossy() }),
        )
    };
    let zxid = HeaderValue::try_from(written.zxid.to_string()).map_err(Refusal::failed)?;
    answer.headers_mut().insert("last_zxid", zxid);
    answer.headers_mut().insert("snapshot_size", written.bytes.into());
    Ok(answer)
}

fn exact_state(context: &Context) -> Result<Backup, Refusal> {
    let mut served = None;
    let moment = || {
        let tree = context.shared.tree();
        let (zxid, digest) = (tree.last_zxid(), tree.digest());
        drop(tree);
        served = Some((zxid, digest));
        context.snapshotter.wait_for_log(zxid, LOG_PATIENCE);
        zxid
    };
    let options = recover_options(&context.config);
    let backup = storage::state_at(&disk(), &context.snapshot_dir, &context.log_dir, &options, moment)
        .map_err(Refusal::failed)?;
    require_leader(context)?;
    if served != Some((backup.tree.last_zxid(), backup.tree.digest())) {
        return Err(Refusal::failed(
            "this member's files do not give the tree that it serves: try again or ask another member, and if it stays so run `menagerie log verify`",
        ));
    }
    Ok(backup)
}

/// Until the file's end, or the client's.
fn send(file: &File, bytes: u64, pieces: &mpsc::Sender<io::Result<Bytes>>, turn: Turn) {
    let send_piece = || {
        let mut piece = Vec::new();
        pieces.blocking_send(file.take(PIECE_BYTES).read_to_end(&mut piece).map(|_| piece.into())).is_ok()
    };
    if (1..bytes.div_ceil(PIECE_BYTES)).all(|_| send_piece()) {
        // Who has the whole file finds the turn free.
        drop(turn);
        send_piece();
    }
}
