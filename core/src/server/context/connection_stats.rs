//! Per-connection statistics, as printed by the `cons` four-letter word.

use crate::wire::{OpCode, Zxid};

/// Statistics for one connection since it was accepted, or since the last `crst`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConnectionStats {
    /// Number of requests received, including the connect request.
    pub(crate) received: u64,
    /// Number of replies and watch events sent.
    pub(crate) sent: u64,
    /// Abbreviation of the last operation. `NA` if there was none, if it was a failed write, or if it has no
    /// abbreviation.
    pub(crate) last_op: &'static str,
    /// The last non-negative client xid, or -1 if there was none.
    pub(crate) last_cxid: i32,
    /// The last applied zxid at the time of the last reply.
    pub(crate) last_zxid: Zxid,
    /// Monotonic time of the last reply, in milliseconds.
    pub(crate) last_response_ms: u64,
    pub(crate) last_latency_ms: u64,
    min_latency_ms: u64,
    pub(crate) max_latency_ms: u64,
    replies: u64,
    total_latency_ms: u64,
}

impl Default for ConnectionStats {
    fn default() -> Self {
        ConnectionStats {
            received: 0,
            sent: 0,
            last_op: OP_NONE,
            last_cxid: -1,
            last_zxid: Zxid(-1),
            last_response_ms: 0,
            last_latency_ms: 0,
            min_latency_ms: u64::MAX,
            max_latency_ms: 0,
            replies: 0,
            total_latency_ms: 0,
        }
    }
}

/// A completed request, as recorded in the connection statistics.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CompletedRequestSample {
    /// An operation name from [`op_abbreviation`], or [`OP_NONE`].
    pub(crate) op: &'static str,
    pub(crate) xid: i32,
    pub(crate) zxid: Zxid,
    /// Monotonic arrival time of the request, in milliseconds.
    pub(crate) since_ms: u64,
    pub(crate) now_ms: u64,
}

/// The operation name shown before the first request, after a failed write, and for operations without an abbreviation.
pub(crate) const OP_NONE: &str = "NA";
/// The operation name for session establishment, which has no client opcode.
pub(crate) const OP_SESSION: &str = "SESS";

impl ConnectionStats {
    pub(crate) fn record_reply(&mut self, request: CompletedRequestSample) {
        // Pings and other special requests have negative xids. Keep the last regular xid.
        if request.xid >= 0 {
            self.last_cxid = request.xid;
        }
        let latency_ms = request.now_ms.saturating_sub(request.since_ms);
        self.last_op = request.op;
        self.last_zxid = request.zxid;
        self.last_response_ms = request.now_ms;
        self.last_latency_ms = latency_ms;
        self.min_latency_ms = self.min_latency_ms.min(latency_ms);
        self.max_latency_ms = self.max_latency_ms.max(latency_ms);
        self.replies += 1;
        self.total_latency_ms += latency_ms;
    }

    pub(crate) fn min_latency_ms(&self) -> u64 {
        if self.replies == 0 { 0 } else { self.min_latency_ms }
    }

    pub(crate) fn average_latency_ms(&self) -> u64 {
        self.total_latency_ms.checked_div(self.replies).unwrap_or(0)
    }
}

/// Returns the abbreviation that `cons` prints for an operation.
pub(crate) fn op_abbreviation(op: OpCode) -> &'static str {
    match op {
        OpCode::Ping => "PING",
        OpCode::CreateSession => OP_SESSION,
        OpCode::Multi => "MULT",
        OpCode::MultiRead => "MLTR",
        OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl | OpCode::CreateIfNotExists => {
            "CREA"
        }
        OpCode::Delete | OpCode::DeleteContainer | OpCode::RemoveRecursive => "DELE",
        OpCode::SetData => "SETD",
        OpCode::Reconfig => "RECO",
        OpCode::SetAcl => "SETA",
        OpCode::CloseSession => "CLOS",
        OpCode::Sync => "SYNC",
        OpCode::Check | OpCode::CheckNotExists => "CHEC",
        OpCode::Exists => "EXIS",
        OpCode::GetData => "GETD",
        OpCode::SetWatches => "SETW",
        OpCode::SetWatches2 => "STW2",
        OpCode::AddWatch => "ADDW",
        OpCode::GetAcl => "GETA",
        OpCode::GetChildren | OpCode::GetChildren2 | OpCode::FilteredList | OpCode::GetChildrenPage => "GETC",
        OpCode::GetAllChildrenNumber => "GETACN",
        OpCode::CheckWatches => "CHKW",
        OpCode::RemoveWatches => "REMW",
        OpCode::WhoAmI => "HOMI",
        OpCode::GetEphemerals => "GETE",
        OpCode::MemberReport => "REPT",
        OpCode::Notification | OpCode::Auth | OpCode::Sasl | OpCode::OperatorAction | OpCode::Error => OP_NONE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_and_the_last_request_are_kept() {
        let mut stats = ConnectionStats::default();
        assert_eq!((stats.min_latency_ms(), stats.average_latency_ms()), (0, 0));
        let answered = |op, xid, since_ms| CompletedRequestSample { op, xid, zxid: Zxid(7), since_ms, now_ms: 20 };
        stats.record_reply(answered("GETD", 5, 10));
        stats.record_reply(answered("PING", -2, 17));
        assert_eq!((stats.last_op, stats.last_cxid, stats.last_zxid), ("PING", 5, Zxid(7)));
        assert_eq!((stats.last_response_ms, stats.last_latency_ms), (20, 3));
        assert_eq!((stats.min_latency_ms(), stats.average_latency_ms(), stats.max_latency_ms), (3, 6, 10));
    }
}
