//! The `stat` and `cons` commands, which print one line per connection.

use std::fmt::Write;
use std::sync::atomic::Ordering;

use super::server::{heading, summary};
use crate::server::ServerContext;
use crate::server::context::connection_stats::ConnectionStats;
use crate::server::context::registry::ConnectionHandle;

/// Java NIO `SelectionKey` interest bits, which ZooKeeper prints for each connection.
const READING: u8 = 1;
const WRITING: u8 = 4;

pub(super) fn stat(context: &ServerContext) -> String {
    let mut text = heading(context) + "Clients:\n";
    for handle in context.registry.all() {
        write_connection_summary(&mut text, &handle);
        text += ")\n";
    }
    text + "\n" + &summary(context)
}

pub(crate) fn cons(context: &ServerContext) -> String {
    let mut text = String::new();
    for handle in context.registry.all() {
        write_connection_summary(&mut text, &handle);
        let session = handle.session.load(Ordering::Relaxed);
        if session != 0 {
            write_session_details(&mut text, &handle, session);
        }
        text += ")\n";
    }
    text + "\n"
}

/// Returns the NIO interest bits that ZooKeeper would print for this connection.
pub(crate) fn interest(handle: &ConnectionHandle) -> u8 {
    if handle.writing.load(Ordering::Relaxed) {
        WRITING
    } else if handle.reading.load(Ordering::Relaxed) {
        READING
    } else {
        0
    }
}

fn write_connection_summary(text: &mut String, handle: &ConnectionHandle) {
    let (address, interest_ops) = (address(handle), interest(handle));
    let pending = handle.pending_requests.load(Ordering::Relaxed);
    let ConnectionStats { received, sent, .. } = *handle.stats();
    // Writing to a `String` cannot fail.
    let _ = write!(text, " {address}[{interest_ops}](queued={pending},recved={received},sent={sent}");
}

fn write_session_details(text: &mut String, handle: &ConnectionHandle, session: i64) {
    let (stats, timeout_ms) = (handle.stats(), handle.timeout_ms.load(Ordering::Relaxed));
    let _ = write!(text, ",sid=0x{session:x},lop={},est={},to={timeout_ms}", stats.last_op, handle.established_ms);
    if stats.last_cxid >= 0 {
        let _ = write!(text, ",lcxid=0x{:x}", stats.last_cxid);
    }
    let _ = write!(text, ",lzxid=0x{:x},lresp={}", stats.last_zxid.0, stats.last_response_ms);
    let (min, average, max) = (stats.min_latency_ms(), stats.average_latency_ms(), stats.max_latency_ms);
    let _ = write!(text, ",llat={},minlat={min},avglat={average},maxlat={max}", stats.last_latency_ms);
}

/// Formats the remote address as ZooKeeper does, with a leading slash.
pub(super) fn address(handle: &ConnectionHandle) -> String {
    format!("/{}", handle.remote)
}
