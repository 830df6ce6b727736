//! The subcommand `watch`, which runs a command after each change of a znode.

use std::process::Stdio;
use std::sync::Arc;

use futures_util::FutureExt;
use menagerie_core::wire::{ErrorCode, Zxid};
use menagerie_recipes::cache::{CacheBuilder, CacheEvent, CacheSnapshot};
use menagerie_recipes::codec::RawCodec;
use menagerie_recipes::{Bytes, Error};

use crate::error::{MenagerieRunCliError, SubcommandResult, exit_code};
use crate::job::{ChildCommandLine, PATH_VARIABLE, RunningChildCommand, feed_until};
use crate::session::SyncHeartbeatSession;
use crate::signals::ForwardedSignals;
use crate::values;

/// The options of `watch`.
#[derive(Debug, clap::Args)]
pub(crate) struct RunOnChangeCliOptions {
    /// The znode to watch; it need not exist
    #[arg(value_parser = values::znode_path)]
    path: String,

    /// Also watch all znodes below it
    #[arg(short = 'R', long)]
    recursive: bool,

    #[command(flatten)]
    command: ChildCommandLine,
}

pub(crate) async fn watch(
    options: &RunOnChangeCliOptions,
    session: &SyncHeartbeatSession,
    signals: &mut ForwardedSignals,
) -> SubcommandResult {
    let builder = CacheBuilder::<Bytes>::new(&options.path, RawCodec).on(&session.client);
    let builder = if options.recursive { builder } else { builder.depth(0) };
    let cache = signals.unless_interrupted(builder.into_future()).await??;
    signals.unless_interrupted(cache.ready()).await??;
    let (mut events, mut handled) = (cache.events(), None);
    loop {
        // One run covers all changes so far.
        while let Some(Some(event)) = events.next().now_or_never() {
            check_event(event, &options.path)?;
        }
        let snapshot = cache.snapshot();
        if let Some((_, error)) = snapshot.unreadable().find(|(path, _)| *path == options.path) {
            return Err(error.clone().into());
        }
        let state = Some(last_writes(&snapshot));
        if state == handled {
            let event = signals.unless_interrupted(events.next()).await?.ok_or(Error::SessionExpired)?;
            check_event(event, &options.path)?;
            continue;
        }
        handled = state;
        if let Some(code) = run_once(options, &snapshot, signals).await? {
            return Ok(code);
        }
    }
}

/// Returns the path, mzxid and mtime of each znode. The zxid alone is not enough: a rebuilt ensemble can repeat it.
fn last_writes(snapshot: &CacheSnapshot<Bytes>) -> Vec<(Arc<str>, Zxid, i64)> {
    snapshot.iter().map(|node| (node.path.clone(), node.stat.mzxid, node.stat.mtime)).collect()
}

/// Fails if `event` is an error, except for a denied read of a znode below `root`, which is only reported.
fn check_event(event: Result<CacheEvent<Bytes>, Error>, root: &str) -> Result<(), Error> {
    match event {
        Err(Error::Client(error)) if error.code() == Some(ErrorCode::NoAuth) && error.path() != Some(root) => {
            note!("skipping an unreadable znode: {error}");
            Ok(())
        }
        event => event.map(drop),
    }
}

/// Runs the command. Returns its exit code if it was sent a shutdown signal.
async fn run_once(
    options: &RunOnChangeCliOptions,
    snapshot: &CacheSnapshot<Bytes>,
    signals: &mut ForwardedSignals,
) -> Result<Option<u8>, MenagerieRunCliError> {
    let node = snapshot.get(&options.path);
    let version = node.map_or_default(|node| node.stat.version.to_string());
    let mut command = options.command.build();
    command.stdin(Stdio::piped()).env(PATH_VARIABLE, &options.path).env("MENAGERIE_VERSION", version);
    let mut job = RunningChildCommand::start(command, signals).await?;
    let input = job.feed(node.map_or_default(|node| node.value.clone()));
    let status = feed_until(input, job.forward_signals(signals)).await;
    let code = exit_code(status?);
    if job.is_shutting_down() {
        return Ok(Some(code));
    }
    if code != 0 {
        note!("the command exited with {code}; it runs again at the next change of {}", options.path);
    }
    Ok(None)
}
