//! Four-letter words: commands sent as the first four ASCII bytes of a connection, with a text response.
//!
//! This module handles dispatch, the whitelist and the trivial commands. Output matches ZooKeeper's line by line,
//! because monitoring systems parse it.

pub(crate) mod connections;
pub(crate) mod dump;
pub(crate) mod environment;
pub(crate) mod server;
pub(crate) mod watches;

use std::sync::atomic::Ordering;

use crate::server::context::registry::ConnectionHandle;
use crate::server::{DAMAGE_NOTICE_PREFIX, DISK_FULL_NOTICE, ServerContext, monitor};

#[cfg(feature = "admin")]
pub(crate) use dump::format_date;
pub(crate) use server::srvr;

/// The `stmk` command, which is followed by an eight-byte trace mask.
pub(crate) const SET_TRACE_MASK: [u8; 4] = *b"stmk";

/// The response of a member that is not serving: it has no leader and is not in read-only mode, or its tree is stale.
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// The commands that are answered even if the member is not serving. The whitelist still applies.
const ANSWERED_ALWAYS: [&str; 5] = ["ruok", "isro", "envi", "gtmk", "stmk"];

/// The commands whose output grows with the number of watches, sessions or ephemeral znodes.
const LARGE_RESPONSE_WORDS: [&[u8; 4]; 3] = [b"dump", b"wchc", b"wchp"];

/// The handler for a four-letter word.
enum FourLetterCommandKind {
    /// A command that is computed synchronously from the shared server context.
    Text(fn(&ServerContext) -> String),
    /// `stmk`, the only command with an argument.
    SetTraceMask,
    /// `conf`, which reads the disk on a blocking thread.
    Configuration,
    /// `dirs`, which reads the disk on a blocking thread.
    Directories,
    /// `dump`, which may query the event loop for session expiry times.
    Dump,
    /// `wchs`, which yields to other tasks while it runs.
    WatchSummary,
    /// `wchp`, which yields to other tasks while it runs.
    WatchesByPath,
    /// `wchc`, which yields to other tasks while it runs.
    WatchesBySession,
    Monitor,
}

/// Returns whether `word` is a known command. An unknown word closes the connection with no response and no metrics.
pub(crate) fn is_known(word: [u8; 4]) -> bool {
    std::str::from_utf8(&word).is_ok_and(|word| find(word).is_some())
}

/// Returns whether the response to `word` can be so large that the server builds only one at a time.
pub(crate) fn has_large_response(word: [u8; 4]) -> bool {
    LARGE_RESPONSE_WORDS.contains(&&word)
}

/// Returns the response to `word`, or `None` if the word is unknown or the server is stopping. `trace_mask` is the
/// argument of [`SET_TRACE_MASK`].
pub(crate) async fn answer(
    context: &ServerContext,
    handle: &ConnectionHandle,
    word: [u8; 4],
    trace_mask: i64,
) -> Option<String> {
    let word = std::str::from_utf8(&word).ok()?;
    let handler = find(word)?;
    // The server stops reading from this connection, and `stat` and `cons` must show that.
    handle.reading.store(false, Ordering::Relaxed);
    // In read-only mode, clients send `isro` before connecting, so it bypasses the whitelist.
    let bypasses_whitelist = word == "isro" && context.config.read_only_mode_enabled;
    if !bypasses_whitelist && !context.config.four_letter_words.allows(word) {
        return Some(format!("{word} is not executed because it is not in the whitelist.\n"));
    }
    let is_serving = context.mode().is_some();
    if !is_serving && !ANSWERED_ALWAYS.contains(&word) {
        let reason = context.damage_explanation().filter(|_| word == "srvr");
        let notice = reason.map_or_default(|reason| format!("{DAMAGE_NOTICE_PREFIX}{reason}\n"));
        let is_full = word == "srvr" && context.metrics.disk_is_full.load(Ordering::Relaxed);
        let disk = if is_full { DISK_FULL_NOTICE } else { "" };
        return Some(format!("{NOT_SERVING}{notice}{disk}"));
    }
    match handler {
        FourLetterCommandKind::Text(text) => Some(text(context)),
        FourLetterCommandKind::SetTraceMask => {
            context.trace_mask.store(trace_mask, Ordering::Relaxed);
            Some(trace_mask.to_string())
        }
        FourLetterCommandKind::Configuration => environment::conf(context).await,
        FourLetterCommandKind::Directories => environment::dirs(context).await,
        FourLetterCommandKind::Dump => dump::dump(context).await,
        FourLetterCommandKind::WatchSummary => Some(watches::wchs(context).await),
        FourLetterCommandKind::WatchesByPath => Some(watches::wchp(context).await),
        FourLetterCommandKind::WatchesBySession => Some(watches::wchc(context).await),
        FourLetterCommandKind::Monitor => monitor::mntr(context).await,
    }
}

fn read_write(context: &ServerContext) -> &'static str {
    match context.mode() {
        Some("read-only") => "ro",
        Some(_) => "rw",
        None => "null",
    }
}

fn find(word: &str) -> Option<FourLetterCommandKind> {
    let text: fn(&ServerContext) -> String = match word {
        "ruok" => |_| "imok".to_owned(),
        "isro" => |context| read_write(context).to_owned(),
        "srvr" => srvr,
        "stat" => connections::stat,
        "cons" => connections::cons,
        "envi" => |_| environment::envi(),
        "hash" => server::hash,
        "crst" => server::crst,
        "srst" => server::srst,
        "gtmk" => |context| context.trace_mask.load(Ordering::Relaxed).to_string(),
        "stmk" => return Some(FourLetterCommandKind::SetTraceMask),
        "conf" => return Some(FourLetterCommandKind::Configuration),
        "dirs" => return Some(FourLetterCommandKind::Directories),
        "dump" => return Some(FourLetterCommandKind::Dump),
        "wchs" => return Some(FourLetterCommandKind::WatchSummary),
        "wchp" => return Some(FourLetterCommandKind::WatchesByPath),
        "wchc" => return Some(FourLetterCommandKind::WatchesBySession),
        "mntr" => return Some(FourLetterCommandKind::Monitor),
        _ => return None,
    };
    Some(FourLetterCommandKind::Text(text))
}
